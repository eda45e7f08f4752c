//! Publishing to one exchange, and the handling of messages that it cannot route.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lapin::Channel;
use lapin::options::ConfirmSelectOptions;
use lapin::types::ShortString;

use super::client::{Client, declare_exchange};
use super::connection::Connection;
use super::message::{Content, RabbitMessage};
use super::round::Round;
use super::{CAPABILITIES, Format, Unroutable, error};
use crate::model::{Cause, Record, UnsentReason};
use crate::sink::DeliveryFailure;
use crate::sink::queued::{DestinationLimits, ErrorKind, Transport, TransportError};

/// The time after which an unused channel is closed, because a connection has only so many.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// What became of one message. Success means that a queue has stored it.
type Outcome = Result<(), TransportError>;

/// A channel in confirm mode. Each exchange has its own, because a refusal closes it.
struct Publisher {
    connection: Arc<Connection>,
    channel: Arc<Channel>,
    exchange: ShortString,
    round: Round,
}

/// What the sender of one exchange holds.
pub(super) struct Link {
    events: Publisher,
    /// The channel to the dead letter exchange, once an event has been unroutable.
    dead_letters: Option<Publisher>,
    /// The messages of the last round, and what became of them.
    outcomes: Vec<(Arc<Content>, Outcome)>,
}

impl Publisher {
    /// Adds a message to the current round, and returns its index there.
    fn publish(&mut self, content: Arc<Content>) -> Result<usize, TransportError> {
        // The connection may have negotiated smaller frames than the message was encoded for.
        let content = content
            .within_frame(self.connection.max_frame_bytes())
            .map_err(|reason| TransportError::new(ErrorKind::InvalidMessage, reason))?;
        Ok(self.round.publish(&self.channel, &self.exchange, content))
    }

    fn is_open(&self) -> bool {
        self.connection.is_open() && self.channel.status().connected()
    }
}

fn is_unroutable(outcome: &Outcome) -> bool {
    matches!(outcome, Err(error) if error.kind == ErrorKind::Unroutable)
}

fn omitted(reason: UnsentReason) -> Outcome {
    Err(TransportError::new(ErrorKind::Omitted(reason), ""))
}

impl Client {
    async fn open_publisher(&self, exchange: &str) -> Result<Publisher, TransportError> {
        let exchange = error::short_string("the name of the exchange", exchange)
            .map_err(|reason| TransportError::new(ErrorKind::Configuration, reason))?;
        let connection = self.connect().await?;

        if self.options.declares_exchanges
            && let Err(error) = declare_exchange(&connection, &exchange).await
            && !self.ignores(&error)
        {
            return Err(error);
        }

        let channel = connection.open_channel().await?;
        let request = channel.confirm_select(ConfirmSelectOptions::default());
        let response = connection.request(request).await?;
        response.map_err(|cause| error::from_connection(&cause))?;

        Ok(Publisher {
            connection,
            channel: Arc::new(channel),
            exchange,
            round: Round::default(),
        })
    }

    /// Returns whether the error only says that nobody receives heartbeats.
    fn ignores(&self, error: &TransportError) -> bool {
        self.options.unroutable == Unroutable::Ignore
            && matches!(error.kind, ErrorKind::Unroutable | ErrorKind::Configuration)
    }

    /// Stores the outcomes of the round in the link, unless that has been done. A message that the
    /// options allow to be dropped counts as omitted instead of failed.
    fn finish_round(&self, link: &mut Link) {
        let publisher = &mut link.events;
        if publisher.round.is_empty() {
            return;
        }

        let results = publisher.round.finish(publisher.exchange.as_str());
        if let Some(limit) = results.body_limit {
            self.max_body_bytes.store(limit, Ordering::Relaxed);
        }

        link.outcomes = results.outcomes;
        for (content, outcome) in &mut link.outcomes {
            let mut is_dropped = outcome.as_ref().is_err_and(|error| self.ignores(error));
            if is_unroutable(outcome) {
                is_dropped |=
                    self.options.unroutable == Unroutable::Drop && !content.is_dead_letter;
                self.forget_queue(&content.routing_key);
            }
            if is_dropped {
                *outcome = omitted(UnsentReason::Unroutable);
            }
        }
    }

