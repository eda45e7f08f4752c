//! The interface between the queued producer and one kind of broker.

use std::time::Duration;

use crate::model::{Cause, ErrorClass, Problem, Record, UnsentReason};
use crate::sink::failure::{DeliveryFailure, FailureRank, RetryDelay};

/// A broker's client, which encodes records and sends each batch once.
///
/// The producer has one task for each destination, which [attaches](Self::attach) a link and then
/// works in rounds. In each round, it [sends](Self::send) some batches, lets the link
/// [settle](Self::settle), and [confirms](Self::confirm) each batch in the order of sending. Order,
/// retries and backoff are the producer's concern. An implementation must guarantee the following:
///
/// - **A confirmed batch is stored durably.** The database may then forget its events (rule R1). If
///   the outcome is unknown, the result must be an error, which at worst causes a duplicate.
/// - **A batch is atomic.** The broker stores its messages in order, either all or none. If it
///   cannot, [`DestinationLimits::max_batch_messages`] must be 1.
/// - **It never resends a batch,** because the copy could arrive after a later message (rule R3).
/// - **It blames a message only if it is certain.** Some [kinds of error](ErrorKind) can cause an
///   event to be discarded.
/// - **`send`, `settle` and `confirm` can be cancelled.** The producer limits their time. After a
///   timeout, it still asks for the outcome of each batch that was sent, and then discards the link.
/// - **The other requests limit their own time,** because only the transport knows what a late
///   response does to a shared connection.
/// - **Links can be used concurrently,** and [`ping`](Self::ping) can run beside them.
pub(crate) trait Transport: Sized + Send + Sync + 'static {
    /// A record in the form that the broker accepts.
    type Message: EncodedMessage;
    /// A channel to one destination.
    type Link: Send;
    /// A handle to the broker's response to one batch.
    type Receipt: Send;

    /// The broker's name in messages.
    const NAME: &'static str;
    /// The remedy for an oversized message, starting with `"; "`.
    const SIZE_HINT: &'static str;
    /// Whether one queue can receive from several destinations, so that a key's order spans them.
    const HAS_SHARED_QUEUES: bool = false;
    /// Whether a link can be attached only with the permission to send.
    const HAS_AUTHORISED_LINKS: bool = false;

    /// Converts a record to a message.
    ///
    /// # Errors
    /// Returns a [rejection](Self::rejection) if no destination would accept the record.
    fn encode(&self, record: &Record<'_>) -> Result<Self::Message, DeliveryFailure>;

    /// Returns the key within which order is kept across destinations. Not meant to be overridden.
    fn key_across_destinations(message: &Self::Message) -> Option<&[u8]> {
        message
            .ordering_key()
            .filter(|_| Self::HAS_SHARED_QUEUES && !message.is_dead_letter())
    }

    /// Returns the time within which the batches that are in flight together must be confirmed.
    fn timeout(&self) -> Duration;

    /// Opens a link, and a connection if there is none.
    fn attach(&self, destination: &str) -> impl Request<(Self::Link, DestinationLimits)>;

    /// Prepares a link for further batches, for example by renewing its token.
    fn refresh(&self, _link: &mut Self::Link) -> impl Request<()> {
        async { Ok(()) }
    }

    /// Writes messages that the broker stores in order, either all or none.
    fn send(&self, link: &mut Self::Link, batch: &[&Self::Message]) -> impl Request<Self::Receipt>;

    /// Waits for the responses to all batches in flight, if they can only be interpreted together.
    /// Each batch is then confirmed in the order of sending, even if this failed or was cancelled.
    fn settle(&self, _link: &mut Self::Link) -> impl Request<()> {
        async { Ok(()) }
    }

    /// Waits for the response to a batch. Success means that the broker has stored it durably.
    fn confirm(&self, link: &mut Self::Link, receipt: Self::Receipt) -> impl Request<()>;

    /// Returns whether an error has made the link unusable.
    fn is_broken(&self, link: &Self::Link) -> bool;

    /// Waits until the broker closes an idle link. Must be cancel safe.
    fn detached(&self, _link: &mut Self::Link) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Returns the reason if the broker has announced that it will not respond for now. Timeouts
    /// are then suspended, because each resend would leave another copy for the broker to store.
    fn pause_reason(&self) -> Option<String> {
        None
    }

    /// Checks that the broker responds and accepts the credential, without sending a message.
    /// `destination` has accepted messages before.
    fn ping(&self, destination: Option<&str>) -> impl Request<()>;

    /// Returns an unconnected transport with the credentials that their files have now, unless this
    /// one uses the same. A transport never changes its own: its producer is replaced (rule R10).
    fn with_new_credentials(&self) -> Option<Self> {
        None
    }

    /// Ends the connection and its links, so that the next link opens another.
    fn reset_connection(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Closes the connection and prevents reconnection.
    fn close(&self) -> impl Future<Output = ()> + Send;

    /// Returns the failure for a message that exceeds the limit of its destination.
    fn size_rejection(destination: &str, size: usize, limit: usize) -> DeliveryFailure {
        let reason = format!("the message size is {size} bytes, but the limit is {limit}");
        Self::rejection(destination, reason, true)
    }

    /// Returns the failure for a message that is rejected because of its content.
    fn rejection(destination: &str, reason: String, is_too_large: bool) -> DeliveryFailure {
        DeliveryFailure {
            summary: format!("{} cannot accept the message for {destination}", Self::NAME),
            reason,
            hint: if is_too_large { Self::SIZE_HINT } else { "" },
            class: ErrorClass::Poison,
            cause: Cause::EventRejected,
            is_event_specific: true,
            pause: RetryDelay::Long,
            rank: FailureRank::Cause,
            is_too_large,
            next_batch_bytes: None,
            destination: is_too_large.then(|| destination.to_owned()),
        }
    }
}

/// The future of a request to the broker. This only abbreviates its bounds.
pub(crate) trait Request<T>: Future<Output = Result<T, TransportError>> + Send {}

impl<T, F: Future<Output = Result<T, TransportError>> + Send> Request<T> for F {}

/// An encoded record.
///
/// Each method must give the same answer for as long as the message exists, because the producer
/// files a message under its key and route, and later looks it up by them. Records with the same
/// key must have the same ordering key.
pub(crate) trait EncodedMessage: Send + Sync + 'static {
    /// Returns the key within which order is kept. Messages without one may overtake each other.
    fn ordering_key(&self) -> Option<&[u8]>;

    /// Returns whether the message replaces a rejected event. It then waits for no other destination.
    fn is_dead_letter(&self) -> bool {
        false
    }

    /// Returns what selects the queues behind the destination.
    fn route(&self) -> &str {
        ""
    }

    /// Returns the size in bytes to which the [`DestinationLimits`] apply.
    fn size(&self) -> usize;
}

