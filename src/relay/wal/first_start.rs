//! Creates the publication and the slot on the first start.
//!
//! The publication comes first, because a slot cannot see a newer publication. If rows must be sent
//! or a table is awaited, the [`HoldingSlot`] comes next, and the configured slot last. If another tool
//! has created that slot, it stays as it is, and is streamed after the rows.

use std::time::Duration;

use tokio::time::sleep;

use super::failover::apply_failover;
use super::findings::{AwaitedTable, check_narrowing, creation_options};
use super::holding_slot::HoldingSlot;
use super::partition_topics::check_partition_topics;
use super::situation::Slot;
use super::survey::Survey;
use super::table_wait::TableWait;
use crate::config::PostgresSettings;
use crate::model::{Cause, Lsn, MAX_LISTED_NAMES, Problem, UnsentReason, Xid, quantity};
use crate::ops;
use crate::relay::error::Failure;
use crate::relay::gaps::wal::{Gaps, SnapshotExtent, Stored};
use crate::relay::stop::Stop;
use crate::source::advisory::Advisory;
use crate::source::postgres::{
    PublicationAutocreate, SlotReader, SlotSession, SourceError, SourceOptions, StreamFacts,
    ignore_deferrable_error,
};
use crate::source::report_during;
use crate::source::table::OutboxFacts;

/// The maximum number of existing rows to count.
pub(super) const COUNT_LIMIT: i64 = 1_000_000;
/// The interval between attempts to copy the holding slot.
const SLOT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The first start of a connector, across attempts.
///
/// The methods that take a session need one that has claimed the slot.
pub(super) struct FirstStart<'c> {
    config: &'c PostgresSettings,
    gaps: Gaps,
    status: &'c ops::ConnectorStatus,
    pub(super) holding_slot: HoldingSlot<'c>,
    pub(super) table_wait: TableWait<'c>,
    /// The server process that had the claim for the last snapshot.
    pub(super) claimant: Option<i32>,
    /// The configured slot, as it was before the last snapshot.
    pub(super) found_slot: Slot,
}

/// Existing rows that must be sent before the slot is created or read.
pub(crate) struct PendingSnapshot {
    /// The row count, formatted for messages.
    pub(crate) count: String,
    /// A lower bound of the row count.
    pub(crate) total: u64,
    /// The position that an earlier attempt has secured.
    pub(crate) held: Option<Lsn>,
    /// The oldest transaction of a wait without a position, if there was one.
    pub(crate) awaited_since: Option<Xid>,
    /// The session that has claimed the slot, which prevents other instances from sending the rows.
    session: Box<dyn SlotSession>,
}

impl<'c> FirstStart<'c> {
    pub(super) fn new(
        config: &'c PostgresSettings,
        gaps: Gaps,
        status: &'c ops::ConnectorStatus,
    ) -> Self {
        Self {
            config,
            holding_slot: HoldingSlot::new(config, gaps.clone()),
            table_wait: TableWait::new(config, status),
            claimant: None,
            found_slot: Slot::Missing,
            gaps,
            status,
        }
    }

    /// Returns whether this process has waited for a table.
    pub(super) fn has_waited(&self) -> bool {
        self.table_wait.has_begun()
    }

    /// Takes over the result of a preflight's inspection, before gap detection sees it.
    pub(super) fn on_inspected(
        &mut self,
        stream: &StreamFacts,
        stored: &Stored,
        is_table_awaited: bool,
    ) {
        self.holding_slot.recall(stream, stored);
        if is_table_awaited {
            return;
        }

        self.status.set_awaited_table(None);

        // A start that was refused for lack of a table has covered nothing either. With wanted
        // updates, no audit could close a gap for that time.
        let has_nothing = stream.slot.is_none() && stream.publication.is_none();
        if self.has_waited() || has_nothing && !self.config.source.tables.has_router() {
            self.gaps.on_first_outbox();
        }
    }

