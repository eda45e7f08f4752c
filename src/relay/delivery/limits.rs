//! The limits on events in flight, which a worker or a backlog changes at run time (rule R5).

use std::time::Instant;

use super::ack::Limits;
use super::growth::WindowGrowth;
use super::{Checkpoint, Delivery};
use crate::clock;
use crate::config::DeliveryOptions;

impl Delivery {
    /// Returns the limits that apply now, without any growth of the window.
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

    /// Returns whether a loop that holds `held` bytes of changes may read more. They share the limit
    /// with the events in flight.
    pub(in crate::relay) fn can_hold(&self, held: usize) -> bool {
        let bytes = self.window.in_flight_bytes() + held;
        held == 0 || self.in_flight() == 0 || bytes <= self.limits.max_queue_bytes
    }

    /// Takes over the limits that the worker has assigned, if any. Events in flight are unaffected.
    pub(super) fn update_limits(&mut self) {
        let Some((events, bytes)) = self.status.assigned_limits() else {
            return;
        };

        if (events, bytes) != (self.limits.max_queue_size, self.limits.max_queue_bytes) {
            self.limits.max_queue_size = events;
            self.limits.max_queue_bytes = bytes;
            self.reset_window(self.growth.is_some());
        }
    }

    /// Tells the producer the connector's share, and leaves the window what the producer does not take.
    pub(super) fn share_memory(&mut self) {
        let producer = &mut self.connection.producer;
        let taken = producer.share_memory(self.limits.max_queue_bytes);
        if std::mem::replace(&mut self.producer_bytes, taken) != taken {
            self.reset_window(self.growth.is_some());
        }
    }

    /// Gives the window its configured size, and decides whether it can grow from there.
    pub(super) fn reset_window(&mut self, can_grow: bool) {
        let mut limits = window_limits(&self.limits, self.is_transactional());
        limits.bytes -= self.producer_bytes.min(limits.bytes / 2);
        self.window.set_limits(limits);
        self.growth = can_grow.then(|| WindowGrowth::new(limits, clock::now()));
        self.status
            .publish_limits(self.limits.max_queue_size, limits.bytes);
    }

    /// Records that an event has to wait for room in the window. A snapshot's rows do not count,
    /// because they take memory beside their records.
    pub(super) fn on_window_full(&mut self) {
        let row = self.resume.row_position();
        if let Some(growth) = &mut self.growth
            && row.is_some_and(|row| row.transaction.commit != Checkpoint::None)
        {
            let window = &self.window;
            growth.on_full(window.in_flight(), window.in_flight_bytes(), clock::now());
        }
    }

    /// Lets the window grow or shrink. Must be called after reports are taken, and before they are
    /// applied.
    pub(super) fn resize_window(&mut self, now: Instant) {
        // A loop that waits for the broker does not tick, and must not grow from a former share.
        if self.growth.is_some() {
            self.update_limits();
        }
        let Some(growth) = &mut self.growth else {
            return;
        };

        if let count @ 1.. = self.connection.taken_reports.len() {
            growth.on_reports(count, now);
        }
        if growth.review(now) {
            let limits = growth.limits();
            self.window.set_limits(limits);
            self.status.publish_limits(limits.events, limits.bytes);
        }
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
