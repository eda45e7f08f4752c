//! Size limits that a broker has just enforced.
//!
//! A rejection by the broker ends the producer. Knowing the limit, the next one rejects other
//! oversized records itself.

use std::time::Duration;

use tokio::time::Instant;

use super::{DeliveryFailure, DestinationLimit, SinkDriver, SinkProducer};
use crate::model::Record;

/// The time for which a limit is trusted. It is short because an operator can raise the limit.
const LIFETIME: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct SizeLimits(Vec<SizeLimit>);

#[derive(Debug)]
struct SizeLimit {
    bytes: usize,
    /// The broker's rejection, which names the topic.
    failure: DeliveryFailure,
    expires: Instant,
}

impl SizeLimits {
    /// Learns the limit that caused the sink's failure, if it applies to a record's plain size.
    pub(crate) async fn learn(&mut self, producer: &dyn SinkProducer, failure: &DeliveryFailure) {
        if let Some(topic) = failure.size_limited_topic() {
            self.insert(producer.size_limit(topic).await, failure, Instant::now());
        }
    }

    fn insert(&mut self, bytes: Option<usize>, failure: &DeliveryFailure, now: Instant) {
        self.0.retain(|limit| {
            limit.expires > now
                && limit.failure.size_limited_topic() != failure.size_limited_topic()
        });
        self.0.extend(bytes.map(|bytes| SizeLimit {
            bytes,
            failure: failure.clone(),
            expires: now + LIFETIME,
        }));
    }

    /// Adds the sizes and the fix to the failure of a record that is too large.
    pub(crate) fn explain(
        &self,
        sink: &dyn SinkDriver,
        record: &Record<'_>,
        failure: DeliveryFailure,
    ) -> DeliveryFailure {
        if failure.size_limited_topic() != Some(record.topic) {
            return failure;
        }
        let mut limits = self.0.iter();
        let limit = limits.find(|it| it.failure.size_limited_topic() == Some(record.topic));
        match sink.explain_size(record, DestinationLimit::Exceeded(limit.map(|it| it.bytes))) {
            Some(reason) => DeliveryFailure {
                reason,
                hint: "",
                ..failure
            },
            None => failure,
        }
    }

    /// Returns the failure for a record whose value alone exceeds the limit of its topic.
    pub(crate) fn check(&self, record: &Record<'_>) -> Option<DeliveryFailure> {
        let size = record.value?.len();
        let limit = self.0.iter().find(|limit| {
            size > limit.bytes
                && limit.failure.size_limited_topic() == Some(record.topic)
                && Instant::now() < limit.expires
        })?;
        Some(DeliveryFailure {
            reason: format!(
                "the value has {size} bytes, but the limit is {}",
                limit.bytes
            ),
            ..limit.failure.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Cause, ErrorClass};
    use crate::sink::failure::{FailureRank, RetryDelay};

    #[test]
    fn only_larger_values_for_the_same_topic_are_rejected_until_the_limit_expires() {
        let failure = DeliveryFailure {
            summary: String::new(),
            reason: String::new(),
            hint: "",
            class: ErrorClass::Poison,
            cause: Cause::EventRejected,
            is_event_specific: true,
            pause: RetryDelay::Long,
            rank: FailureRank::Cause,
            is_too_large: true,
            next_batch_bytes: None,
            destination: Some("small".to_owned()),
        };
        let is_rejected = |limits: &SizeLimits, topic, value: &[u8]| {
            let record = Record {
                topic,
                value: Some(value),
                ..Record::EMPTY
            };
            limits.check(&record).is_some()
        };
        let (mut limits, now) = (SizeLimits::default(), Instant::now());
        limits.insert(Some(2), &failure, now + Duration::from_secs(3600));
        assert!(is_rejected(&limits, "small", b"abc"));
        assert!(!is_rejected(&limits, "small", b"ab") && !is_rejected(&limits, "other", b"abc"));
        limits.insert(Some(2), &failure, now - LIFETIME);
        assert!(!is_rejected(&limits, "small", b"abc"));
    }
}