    /// Secures a position, and waits until the preflight has to run again.
    ///
    /// # Errors
    /// Fails if the server rejects a statement.
    pub(super) async fn wait_for_table(
        &mut self,
        session: &dyn SlotSession,
        survey: &Survey,
        awaited: &AwaitedTable,
    ) -> Result<(), Failure> {
        if awaited.defers_publication {
            let wait = self
                .table_wait
                .wait_without_position(session, &survey.related);
            return Ok(wait.await?);
        }

        let config = self.config;
        let source = &config.source;
        let report_blocker = blocker_reporter(source, self.status);
        let lock_waits = session.lock_waits(source).await?;

        let secure_position = async {
            if let Some(held) = self.prepare(session, survey, Some(awaited)).await? {
                return Ok(held);
            }

            let note = self.gaps.observe_first_start(session).await?;
            let name = &self.holding_slot.name;
            let held = session.create_named_slot(name, source.failover).await?;
            tracing::info!("Created replication slot {name}, which holds position {held}.");

            self.holding_slot.on_held(session, note, false).await?;
            Ok::<_, SourceError>(held)
        };
        let held = report_during(lock_waits, report_blocker, secure_position).await?;

        let wait = self.table_wait.wait(session, &mut self.holding_slot, held);
        Ok(wait.await?)
    }

    /// Creates the publication, and also the slot unless existing rows must be sent first.
    ///
    /// # Errors
    /// Fails if the server rejects a statement.
    pub(super) async fn run(
        &mut self,
        session: Box<dyn SlotSession>,
        survey: &Survey,
    ) -> Result<Option<PendingSnapshot>, Failure> {
        let config = self.config;
        let report_blocker = blocker_reporter(&config.source, self.status);
        let lock_waits = session.lock_waits(&config.source).await?;

        let set_up = self.set_up(session, survey);
        let outcome = report_during(lock_waits, report_blocker, set_up).await;
        self.status.set_starting();
        outcome
    }

    async fn set_up(
        &mut self,
        session: Box<dyn SlotSession>,
        survey: &Survey,
    ) -> Result<Option<PendingSnapshot>, Failure> {
        let config = self.config;
        let source = &config.source;
        let (stream, related) = (&survey.facts.stream, &survey.related);
        self.found_slot = survey.situation.slots.configured;

        let counted = count_existing_rows(&*session, &stream.tables).await;
        let counted = counted.or_log("the number of existing rows")?;
        let (count, total) =
            counted.unwrap_or_else(|| (Some("an unknown number of rows".to_owned()), 0));

        // Rows that were written during a wait without a position are newer than the connector.
        let awaited_since = session.read_wait_marker(source).await?;
        let extent = SnapshotExtent::select(source.snapshot, awaited_since);
        let skips_rows = extent == SnapshotExtent::None;
        for outbox in stream.tables.iter().filter(|_| !skips_rows) {
            if let Some(refusal) = check_partition_topics(outbox, stream, config) {
                return Err(Failure::Unusable(refusal.to_string()));
            }
        }

        if stream.slot.is_some() {
            return Ok(Some(PendingSnapshot {
                count: count.unwrap_or_else(|| "0 rows".to_owned()),
                total,
                held: Some(self.hold_ahead_of_slot(&*session, survey).await?),
                awaited_since,
                session,
            }));
        }

        // An earlier attempt has secured the position, but stored nothing.
        let is_unrecorded = related.holding_slot.is_some() && !self.holding_slot.has_note();
        if awaited_since.is_some() && is_unrecorded {
            self.gaps.on_late_publication(&*session).await?;
        }
        let held = self.prepare(&*session, survey, None).await?;
        self.holding_slot.narrow_snapshot(&*session, extent).await?;

        if let Some(held) = held
            && self
                .table_wait
                .precedes_outboxes(&*session, stream, related, held)
                .await?
        {
            self.create_slot(&*session, Some(held), None).await?;
            return Ok(None);
        }

        if skips_rows || stream.tables.is_empty() {
            self.create_slot(&*session, held, count.as_deref()).await?;
            self.status
                .record_unsent(UnsentReason::NotInSnapshot, total);
            return Ok(None);
        }

        // Without a wait, the plan has asked this before anything was created.
        if self.has_waited()
            && let Some(refusal) = check_narrowing(&*session, stream, config).await?
        {
            return Err(refusal.into());
        }

        // Take the snapshot even if there are no rows: slot creation waits for open transactions, and
        // only the snapshot sees rows that are committed in the meantime.
        Ok(Some(PendingSnapshot {
            count: count.unwrap_or_else(|| "0 rows".to_owned()),
            total,
            held,
            awaited_since,
            session,
        }))
    }

    /// Removes the traces of a first start, once gap detection has taken over the configured slot.
    pub(super) async fn finish(&mut self, session: &dyn SlotSession) -> Result<(), SourceError> {
        let source = &self.config.source;
        // Every start tries this, so a failure only postpones it.
        if matches!(session.read_wait_marker(source).await, Ok(Some(_))) {
            ignore_deferrable_error(session.drop_wait_marker(source).await)?;
        }
        self.holding_slot.forget(session).await
    }

