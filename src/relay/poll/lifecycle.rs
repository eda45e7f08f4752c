//! The lifecycle of a polling instance across successive sessions.
//!
//! Each attempt opens a session, inspects the tables and runs the loop. The tables and their unmarked
//! rows outlive the attempt, so that an acknowledged row is marked through the next session instead
//! of being sent again (rule R4).

use std::time::Duration;

use uuid::Uuid;

use super::held_topics::HeldTopics;
use super::poll_loop::{LoopExit, Marking, PollLoop, Timers};
use super::table_guard::TableGuard;
use super::tables::{CatalogWatch, InspectionContext, PolledTables};
use crate::clock;
use crate::config::{Instances, PollConfig};
use crate::model::{ErrorClass, Problem};
use crate::relay::delivery::exactly_once::{Guarantee, RowJournal};
use crate::relay::delivery::heartbeat::Heartbeats;
use crate::relay::delivery::{DeliveryHealth, DeliveryOutcome, Producer};
use crate::relay::error::Failure;
use crate::relay::run_id::new_run_id;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::source::poll::interface::PollSession;
use crate::translate::EventTranslator;

/// The time for finding out whether a migration caused an error. It is short because records stay
/// in flight meanwhile, although the session and its claims may be lost.
const MIGRATION_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// An instance that publishes the rows of polled tables, with the state that outlives an attempt.
pub(in crate::relay) struct PollRelay<'c> {
    config: PollConfig<'c>,
    context: RunContext<'c>,
    /// The run ID sent in the context headers, analogous to a Debezium task ID.
    run_id: Uuid,
    /// The producer, used only for rows that the session's locks assign to this instance.
    producer: Producer,
    tables: PolledTables,
    guard: TableGuard,
    held_topics: HeldTopics,
    /// Whether an attempt has inspected the tables and opened a producer.
    has_started: bool,
}

impl<'c> PollRelay<'c> {
    pub(in crate::relay) fn new(config: PollConfig<'c>, context: RunContext<'c>) -> Self {
        Self {
            config,
            context,
            run_id: new_run_id(),
            producer: Producer::new(&config.common.sink)
                .with_guarantee(Guarantee::for_polling(config)),
            tables: PolledTables::default(),
            guard: TableGuard::new(config),
            held_topics: HeldTopics::new(config.common.router.has_fixed_topic()),
            has_started: false,
        }
    }

    /// Inspects the tables. Returns `None` if a stop is requested meanwhile.
    async fn inspect(
        &mut self,
        session: &dyn PollSession,
        is_same_session: bool,
        stop: &Stop,
    ) -> Result<Option<(CatalogWatch, EventTranslator)>, Failure> {
        let status = self.context.status;
        let run_id = self.run_id.to_string();
        let inspection = Box::pin(self.tables.inspect(InspectionContext {
            session,
            config: self.config,
            status,
            run_id: &run_id,
            guard: &mut self.guard,
            is_same_session,
            has_started: self.has_started,
        }));

        tokio::select! {
            biased;
            result = status.alive_during(inspection) => result.map(Some),
            () = stop.requested() => Ok(None),
        }
    }

