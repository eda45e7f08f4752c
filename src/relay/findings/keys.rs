//! Builds the records of a few existing rows, to notice a key that the settings never find.

use std::time::Duration;

use tokio::time::timeout;

use crate::model::finding::{Finding, Severity};
use crate::model::{KeySource, TableName, advice, list_names};
use crate::relay::error::Failure;
use crate::relay::replay::StoredEvents;
use crate::relay::sampler::{RowSampler, SampledRow};
use crate::source::table::RowSelection;

const MAX_TABLES: usize = 20;
/// The limits on the rows of each table that are read.
const MAX_ROWS: usize = 50;
const MAX_BYTES: usize = 1024 * 1024;
const MAX_TIME: Duration = Duration::from_secs(10);

/// Returns a warning if a table has rows, and none of its last few gives a record with a key. Reads
/// nothing if no key is wanted, or if `findings` show that the connector cannot run.
pub(crate) async fn check_keys(config: &StoredEvents<'_>, findings: &[Finding]) -> Option<Finding> {
    let is_blocked = findings
        .iter()
        .any(|finding| finding.severity >= Severity::Wait);
    if is_blocked || config.router.message().key_source() == KeySource::None {
        return None;
    }

    let search = timeout(MAX_TIME, Box::pin(find_keyless_tables(config))).await;
    let late = || Failure::NotYet("the rows could not be read in time".to_owned());
    match search.unwrap_or_else(|_| Err(late())) {
        Ok(tables) => (!tables.is_empty()).then(|| keyless_warning(&tables, config)),
        Err(error) => Some(Finding::unknown(
            format!("Cannot tell whether the existing rows have keys: {error}."),
            advice("delivery does not depend on this check; `outboxd peek FILE` shows the records"),
        )),
    }
}

async fn find_keyless_tables(config: &StoredEvents<'_>) -> Result<Vec<TableName>, Failure> {
    let (mut sampler, mut tables) = RowSampler::open_unordered(config).await?;
    sampler.ignore_registry();
    // Their key is the primary key, which the checklist judges.
    tables.retain(|table| !config.is_unrouted(table.name()));

    let mut keyless = Vec::new();
    for table in tables.iter().take(MAX_TABLES) {
        let (mut has_record, mut has_key) = (false, false);
        let mut visit = |row: SampledRow| {
            if let Some(record) = row.record() {
                has_record = true;
                has_key |= record.key.is_some();
            }
        };
        let mut source = sampler.source(table, MAX_BYTES);
        source
            .visit(&RowSelection::default(), MAX_ROWS, &mut visit)
            .await?;

        if has_record && !has_key {
            keyless.push(table.name().clone());
        }
    }
    Ok(keyless)
}

fn keyless_warning(tables: &[TableName], config: &StoredEvents<'_>) -> Finding {
    const OWN_OPTION: &str = "outboxd.message.key";
    let fix = if config.is_set(OWN_OPTION) {
        format!(
            "correct {OWN_OPTION}, in which a JSON field's case matters; if no key is intended, set {OWN_OPTION}=none"
        )
    } else {
        "unless that is intended, take the key from a column that the application fills".to_owned()
    };

    Finding::warning(
        format!(
            "None of the sampled rows of {} gives a record with a key, and events without a key are not kept in order.",
            list_names(tables)
        ),
        advice(fix),
    )
}
