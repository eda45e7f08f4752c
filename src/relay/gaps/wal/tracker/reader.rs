//! Who reads the slot: the state of this process's stream, and the last position of any relay.

use crate::model::Lsn;
use crate::source::postgres::{ObservedSlot, SlotRecord};

/// The relay that is reading the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    ThisProcess,
    /// Another replica, or Debezium.
    OtherRelay,
    /// The slot is free, or its client is not known to deliver what it reads.
    NoRelay,
}

/// The state of this process's stream, with the server process of the current or last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Idle {
        last_pid: Option<i32>,
    },
    Connecting {
        last_pid: Option<i32>,
        /// Whether the slot's last known position was a final one.
        was_final: bool,
    },
    Streaming {
        pid: i32,
    },
}

impl Default for Phase {
    fn default() -> Self {
        Self::Idle { last_pid: None }
    }
}

impl Phase {
    pub(super) fn pid(self) -> Option<i32> {
        match self {
            Self::Idle { last_pid } | Self::Connecting { last_pid, .. } => last_pid,
            Self::Streaming { pid } => Some(pid),
        }
    }

    pub(super) fn reader_of(self, slot: &ObservedSlot) -> Reader {
        let is_own = slot.holder.is_some() && slot.holder == self.pid();
        match self {
            Self::Streaming { .. } if is_own => Reader::ThisProcess,
            // The holder may be the new connection, whose server process is not known yet.
            Self::Connecting { .. } => Reader::NoRelay,
            _ if slot.is_held_by_relay && !is_own => Reader::OtherRelay,
            _ => Reader::NoRelay,
        }
    }

    pub(super) fn is_idle(self) -> bool {
        matches!(self, Self::Idle { .. })
    }
}

/// The last slot position that a relay accounts for.
#[derive(Debug, Default)]
pub(super) enum KnownSlotPosition {
    #[default]
    None,
    /// This process is that relay.
    Own(SlotRecord),
    Other(SlotRecord),
}

impl KnownSlotPosition {
    pub(super) fn record(&self) -> Option<&SlotRecord> {
        match self {
            Self::None => None,
            Self::Own(record) | Self::Other(record) => Some(record),
        }
    }

    pub(super) fn own(&self) -> Option<&SlotRecord> {
        self.record().filter(|_| matches!(self, Self::Own(_)))
    }

    /// Records that this process has stopped reading. Everything before `confirmed` was acknowledged.
    pub(super) fn leave_at(&mut self, confirmed: Lsn) {
        if let Self::Own(record) = self {
            record.confirmed = record.confirmed.max(confirmed);
            record.is_last = true;
        }
    }

    /// Records that this process has not got the slot, which another relay may therefore be moving.
    pub(super) fn disown(&mut self) {
        if let Self::Own(record) = self {
            *self = Self::Other(record.clone());
        }
    }
}

/// Returns whether a final position is newer than another process's record. A predecessor or the loser of
/// a race can have written late, whereas a successor starts at the final position.
pub(in crate::relay::gaps::wal) fn outdates(own: &SlotRecord, other: &SlotRecord) -> bool {
    own.is_last && other.reads.since == own.reads.since && other.confirmed < own.confirmed
}
