//! The interface of an open sink.

use std::sync::Arc;

use async_trait::async_trait;

use super::{DeliveryFailure, ProbeSchedule, SinkError, SinkProbe};
use crate::model::{Record, Sequence};

/// An open sink, which delivers records and reports each outcome to its [`Reports`](super::Reports).
///
/// The relay lets the database forget an event on the strength of these reports alone. An
/// implementation must therefore guarantee the following:
///
/// - **Success means stored.** A record is reported as delivered only after the broker has
///   acknowledged it (rule R1). One that is dropped or diverted on purpose is reported through
///   [`Reports::put_unsent`](super::Reports::put_unsent), with the reason (rule R18).
/// - **Each accepted record is reported once,** under its sequence number, unless the producer
///   fails or is closed first. Reports can arrive in any order.
/// - **Records with the same key and destination are stored in the order of enqueueing,** even
///   across retries (rule R3).
/// - **Transient errors are retried here.** A failure is reported only if this producer cannot
///   deliver the record. The relay then closes the producer and opens another.
/// - **Nothing overtakes a failed record.** No later record with its key and destination is sent.
/// - **A closed or dropped producer sends nothing more,** because the next one resends the records
///   that were not acknowledged.
/// - **Only the asynchronous methods wait.** The others run on the thread that also reads from the
///   database.
#[async_trait]
pub(crate) trait SinkProducer: Send + Sync {
    /// Accepts a record for delivery. The producer copies what it needs, because the record borrows
    /// from buffers that the next event reuses.
    ///
    /// # Errors
    /// An error means that the record was not accepted, and will not be reported. After
    /// [`SinkError::Full`], the caller offers it again later, with the same sequence number. After
    /// any other error, no further records may be enqueued.
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError>;

    /// Takes the connector's current share of the memory for events. Returns the part that the
    /// producer uses for itself, which is at most half (rule R5).
    fn share_memory(&mut self, _bytes: usize) -> usize {
        0
    }

    /// Returns whether the producer paces records that it has accepted, and sends them only when polled.
    fn holds_records(&self) -> bool {
        false
    }

    /// Sends those records now, because no poll may follow for a long time. Never blocks.
    fn release_records(&mut self) {}

    /// Allows the sink to keep the following records until [`Self::send_gathered`] is called, so
    /// that it can send them in larger batches.
    fn gather(&mut self) {}

    /// Sends the gathered records, and stops gathering. Never blocks.
    fn send_gathered(&mut self) {}

    /// Polls the client for delivery reports and errors. Never blocks. Must be called regularly,
    /// because some clients report nothing unless they are polled.
    fn poll(&mut self) {}

    /// Returns the failure that terminated this producer, once it is known. A producer that can
    /// report a failure must override this, so that the relay learns why it has to be replaced.
    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        None
    }

    /// Returns whether the brokers respond, but this producer cannot write to the topic or queue
    /// because it is missing, full or forbidden. Its pending records can then be withdrawn without
    /// causing duplicates.
    fn is_topic_unavailable(&self, _topic: &str) -> bool {
        false
    }

    /// Returns whether a record waits for the earlier ones with its key in all topics. It may still
    /// pass one whose destination does not exist, or that no queue receives (rule R3).
    fn orders_across_topics(&self) -> bool {
        false
    }

    /// Returns whether a producer that [orders across topics](Self::orders_across_topics) lets the
    /// records of other topics pass those of this one, because it does not exist.
    fn is_topic_bypassed(&self, _topic: &str) -> bool {
        false
    }

    /// Returns whether the producer honours [`Reports::request_drop`](super::Reports::request_drop).
    fn can_drop_records(&self) -> bool {
        false
    }

    /// Takes over the backoff of the connector's earlier producers, so that replacing a producer
    /// does not make it retry sooner. This is called before the first record.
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