    /// Prepares the publication, and returns the position that is already held, if there is one.
    async fn prepare(
        &mut self,
        session: &dyn SlotSession,
        survey: &Survey,
        awaited: Option<&AwaitedTable>,
    ) -> Result<Option<Lsn>, SourceError> {
        let (stream, stored) = (&survey.facts.stream, &survey.stored);
        let outboxes = awaited.map_or(stream.tables.as_slice(), |_| &[]);
        let source = creation_options(self.config, survey.facts.role.as_ref(), outboxes);

        let found = survey.related.holding_slot.as_ref();
        let holding_slot = &mut self.holding_slot;
        let held = holding_slot
            .resume(session, stream, stored, found, awaited.is_none())
            .await?;
        prepare_publication(session, &source, stream).await?;
        if held.is_none() {
            let has_table = awaited.is_none_or(|awaited| !awaited.incomplete.is_empty());
            holding_slot
                .abandon(session, stored, found, has_table)
                .await?;
        }

        let outcome = self.gaps.store().record_owner(session, true).await;
        self.limit_loss(session, outcome).await?;
        Ok(held)
    }

    /// Marks the snapshot of an existing slot as unfinished, and returns the position of the mark.
    async fn hold_ahead_of_slot(
        &mut self,
        session: &dyn SlotSession,
        survey: &Survey,
    ) -> Result<Lsn, SourceError> {
        let note = self.gaps.observe_first_start(session).await?;

        let failover = self.config.source.failover;
        let held = match survey.situation.slots.holding {
            Slot::At(held) => held,
            _ => {
                session
                    .create_named_slot(&self.holding_slot.name, failover)
                    .await?
            }
        };
        if !self.holding_slot.has_note() {
            self.holding_slot.on_held(session, note, true).await?;
        }

        // This comes last, because a slot whose connector is on record gets no snapshot without the mark.
        self.gaps.store().record_owner(session, true).await?;
        Ok(held)
    }

    /// Creates the slot without a snapshot, at the held position or else at the end of the WAL.
    async fn create_slot(
        &mut self,
        session: &dyn SlotSession,
        held: Option<Lsn>,
        unsent_rows: Option<&str>,
    ) -> Result<(), SourceError> {
        let source = &self.config.source;
        // A known position that is the held one has its gap already.
        let known = self.gaps.slot_position();
        if known.is_some() && known != held && !source.drop_on_stop {
            let outcome = self.gaps.store().record_loss(session, held).await;
            self.limit_loss(session, ignore_deferrable_error(outcome))
                .await?;
        }

        let position = match held {
            Some(held) => {
                self.holding_slot.note_coverage(session).await?;
                let copy = self.holding_slot.copy(session).await;
                copy.map_err(SourceError::retry_on_conflict)?;
                self.holding_slot.release(session).await?;
                held
            }
            None => {
                let create = session.create_named_slot(&source.slot, source.failover);
                create.await?
            }
        };

        self.gaps.store().mark_slot(session).await?;
        log_slot_created(source, position, unsent_rows, held.is_some());
        Ok(())
    }

    /// Returns the outcome of a write to the store. If that has failed after an earlier slot was lost, first
    /// holds a position, so that the loss does not grow meanwhile.
    async fn limit_loss(
        &mut self,
        session: &dyn SlotSession,
        outcome: Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        if outcome.is_err()
            && self.gaps.slot_position().is_some()
            && let Err(error) = self.holding_slot.hold_provisionally(session).await
        {
            tracing::warn!("Could not hold a position, so the loss is growing: {error}.");
        }
        outcome
    }

    /// Returns the position at which the stream will begin, and a reader that sees at least the rows
    /// from before it.
    ///
    /// # Errors
    /// Fails if the server rejects the snapshot, or if the slot could not be kept afterwards.
    pub(super) async fn begin_snapshot(
        &mut self,
        pending: PendingSnapshot,
    ) -> Result<(Lsn, Box<dyn SlotReader>), Failure> {
        // The first snapshot is gone, so the rows that were written since are also in the stream.
        let PendingSnapshot {
            held,
            session,
            awaited_since,
            ..
        } = pending;
        self.claimant = session.slot_claimant(&self.config.source.slot).await?;

        let extent = SnapshotExtent::select(self.config.source.snapshot, awaited_since);
        if let Some(held) = held {
            self.holding_slot.end_loss(&*session).await?;
            self.holding_slot
                .on_snapshot_begun(&*session, extent)
                .await?;
            return Ok((held, session.begin_reading(None).await?));
        }

        let config = self.config;
        let source = &config.source;
        let server = session.server().clone();
        let note = self.gaps.observe_first_start(&*session).await?;

        let report_blocker = blocker_reporter(source, self.status);
        let snapshot = session.begin_snapshot(source, &report_blocker).await;
        self.status.set_starting();
        let snapshot = snapshot?;

        // The snapshot's own transaction is read-only.
        let writer = self.gaps.servers().connect(source, Some(&server)).await?;
        let name = &self.holding_slot.name;
        apply_failover(&*writer, source, name).await?;
        if awaited_since.is_some() {
            self.gaps.on_late_publication(&*writer).await?;
        }
        self.holding_slot.end_loss(&*writer).await?;
        self.holding_slot.on_held(&*writer, note, true).await?;
        self.holding_slot
            .on_snapshot_begun(&*writer, extent)
            .await?;
        Ok(snapshot)
    }

