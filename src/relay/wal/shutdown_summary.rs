//! The final log message of a connector.

use crate::model::{ConfirmedLsn, SlotName, quantity};

/// A connector's state at shutdown, formatted as its final log message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShutdownSummary<'c> {
    pub(crate) slot: &'c SlotName,
    /// Whether the server retains WAL for the slot, or `None` if the slot has not been checked.
    pub(crate) retains_wal: Option<bool>,
    /// Whether streaming ever started, in which case the sent events came from the stream.
    pub(crate) has_streamed: bool,
    pub(crate) confirmed: ConfirmedLsn,
    /// The number of events sent but not acknowledged.
    pub(crate) in_flight: usize,
    /// Whether the slot is about to be dropped (`slot.drop.on.stop`).
    pub(crate) drops_slot: bool,
}

impl ShutdownSummary<'_> {
    /// Returns whether all sent events were acknowledged.
    pub(crate) fn is_complete(&self) -> bool {
        self.in_flight == 0
    }
}

impl std::fmt::Display for ShutdownSummary<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            slot, in_flight, ..
        } = self;
        match in_flight {
            0 => f.write_str("Stopped. All sent events were acknowledged")?,
            in_flight => write!(
                f,
                "Stopped before all events were acknowledged: {} in flight",
                quantity(*in_flight, "event is", "events are")
            )?,
        }
        match (in_flight, self.has_streamed, self.retains_wal) {
            // An interrupted snapshot resends all of its rows.
            (0, false, _) => f.write_str(".")?,
            (0, true, _) => write!(f, ", up to {}.", self.confirmed)?,
            (_, true, Some(false)) => f.write_str(".")?,
            _ => f.write_str(" and will be sent again on the next start.")?,
        }
        match self.retains_wal {
            _ if self.drops_slot => Ok(()),
            Some(true) => f.write_str(
                " The server will retain WAL from the slot's position until outboxd runs again.",
            ),
            Some(false) => write!(
                f,
                " Replication slot {slot} is missing or unusable, so the server will not retain WAL until outboxd runs again."
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(retains_wal: Option<bool>, has_streamed: bool, in_flight: usize) -> String {
        ShutdownSummary {
            slot: &SlotName::new("claims").unwrap(),
            retains_wal,
            has_streamed,
            confirmed: ConfirmedLsn::NONE,
            in_flight,
            drops_slot: false,
        }
        .to_string()
    }

    #[test]
    fn wal_retention_is_reported_only_with_usable_slot() {
        let retention_text = "The server will retain WAL from the slot's position";
        let no_retention_text =
            "Replication slot claims is missing or unusable, so the server will not retain WAL";
        assert!(summary(Some(true), true, 0).contains(retention_text));
        for has_streamed in [true, false] {
            let message = summary(Some(false), has_streamed, 0);
            assert!(
                message.contains(no_retention_text) && !message.contains(retention_text),
                "{message}"
            );
        }
        let unchecked_message = summary(None, false, 0);
        assert_eq!(
            unchecked_message,
            "Stopped. All sent events were acknowledged."
        );
    }

    #[test]
    fn resend_is_announced_only_if_events_are_recoverable() {
        let resend_text = "will be sent again";
        assert!(summary(Some(true), true, 2).contains(resend_text));
        assert!(
            summary(Some(false), false, 1).contains("1 event is in flight and will be sent again")
        );
        assert!(!summary(Some(false), true, 2).contains(resend_text));
    }
}
