//! The start of a stream that is delivered exactly once.
//!
//! [`GuaranteeStart`] takes over from earlier producers. [`Resumption`] then starts the journal at
//! the position that they stored in Kafka, so that the rows up to it are not sent again.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::disconnect::DisconnectSignal;
use super::prepare::PreparedStream;
use super::upstream::Upstream;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::{ConfirmedLsn, ErrorChain, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::exactly_once::{Divergence, WalJournal, WalOrigin};
use crate::relay::delivery::{Delivery, Producer};
use crate::relay::error::Failure;
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::relay::stop::Stop;
use crate::source::postgres::{Server, SourceOptions};

/// The time for which the first event waits until the publication's comment records the guarantee.
const NOTE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between attempts to write that note.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);

/// The findings of earlier streams about the position that is stored in Kafka.
#[derive(Default)]
pub(super) struct Resumption {
    /// Set if a stream did not find the stored position in the server's WAL.
    divergence: Option<Divergence>,
}

impl Resumption {
    /// Makes a transactional delivery resume from its stored position.
    pub(super) fn resume(
        &mut self,
        delivery: &mut Delivery,
        origin: WalOrigin,
    ) -> Result<(), Failure> {
        delivery.start_journal(|stored| WalJournal::resume(origin, stored, &mut self.divergence))
    }

    /// Records whether the stream that has ended failed to find the stored position.
    pub(super) fn on_stream_end(&mut self, delivery: &mut Delivery) {
        if let Some(journal) = delivery.journal::<WalJournal>()
            && let Some(divergence) = journal.divergence()
        {
            self.divergence = Some(divergence);
        }
    }
}

/// The steps that establish exactly-once delivery before the first event of an attempt.
pub(super) struct GuaranteeStart<'a> {
    pub(super) producer: &'a mut Producer,
    pub(super) config: &'a PostgresSettings,
    pub(super) prepared: &'a PreparedStream,
    pub(super) gaps: &'a Gaps,
    pub(super) stop: &'a Stop,
    pub(super) status: &'a ConnectorStatus,
}

impl GuaranteeStart<'_> {
    /// Fences earlier producers. `upstream` holds the slot meanwhile, so an instance that stands by
    /// never fences the active one.
    ///
    /// Returns the task that has yet to note the guarantee in the database, if there is one.
    pub(super) async fn fence(
        mut self,
        upstream: &mut Upstream,
        disconnect: &DisconnectSignal,
    ) -> Result<JoinSet<()>, Failure> {
        let Self { stop, status, .. } = self;
        let mut note_task = JoinSet::new();

        let fence = Box::pin(self.fence_and_note(&mut note_task));
        let fence = status.alive_during(upstream.report_while(ConfirmedLsn::NONE, fence));
        tokio::select! {
            biased;
            outcome = fence => outcome?,
            error = disconnect.wait(Some(clock::now())) => return Err(error),
            () = stop.requested() => return Err(Failure::Overdue),
        }

        upstream.reset_idle_timer();
        Ok(note_task)
    }

    async fn fence_and_note(&mut self, note_task: &mut JoinSet<()>) -> Result<(), Failure> {
        let was_provided = self.recall_guarantee();
        let limits = &self.config.delivery;
        self.producer.fence(limits, self.status).await?;

        if self.producer.is_exactly_once() && self.gaps.store().can_store() && !was_provided {
            let source = SourceOptions::clone(&self.config.source);
            let server = self.prepared.server.clone();
            note_task.spawn(note_guarantee(self.gaps.clone(), source, server));
            let _ = timeout(NOTE_TIMEOUT, note_task.join_next()).await;
        }
        Ok(())
    }

    /// Tests whether the brokers can provide the guarantee. A snapshot has no position and uses no
    /// transactions, but its rows must not be sent if the connector will then refuse to stream.
    pub(super) async fn test_before_snapshot(mut self) -> Result<(), Failure> {
        if !self.producer.is_exactly_once() {
            return Ok(());
        }
        self.recall_guarantee();

        let test = Box::pin(self.producer.test_guarantee(self.status));
        tokio::select! {
            biased;
            outcome = self.status.alive_during(test) => outcome?,
            () = self.stop.requested() => return Err(Failure::Overdue),
        }

        if self.producer.is_exactly_once() {
            tracing::info!(
                "Exactly-once delivery begins after the snapshot. If the snapshot is interrupted, its rows \
                 will be duplicated."
            );
        }
        Ok(())
    }

    /// Returns whether the stored state records exactly-once delivery. If it does, the
    /// producer is told to expect a stored position.
    fn recall_guarantee(&mut self) -> bool {
        let stored = &self.prepared.stored;
        if stored.gaps.exactly_once {
            self.producer.expect_position();
        }
        stored.gaps.exactly_once
    }
}

/// Records exactly-once delivery in the store, which an uncommitted migration can
/// lock for any time. Delivery does not depend on the note, which only rules out a later fallback.
async fn note_guarantee(gaps: Gaps, source: SourceOptions, server: Server) {
    loop {
        let write = async {
            let database = gaps.servers().connect(&source, Some(&server)).await?;
            let remember = |stored: &mut Stored| stored.gaps.exactly_once = true;
            gaps.store().update(&*database, remember).await
        };

        match write.await {
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(error = %ErrorChain(&error), "Could not note exactly-once delivery.");
            }
        }
        sleep(scale_interval(NOTE_INTERVAL)).await;
    }
}
