//! The task that sends messages to one destination.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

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
        let mut errors = 0;
        while self.wait_for_messages(&mut pending, &mut link).await && !self.reports.is_finished() {
            let outcome = self.send(&mut pending, &mut link).await;
            let is_missing = outcome.as_ref().is_err_and(|error| error.is_missing);
            self.key_order.set_missing(&self.destination, is_missing);
            pending.is_probing = outcome
                .as_ref()
                .is_err_and(TransportError::blocks_destination);

            let Err(error) = outcome else {
                errors = 0;
                self.health
                    .mark_responsive(&self.destination, pending.lanes.refusal());
                continue;
            };
            tracing::debug!(entity = self.destination, "{}", error.message);
            let delay = backoff(error.kind, errors);
            errors += 1;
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
        slot: &mut Option<(T::Link, DestinationLimits)>,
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
                (None, None) => self.incoming.recv().await,
                (None, Some((link, _))) => tokio::select! {
                    biased;
                    received = self.incoming.recv() => received,
                    // The next message attaches a new link.
                    () = self.transport.detached(link) => {
                        *slot = None;
                        continue;
                    }
                },
            };
            match received {
                Some(pending_message) => pending.push(pending_message),
                None => return false,
            }
        }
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
        slot: &'s mut Option<(T::Link, DestinationLimits)>,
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

    /// Sends all transfers that may be in flight together and waits for the responses.
    async fn send(
        &self,
        pending: &mut PendingMessages<T::Message>,
        slot: &mut Option<(T::Link, DestinationLimits)>,
    ) -> Result<(), TransportError> {
        let (link, limits) = self.prepare_link(slot).await?;
        let mut deadline = Deadline {
            at: Instant::now() + self.transport.timeout(),
            has_expired: false,
        };
        let mut transfers = Vec::new();
        let mut can_continue = true;
        for group in pending.take_transfers(*limits) {
            let receipt = match can_continue {
                true => Some(self.start_transfer(link, &group, &mut deadline).await),
                false => None,
            };
            can_continue = matches!(receipt, Some(Ok(_)));
            transfers.push((group, receipt));
        }
        // Each batch has an outcome of its own, whatever this returns.
        self.wait(self.transport.settle(link), &mut deadline).await;
        let has_lanes = limits.max_batch_messages == 1;
        let mut first_error = None;
        let mut to_retry = Vec::new();
        for (group, receipt) in transfers {
            let outcome = match receipt {
                Some(Ok(receipt)) => self.confirm_transfer(link, receipt, &mut deadline).await,
                Some(Err(error)) => Err(error),
                None => {
                    to_retry.push(group);
                    continue;
                }
            };
            match outcome {
                Ok(()) => {
                    group.iter().for_each(|sent| self.finish(pending, sent));
                    self.report(group, &Ok(()));
                }
                Err(TransportError {
                    kind: ErrorKind::Omitted(reason),
                    ..
                }) => {
                    for omitted in group {
                        self.finish(pending, &omitted);
                        self.reports.put_unsent(omitted.sequence, reason);
                    }
                }
                Err(error) if has_lanes && error.kind == ErrorKind::Ambiguous => {
                    group.into_iter().for_each(|it| pending.lanes.isolate(it));
                }
                Err(error) if has_lanes && error.is_for_one_message => {
                    let breaks_link = self.transport.is_broken(link);
                    for refused in group {
                        self.on_refused(&refused, error.kind);
                        pending.lanes.hold(refused, &error, breaks_link);
                    }
                }
                Err(error) if !error.kind.is_rejection() => {
                    first_error.get_or_insert(error);
                    to_retry.push(group);
                }
                Err(_) if group.len() > 1 => {
                    pending.split_batches(group.len());
                    to_retry.push(group);
                }
                Err(error) => {
                    let is_too_large = error.kind == ErrorKind::MessageTooLarge;
                    let size = group.iter().map(|it| it.message.size()).sum();
                    let limit = limits.max_message_bytes;
                    let failure = match is_too_large && size > limit {
                        true => T::size_rejection(&self.destination, size, limit),
                        false => T::rejection(&self.destination, error.message, is_too_large),
                    };
                    self.report(group, &Err(failure));
                    self.reports.wake();
                }
            }
        }
        pending.requeue(to_retry);
        if deadline.has_expired || self.transport.is_broken(link) {
            *slot = None;
        }
        first_error.map_or(Ok(()), Err)
    }

    /// Lets the messages follow that have waited for this one.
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

    fn on_refused(&self, refused: &PendingMessage<T::Message>, refusal: ErrorKind) {
        let is_unroutable = refusal == ErrorKind::Unroutable;
        if let Some(key) = T::key_across_destinations(&refused.message) {
            self.key_order
                .on_refused(key, &self.destination, is_unroutable);
        }
    }

    async fn start_transfer(
        &self,
        link: &mut T::Link,
        group: &TransferGroup<T::Message>,
        deadline: &mut Deadline,
    ) -> Result<T::Receipt, TransportError> {
        let batch: Vec<&T::Message> = group.iter().map(|pending| &pending.message).collect();
        let request = self.transport.send(link, &batch);
        self.wait(request, deadline).await.unwrap_or_else(|| {
            let (broker, destination) = (T::NAME, &self.destination);
            let message =
                format!("timed out waiting for {broker} to accept more events for {destination}");
            Err(TransportError::new(ErrorKind::Closed, message))
        })
    }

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

    /// Waits for a request until the deadline, which is extended while the broker is paused. A
    /// response that has already arrived is returned even after the deadline.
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
