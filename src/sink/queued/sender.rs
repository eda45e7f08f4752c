//! The task that sends messages to one destination.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::health::BrokerState;
use super::held_routes::HeldRoutes;
use super::key_order::KeyOrder;
use super::pending::{PendingMessage, PendingMessages, TransferGroup};
use super::transport::Request;
use super::{DestinationLimits, EncodedMessage, ErrorKind, MAX_BACKOFF, Transport, TransportError};
use crate::model::{ExponentialBackoff, UnsentReason};
use crate::sink::{DeliveryFailure, DeliveryReport, ProbeSchedule, Reports};

/// The interval at which a wait looks for a pause, so that a request has the full timeout after one.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The sender task for one destination. Preserves the order of each key's messages.
pub(super) struct DestinationSender<T: Transport> {
    pub(super) destination: String,
    pub(super) transport: Arc<T>,
    pub(super) health: Arc<BrokerState>,
    pub(super) reports: Arc<Reports>,
    pub(super) key_order: Arc<KeyOrder<T::Message>>,
    pub(super) incoming: Receiver<PendingMessage<T::Message>>,
    /// The maximum message size, once it is known.
    pub(super) max_message_bytes: Arc<AtomicUsize>,
    /// Signals that a message has exceeded that size, which an operator may then raise.
    pub(super) size_exceeded: Arc<Notify>,
    /// The number of rounds in a row that have timed out.
    pub(super) timeouts: u32,
}

/// The link to the destination and its limits, or `None` until the next round attaches one.
type LinkSlot<T> = Option<(<T as Transport>::Link, DestinationLimits)>;

/// A batch of the current round, and how far it has come.
enum Transfer<R> {
    /// The batch was written, and its outcome can be requested with this receipt.
    Sent(R),
    Failed(TransportError),
    /// The batch was not tried, because an earlier one of the round could not be written.
    Skipped,
}

/// What a round leaves for the next one.
struct Retries<M> {
    groups: Vec<TransferGroup<M>>,
    /// The first error that concerns the whole destination. It determines the backoff.
    first_error: Option<TransportError>,
}

/// The time limit of the transfers that are in flight together.
struct Deadline {
    at: Instant,
    /// Whether a request was cancelled, which leaves the link in an unknown state.
    has_expired: bool,
}

impl<T: Transport> DestinationSender<T> {
    /// Sends incoming messages until the channel closes or a message is permanently rejected.
    /// Messages after a rejected one must not be sent (rule R3).
    pub(super) async fn run(mut self, schedule: ProbeSchedule) {
        let held = HeldRoutes::new(
            &self.destination,
            schedule.clone(),
            Arc::clone(&self.reports),
        );
        let mut pending = PendingMessages::new(held);
        let mut link = None;
        let mut consecutive_errors = 0;

        while self.wait_for_messages(&mut pending, &mut link).await && !self.reports.is_finished() {
            let error = self.send_round(&mut pending, &mut link).await.err();

            let is_missing = error.as_ref().is_some_and(|error| error.is_missing);
            self.key_order.set_missing(&self.destination, is_missing);
            pending.is_probing = error
                .as_ref()
                .is_some_and(TransportError::blocks_destination);

            let Some(error) = error else {
                consecutive_errors = 0;
                self.health
                    .mark_responsive(&self.destination, pending.lanes.refusal());
                continue;
            };

            tracing::debug!(entity = self.destination, "{}", error.message);
            let delay = backoff(error.kind, consecutive_errors);
            consecutive_errors += 1;
            self.health.mark_blocked(&self.destination, error);

            sleep(delay).await;
            if pending.is_probing {
                sleep_until(schedule.reserve_turn()).await;
            }
        }
    }

    /// Waits until a message can be sent. Returns `false` if the channel is closed.
    async fn wait_for_messages(
        &mut self,
        pending: &mut PendingMessages<T::Message>,
        slot: &mut LinkSlot<T>,
    ) -> bool {
        loop {
            self.drop_skipped(pending);
            pending.lanes.release_probe();
            if pending.has_ready() {
                break;
            }

            let received = match (pending.lanes.next_probe(), &mut *slot) {
                (Some(retry_at), _) => tokio::select! {
                    biased;
                    received = self.incoming.recv() => received,
                    () = sleep_until(retry_at) => continue,
                },
                (None, None) => tokio::select! {
                    biased;
                    received = self.incoming.recv() => received,
                    // A new link has the current limit. If it fails, the next such message retries.
                    () = self.size_exceeded.notified() => {
                        let _ = Box::pin(self.prepare_link(slot)).await;
                        continue;
                    }
                },
                (None, Some((link, _))) => tokio::select! {
                    biased;
                    received = self.incoming.recv() => received,
                    // The next message attaches a new link.
                    () = self.transport.detached(link) => {
                        *slot = None;
                        continue;
                    }
                    () = self.size_exceeded.notified() => {
                        *slot = None;
                        let _ = Box::pin(self.prepare_link(slot)).await;
                        continue;
                    }
                },
            };
            match received {
                Some(pending_message) => pending.push(pending_message),
                None => return false,
            }
        }

        // Take whatever else has arrived, so that it can join the round.
        while let Ok(pending_message) = self.incoming.try_recv() {
            pending.push(pending_message);
        }
        true
    }

