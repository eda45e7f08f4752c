//! Sends the rows that precede the log: the snapshot, and the backfills of new outboxes.

use tokio::time::sleep;

use super::ChangeRelay;
use crate::model::{list_names, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::changes::change_loop::PING_INTERVAL;
use crate::relay::changes::planner::ChangePlanner;
use crate::relay::changes::preflight::ChangePreflight;
use crate::relay::changes::progress::Progress;
use crate::relay::changes::snapshot;
use crate::relay::changes::writer::StateWriter;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{DebtState, Gap};
use crate::relay::stop::Stop;
use crate::relay::supervisor::RunContext;
use crate::source::changes::{ChangeSession, SourcePosition};

impl ChangeRelay<'_> {
    /// Sends the rows of all outboxes or of a backfill, and waits until they are acknowledged.
    async fn send_rows(
        &mut self,
        session: &mut dyn ChangeSession,
        planner: &mut ChangePlanner<'_>,
        position: &SourcePosition,
        backfill: Option<&Gap>,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let RunContext { config, status, .. } = self.context;
        status.set_starting();
        self.forget_progress().await;
        let delivery = self.producer.open(&config.delivery, status).await?;
        let context = RunContext {
            stop,
            ..self.context
        };

        self.writer.ledger.gaps().recall_skips(status);
        let rows = snapshot::send(
            &*self.source,
            (position, backfill),
            &self.writer.ledger,
            planner,
            delivery,
            &mut self.snapshot_pause,
            context,
        );
        let outcome = while_claimed(session, &self.writer, status, Box::pin(rows)).await;
        status.set_snapshot_running(false);

        if outcome.is_err() {
            // Another instance may have the claim, so nothing more may arrive (rule R3).
            self.producer.reset().await;
        }
        outcome
    }

    /// Sends the rows of the outboxes that are new to the position, before any later event.
    pub(super) async fn send_backfills(
        &mut self,
        session: &mut dyn ChangeSession,
        preflight: &mut ChangePreflight<'_>,
        position: &SourcePosition,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let mut gaps = self.writer.ledger.gaps().open;
        gaps.retain(Gap::awaits_backfill);

        for gap in &gaps {
            let outboxes = preflight
                .tables
                .iter()
                .filter(|table| gap.covers(table.name()));
            let is_complete = outboxes.count() == gap.tables.len();

            // A snapshot that is due has these rows too.
            if position.after_snapshot().is_none() {
                tracing::info!("Snapshot: sending the rows of {}.", list_names(&gap.tables));
                let planner = &mut preflight.planner;
                self.send_rows(session, planner, position, Some(gap), stop)
                    .await?;
            }

            let state = if is_complete {
                DebtState::Sent
            } else {
                DebtState::Failed
            };
            self.writer
                .ledger
                .change(|record| record.on_backfill_end(gap, state));
            let write = self.writer.start_storing_gaps(session).await?;
            self.context.status.alive_during(write).await?;
        }
        Ok(())
    }

    /// Sends the snapshot that is due at `start`, and then stores `end`.
    pub(super) async fn send_snapshot(
        &mut self,
        session: &mut dyn ChangeSession,
        planner: &mut ChangePlanner<'_>,
        start: &SourcePosition,
        end: &SourcePosition,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let status = self.context.status;
        tracing::info!(
            "Snapshot: sending the rows that exist at {end}. If interrupted, it starts again, without the rows that have been deleted by then."
        );
        self.send_rows(session, planner, start, None, stop).await?;
        self.writer.ledger.change(|record| record.owed_rows = None);

        // If the write fails, the next attempt repeats it instead of the snapshot.
        let progress = self.progress.insert(Progress::new(start.clone()));
        progress.advance_to(end.clone());
        let write = self.writer.store(session, start, end);
        status.alive_during(write).await?;

        self.progress = None;
        self.watch.set_stored(Some(end));
        status.progress().on_progress();
        Ok(())
    }
}

/// Awaits work that does not use the session, and abandons it if the session's claim is lost. Meanwhile,
/// stores any skip.
async fn while_claimed(
    session: &mut dyn ChangeSession,
    writer: &StateWriter<'_>,
    status: &ConnectorStatus,
    mut work: impl Future<Output = Result<(), Failure>> + Unpin,
) -> Result<(), Failure> {
    let _guard = writer.ledger.start_snapshot();
    loop {
        tokio::select! {
            biased;
            () = writer.ledger.wait_for_unstored() => {
                let write = writer.start_storing_gaps(session).await?;
                status.alive_during(write).await?;
            }
            () = sleep(scale_interval(PING_INTERVAL)) => session.ping().await?,
            outcome = &mut work => return outcome,
        }
    }
}
