//! The interface of an open sink.

use std::sync::Arc;

use async_trait::async_trait;

use super::{DeliveryFailure, ProbeSchedule, SinkError, SinkProbe};
use crate::model::{Record, Sequence};

/// An open sink, which retries transient errors itself and reports each record once.
///
/// When a record fails permanently, no later record with its key and destination is sent (rule R3).
/// The relay then closes the producer and opens another.
#[async_trait]
pub(crate) trait SinkProducer: Send + Sync {
    /// Enqueues a record, preserving order. Never blocks.
    ///
    /// # Errors
    /// Returns [`SinkError::Full`] if the record must be retried later. After any other error, no
    /// further records may be enqueued.
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError>;

    /// Allows the sink to keep the following records until [`Self::send_gathered`] is called, so that
    /// it can send them in larger batches.
    fn gather(&mut self) {}

    /// Sends the gathered records, and stops gathering. Never blocks.
    fn send_gathered(&mut self) {}

    /// Polls the client for delivery reports and errors. Never blocks. Must be called regularly,
    /// because some clients report nothing unless they are polled.
    fn poll(&mut self) {}

    /// Returns the failure that terminated this producer, once it is known.
    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        None
    }

    /// Returns whether the brokers respond, but this producer cannot write to the topic or queue
    /// because it is missing, full or forbidden. Its pending records can then be withdrawn without
    /// causing duplicates.
    fn is_topic_unavailable(&self, _topic: &str) -> bool {
        false
    }

    /// Returns whether a record waits for the earlier ones with its key in all topics, except for those
    /// that rule R3 lets it pass.
    fn orders_across_topics(&self) -> bool {
        false
    }

    /// Returns whether such a producer lets other topics pass this one, because it does not exist.
    fn is_topic_bypassed(&self, _topic: &str) -> bool {
        false
    }

    /// Returns whether the producer honours [`Reports::request_drop`](super::Reports::request_drop).
    fn can_drop_records(&self) -> bool {
        false
    }

    /// Continues the retries of earlier producers. Called before the first record.
    fn set_probe_schedule(&mut self, _schedule: ProbeSchedule) {}

    /// Returns the size above which a topic rejects any value, if that is known. May query the
    /// brokers for a few seconds.
    async fn size_limit(&self, _topic: &str) -> Option<usize> {
        None
    }

    /// Returns a health check, or `None` if the sink has no brokers.
    fn probe(&self) -> Option<Arc<dyn SinkProbe>> {
        None
    }

    /// Stops sending and discards undelivered records. Dropping a producer does the same, but can
    /// block.
    async fn close(self: Box<Self>) {}
}

/// Drops a client on another thread. Stopping its threads takes a while if a broker is silent.
pub(super) async fn drop_in_background(client: impl Send + 'static) {
    let task = tokio::task::spawn_blocking(move || drop(client));
    if task.await.is_err() {
        tracing::error!("Could not close the sink.");
    }
}