    /// Gives up the message that an operator has skipped, if it is for this destination.
    fn drop_skipped(&self, pending: &mut PendingMessages<T::Message>) {
        let sequence = self.reports.record_to_drop();
        let Some(skipped) = sequence.and_then(|sequence| pending.remove(sequence)) else {
            return;
        };

        self.finish(pending, &skipped);
        if !pending.has_ready() {
            // No further attempt will show whether the destination's error still holds.
            self.key_order.set_missing(&self.destination, false);
            self.health
                .mark_responsive(&self.destination, pending.lanes.refusal());
        }
        self.reports
            .put_unsent(skipped.sequence, UnsentReason::Operator);
    }

    /// Returns a link that is ready for sending.
    async fn prepare_link<'s>(
        &self,
        slot: &'s mut LinkSlot<T>,
    ) -> Result<&'s mut (T::Link, DestinationLimits), TransportError> {
        match slot {
            Some(attached) => match self.transport.refresh(&mut attached.0).await {
                // Success is no sign of a response, because it may have needed no request.
                Ok(()) => Ok(attached),
                Err(error) => self.health.observe(Err(error)),
            },
            None => {
                let outcome = self.transport.attach(&self.destination).await;
                let (link, limits) = self.health.observe(outcome)?;
                self.max_message_bytes
                    .store(limits.max_message_bytes, Ordering::Relaxed);
                Ok(slot.insert((link, limits)))
            }
        }
    }

    /// Sends all transfers that may be in flight together, and acts on the outcome of each.
    ///
    /// # Errors
    /// Fails if the destination as a whole needs a backoff. Its messages then remain pending.
    async fn send_round(
        &mut self,
        pending: &mut PendingMessages<T::Message>,
        slot: &mut LinkSlot<T>,
    ) -> Result<(), TransportError> {
        let (link, limits) = self.prepare_link(slot).await?;
        let mut deadline = Deadline {
            at: Instant::now() + self.transport.timeout(),
            has_expired: false,
        };

        let mut transfers = Vec::new();
        let mut can_continue = true;
        for group in pending.take_transfers(*limits) {
            let transfer = if can_continue {
                self.start_transfer(link, &group, &mut deadline).await
            } else {
                Transfer::Skipped
            };
            can_continue = matches!(transfer, Transfer::Sent(_));
            transfers.push((group, transfer));
        }

        // Each batch has an outcome of its own, whatever this returns.
        self.wait(self.transport.settle(link), &mut deadline).await;

        let mut retries = Retries {
            groups: Vec::new(),
            first_error: None,
        };
        for (group, transfer) in transfers {
            let outcome = match transfer {
                Transfer::Sent(receipt) => {
                    self.confirm_transfer(link, receipt, &mut deadline).await
                }
                Transfer::Failed(error) => Err(error),
                Transfer::Skipped => {
                    retries.groups.push(group);
                    continue;
                }
            };
            match outcome {
                Ok(()) => {
                    group.iter().for_each(|sent| self.finish(pending, sent));
                    self.report(group, &Ok(()));
                }
                Err(error) => self.on_error(pending, group, error, link, limits, &mut retries),
            }
        }

        pending.requeue(retries.groups);

        // A link can outlive its queue or its authorisation.
        let mut errors = retries.first_error.iter();
        let is_refused = errors.any(|error| error.kind == ErrorKind::Configuration);
        if deadline.has_expired || is_refused || self.transport.is_broken(link) {
            *slot = None;
        }
        self.track_timeouts(deadline.has_expired).await;
        retries.first_error.map_or(Ok(()), Err)
    }

    /// Replaces the connection if a new link has timed out too. That interrupts the other
    /// destinations, so each further replacement takes twice as many timeouts.
    async fn track_timeouts(&mut self, has_timed_out: bool) {
        self.timeouts = if has_timed_out { self.timeouts + 1 } else { 0 };
        if self.timeouts > 1 && self.timeouts.is_power_of_two() {
            self.transport.reset_connection().await;
        }
    }

    /// Decides what becomes of a batch that the broker has not confirmed.
    fn on_error(
        &self,
        pending: &mut PendingMessages<T::Message>,
        group: TransferGroup<T::Message>,
        error: TransportError,
        link: &T::Link,
        limits: &DestinationLimits,
        retries: &mut Retries<T::Message>,
    ) {
        let has_lanes = limits.max_batch_messages == 1;
        match error.kind {
            ErrorKind::Omitted(reason) => {
                for omitted in group {
                    self.finish(pending, &omitted);
                    self.reports.put_unsent(omitted.sequence, reason);
                }
            }
            ErrorKind::Ambiguous if has_lanes => {
                for message in group {
                    pending.lanes.isolate(message);
                }
            }
            // Only this message's key and route have to wait.
            kind if has_lanes && error.is_for_one_message => {
                let breaks_link = self.transport.is_broken(link);
                for refused in group {
                    self.on_refused(&refused, kind);
                    pending.lanes.hold(refused, &error, breaks_link);
                }
            }
            // The same batch can succeed later.
            kind if !kind.is_rejection() => {
                retries.first_error.get_or_insert(error);
                retries.groups.push(group);
            }
            // Smaller batches will show which message is at fault, if any.
            _ if group.len() > 1 => {
                pending.split_batches(group.len());
                retries.groups.push(group);
            }
            _ => self.reject(group, error, limits.max_message_bytes),
        }
    }

    /// Reports a message that was rejected on its own, which ends the producer.
    fn reject(&self, group: TransferGroup<T::Message>, error: TransportError, limit: usize) {
        let is_too_large = error.kind == ErrorKind::MessageTooLarge;
        let size = group.iter().map(|rejected| rejected.message.size()).sum();
        let failure = if is_too_large && size > limit {
            T::size_rejection(&self.destination, size, limit)
        } else {
            T::rejection(&self.destination, error.message, is_too_large)
        };

        self.report(group, &Err(failure));
        self.reports.wake();
    }

    /// Releases the messages that have waited for this one, which is no longer pending.
    fn finish(
        &self,
        pending: &mut PendingMessages<T::Message>,
        finished: &PendingMessage<T::Message>,
    ) {
        pending.lanes.finish(finished);
        if let Some(key) = T::key_across_destinations(&finished.message) {
            self.key_order.finish(key, &self.destination);
        }
    }

    /// Tells the other destinations whether their messages with the same key must keep waiting.
    fn on_refused(&self, refused: &PendingMessage<T::Message>, refusal: ErrorKind) {
        let is_unroutable = refusal == ErrorKind::Unroutable;
        if let Some(key) = T::key_across_destinations(&refused.message) {
            self.key_order
                .on_refused(key, &self.destination, is_unroutable);
        }
    }

    /// Writes one batch, without waiting for the broker's response.
    async fn start_transfer(
        &self,
        link: &mut T::Link,
        group: &TransferGroup<T::Message>,
        deadline: &mut Deadline,
    ) -> Transfer<T::Receipt> {
        let batch: Vec<&T::Message> = group.iter().map(|pending| &pending.message).collect();
        let request = self.transport.send(link, &batch);
        match self.wait(request, deadline).await {
            Some(Ok(receipt)) => Transfer::Sent(receipt),
            Some(Err(error)) => Transfer::Failed(error),
            None => {
                let message = format!(
                    "timed out waiting for {} to accept more events for {}",
                    T::NAME,
                    self.destination
                );
                Transfer::Failed(TransportError::new(ErrorKind::Closed, message))
            }
        }
    }

    /// Waits for the response to one batch.
    async fn confirm_transfer(
        &self,
        link: &mut T::Link,
        receipt: T::Receipt,
        deadline: &mut Deadline,
    ) -> Result<(), TransportError> {
        let request = self.transport.confirm(link, receipt);
        let outcome = self.wait(request, deadline).await;
        outcome.unwrap_or_else(|| Err(TransportError::unacknowledged(T::NAME, &self.destination)))
    }

    /// Waits for a request until the deadline, which is extended while the broker is paused. Returns
    /// `None` after a timeout. A response that has already arrived is returned even then.
    async fn wait<R>(
        &self,
        request: impl Request<R>,
        deadline: &mut Deadline,
    ) -> Option<Result<R, TransportError>> {
        let mut request = Box::pin(request);
        loop {
            let next_check = deadline.at.min(Instant::now() + PAUSE_CHECK_INTERVAL);
            if let Ok(outcome) = timeout_at(next_check, &mut request).await {
                return Some(outcome);
            }

            if !deadline.has_expired && self.transport.pause_reason().is_some() {
                deadline.at = Instant::now() + PAUSE_CHECK_INTERVAL + self.transport.timeout();
            } else if next_check == deadline.at {
                deadline.has_expired = true;
                return None;
            }
        }
    }

    fn report(&self, group: TransferGroup<T::Message>, outcome: &Result<(), DeliveryFailure>) {
        for pending_message in group {
            self.reports.put(DeliveryReport {
                sequence: pending_message.sequence,
                outcome: outcome.clone(),
            });
        }
    }
}

/// Returns the delay after an error that follows this many others.
fn backoff(kind: ErrorKind, earlier_errors: u32) -> Duration {
    use ErrorKind::*;
    let initial = match kind {
        // A detach is routine, and a new link can be attached immediately.
        Closed | InvalidMessage | MessageTooLarge | Omitted(_) | Ambiguous => {
            Duration::from_millis(20)
        }
        Unreachable => Duration::from_millis(250),
        Service | Full | Configuration | Unroutable => Duration::from_secs(1),
    };
    let backoff = ExponentialBackoff::new(initial, MAX_BACKOFF).after(earlier_errors);
    backoff.with_jitter(fastrand::Rng::new()).next_delay()
}
