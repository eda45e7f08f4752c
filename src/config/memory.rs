//! The memory budget that the connectors of one process share (rule R5).
//!
//! Each connector gets an equal share, so no connector can delay another by filling its own. The
//! shares are fixed, except in a worker, whose connectors come and go.

use super::DeliveryOptions;
use super::options::names::BUDGET;
use super::reader::ConfigReader;

pub(super) const QUEUE_SIZE: &str = "max.queue.size";
pub(super) const QUEUE_BYTES: &str = "max.queue.size.in.bytes";

/// The limit on bytes in flight if neither the connector nor its share sets another.
const DEFAULT_QUEUE_BYTES: usize = 64 * 1024 * 1024;
const MIN_BUDGET: u64 = 1024 * 1024;
/// The ratio of the bytes in flight to the read buffer. A share consists of both.
const QUEUE_TO_READ_RATIO: usize = 8;
/// The smallest read buffer. Below this size, round trips dominate.
const MIN_READ_BYTES: usize = 64 * 1024;
/// The part of a share that each event in flight requires. The client library allocates about
/// 1 KiB per record in addition to its contents, which matters for small events.
const BYTES_PER_EVENT: usize = 2048;

/// The memory settings of one connector.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemorySettings {
    pub(super) budget: Budget,
    /// The value of `max.queue.size.in.bytes`, unless it is absent or 0.
    pub(super) queue_bytes: Option<usize>,
}

/// The memory for the events of all connectors.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    pub(super) bytes: usize,
    /// Whether the budget is configured. The default does not override `max.queue.size.in.bytes`.
    pub(super) is_explicit: bool,
}

impl MemorySettings {
    pub(super) fn read(reader: &mut ConfigReader<'_>) -> Option<Self> {
        let to_usize = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let queue_bytes = reader.number(QUEUE_BYTES, 0..=u64::MAX);
        let budget = Budget {
            bytes: to_usize(reader.number(BUDGET, MIN_BUDGET..=u64::MAX)?),
            is_explicit: reader
                .configured_value(BUDGET)
                .is_some_and(|text| !text.is_empty()),
        };
        Some(Self {
            budget,
            queue_bytes: Some(to_usize(queue_bytes?)).filter(|bytes| *bytes > 0),
        })
    }

    /// Returns the limit on bytes in flight that applies without a budget.
    pub(super) fn requested_queue_bytes(self) -> usize {
        self.queue_bytes.unwrap_or(DEFAULT_QUEUE_BYTES)
    }

    /// Lowers a connector's limits to its share of `budget`.
    pub(super) fn apply(self, budget: Budget, connectors: usize, limits: &mut DeliveryOptions) {
        let share = budget.queue_bytes(connectors);
        let is_exempt = self.queue_bytes.is_some() && !budget.is_explicit;
        if !is_exempt {
            limits.max_queue_bytes = limits.max_queue_bytes.min(share);
        }
        let available = share.max(limits.max_queue_bytes);
        if available < DEFAULT_QUEUE_BYTES {
            let max_events = available.div_ceil(BYTES_PER_EVENT);
            limits.max_queue_size = limits.max_queue_size.min(max_events);
        }
    }
}

impl Budget {
    /// Returns the budget of a process: the lowest that any connector sets, or else the default.
    pub(super) fn of_process(budgets: impl Iterator<Item = Self>) -> Option<Self> {
        budgets.min_by_key(|budget| (!budget.is_explicit, budget.bytes))
    }

    /// Lowers a connector's limits to one of `shares` equal shares, whatever it has configured.
    pub(super) fn enforce(self, shares: usize, limits: &mut DeliveryOptions) {
        let settings = MemorySettings {
            budget: self,
            queue_bytes: None,
        };
        settings.apply(self, shares, limits);
    }

    /// Returns the part of one share that is for events in flight.
    pub(super) fn queue_bytes(self, connectors: usize) -> usize {
        let share = self.bytes / connectors.max(1);
        (share / (QUEUE_TO_READ_RATIO + 1) * QUEUE_TO_READ_RATIO).max(1)
    }
}

impl DeliveryOptions {
    /// The ratio of the largest window that can grow to the configured one.
    pub(crate) const MAX_GROWTH: usize = 4;

    /// Returns the size at which a batch of rows ends.
    pub(crate) fn max_read_bytes(&self) -> usize {
        (self.max_queue_bytes / QUEUE_TO_READ_RATIO).max(MIN_READ_BYTES)
    }
}