/// What a destination accepts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DestinationLimits {
    /// The size of the largest message, or `usize::MAX` if it is unknown.
    pub(crate) max_message_bytes: usize,
    /// The most messages in a batch. It is 1 if the broker has no atomic batches, and each key then
    /// has one message in flight.
    pub(crate) max_batch_messages: usize,
    pub(crate) max_batch_bytes: usize,
    /// The bytes that each message adds to a batch, beyond its size.
    pub(crate) framing_bytes: usize,
}

/// An error that prevents sending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TransportError {
    pub(crate) kind: ErrorKind,
    cause: Cause,
    pub(crate) message: String,
    /// Whether the destination may still accept other messages.
    pub(super) is_for_one_message: bool,
    /// Whether the destination does not exist.
    pub(super) is_missing: bool,
}

/// The category of an error, which determines how it is handled. An unknown error must not be one
/// of the first three, which can cause an event to be discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// The message is invalid and will never be accepted, or its batch cannot be.
    InvalidMessage,
    /// The message or its batch is too large.
    MessageTooLarge,
    /// The message was not stored, and the settings let it pass for this reason (rule R18).
    Omitted(UnsentReason),
    /// The response may be about another message, so this one must be sent alone. Only for a
    /// destination without atomic batches.
    Ambiguous,
    /// No queue receives the message.
    Unroutable,
    /// The link or connection was closed, which is normal when it is idle or the service is
    /// relocated.
    Closed,
    /// The broker cannot be reached.
    Unreachable,
    /// The broker is temporarily not accepting messages.
    Service,
    /// The destination has reached its maximum size.
    Full,
    /// A configuration problem that an operator must fix.
    Configuration,
}

impl ErrorKind {
    /// Returns whether sending the same batch again cannot succeed.
    pub(crate) fn is_rejection(self) -> bool {
        matches!(self, Self::InvalidMessage | Self::MessageTooLarge)
    }

    /// Returns whether the error is a response from the broker.
    pub(crate) fn is_response(self) -> bool {
        !matches!(self, Self::Closed | Self::Unreachable)
    }
}

impl TransportError {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let message = message.into();
        let cause = match kind {
            ErrorKind::InvalidMessage | ErrorKind::MessageTooLarge => Cause::EventRejected,
            ErrorKind::Omitted(_) | ErrorKind::Unroutable => Cause::Unroutable,
            ErrorKind::Ambiguous
            | ErrorKind::Closed
            | ErrorKind::Unreachable
            | ErrorKind::Service => Cause::BrokerUnavailable,
            ErrorKind::Full | ErrorKind::Configuration => Cause::DestinationUnavailable,
        };
        Self {
            kind,
            cause,
            message,
            is_for_one_message: false,
            is_missing: false,
        }
    }

    /// Creates the error for a destination that does not exist.
    pub(crate) fn missing(message: impl Into<String>) -> Self {
        Self {
            is_missing: true,
            ..Self::new(ErrorKind::Configuration, message)
        }
    }

    /// Makes the error hold back only its message's key and route, if the destination has no atomic batches.
    pub(crate) fn for_one_message(self) -> Self {
        Self {
            is_for_one_message: true,
            ..self
        }
    }

    /// Replaces the cause that the kind implies. This changes only how the error is reported.
    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    /// Returns whether the destination refuses all messages until an operator or a consumer acts.
    pub(super) fn blocks_destination(&self) -> bool {
        !self.is_for_one_message && matches!(self.kind, ErrorKind::Configuration | ErrorKind::Full)
    }

    pub(crate) fn to_problem(&self) -> Problem {
        Problem::new(self.cause, &self.message)
    }

    /// Creates the error for a batch that may or may not have been stored.
    pub(crate) fn unacknowledged(broker: &str, destination: &str) -> Self {
        let message = format!("{broker} did not acknowledge an event for {destination}");
        Self::new(ErrorKind::Closed, message)
    }
}
