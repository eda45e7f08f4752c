//! Transfers of messages to a Service Bus queue or topic.

use std::time::{Duration, SystemTime};

use fe2o3_amqp::Sendable;
use fe2o3_amqp::link::SendError;
use fe2o3_amqp::link::delivery::DeliveryFut;
use fe2o3_amqp::types::messaging::Outcome;
use futures_util::FutureExt;

use super::error;
use super::message::{AmqpMessage, BATCH_FORMAT, build_batch};
use super::namespace::{Link, NamespaceClient};
use crate::model::Record;
use crate::sink::DeliveryFailure;
use crate::sink::queued::{DestinationLimits, Transport, TransportError};

/// Kept small for fast acknowledgements, because a timeout causes the entire batch to be resent.
const MAX_BATCH_MESSAGES: usize = 250;
/// The batch size limit that applies if the link's maximum message size is unspecified or larger.
const MAX_BATCH_BYTES: usize = 1024 * 1024;
/// The overhead per batch: the IDs and keys of the first message.
const BATCH_OVERHEAD: usize = 2048;
/// The overhead per message: the header of its data section.
const MESSAGE_OVERHEAD: usize = 8;

impl Transport for NamespaceClient {
    type Message = AmqpMessage;
    type Link = Link;
    type Receipt = DeliveryFut<Result<Outcome, SendError>>;

    const NAME: &'static str = super::CAPABILITIES.name;
    const HAS_AUTHORISED_LINKS: bool = true;
    const SIZE_HINT: &'static str = "; this limit belongs to the queue or topic, and only the Premium tier can raise it \
         (MaxMessageSizeInKilobytes)";

    fn encode(&self, record: &Record<'_>) -> Result<AmqpMessage, DeliveryFailure> {
        AmqpMessage::from_record(record)
    }

    fn timeout(&self) -> Duration {
        self.request_timeout()
    }

    async fn attach(&self, entity: &str) -> Result<(Link, DestinationLimits), TransportError> {
        let link = self.attach_link(entity).await?;

        let max_message_bytes = link.max_message_bytes();
        let max_batch_bytes = max_message_bytes.min(MAX_BATCH_BYTES);
        let limits = DestinationLimits {
            max_message_bytes,
            max_batch_messages: MAX_BATCH_MESSAGES,
            max_batch_bytes: max_batch_bytes.saturating_sub(BATCH_OVERHEAD),
            framing_bytes: MESSAGE_OVERHEAD,
        };
        Ok((link, limits))
    }

    async fn refresh(&self, link: &mut Link) -> Result<(), TransportError> {
        if link.renew_at <= SystemTime::now() {
            link.renew_at = self.renew(&link.entity).await?;
        }
        Ok(())
    }

    /// Writes one transfer once the service has granted link credit.
    async fn send(
        &self,
        link: &mut Link,
        batch: &[&AmqpMessage],
    ) -> Result<Self::Receipt, TransportError> {
        let outcome = match batch {
            [single] => {
                let message = Sendable::builder().message(single.message.clone());
                link.sender.send_batchable(message).await
            }
            batch => {
                let message = Sendable::builder()
                    .message(build_batch(batch))
                    .message_format(BATCH_FORMAT);
                link.sender.send_batchable(message).await
            }
        };
        outcome.map_err(|error| handle_send_error(link, error))
    }

    /// Waits for the service's response, which AMQP calls a disposition. None arrives if the
    /// connection is lost, so this also returns when the link detaches.
    async fn confirm(
        &self,
        link: &mut Link,
        mut disposition: Self::Receipt,
    ) -> Result<(), TransportError> {
        let detach_error = if link.is_broken {
            None
        } else {
            tokio::select! {
                biased;
                outcome = &mut disposition => return check_outcome(link, outcome),
                detach_error = link.sender.on_detach() => Some(detach_error),
            }
        };
        link.is_broken = true;

        // The disposition may have arrived just before the detach.
        match (disposition.now_or_never(), detach_error) {
            (Some(Ok(outcome)), _) => check_outcome(link, Ok(outcome)),
            (_, Some(detach_error)) => Err(error::from_detach(&detach_error.into(), &link.entity)),
            (_, None) => Err(TransportError::unacknowledged(Self::NAME, &link.entity)),
        }
    }

    fn is_broken(&self, link: &Link) -> bool {
        link.is_broken
    }

    async fn detached(&self, link: &mut Link) {
        link.sender.on_detach().await;
    }

    async fn ping(&self, entity: Option<&str>) -> Result<(), TransportError> {
        self.check_health(entity).await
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

/// Succeeds only if the service has accepted the transfer.
fn check_outcome(
    link: &mut Link,
    outcome: Result<Outcome, SendError>,
) -> Result<(), TransportError> {
    match outcome {
        Ok(outcome) => require_accepted(outcome, &link.entity),
        Err(error) => Err(handle_send_error(link, error)),
    }
}

fn require_accepted(outcome: Outcome, entity: &str) -> Result<(), TransportError> {
    match outcome {
        Outcome::Accepted(_) => Ok(()),
        Outcome::Rejected(rejected) => Err(error::from_rejection(rejected.error.as_ref(), entity)),
        _ => Err(error::from_rejection(None, entity)),
    }
}

/// Classifies the client's error. Any other than an oversized message leaves the link unusable.
fn handle_send_error(link: &mut Link, error: SendError) -> TransportError {
    link.is_broken |= !matches!(error, SendError::MessageSizeExceeded(_));
    error::from_send_error(error, &link.entity)
}

#[cfg(test)]
mod tests {
    use fe2o3_amqp::types::messaging::{Accepted, Modified, Rejected, Released};

    use super::*;

    #[test]
    fn only_an_accepted_message_is_acknowledged() {
        assert!(require_accepted(Outcome::Accepted(Accepted {}), "claims").is_ok());

        let modified = Modified {
            delivery_failed: None,
            undeliverable_here: None,
            message_annotations: None,
        };
        for outcome in [
            Outcome::Rejected(Rejected { error: None }),
            Outcome::Released(Released {}),
            Outcome::Modified(modified),
        ] {
            assert!(require_accepted(outcome, "claims").is_err());
        }
    }
}
