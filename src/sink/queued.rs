//! A producer for brokers that accept later messages after an earlier one has failed.
//!
//! Order is kept per key and destination (rule R3): two messages with one key are in flight together
//! only within an atomic batch. Transient errors are retried here, with the same messages, because
//! a rewind would duplicate the events of all other keys.
//!
//! A record is encoded when it is enqueued, and then belongs to the task of its destination. That
//! task works in *rounds*: it sends all the batches that may be in flight together, waits for their
//! outcomes, and reports or retries each. While the broker refuses a destination or a route, the
//! task retries with a single message, a *probe*, and keeps the others back.
//!
//! - `transport` is what a broker implements.
//! - `sender` is the task, with its timeouts and backoff.
//! - `pending` groups one destination's messages into batches, and `lanes` schedules them for a
//!   broker that has none.
//! - `held_routes` retries what such a broker has refused, and `key_order` orders a key across
//!   destinations.
//! - `health` records errors, and `probe` is the health check that reports them.

mod health;
mod held_routes;
mod key_order;
mod lanes;
mod pending;
mod probe;
mod sender;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use async_trait::async_trait;
use tokio::runtime::{Builder, Handle};
use tokio::sync::mpsc::channel;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::JoinSet;

pub(crate) use transport::{
    DestinationLimits, EncodedMessage, ErrorKind, Transport, TransportError,
};

use super::producer::drop_in_background;
use super::{DeliveryFailure, ProbeSchedule, Reports, SinkError, SinkProbe, SinkProducer};
use crate::model::{Record, Sequence};
use crate::panics::inherit_watch;
use health::BrokerState;
use key_order::{Destination, KeyOrder};
use pending::PendingMessage;
use probe::QueuedProbe;
use sender::DestinationSender;

/// The maximum backoff between send attempts.
pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// The maximum number of pending messages in the sink. The relay's own queue is also bounded.
const MAX_PENDING_MESSAGES: usize = 5000;

/// A producer with one queue and one task for each destination.
pub(crate) struct QueuedProducer<T: Transport> {
    transport: Arc<T>,
    reports: Arc<Reports>,
    health: Arc<BrokerState>,
    /// The sender task of each destination that has had a record.
    queues: HashMap<String, Queue<T::Message>>,
    key_order: Arc<KeyOrder<T::Message>>,
    probe_schedule: ProbeSchedule,
    /// One permit for each further message that may be pending, whatever its destination.
    capacity: Arc<Semaphore>,
    runtime: Handle,
    tasks: JoinSet<()>,
    /// The thread of `runtime`, if the producer has its own, and the channel that stops it.
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

/// A handle to the sender task of one destination.
struct Queue<M> {
    destination: Arc<Destination<M>>,
    /// The maximum message size, or `usize::MAX` until it is known.
    max_message_bytes: Arc<AtomicUsize>,
    size_exceeded: Arc<Notify>,
}

impl<T: Transport> QueuedProducer<T> {
    /// Opens a producer with a dedicated thread, because the relay's thread sleeps between reads.
    pub(crate) fn open(transport: T, reports: Arc<Reports>) -> Result<Self, SinkError> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(SinkError::Thread)?;
        let mut producer = Self::on_runtime(transport, reports, runtime.handle().clone());

        let (stop_tx, stop_rx) = oneshot::channel();
        let transport = Arc::clone(&producer.transport);
        let thread = std::thread::Builder::new()
            .name(T::NAME.to_lowercase().replace(' ', ""))
            .spawn(inherit_watch(move || {
                runtime.block_on(async {
                    // Dropping the sender also signals shutdown.
                    let _ = stop_rx.await;
                    transport.close().await;
                });
                // Do not wait for DNS lookups, which can be slow.
                runtime.shutdown_background();
            }))
            .map_err(SinkError::Thread)?;

        producer.thread = Some((stop_tx, thread));
        Ok(producer)
    }

    /// Opens a producer whose tasks run on `runtime`, and follow its clock if that is paused.
    pub(crate) fn on_runtime(transport: T, reports: Arc<Reports>, runtime: Handle) -> Self {
        Self {
            transport: Arc::new(transport),
            reports,
            health: Arc::default(),
            queues: HashMap::new(),
            key_order: Arc::new(KeyOrder::new()),
            probe_schedule: ProbeSchedule::default(),
            capacity: Arc::new(Semaphore::new(MAX_PENDING_MESSAGES)),
            runtime,
            tasks: JoinSet::new(),
            thread: None,
        }
    }

