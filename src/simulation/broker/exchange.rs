//! A transport to a broker that behaves like RabbitMQ: it has no batches, refuses single messages
//! while it stores later ones, and closes a channel without saying which message it refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

use super::meter::HeldRecord;
use super::queue::Queue;
use super::{Broker, BrokerAccess, Refusal, is_before};
use crate::model;
use crate::simulation::fault::Fault;
use crate::simulation::oracle::Record;
use crate::simulation::world::World;
use crate::sink::DeliveryFailure;
use crate::sink::queued::{DestinationLimits, ErrorKind, Transport, TransportError};

type Result<T> = std::result::Result<T, TransportError>;

/// The connection is like that to a queue.
pub(super) struct Exchange(Queue);

#[derive(Default)]
pub(super) struct Channel {
    is_closed: Arc<AtomicBool>,
    is_lost: bool,
    in_flight: Vec<JoinHandle<Option<Response>>>,
    responses: Vec<Option<Response>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Response {
    Ack,
    Nack,
    Returned,
    /// The channel was closed, by this message or by another one.
    Closed(Option<Refusal>),
}

impl Exchange {
    pub(super) fn new(access: &BrokerAccess) -> Self {
        Self(Queue::new(access))
    }
}

fn receive(
    broker: &mut Broker,
    world: &World,
    is_closed: &AtomicBool,
    record: &Record,
) -> Response {
    if is_closed.load(Ordering::Relaxed) {
        world.on_effect("broker", Fault::ClosedChannel);
        return Response::Closed(None);
    }
    match broker.admit(world, std::slice::from_ref(record)) {
        Err(Refusal::Transient) => Response::Nack,
        Err(refusal) => {
            if refusal == Refusal::MissingTopic {
                world.oracle().on_unreceived(record);
            }
            is_closed.store(true, Ordering::Relaxed);
            Response::Closed(Some(refusal))
        }
        Ok(()) if is_before(broker.unbound_until.get(&record.key).copied()) => {
            world.on_effect("broker", Fault::MissingBinding);
            world.oracle().on_refused(record);
            world.oracle().on_unreceived(record);
            Response::Returned
        }
        Ok(()) if broker.has_full_queue && record.key.starts_with(b"full") => {
            broker.refused_ids.push(record.id.clone());
            Response::Nack
        }
        Ok(()) => {
            broker.store(world, record);
            Response::Ack
        }
    }
}

impl Transport for Exchange {
    type Message = HeldRecord;
    type Link = Channel;
    type Receipt = (usize, String);

    const NAME: &'static str = "the simulated exchange";
    const HAS_SHARED_QUEUES: bool = true;
    const SIZE_HINT: &'static str = Queue::SIZE_HINT;

    fn encode(
        &self,
        record: &model::Record<'_>,
    ) -> std::result::Result<HeldRecord, DeliveryFailure> {
        self.0.encode(record)
    }

    fn timeout(&self) -> Duration {
        self.0.timeout()
    }

    async fn attach(&self, exchange: &str) -> Result<(Channel, DestinationLimits)> {
        let (_, mut limits) = self.0.attach(exchange).await?;
        limits.max_batch_messages = 1;
        Ok((Channel::default(), limits))
    }

    async fn send(&self, channel: &mut Channel, batch: &[&HeldRecord]) -> Result<Self::Receipt> {
        let (record, is_closed) = (batch[0].record.clone(), Arc::clone(&channel.is_closed));
        let receipt = (channel.in_flight.len(), record.topic.clone());
        let request =
            move |broker: &mut Broker, world: &World| receive(broker, world, &is_closed, &record);
        let access = self.0.access.clone();
        channel.responses.clear();
        (channel.in_flight).push(tokio::spawn(async move { access.exchange(request).await }));
        Ok(receipt)
    }

    async fn settle(&self, channel: &mut Channel) -> Result<()> {
        for response in std::mem::take(&mut channel.in_flight) {
            channel.responses.push(response.await.ok().flatten());
        }
        Ok(())
    }

    async fn confirm(&self, channel: &mut Channel, (index, exchange): Self::Receipt) -> Result<()> {
        let error = |kind, text| TransportError::new(kind, format!("exchange {exchange} {text}"));
        let Some(&Some(response)) = channel.responses.get(index) else {
            channel.is_lost = true;
            return Err(self.0.no_response());
        };
        let is_missing = Some(Response::Closed(Some(Refusal::MissingTopic)));
        Err(match response {
            _ if channel.responses.contains(&is_missing) && response != Response::Ack => {
                TransportError::missing(format!("exchange {exchange} does not exist; create it"))
            }
            Response::Nack => error(ErrorKind::Full, "has a full queue").for_one_message(),
            Response::Returned => error(ErrorKind::Unroutable, "has no queue").for_one_message(),
            // The confirms of stored messages are lost too.
            _ if channel.is_closed.load(Ordering::Relaxed) && channel.responses.len() > 1 => {
                error(ErrorKind::Ambiguous, "refused a message")
            }
            Response::Closed(Some(_)) => {
                error(ErrorKind::MessageTooLarge, "needs smaller messages")
            }
            Response::Closed(None) => error(ErrorKind::Closed, "closed the channel"),
            Response::Ack => return Ok(()),
        })
    }

    fn is_broken(&self, channel: &Channel) -> bool {
        channel.is_lost || channel.is_closed.load(Ordering::Relaxed)
    }

    fn pause_reason(&self) -> Option<String> {
        self.0.pause_reason()
    }

    async fn ping(&self, exchange: Option<&str>) -> Result<()> {
        self.0.ping(exchange).await
    }

    async fn close(&self) {}
}
