//! Reports the rows that precede a slot which nobody has read.
//!
//! An existing slot means that no snapshot is taken. Sending the rows anyway would repeat the whole
//! history wherever a reader has left no trace, so that is left to the operator.

use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument;

use super::audit::{BRIEF_AUDIT_TIMEOUT, audit_briefly, find_debezium_offset};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{ErrorChain, advice, list_names};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::resolve::resolver::{AUDIT_LOCK, run_on_thread};
use crate::relay::gaps::wal::Gaps;
use crate::relay::recovery_command::command;
use crate::source::postgres::{Database, SnapshotMode, StreamFacts};

const ORDER_NOTE: &str = "after the first start, they arrive after newer events of their keys";

/// Starts the task that logs the warning if the preflight finds such a slot. It reads from the broker,
/// for which the stream must not wait. Dropping the returned set stops it.
pub(in crate::relay) fn report_older_rows(config: &PostgresSettings, gaps: &Gaps) -> JoinSet<()> {
    let config = config.clone();
    let check = move || async move {
        let _lock = AUDIT_LOCK.lock().await;
        let database = Database::connect(&config.source).await?;
        let stream = database.stream_facts(&config.source).await?;
        Box::pin(check_older_rows(&database, &config, &stream)).await
    };

    let gaps = gaps.clone();
    let report = async move {
        gaps.wait_for_unread_slot().await;
        match run_on_thread(check).await {
            Ok(Some(warning)) => tracing::warn!("{warning}."),
            Ok(None) => {}
            Err(error) => tracing::warn!(
                "Cannot tell whether the outbox has rows from before the slot, which are not sent: {}.",
                ErrorChain(&error)
            ),
        }
    };

    let mut tasks = JoinSet::new();
    tasks.spawn(report.in_current_span());
    tasks
}

/// Returns the warning for an unread slot, if rows precede it.
pub(crate) async fn check_older_rows(
    database: &Database,
    config: &PostgresSettings,
    stream: &StreamFacts,
) -> Result<Option<Finding>, Failure> {
    if config.source.snapshot == SnapshotMode::NoData {
        return Ok(None);
    }
    let outboxes = database.outboxes_with_data(&stream.tables).await?;
    if outboxes.is_empty() || has_debezium_streamed(config).await {
        return Ok(None);
    }

    // A snapshot leaves no trace in the slot's statistics, but the topics show it. Of a large table, the
    // audit prefers the rows just before `until_xid`.
    let now = database.observe(&config.source, &[]).await?;
    let first_xid = now
        .slot
        .and_then(|slot| slot.catalog_xmin)
        .unwrap_or(now.next_xid);
    let all_rows = Gap {
        system: now.reads.system,
        until_xid: first_xid.0,
        has_only_new_tables: true,
        ..Gap::default()
    };
    if stream.publication.is_some()
        && let Ok(Some(result)) = audit_briefly(config, &all_rows).await
    {
        if !result.missing.is_empty() {
            let tables = Vec::from_iter(result.missing.into_keys());
            return Ok(Some(missing_rows_finding(config, &tables)));
        }
        if result.audit.counts.delivered > 0 || result.is_complete() {
            return Ok(None);
        }
    }

    let mut tables = Vec::new();
    for outbox in outboxes {
        if database.has_rows(&outbox.table).await? {
            tables.push(outbox.table.name.to_string());
        }
    }
    Ok((!tables.is_empty()).then(|| unproven_rows_finding(config, &tables)))
}

async fn has_debezium_streamed(config: &PostgresSettings) -> bool {
    let lookup = find_debezium_offset(config);
    let offset = timeout(BRIEF_AUDIT_TIMEOUT, Box::pin(lookup)).await;
    matches!(offset, Ok(Some(offset)) if !offset.in_snapshot)
}

fn missing_rows_finding(config: &PostgresSettings, tables: &[String]) -> Finding {
    let send = command(config, "audit", "--all --send --send-unmatched");
    let fix = format!("to send them, run `{send}`; {ORDER_NOTE}");
    Finding::warning(describe(config, tables), advice(fix))
}

fn unproven_rows_finding(config: &PostgresSettings, tables: &[String]) -> Finding {
    let send = match config.sink.records() {
        Ok(_) => command(config, "audit", "--all --send --send-unknown"),
        Err(_) => command(config, "replay", "--all --apply"),
    };
    let fix = format!(
        "only if there are such rows, and no other connector has sent them, run `{send}`; {ORDER_NOTE}"
    );
    Finding::unknown(describe(config, tables), advice(fix))
}

fn describe(config: &PostgresSettings, tables: &[String]) -> String {
    format!(
        "Rows of {} from before replication slot {} will not be sent. The slot has no reader on record, but \
         a snapshot is taken only if outboxd creates the slot itself.",
        list_names(tables),
        config.source.slot
    )
}