    /// Sends a dead letter for each unroutable event. An event whose letter fails stays unroutable.
    async fn send_dead_letters(&self, link: &mut Link, exchange: &str) {
        let events: Vec<_> = link
            .outcomes
            .iter_mut()
            .filter(|(content, outcome)| is_unroutable(outcome) && !content.is_dead_letter)
            .collect();
        if events.is_empty() {
            return;
        }

        // If the channel cannot be opened, its error becomes that of each letter.
        let mut publisher = match link.dead_letters.take().filter(Publisher::is_open) {
            Some(publisher) => Ok(publisher),
            None => self.open_publisher(exchange).await,
        };
        let origin = link.events.exchange.as_str();
        let receipts = Vec::from_iter(events.iter().map(|(content, _)| {
            let publisher = publisher.as_mut().map_err(|error| error.clone())?;
            publisher.publish(Arc::new(content.to_dead_letter(origin)))
        }));

        let mut letters = Vec::new();
        if let Ok(mut publisher) = publisher {
            publisher.round.wait().await;
            letters = publisher.round.finish(exchange).outcomes;
            link.dead_letters = Some(publisher);
        }

        for ((_, outcome), receipt) in events.into_iter().zip(receipts) {
            match receipt.and_then(|index| outcome_at(&letters, index, exchange)) {
                Ok(()) => *outcome = omitted(UnsentReason::DeadLetter),
                Err(failure) if failure.kind == ErrorKind::Ambiguous => *outcome = Err(failure),
                Err(failure) => {
                    if let Err(error) = outcome {
                        error.message = error::with_dead_letter(&error.message, &failure.message);
                    }
                }
            }
        }
    }
}

/// Returns the outcome of a round's message. One that has none counts as unacknowledged.
fn outcome_at(outcomes: &[(Arc<Content>, Outcome)], index: usize, exchange: &str) -> Outcome {
    match outcomes.get(index) {
        Some((_, outcome)) => outcome.clone(),
        None => Err(TransportError::unacknowledged(Client::NAME, exchange)),
    }
}

impl Transport for Client {
    type Message = RabbitMessage;
    type Link = Link;
    /// The message's index in its round.
    type Receipt = usize;

    const NAME: &'static str = CAPABILITIES.name;
    const HAS_SHARED_QUEUES: bool = true;
    const SIZE_HINT: &'static str = "; raise max_message_size in rabbitmq.conf";

    fn encode(&self, record: &Record<'_>) -> Result<RabbitMessage, DeliveryFailure> {
        RabbitMessage::from_record(record, &self.options.format)
            .map_err(|reason| Self::rejection(record.topic, reason, false))
    }

    fn timeout(&self) -> Duration {
        self.options.timeout
    }

    async fn attach(&self, exchange: &str) -> Result<(Link, DestinationLimits), TransportError> {
        let link = Link {
            events: self.open_publisher(exchange).await?,
            dead_letters: None,
            outcomes: Vec::new(),
        };
        let limits = DestinationLimits {
            max_message_bytes: self.max_body_bytes.load(Ordering::Relaxed),
            max_batch_messages: 1,
            max_batch_bytes: usize::MAX,
            framing_bytes: 0,
        };
        Ok((link, limits))
    }

    async fn send(
        &self,
        link: &mut Link,
        batch: &[&RabbitMessage],
    ) -> Result<usize, TransportError> {
        let [RabbitMessage { content, .. }] = batch else {
            let message = "RabbitMQ has no atomic batches";
            return Err(TransportError::new(ErrorKind::Service, message));
        };

        let size = content.body.len();
        let limit = self.max_body_bytes.load(Ordering::Relaxed);
        if size > limit {
            let reason = format!("the message size is {size} bytes, but the limit is {limit}");
            return Err(TransportError::new(ErrorKind::MessageTooLarge, reason));
        }

        if let Format::Debezium(debezium) = &self.options.format
            && let Some(kind) = debezium.declared_queue
        {
            let connection = &link.events.connection;
            Box::pin(self.declare_queue(connection, &content.routing_key, kind)).await?;
        }

        link.events.publish(Arc::clone(content))
    }

    async fn settle(&self, link: &mut Link) -> Outcome {
        link.outcomes.clear();
        link.events.round.wait().await;
        self.finish_round(link);

        if let Unroutable::DeadLetter(exchange) = &self.options.unroutable {
            self.send_dead_letters(link, exchange.as_str()).await;
        }
        Ok(())
    }

    async fn confirm(&self, link: &mut Link, index: usize) -> Outcome {
        // The round is still open if `settle` was cancelled.
        self.finish_round(link);
        let outcome = outcome_at(&link.outcomes, index, link.events.exchange.as_str());

        // An idle link must not keep the bodies.
        if index + 1 == link.outcomes.len() {
            link.outcomes = Vec::new();
        }
        outcome
    }

    fn is_broken(&self, link: &Link) -> bool {
        !link.events.is_open()
    }

    async fn detached(&self, _: &mut Link) {
        tokio::time::sleep(IDLE_TIMEOUT).await;
    }

    fn pause_reason(&self) -> Option<String> {
        self.current()?.alarm()
    }

    async fn ping(&self, _: Option<&str>) -> Outcome {
        let connection = self.connect().await?;
        match connection.alarm() {
            // A request would wait until the alarm ends.
            Some(alarm) => Err(TransportError::new(ErrorKind::Unreachable, alarm)
                .with_cause(Cause::BrokerThrottling)),
            None => connection.open_channel().await.map(drop),
        }
    }

    fn with_new_credentials(&self) -> Option<Self> {
        self.successor()
    }

    async fn reset_connection(&self) {
        self.close_connection().await;
    }

    async fn close(&self) {
        self.disconnect().await;
    }
}
