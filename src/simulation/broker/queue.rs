//! A transport to a broker that stores whatever arrives, in any order and as often as it arrives.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use super::meter::{HeldRecord, Meter};
use super::{Broker, BrokerAccess, Refusal};
use crate::model;
use crate::simulation::oracle::Record;
use crate::simulation::world::World;
use crate::sink::DeliveryFailure;
use crate::sink::queued::{
    DestinationLimits, EncodedMessage, ErrorKind, Transport, TransportError,
};

type Result<T> = std::result::Result<T, TransportError>;

pub(super) struct Queue {
    pub(super) access: BrokerAccess,
    meter: Meter,
}

impl Queue {
    pub(super) fn new(access: &BrokerAccess) -> Self {
        Self {
            access: access.clone(),
            meter: Meter::default(),
        }
    }

    pub(super) fn no_response(&self) -> TransportError {
        let kind = match self.access.is_down() {
            true => ErrorKind::Unreachable,
            false => ErrorKind::Closed,
        };
        TransportError::new(kind, "the broker does not respond")
    }
}

impl EncodedMessage for HeldRecord {
    fn ordering_key(&self) -> Option<&[u8]> {
        Some(&self.record.key)
    }

    fn is_dead_letter(&self) -> bool {
        self.record.is_dead_letter
    }

    /// A key such as `eu:7` has the routing key `eu`.
    fn route(&self) -> &str {
        let key = std::str::from_utf8(&self.record.key).unwrap();
        key.split_once(':').map_or("", |(route, _)| route)
    }

    fn size(&self) -> usize {
        self.record.value.len()
    }
}

impl Transport for Queue {
    type Message = HeldRecord;
    /// Whether the link is broken.
    type Link = bool;
    type Receipt = (String, JoinHandle<Option<std::result::Result<(), Refusal>>>);

    const NAME: &'static str = "the simulated queue";
    const SIZE_HINT: &'static str = "; raise the limit";

    fn encode(
        &self,
        record: &model::Record<'_>,
    ) -> std::result::Result<HeldRecord, DeliveryFailure> {
        Ok(self.meter.hold(self.access.world(), record))
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(3)
    }

    async fn attach(&self, _: &str) -> Result<(bool, DestinationLimits)> {
        let options = self.access.world().options;
        let limit = self.access.exchange(|broker, _| broker.size_limit()).await;
        let limit = limit.ok_or_else(|| self.no_response())?;
        let limits = DestinationLimits {
            max_message_bytes: match options.reveals_size_limit {
                true => limit,
                false => usize::MAX,
            },
            max_batch_messages: options.batch_size,
            max_batch_bytes: 1 << 20,
            framing_bytes: 0,
        };
        Ok((false, limits))
    }

    async fn send(&self, _: &mut bool, batch: &[&HeldRecord]) -> Result<Self::Receipt> {
        let records: Arc<[Record]> = batch.iter().map(|it| it.record.clone()).collect();
        let (access, topic) = (self.access.clone(), records[0].topic.clone());
        let request = move |broker: &mut Broker, world: &World| {
            broker.admit(world, &records)?;
            records.iter().for_each(|it| broker.store(world, it));
            Ok(())
        };
        let response = tokio::spawn(async move { access.exchange(request).await });
        Ok((topic, response))
    }

    async fn confirm(&self, is_broken: &mut bool, (topic, response): Self::Receipt) -> Result<()> {
        let response = response.await.ok().flatten();
        *is_broken |= response.is_none();
        let (kind, reason) = match response.ok_or_else(|| self.no_response())? {
            Ok(()) => return Ok(()),
            Err(Refusal::TooLarge) => (ErrorKind::MessageTooLarge, "needs smaller messages"),
            Err(Refusal::MissingTopic) => {
                (ErrorKind::Configuration, "does not exist; create the queue")
            }
            Err(_) => (ErrorKind::Service, "is busy"),
        };
        Err(TransportError::new(kind, format!("queue {topic} {reason}")))
    }

    fn is_broken(&self, is_broken: &bool) -> bool {
        *is_broken
    }

    fn pause_reason(&self) -> Option<String> {
        self.access.throttle()
    }

    async fn ping(&self, _: Option<&str>) -> Result<()> {
        match self.access.is_down() {
            true => Err(self.no_response()),
            false => Ok(()),
        }
    }

    async fn close(&self) {}
}
