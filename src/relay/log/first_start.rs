//! Creates the publication and the slot on the first start.

use std::time::Duration;

use tokio::time::sleep;

use crate::config::PostgresSettings;
use crate::model::{Cause, Lsn, MAX_LISTED_NAMES, Problem, UnsentReason, quantity};
use crate::ops;
use crate::relay::error::Failure;
use crate::relay::stop::Stop;
use crate::source::postgres::{
    OutboxFacts, PublicationAutocreate, SlotSession, SlotSnapshot, SnapshotMode, SourceError,
    SourceOptions, StreamFacts,
};
use crate::source::report_during;

/// The maximum number of existing rows to count.
pub(super) const COUNT_LIMIT: i64 = 1_000_000;
/// The interval between attempts to make the temporary slot permanent.
const SLOT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Existing rows that must be sent before the slot is created.
pub(crate) struct PendingSnapshot {
    /// The row count, formatted for messages.
    pub(crate) count: String,
    /// A lower bound of the row count.
    pub(crate) total: u64,
    /// The session that has claimed the slot, which prevents other instances from sending the rows.
    session: Box<dyn SlotSession>,
}

/// Creates the publication, and also the slot unless existing rows must be sent first.
///
/// The publication comes first because a slot cannot see a newer publication. `session` must have
/// claimed the slot.
///
/// # Errors
/// Fails if the server rejects a statement.
pub(crate) async fn run_first_start(
    config: &PostgresSettings,
    session: Box<dyn SlotSession>,
    stream: &StreamFacts,
    status: &ops::ConnectorStatus,
) -> Result<Option<PendingSnapshot>, Failure> {
    let (source, identity) = (&config.source, config.identity());
    let lock_waits = session.lock_waits(source).await?;
    let setup = async {
        let (existing_rows, total) = count_existing_rows(&*session, source, &stream.tables).await?;
        prepare_publication(&*session, source, stream).await?;
        session.record_slot_owner(source, &identity, true).await?;
        if source.snapshot != SnapshotMode::NoData && !stream.tables.is_empty() {
            // Take the snapshot even if there are no rows: slot creation waits for open
            // transactions, and only the snapshot sees rows that are committed in the meantime.
            return Ok(Some((
                existing_rows.unwrap_or_else(|| "0 rows".to_owned()),
                total,
            )));
        }
        let lsn = session.create_slot(source).await?;
        session.remember_slot(source).await?;
        status.record_unsent(UnsentReason::NotInSnapshot, total);
        log_slot_created(source, lsn, existing_rows.as_deref());
        Ok::<_, Failure>(None)
    };
    let count = report_during(lock_waits, blocker_reporter(source, status), setup).await;
    status.set_starting();

    Ok(count?.map(|(count, total)| PendingSnapshot {
        count,
        total,
        session,
    }))
}

impl PendingSnapshot {
    /// Starts the snapshot.
    ///
    /// # Errors
    /// Fails if the server rejects the snapshot, or if the slot could not be kept afterwards.
    pub(crate) async fn begin(
        self,
        source: &SourceOptions,
        status: &ops::ConnectorStatus,
    ) -> Result<Box<dyn SlotSnapshot>, Failure> {
        let report_blocker = blocker_reporter(source, status);
        let snapshot = self.session.begin_snapshot(source, &report_blocker).await;
        status.set_starting();
        Ok(snapshot?)
    }
}

/// Creates the permanent slot at the snapshot's position, and returns the session.
///
/// Called once all rows are acknowledged. Waits and retries if the slot cannot be created yet,
/// because a restart would resend the rows.
///
/// # Errors
/// Fails if the position is lost, for example on a disconnect, or if a stop is requested.
pub(crate) async fn persist_slot(
    mut snapshot: Box<dyn SlotSnapshot>,
    source: &SourceOptions,
    stop: &Stop,
    status: &ops::ConnectorStatus,
) -> Result<Box<dyn SlotSession>, Failure> {
    let slot = &source.slot;
    snapshot.end_reading().await?;

    let mut last_message = String::new();
    loop {
        let Err(error) = snapshot.create_slot(slot).await else {
            break;
        };
        let message = match error.sqlstate() {
            Some("53400") => {
                format!("All rows have been sent; waiting for a free replication slot: {error}")
            }
            Some("42710") => format!(
                "Another client created replication slot {slot} during the snapshot, and that slot lacks the \
                 events written in the meantime. Waiting for the slot to be dropped: \
                 SELECT pg_drop_replication_slot('{slot}')"
            ),
            Some("42704" | "55000") => {
                return Err(SourceError::Unusable(format!(
                    "the server removed the WAL at the snapshot's position before all rows were sent, so \
                     replication slot {slot} cannot start there ({error}); raise max_slot_wal_keep_size, or \
                     set snapshot.mode=no_data and send the rows with `outboxd replay`"
                ))
                .into());
            }
            _ => return Err(error.into()),
        };
        status.report_waiting(Problem::new(Cause::StartBlocked, &message));
        if message != last_message {
            tracing::warn!(cause = %Cause::StartBlocked, "{message}");
            last_message = message;
        }
        tokio::select! {
            biased;
            () = sleep(SLOT_RETRY_INTERVAL) => {}
            () = stop.requested() => return Err(Failure::Overdue),
        }
    }
    if source.failover
        && let Err(error) = snapshot.enable_failover(slot).await
    {
        // Only a warning, because the slot exists and the snapshot is complete.
        tracing::warn!(
            "Could not enable failover for replication slot {slot} (slot.failover=true), so it will not be synchronised to standbys: {error}"
        );
    }
    status.set_starting();
    Ok(snapshot.into_session())
}

