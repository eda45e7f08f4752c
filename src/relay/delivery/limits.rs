//! The limits on events in flight, which a worker changes while the connector runs (rule R5).

use super::Delivery;
use super::ack::Limits;
use crate::config::DeliveryOptions;

impl Delivery {
    /// Returns the limits that apply now.
    pub(in crate::relay) fn limits(&self) -> DeliveryOptions {
        self.limits
    }

    /// Returns how many of `records` can be sent without waiting: all of them or none. If they
    /// would not fit even into an empty queue, returns the queue's capacity once it is empty.
    pub(in crate::relay) fn capacity_for(&self, records: usize) -> usize {
        let max = self.limits.max_queue_size;
        match self.in_flight() {
            in_flight if in_flight + records <= max => records,
            0 => max,
            _ => 0,
        }
    }

    /// Takes over the limits that the worker has assigned, if any. Events in flight are unaffected.
    pub(super) fn update_limits(&mut self) {
        let Some((events, bytes)) = self.status.assigned_limits() else {
            return;
        };

        self.limits.max_queue_size = events;
        self.limits.max_queue_bytes = bytes;
        let limits = window_limits(&self.limits, self.is_transactional());
        self.window.set_limits(limits);
    }
}

pub(super) fn window_limits(options: &DeliveryOptions, is_transactional: bool) -> Limits {
    // One transaction is read while another is committed, whose records need no memory.
    let queues = if is_transactional { 2 } else { 1 };
    Limits {
        events: options.max_queue_size.saturating_mul(queues),
        bytes: options.max_queue_bytes,
    }
}