    /// Runs the loop on one session, through migrations and held topics, until a stop or an error.
    async fn publish(&mut self, session: &dyn PollSession, stop: &Stop) -> Result<(), Failure> {
        let config = self.config.common;
        let status = self.context.status;

        let Some((mut catalog, mut translator)) = self.inspect(session, false, stop).await? else {
            return Ok(());
        };
        let _heartbeats = self.start_heartbeats(session)?;
        self.log_start(session);

        let delivery = self.producer.open(&config.delivery, status).await?;
        if std::mem::replace(&mut self.has_started, true) {
            status.metrics().reconnects.increment(1);
        }
        self.tables.unmarked.is_order_kept_by_sink = delivery.sink().orders_across_topics();
        let stall_reason = delivery.stall_reason();
        let mut health = DeliveryHealth::start_stream(status, None, self.problem(stall_reason));

        let initial_marking = Marking::new(self.config.polling.sharing());
        let mut marking = initial_marking;
        let mut skip = None;
        loop {
            let poll_loop = PollLoop {
                fencing: self.producer.fencing(),
                session,
                tables: &mut self.tables.list,
                unmarked: &mut self.tables.unmarked,
                guard: &mut self.guard,
                delivery: self.producer.open(&config.delivery, status).await?,
                translator: &mut translator,
                poison: &config.poison,
                polling: self.config.polling,
                catalog: &mut catalog,
                held_topics: &mut self.held_topics,
                health: &mut health,
                stop,
                status,
                skip: &mut skip,
                marking: std::mem::replace(&mut marking, initial_marking),
                timers: Timers::new(clock::now()),
            };

            match poll_loop.run().await {
                Ok(LoopExit::Stopped) => return Ok(()),
                Ok(LoopExit::Withdrawal) => {
                    let outcome = self.producer.withdraw().await;
                    self.on_producer_closed(outcome);
                    marking = marking.after_withdrawal();
                    continue;
                }
                Ok(LoopExit::Claimed) => {
                    status.set_starting();
                    tokio::select! {
                        biased;
                        outcome = status.alive_during(Box::pin(self.fence(session))) => outcome?,
                        () = stop.requested() => return Ok(()),
                    }
                    health = DeliveryHealth::start_stream(status, None, self.problem(None));
                    continue;
                }
                Ok(LoopExit::CatalogChanged) => {}
                Err(error) => {
                    let is_migration = self
                        .is_caused_by_migration(&error, session, &mut catalog)
                        .await;
                    if !is_migration {
                        return Err(error);
                    }
                    tracing::debug!("A statement failed during a migration: {error}.");
                }
            }

            tracing::info!("Inspecting the outbox tables again.");
            let Some(inspection) = self.inspect(session, true, stop).await? else {
                return Ok(());
            };
            (catalog, translator) = inspection;

            if self.has_untracked_rows() {
                // Such rows are read again, and only the stored position tells which are committed.
                let outcome = self.producer.close().await;
                self.on_producer_closed(outcome);
            }
        }
    }

    /// Returns the problem that a new stream inherits.
    fn problem(&self, stall_reason: Option<Problem>) -> Option<Problem> {
        let reports = [stall_reason, self.held_topics.reason()];
        let tables = self.tables.list.iter();
        let tables = tables.map(|table| table.problem(&self.tables.unmarked));
        Problem::most_urgent(reports.into_iter().chain(tables))
    }

    /// Returns whether a migration has invalidated the IDs of rows that were sent exactly once.
    fn has_untracked_rows(&mut self) -> bool {
        let delivery = self.producer.current();
        let Some(journal) = delivery.and_then(|delivery| delivery.journal::<RowJournal>()) else {
            return false;
        };

        let mut rows = journal.unmarked();
        rows.any(|(table, row)| !self.tables.unmarked.rows(*table).contains(row))
    }

    /// Replaces the producer with a transactional one, and resumes from the stored position.
    async fn fence(&mut self, session: &dyn PollSession) -> Result<(), Failure> {
        let limits = &self.config.common.delivery;
        if let Err(error) = self.producer.fence(limits, self.context.status).await {
            // A refusal at the first claim is a failure to start.
            self.has_started &= self.producer.has_fenced() || error.class() != ErrorClass::Fatal;
            return Err(error);
        }

        if let Some(delivery) = self.producer.current() {
            delivery.start_journal(RowJournal::resume)?;
            session.make_marks_durable().await?;
        }

        self.restart_tables();
        Ok(())
    }