/// Returns a callback that reports a session that blocks the first start.
fn blocker_reporter(source: &SourceOptions, status: &ops::ConnectorStatus) -> impl Fn(&str) + Sync {
    move |blocker| {
        let message = format!(
            "Creation of publication {} and replication slot {} is blocked by {blocker}",
            source.publication, source.slot
        );
        status.report_waiting(Problem::new(Cause::StartBlocked, &message));
        tracing::warn!(cause = %Cause::StartBlocked, "{message}");
    }
}

/// Creates the publication or adds its missing tables. This must precede slot creation, or the slot
/// would not see the change.
async fn prepare_publication(
    database: &dyn SlotSession,
    options: &SourceOptions,
    stream: &StreamFacts,
) -> Result<(), SourceError> {
    let Some(publication) = &stream.publication else {
        database.create_publication(options, &stream.tables).await?;
        tracing::info!("Created publication {}.", options.publication);
        return Ok(());
    };
    let missing_tables = publication.lacks(&stream.tables);
    if options.autocreate == PublicationAutocreate::Filtered && !missing_tables.is_empty() {
        database
            .add_to_publication(options, &missing_tables)
            .await?;
        tracing::warn!(
            "Added the missing tables from table.include.list to publication {}.",
            options.publication
        );
    }
    Ok(())
}

/// Counts the existing rows, which the future slot will never deliver. Returns their description and
/// a lower bound of their number.
async fn count_existing_rows(
    database: &dyn SlotSession,
    options: &SourceOptions,
    tables: &[OutboxFacts],
) -> Result<(Option<String>, u64), Failure> {
    let (mut counts, mut total) = (Vec::new(), 0);
    let mut tables = database.outboxes_with_data(tables).await?.into_iter();
    while counts.len() < MAX_LISTED_NAMES
        && let Some(OutboxFacts { table, .. }) = tables.next()
    {
        let count = match database.count_rows(table, COUNT_LIMIT).await {
            Ok(count) => count,
            // Without the SELECT privilege, the rows that will not be sent cannot be counted.
            Err(error)
                if error.sqlstate() == Some("42501")
                    && options.snapshot == SnapshotMode::NoData =>
            {
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        if count == 0 {
            continue;
        }
        total += count.unsigned_abs();
        let rows = match count {
            COUNT_LIMIT => format!("{COUNT_LIMIT} rows or more"),
            count => quantity(count, "row", "rows"),
        };
        counts.push(format!("{rows} in {}", table.name));
    }
    if tables.len() > 0 {
        counts.push(format!(
            "and the rows of {}",
            quantity(tables.len(), "more table", "more tables")
        ));
    }
    Ok(((!counts.is_empty()).then(|| counts.join(", ")), total))
}

/// Logs a one-time warning that the server now retains WAL for the slot, and that earlier rows are
/// not sent.
fn log_slot_created(options: &SourceOptions, lsn: Lsn, existing_rows: Option<&str>) {
    let unsent_rows = existing_rows.map_or_else(
        || "No rows predate the slot".to_owned(),
        |rows| {
            format!("{rows} existed before the slot and will not be sent (snapshot.mode=no_data)")
        },
    );
    tracing::warn!(
        slot = %options.slot,
        lsn = %lsn,
        "Created replication slot {} at {lsn}. {unsent_rows}. While outboxd is not running, the server will retain \
         all WAL from the slot's position onwards.",
        options.slot
    );
}
