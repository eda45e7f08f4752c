//! Lets the sink's batches grow during a backlog.
//!
//! A request costs the client and the broker far more than a record does. The sink therefore gathers
//! the records of several reads, unless anything waits for their acknowledgement.

use std::time::{Duration, Instant};

use super::Delivery;
use crate::clock;

/// The longest time for which records are gathered.
const MAX_TIME: Duration = Duration::from_millis(100);
/// More records would only take more memory.
const MAX_RECORDS: usize = 4096;

/// The records that the sink is gathering.
pub(super) struct Gathering {
    since: Instant,
    pub(super) records: usize,
    pub(super) bytes: usize,
}

impl Delivery {
    /// Starts, continues or ends gathering. Call this between reads.
    pub(crate) fn gather(&mut self, is_backlog: bool) {
        if !is_backlog || self.is_gathering_complete() {
            self.send_gathered();
        }
        // Gathering would keep a Kafka transaction open for longer, which blocks consumers.
        if is_backlog && self.gathering.is_none() && !self.is_transactional() {
            self.gathering = Some(Gathering {
                since: clock::now(),
                records: 0,
                bytes: 0,
            });
            self.connection.producer.gather();
        }
    }

    /// Returns whether the gathered records are due. They take at most half of the window, so that
    /// the next ones can be read while the broker acknowledges them.
    pub(super) fn is_gathering_complete(&self) -> bool {
        let max_records = MAX_RECORDS.min(self.limits.max_queue_size / 2);
        let max_bytes = self.window.limits().bytes / 2;
        let is_complete = |it: &Gathering| {
            it.records >= max_records
                || it.bytes >= max_bytes
                || clock::elapsed(it.since) >= MAX_TIME
        };
        self.gathering.as_ref().is_some_and(is_complete)
    }

    /// Ends gathering. Call this before any long wait during which reports are not collected.
    pub(crate) fn send_gathered(&mut self) {
        if self.gathering.take().is_some() {
            self.connection.producer.send_gathered();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::testing::ManualSink;
    use super::super::tests::LIMITS;
    use super::*;
    use crate::model::{Header, Record, Timestamp};
    use crate::ops::{ConnectorInfo, Monitor};
    use crate::sink::SinkDriver;

    /// Returns a delivery with a window of ten records, which has gathered this many.
    async fn gathering(records: usize) -> (Delivery, ManualSink) {
        let sink = ManualSink::default();
        let driver: Arc<dyn SinkDriver> = Arc::new(sink.clone());
        let status = Monitor::new("2").connector(ConnectorInfo::named("test"));
        let mut delivery = Delivery::open(&driver, &LIMITS, status).await.unwrap();
        delivery.begin_rows(Timestamp(0)).unwrap();
        let record = Record {
            topic: "t",
            value: None,
            headers: &[Header {
                name: "id",
                value: Some(b"1"),
            }],
            ..Record::EMPTY
        };
        for _ in 0..records {
            delivery.gather(true);
            assert!(delivery.try_send(&record).unwrap());
            delivery.mark_handled();
        }
        (delivery, sink)
    }

    #[tokio::test(start_paused = true)]
    async fn records_are_sent_when_they_take_half_of_the_window() {
        assert_eq!(gathering(5).await.1.ids().len(), 0);
        assert_eq!(gathering(9).await.1.ids().len(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn records_are_sent_in_time_although_no_more_are_read() {
        let (mut delivery, sink) = gathering(2).await;
        for expected in [0, 2] {
            tokio::time::advance(MAX_TIME / 2).await;
            delivery.collect().unwrap();
            assert_eq!(sink.ids().len(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn records_are_sent_when_the_backlog_ends() {
        let (mut delivery, sink) = gathering(2).await;
        delivery.gather(false);
        assert_eq!(sink.ids().len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn records_are_sent_before_their_acknowledgement_is_awaited() {
        let (mut delivery, sink) = gathering(2).await;
        delivery.wait_for_report_eagerly().await;
        assert_eq!(sink.ids().len(), 2);
    }
}
