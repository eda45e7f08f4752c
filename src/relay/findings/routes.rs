//! Samples the route column of a change log's outboxes, so that `check` can look up their topics.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::model::finding::{Finding, Severity};
use crate::relay::changes::ChangeConfig;
use crate::relay::error::Failure;
use crate::source::table::{FetchSize, RowSelection, Table, TableReader};

/// The number of rows that are read from the end of each table.
const MAX_ROWS: usize = 1000;
const MAX_VALUES: usize = 100;
const MAX_TIME: Duration = Duration::from_secs(5);

/// Returns the distinct route values of the newest rows, unless the topic does not follow from one
/// column, or `findings` show that the connector cannot run.
///
/// Delivery need not read the tables, so a failure only shortens the sample. The sink's check
/// warns if it gets no topic to look up.
pub(crate) async fn sample_route_values(
    config: &dyn ChangeConfig,
    findings: &[Finding],
) -> Vec<String> {
    let router = &config.settings().router;
    let message = router.message();
    let is_computed = message.expression(message.topic_option()).is_some();
    let is_blocked = findings
        .iter()
        .any(|finding| finding.severity >= Severity::Wait);
    if router.has_fixed_topic() || is_computed || is_blocked {
        return Vec::new();
    }

    let mut values = BTreeSet::new();
    let sample = Box::pin(sample_outboxes(config, &mut values));
    if let Ok(Err(error)) = timeout(MAX_TIME, sample).await {
        tracing::debug!("The route column could not be sampled: {error}.");
    }
    values.into_iter().take(MAX_VALUES).collect()
}

async fn sample_outboxes(
    config: &dyn ChangeConfig,
    values: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    let router = &config.settings().router;
    let database = config.change_source().connect_to_tables().await?;

    let mut tables = Vec::new();
    for outbox in database.list().await? {
        let mut table = outbox.to_table();
        let detected = router.with_detected_columns(&table.relation);
        let route = detected.route_column.clone();

        // The reader fetches every column of the relation, and payloads can be large.
        table.relation.columns.retain(|column| column.name == route);
        if !table.relation.columns.is_empty() {
            database.prepare(&table, vec![route], Vec::new()).await?;
            tables.push(table);
        }
    }

    let reader = database.into_reader().await?;
    for table in &tables {
        sample_table(&*reader, table, values).await?;
    }
    Ok(())
}

/// Adds the values of a table's first column.
async fn sample_table(
    reader: &dyn TableReader,
    table: &Table,
    values: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    let all_rows = RowSelection::default();
    if !reader.open_newest(table, &all_rows, MAX_ROWS).await? {
        return Ok(());
    }

    let mut fetch_size = FetchSize::default();
    let mut count = 0;
    while count < MAX_ROWS {
        let rows = reader.fetch(&mut fetch_size).await?;
        if rows.is_empty() {
            break;
        }
        count += rows.len();
        for row in &rows {
            values.extend(row.get(0)?.map(str::to_owned));
        }
    }
    Ok(reader.close().await?)
}
