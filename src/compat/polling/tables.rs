//! The polled tables of a configuration, as exposed by release 7c445c1.

use std::ops::ControlFlow;

use super::{PolledConfig, PolledDatabase, PolledSource};
use crate::compat::finding::{Finding, convert};
use crate::model::{advice, finding};
use crate::relay::findings::PreflightError;
use crate::relay::{PeekedRecord, PollPlanner, RelayError, check_polled_tables, peek_pending_rows};
use crate::source::cosmos;
use crate::source::poll::interface::Inspection;
use crate::source::postgres::{OutboxFacts, Queue, QueueFacts, SourceError, inspect_polled_tables};

/// The outbox tables that a connector polls, and the findings from inspecting them.
#[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
#[non_exhaustive]
pub struct PolledTables {
    /// The tables that can be polled.
    pub tables: Vec<FoundTable>,
    /// The findings. `run` refuses to start if any of them is an error.
    pub findings: Vec<Finding>,
}

/// A table that can be polled.
#[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
#[non_exhaustive]
pub struct FoundTable {
    pub outbox: OutboxFacts,
    pub queue: Queue,
    pub facts: QueueFacts,
    /// The event id column.
    pub id: String,
    /// The column whose value selects the topic.
    pub route: String,
}

impl PolledTables {
    /// Connects to the database and discovers the tables.
    ///
    /// # Errors
    /// Fails if the database is unavailable or no table can be polled.
    pub async fn open(config: PolledConfig<'_>) -> Result<(PolledDatabase, Self), RelayError> {
        let database = config.connect().await?;
        let polled_tables = Box::pin(Self::look(&database, config, "")).await?;
        match PreflightError::from_findings(&polled_tables.findings) {
            Some(error) if polled_tables.tables.is_empty() => Err(error.into()),
            _ => Ok((database, polled_tables)),
        }
    }

    /// Discovers the tables without modifying anything.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read or `database` does not match the configuration.
    pub async fn look(
        database: &PolledDatabase,
        config: PolledConfig<'_>,
        run_id: &str,
    ) -> Result<Self, RelayError> {
        let settings = config.common.into();
        let (planner, polling) = (
            &mut PollPlanner::new(config.to_current(&settings), run_id)?,
            config.polling,
        );
        let (
            Inspection {
                tables: queues,
                findings,
            },
            outboxes,
        ) = match (database, config.source) {
            (PolledDatabase::Postgres(inner), PolledSource::Postgres(config)) => (
                inspect_polled_tables(inner, &(&config.source).into(), polling, planner).await?,
                inner.polled_tables(&config.source, None).await?.tables,
            ),
            (PolledDatabase::SqlServer(inner), PolledSource::SqlServer(options)) => (
                inner
                    .inspect_polled_tables(
                        &options.tables,
                        &options.tables.carried.mapping,
                        polling,
                        planner,
                    )
                    .await?,
                inner.outboxes(&options.tables).await?.tables,
            ),
            (PolledDatabase::Cosmos(inner), PolledSource::Cosmos(_)) => (
                inner.inspect_polled_tables(polling, planner).await?,
                vec![inner.table()],
            ),
            _ => {
                let message = "the database was opened with a different configuration";
                return Err(SourceError::Unusable(message.to_owned()).into());
            }
        };
        let mut tables = Vec::new();
        for outbox in outboxes {
            let Some(queue) = queues
                .iter()
                .find(|inner| inner.relation().id == outbox.table.id)
            else {
                continue;
            };
            tables.push(FoundTable {
                outbox,
                facts: match database {
                    PolledDatabase::Postgres(inner) => inner.queue_facts(queue, None).await?,
                    PolledDatabase::SqlServer(inner) => inner.queue_facts(queue).await?,
                    PolledDatabase::Cosmos(_) => cosmos::Database::queue_facts(),
                },
                id: queue.event_columns().id.clone(),
                route: queue.event_columns().route.clone(),
                queue: queue.clone(),
            });
        }
        Ok(Self {
            tables,
            findings: convert(findings),
        })
    }
}

/// Checks a polled database. Returns the findings and a sample of route column values. Lock waits are
/// reported through the callback.
#[deprecated(note = "run `outboxd check`")]
pub async fn look_at_polled_tables(
    config: PolledConfig<'_>,
    on_lock_wait: impl Fn(&str),
) -> (Vec<Finding>, Vec<String>) {
    let settings = config.common.into();
    let (findings, routes) = check_polled_tables(config.to_current(&settings), on_lock_wait).await;
    (convert(findings), routes)
}

/// Returns a finding that explains why the tables cannot be inspected and suggests a fix.
#[deprecated(note = "run `outboxd check`")]
pub fn of_polled_database(error: &RelayError, config: PolledConfig<'_>) -> Finding {
    let finding = match error.database_error() {
        Some(cause) => config
            .to_current(&config.common.into())
            .source
            .diagnose(cause, error.class()),
        None => finding::Finding::error(format!("{error}."), advice("correct the configuration")),
    };
    finding.into()
}

/// Calls the callback for each pending row with either its record or the reason that the record
/// could not be built. Does not mark any row as processed.
///
/// # Errors
/// Fails if the tables cannot be polled or read.
#[deprecated(note = "run `outboxd peek --json`")]
pub async fn peek_polled(
    config: PolledConfig<'_>,
    on_record: &mut dyn FnMut(Result<PeekedRecord, String>) -> ControlFlow<()>,
) -> Result<(), RelayError> {
    let mut visit = |record| on_record(PeekedRecord::from_preview(record));
    Ok(peek_pending_rows(config.to_current(&config.common.into()), &mut visit).await?)
}
