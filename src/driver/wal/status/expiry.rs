//! The time after which PostgreSQL 18 and later invalidate a slot that nothing reads.

use std::fmt;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Serialize, Serializer};

use crate::model::{SlotName, format_age};
use crate::relay::wal::Survey;
use crate::source::postgres::SlotFacts;

const SETTING: &str = "idle_replication_slot_timeout";

/// The deadline of an inactive slot. The server invalidates the slot at its first checkpoint after that.
#[derive(Debug, Serialize)]
pub(super) struct SlotExpiry {
    slot: String,
    #[serde(serialize_with = "serialize_time")]
    at: Timestamp,
    /// By the server's clock; 0 once the deadline has passed.
    seconds_left: u64,
}

impl SlotExpiry {
    /// Returns the earliest deadline among the slots that keep the connector's events.
    pub(super) fn find(survey: &Survey) -> Option<Self> {
        let timeout = survey.facts.server.number(SETTING)?;
        let name = &survey.config().source.slot;
        let slots = [
            (name.clone(), survey.facts.stream.slot.as_ref()),
            (name.holding(), survey.related.holding_slot.as_ref()),
            (name.recovery(), survey.related.recovery_slot.as_ref()),
        ];

        let deadlines = slots
            .iter()
            .filter_map(|(name, slot)| Self::of_slot(name, (*slot)?, timeout));
        deadlines.min_by_key(|expiry| expiry.at)
    }

    /// Returns `None` if the slot does not expire. The timeout is in seconds, and 0 disables it.
    fn of_slot(name: &SlotName, slot: &SlotFacts, timeout: i64) -> Option<Self> {
        // The server exempts a standby's synchronised copy. A standby has no position of its own.
        let is_copy = slot.synced == Some(true) && slot.server_lsn.is_none();
        if timeout <= 0 || slot.active || slot.is_lost() || is_copy {
            return None;
        }

        let since: Timestamp = slot.inactive_since.as_ref()?.parse().ok()?;
        let inactive = Duration::try_from_secs_f64(slot.inactive_seconds?).unwrap_or_default();
        let left = Duration::from_secs(timeout.unsigned_abs()).saturating_sub(inactive);
        Some(Self {
            slot: name.to_string(),
            at: Timestamp::from_second(since.as_second() + timeout).ok()?,
            seconds_left: left.as_secs(),
        })
    }
}

fn serialize_time<S: Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

impl fmt::Display for SlotExpiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at.strftime("%Y-%m-%d %H:%M:%S UTC");
        let left = match self.seconds_left {
            0 => "overdue".to_owned(),
            seconds => format!("in {}", format_age(Duration::from_secs(seconds))),
        };
        write!(
            f,
            "{at} ({left}), when {SETTING} lets the server invalidate slot {}; have outboxd read it first, or set that to 0",
            self.slot
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::Lsn;

    fn inactive_slot() -> SlotFacts {
        SlotFacts {
            inactive_since: Some("2026-03-04T07:06:07.9+02:00".to_owned()),
            inactive_seconds: Some(600.0),
            server_lsn: Some(Lsn::new(1)),
            ..SlotFacts::default()
        }
    }

    fn expiry(slot: &SlotFacts, timeout: i64) -> Option<SlotExpiry> {
        SlotExpiry::of_slot(&SlotName::new("claims").unwrap(), slot, timeout)
    }

    #[test]
    fn deadline_is_in_utc_and_counts_from_the_last_use() {
        let expiry = expiry(&inactive_slot(), 3600).unwrap();

        let text = expiry.to_string();
        assert!(
            text.starts_with("2026-03-04 06:06:07 UTC (in 50 min)"),
            "{text}"
        );
        let expected =
            json!({"slot": "claims", "at": "2026-03-04T06:06:07Z", "seconds_left": 3000});
        assert_eq!(json!(expiry), expected);
    }

    #[test]
    fn slot_that_awaits_its_checkpoint_is_overdue() {
        let expiry = expiry(&inactive_slot(), 60).unwrap();
        assert_eq!(expiry.seconds_left, 0);
        assert!(expiry.to_string().contains("(overdue)"), "{expiry}");
    }

    #[test]
    fn only_a_slot_that_the_server_would_invalidate_expires() {
        assert!(expiry(&inactive_slot(), 0).is_none());

        let mut active = inactive_slot();
        active.active = true;
        assert!(expiry(&active, 60).is_none());

        let mut lost = inactive_slot();
        lost.invalidation_reason = Some("idle_timeout".to_owned());
        assert!(expiry(&lost, 60).is_none());

        let mut copy = inactive_slot();
        copy.synced = Some(true);
        assert!(expiry(&copy, 60).is_some(), "its server was promoted");
        copy.server_lsn = None;
        assert!(expiry(&copy, 60).is_none());
    }
}
