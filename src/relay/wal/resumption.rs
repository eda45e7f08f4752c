//! The start of a stream that is delivered exactly once.
//!
//! [`GuaranteeStart`] takes over from earlier producers. [`Resumption`] then starts the journal at
//! the position that they stored in Kafka, so that the rows up to it are not sent again.

use super::disconnect::DisconnectSignal;
use super::upstream::Upstream;
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::ConfirmedLsn;
use crate::ops::ConnectorStatus;
use crate::relay::delivery::exactly_once::{Divergence, WalJournal, WalOrigin};
use crate::relay::delivery::{Delivery, Producer};
use crate::relay::error::Failure;
use crate::relay::stop::Stop;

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
    pub(super) stop: &'a Stop,
    pub(super) status: &'a ConnectorStatus,
}

impl GuaranteeStart<'_> {
    /// Fences earlier producers. `upstream` holds the slot meanwhile, so an instance that stands by
    /// never fences the active one.
    pub(super) async fn fence(
        self,
        upstream: &mut Upstream,
        disconnect: &DisconnectSignal,
    ) -> Result<(), Failure> {
        let Self { stop, status, .. } = self;

        let fence = Box::pin(self.producer.fence(&self.config.delivery, status));
        let fence = status.alive_during(upstream.report_while(ConfirmedLsn::NONE, fence));
        tokio::select! {
            biased;
            outcome = fence => outcome?,
            error = disconnect.wait(Some(clock::now())) => return Err(error),
            () = stop.requested() => return Err(Failure::Overdue),
        }

        upstream.reset_idle_timer();
        Ok(())
    }

    /// Tests whether the brokers can provide the guarantee. A snapshot has no position and uses no
    /// transactions, but its rows must not be sent if the connector will then refuse to stream.
    pub(super) async fn test_before_snapshot(self) -> Result<(), Failure> {
        if !self.producer.is_exactly_once() {
            return Ok(());
        }

        let test = Box::pin(self.producer.test_guarantee(self.status));
        tokio::select! {
            biased;
            outcome = self.status.alive_during(test) => outcome?,
            () = self.stop.requested() => return Err(Failure::Overdue),
        }

        tracing::info!(
            "Exactly-once delivery begins after the snapshot. If the snapshot is interrupted, its rows \
             will be duplicated."
        );
        Ok(())
    }
}