    /// Starts the task that sends a destination's messages.
    fn spawn_sender(&mut self, destination: &str) -> Queue<T::Message> {
        let (channel, incoming) = channel(MAX_PENDING_MESSAGES);
        let max_message_bytes = Arc::new(AtomicUsize::new(usize::MAX));
        let size_exceeded = Arc::new(Notify::new());
        let task = DestinationSender {
            destination: destination.to_owned(),
            transport: Arc::clone(&self.transport),
            health: Arc::clone(&self.health),
            reports: Arc::clone(&self.reports),
            key_order: Arc::clone(&self.key_order),
            incoming,
            max_message_bytes: Arc::clone(&max_message_bytes),
            size_exceeded: Arc::clone(&size_exceeded),
            timeouts: 0,
        };
        self.tasks
            .spawn_on(task.run(self.probe_schedule.clone()), &self.runtime);

        let name = destination.to_owned();
        Queue {
            destination: Arc::new(Destination { name, channel }),
            max_message_bytes,
            size_exceeded,
        }
    }
}

#[async_trait]
impl<T: Transport> SinkProducer for QueuedProducer<T> {
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError> {
        if self.reports.is_finished() {
            return Err(SinkError::Full);
        }
        let Ok(permit) = Arc::clone(&self.capacity).try_acquire_owned() else {
            return Err(SinkError::Full);
        };

        let message = self.transport.encode(record)?;
        let queue = match self.queues.get(record.topic) {
            Some(queue) => queue,
            None => {
                let queue = self.spawn_sender(record.topic);
                self.queues.entry(record.topic.to_owned()).or_insert(queue)
            }
        };

        let size = message.size();
        let limit = queue.max_message_bytes.load(Ordering::Relaxed);
        if size > limit {
            queue.size_exceeded.notify_one();
            return Err(T::size_rejection(record.topic, size, limit).into());
        }

        let key = T::key_across_destinations(&message).map(Box::from);
        let pending = PendingMessage {
            sequence,
            message,
            _permit: Some(permit),
        };
        if let Some(key) = key {
            self.key_order
                .push(key, Arc::clone(&queue.destination), pending);
            return Ok(());
        }

        // A sender task only exits after a permanent rejection, which is reported separately.
        let channel = &queue.destination.channel;
        channel.try_send(pending).map_err(|_| SinkError::Full)
    }

    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        self.reports.terminal_failure()
    }

    fn is_topic_unavailable(&self, topic: &str) -> bool {
        self.health.is_unavailable(topic)
    }

    fn orders_across_topics(&self) -> bool {
        T::HAS_SHARED_QUEUES
    }

    fn is_topic_bypassed(&self, topic: &str) -> bool {
        self.key_order.is_missing(topic)
    }

    fn can_drop_records(&self) -> bool {
        true
    }

    fn set_probe_schedule(&mut self, schedule: ProbeSchedule) {
        self.probe_schedule = schedule;
    }

    async fn size_limit(&self, topic: &str) -> Option<usize> {
        let queue = self.queues.get(topic)?;
        let limit = queue.max_message_bytes.load(Ordering::Relaxed);
        (limit < usize::MAX).then_some(limit)
    }

    fn probe(&self) -> Option<Arc<dyn SinkProbe>> {
        Some(Arc::new(QueuedProbe {
            transport: Arc::downgrade(&self.transport),
            health: Arc::clone(&self.health),
            runtime: self.runtime.clone(),
        }))
    }

    async fn close(mut self: Box<Self>) {
        if self.thread.is_some() {
            return drop_in_background(self).await;
        }
        self.tasks.shutdown().await;
        self.transport.close().await;
    }
}

impl<T: Transport> Drop for QueuedProducer<T> {
    /// Waits until sending has stopped, because the next producer resends pending messages
    /// (rule R3).
    fn drop(&mut self) {
        self.queues.clear();
        if let Some((stop_tx, thread)) = self.thread.take() {
            drop(stop_tx);
            if thread.join().is_err() {
                tracing::error!("The {} sender thread panicked.", T::NAME);
            }
        }
    }
}