    /// Creates the slot at the snapshot's position, unless the one that the snapshot was for is unchanged.
    ///
    /// Called once all rows are acknowledged. Waits and retries if the slot cannot be created yet,
    /// because a restart would resend the rows.
    ///
    /// # Errors
    /// Fails if the connection or the position is lost, or if a stop is requested.
    pub(super) async fn end_snapshot(
        &mut self,
        session: &dyn SlotSession,
        stop: &Stop,
    ) -> Result<(), Failure> {
        self.holding_slot.note_coverage(session).await?;

        let slot = &self.config.source.slot;
        let holding_slot = &self.holding_slot.name;

        if self.found_slot.exists() {
            let configured = Slot::of(session.slot_facts(slot).await?.as_ref());
            if configured.covers(self.found_slot) {
                return Ok(());
            }
        }

        let mut last_message = String::new();
        while let Err(error) = self.holding_slot.copy(session).await {
            let message = match error.sqlstate() {
                Some("53400") => {
                    format!("All rows have been sent; waiting for a free replication slot: {error}")
                }
                Some("42710") => format!(
                    "Another client created replication slot {slot} during the snapshot, and that slot lacks the \
                     events written in the meantime. Waiting for the slot to be dropped: \
                     SELECT pg_drop_replication_slot('{slot}')"
                ),
                Some("42704") => {
                    return Err(SourceError::Unusable(format!(
                        "another client dropped replication slot {holding_slot} before all rows were sent, so \
                         replication slot {slot} cannot start at the snapshot's position; if a cluster manager such \
                         as Patroni drops unknown slots, see `outboxd runbook high-availability`"
                    ))
                    .into());
                }
                Some("55000") => {
                    return Err(SourceError::Unusable(format!(
                        "the server removed the WAL at the snapshot's position in replication slot {holding_slot} \
                         before all rows were sent, so replication slot {slot} cannot start there \
                         ({error}); raise max_slot_wal_keep_size, or set snapshot.mode=no_data and send the rows \
                         with `outboxd replay`"
                    ))
                    .into());
                }
                _ => return Err(error.into()),
            };

            self.status
                .report_waiting(Problem::new(Cause::StartBlocked, &message));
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

        self.status.set_starting();
        Ok(())
    }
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
        tracing::info!(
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
    tables: &[OutboxFacts],
) -> Result<(Option<String>, u64), SourceError> {
    let (mut counts, mut total) = (Vec::new(), 0);
    let mut tables = database.outboxes_with_data(tables).await?.into_iter();
    while counts.len() < MAX_LISTED_NAMES
        && let Some(OutboxFacts { table, .. }) = tables.next()
    {
        let count = database.count_rows(table, COUNT_LIMIT).await?;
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

/// Logs the creation of the slot, as a warning if there are earlier rows that it does not send.
fn log_slot_created(
    options: &SourceOptions,
    lsn: Lsn,
    existing_rows: Option<&str>,
    was_held: bool,
) {
    let slot = &options.slot;
    let unsent_rows = match existing_rows {
        None => {
            tracing::info!(slot = %slot, lsn = %lsn, "Created replication slot {slot}.");
            return;
        }
        Some(rows) if was_held => {
            format!(
                "Of {rows}, those from before that position will not be sent (snapshot.mode=no_data)"
            )
        }
        Some(rows) => {
            format!("{rows} existed before the slot and will not be sent (snapshot.mode=no_data)")
        }
    };
    tracing::warn!(
        slot = %slot,
        lsn = %lsn,
        "Created replication slot {slot}. {unsent_rows}; see `outboxd runbook gap#republish-events`."
    );
}
