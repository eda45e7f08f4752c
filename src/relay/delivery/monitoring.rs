//! What a delivery publishes about its records: metrics, spans and the connector's progress.

use super::Checkpoint;
use super::ack::AckWindow;
use super::batches::Batches;
use super::broker_health::BrokerHealth;
use super::send::DeferredRecord;
use super::spans::Spans;
use super::unroutable::UnroutableRecords;
use crate::clock;
use crate::model::Confirmed;
use crate::ops::ConnectorStatus;

/// The bookkeeping for the records in flight. It has no say in which position may be confirmed.
pub(crate) struct Monitoring {
    pub(super) batches: Batches,
    pub(crate) spans: Spans,
    pub(super) unroutable: UnroutableRecords,
    /// The checkpoint that was last published.
    published: Confirmed<Checkpoint>,
}

impl Monitoring {
    pub(super) fn new(status: &ConnectorStatus) -> Self {
        Self {
            batches: Batches::new(clock::now()),
            spans: Spans::new(status.tracer()),
            unroutable: UnroutableRecords::default(),
            published: Confirmed::default(),
        }
    }

    /// Continues the transaction and the count of a producer that is being replaced.
    pub(super) fn continue_from(&mut self, previous: &Self) {
        self.batches = previous.batches.successor(clock::now());
        self.unroutable.count = previous.unroutable.count;
    }

    /// Publishes the state of the window to the metrics and to the brokers' health.
    pub(super) fn publish(
        &mut self,
        window: &AckWindow<Checkpoint>,
        has_progressed: bool,
        deferred: Option<&DeferredRecord>,
        broker_health: &BrokerHealth,
        status: &ConnectorStatus,
    ) {
        let now = clock::wall_time();
        let has_acknowledged =
            self.batches
                .on_acknowledged(window.oldest_unacknowledged(), now.into(), status);

        let deferred = deferred.map(|record| (&record.topic, record.since));
        let oldest = self.batches.oldest().or(deferred);
        broker_health.update_oldest(oldest, has_acknowledged);

        let checkpoint = window.confirmed();
        let has_moved = std::mem::replace(&mut self.published, checkpoint) != checkpoint;
        let is_first_position = has_moved && status.confirmed().is_none();
        if has_acknowledged || has_progressed || is_first_position {
            status.record_progress(now, has_acknowledged, checkpoint.in_wal());
        } else if has_moved {
            status.set_confirmed(now, checkpoint.in_wal());
        }

        let oldest_since = oldest.map(|(_, since)| since);
        status.set_oldest_commit(self.batches.oldest_commit());
        status.set_in_flight(window.in_flight(), window.in_flight_bytes(), oldest_since);
    }
}