    /// Returns whether a statement failed, the session is still usable, and the tables have changed.
    async fn is_caused_by_migration(
        &mut self,
        error: &Failure,
        session: &dyn PollSession,
        catalog: &mut CatalogWatch,
    ) -> bool {
        if error.database_error().is_none() || session.is_closed() {
            return false;
        }

        if let Some(delivery) = self.producer.current() {
            delivery.on_disconnected();
        }

        let check = async {
            // The failed statement may have aborted the transaction that holds the row locks.
            if self.config.polling.instances == Instances::Any {
                session.unlock_rows().await?;
            }
            catalog.is_outdated(session).await
        };
        let check = tokio::time::timeout(MIGRATION_CHECK_TIMEOUT, check);
        matches!(check.await, Ok(Ok(true)))
    }

    /// Keeps the acknowledged rows of a closed producer, and has the others read again.
    fn on_producer_closed(&mut self, outcome: Option<DeliveryOutcome>) {
        let Some(outcome) = outcome else {
            return;
        };

        let unmarked = &mut self.tables.unmarked;
        unmarked.set_acknowledgements(&outcome.acknowledgements);
        unmarked.set_withdrawn(&outcome.held_indexes);
        unmarked.abandon_sent(outcome.suspect_indexes);

        // The producer knows the records that the broker may have rejected by their position, but a
        // row has another position when it is read again. `unmarked` now has those rows instead.
        self.producer.forget_suspects();
        self.restart_tables();
    }

    /// Makes the next read of each table start at its beginning.
    fn restart_tables(&mut self) {
        let now = clock::now();
        for table in &mut self.tables.list {
            table.restart(now);
        }
    }

    /// Reports the backlog as unknown until it is counted again.
    fn clear_backlog(&self) {
        self.context.status.set_blocking_rows(Vec::new());
        for table in &self.tables.list {
            table.metrics.clear_backlog();
        }
    }

    fn start_heartbeats(&self, session: &dyn PollSession) -> Result<Option<Heartbeats>, Failure> {
        let config = self.config.common;
        let heartbeat_config = config.heartbeat.as_ref().zip(session.heartbeat_target());
        let start = |(heartbeat, target)| {
            Heartbeats::start(heartbeat, config, self.producer.options(), target)
        };
        heartbeat_config.map(start).transpose()
    }

    fn log_start(&self, session: &dyn PollSession) {
        let config = self.config.common;
        let tables = self.tables.list.iter();
        let names = Vec::from_iter(tables.map(|table| table.mapping.name().to_string()));
        tracing::info!(
            connector = %config.name,
            "Polling {} in database {} at {} and sending to {}.",
            names.join(", "),
            self.config.source.database(),
            session.server(),
            config.destination(),
        );
    }
}

impl<'c> Relay<'c> for PollRelay<'c> {
    const RESUME_POINT: &'static str = "with the rows that are not marked as delivered";

    fn context(&self) -> RunContext<'c> {
        self.context
    }

    fn describe_pause(&self) -> &'static str {
        "Rows remain in their tables"
    }

    /// Runs one attempt. Returns `Ok` only if a stop was requested.
    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure> {
        let connect = Box::pin(async {
            let session = self.config.source.connect().await?;
            session.prepare_for_delivery(self.run_id).await?;
            session.identify(&self.guard.identity).await?;
            Ok::<_, Failure>(session)
        });
        let session = tokio::select! {
            biased;
            result = self.context.status.alive_during(connect) => result?,
            () = stop.requested() => return Ok(()),
        };

        Box::pin(self.publish(&*session, stop)).await
    }

    fn has_started(&self) -> bool {
        self.has_started
    }

    async fn on_error(&mut self, error: &Failure) {
        let outcome = self.producer.on_claim_lost(error).await;
        self.on_producer_closed(outcome);
        self.clear_backlog();
    }

    async fn reset(&mut self) {
        let outcome = self.producer.close().await;
        self.on_producer_closed(outcome);
        self.clear_backlog();
        self.context.status.set_starting();
    }

    async fn shutdown(&mut self) {
        let consequence = "rows were not marked and will be resent after a restart";
        self.producer.shut_down(consequence).await;
    }
}
