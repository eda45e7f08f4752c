//! Classification and wording of RabbitMQ's errors.

use std::time::Duration;

use lapin::types::ShortString;

use super::RabbitMqOptions;
use crate::model::{Cause, HostPort};
use crate::sink::queued::{ErrorKind, TransportError};

pub(super) const ACCESS_REFUSED: u16 = 403;
pub(super) const NOT_FOUND: u16 = 404;
const PRECONDITION_FAILED: u16 = 406;
const NOT_ALLOWED: u16 = 530;

const POLICY_ADVICE: &str = ", or set outboxd.rabbitmq.unroutable to dead-letter; a delayed-message \
    exchange returns every message although it delivers it, and needs drop";

/// Returns the code and text with which RabbitMQ closed the channel or the connection.
pub(super) fn reply(error: &lapin::Error) -> Option<(u16, &str)> {
    match error.kind() {
        lapin::ErrorKind::ProtocolError(reply) => {
            Some((reply.get_id(), reply.get_message().as_str()))
        }
        _ => None,
    }
}

fn describe(error: &lapin::Error) -> String {
    reply(error).map_or_else(|| error.to_string(), |(_, text)| text.to_owned())
}

/// Returns a noun phrase for an exchange.
pub(super) fn exchange_name(exchange: &str) -> String {
    match exchange {
        "" => "the default exchange".to_owned(),
        name => format!("exchange {name}"),
    }
}

/// Converts a name or property, or says why AMQP cannot carry it.
pub(super) fn short_string(subject: &str, text: &str) -> Result<ShortString, String> {
    if text.contains('\0') {
        return Err(format!("{subject} contains a NUL character"));
    }
    ShortString::try_new(text)
        .map_err(|_| format!("{subject} has {} bytes, but the limit is 255", text.len()))
}

pub(super) fn describe_alarm(address: &HostPort, reason: &str) -> String {
    format!(
        "RabbitMQ at {address} accepts no messages because of a resource alarm ({reason}); free \
         that resource, after which delivery continues"
    )
}

pub(super) fn no_response(address: &HostPort, limit: Duration) -> TransportError {
    let message = format!("{address} did not respond within {limit:?}");
    TransportError::new(ErrorKind::Unreachable, message)
}

/// Classifies the failure of the AMQP handshake.
pub(super) fn from_login(
    error: &lapin::Error,
    address: &HostPort,
    options: &RabbitMqOptions,
) -> TransportError {
    let message = match reply(error) {
        Some((ACCESS_REFUSED, text)) => format!("RabbitMQ at {address} refused the login ({text})"),
        Some((NOT_ALLOWED, text)) => format!(
            "RabbitMQ at {address} refused access to virtual host {} ({text})",
            options.virtual_host
        ),
        _ => {
            let question = match options.tls {
                Some(_) => "does it need a client certificate, or another one?",
                None => "is this its port for AMQP without TLS?",
            };
            let reason = describe(error);
            let message = format!("AMQP with {address} failed: {reason} ({question})");
            return TransportError::new(ErrorKind::Unreachable, message);
        }
    };
    TransportError::new(ErrorKind::Configuration, message).with_cause(Cause::AuthenticationFailed)
}

/// Combines the errors of all hosts. A refusal says more than any silence.
pub(super) fn combine(errors: Vec<TransportError>) -> TransportError {
    if let Some(refusal) = errors.iter().find(|it| it.kind.is_response()) {
        return refusal.clone();
    }
    let messages = Vec::from_iter(errors.into_iter().map(|it| it.message));
    TransportError::new(ErrorKind::Unreachable, messages.join("; "))
}

/// Classifies an error that concerns no particular message.
pub(super) fn from_connection(error: &lapin::Error) -> TransportError {
    if matches!(error.kind(), lapin::ErrorKind::ChannelsLimitReached) {
        let message = "RabbitMQ allows no more channels, and each exchange in use needs one; raise \
                       its channel_max";
        return TransportError::new(ErrorKind::Configuration, message);
    }
    let message = format!("the channel to RabbitMQ was closed: {}", describe(error));
    TransportError::new(ErrorKind::Closed, message)
}

/// Returns whether a declaration failed because the object exists with other settings.
pub(super) fn is_conflict(error: &lapin::Error) -> bool {
    reply(error).is_some_and(|(code, _)| code == PRECONDITION_FAILED)
}

pub(super) fn from_declaration(error: &lapin::Error, subject: &str) -> TransportError {
    if !error.is_amqp_soft_error() {
        return from_connection(error);
    }
    let message = format!(
        "cannot declare {subject} ({}); create it, or grant the user the configure permission",
        describe(error)
    );
    TransportError::new(ErrorKind::Configuration, message)
}

/// Returns the limit that RabbitMQ names when it refuses a body because of its size.
pub(super) fn body_limit(error: &lapin::Error) -> Option<usize> {
    let (_, text) = reply(error).filter(|(code, _)| *code == PRECONDITION_FAILED)?;
    text.rsplit_once("max size ")?.1.trim().parse().ok()
}

/// Classifies the error that ended a channel, for a message that was not confirmed. RabbitMQ does not
/// say which message it refused, so only one that `is_alone` can be blamed.
pub(super) fn from_closure(error: &lapin::Error, exchange: &str, is_alone: bool) -> TransportError {
    let exchange = exchange_name(exchange);
    let blocked = |message| TransportError::new(ErrorKind::Configuration, message);
    let about_one_message = match reply(error) {
        Some((NOT_FOUND, text)) => {
            return TransportError::missing(format!(
                "{exchange} does not exist ({text}); create it, with the type that its subscribers declare"
            ));
        }
        Some((ACCESS_REFUSED, text)) if text.contains("access to topic") => blocked(format!(
            "a routing key is forbidden on {exchange} ({text}); extend the user's topic permissions"
        ))
        .for_one_message(),
        Some((ACCESS_REFUSED, text)) => {
            return blocked(format!(
                "publishing to {exchange} is forbidden ({text}); grant the user the write permission"
            ));
        }
        Some((PRECONDITION_FAILED, text)) => TransportError::new(ErrorKind::InvalidMessage, text),
        _ => return from_connection(error),
    };
    match is_alone {
        true => about_one_message,
        false => TransportError::new(ErrorKind::Ambiguous, about_one_message.message),
    }
}

pub(super) fn unroutable(exchange: &str, routing_key: &str) -> TransportError {
    let message = format!(
        "no queue receives messages for {} with {routing_key}; bind one{POLICY_ADVICE}",
        exchange_name(exchange)
    );
    TransportError::new(ErrorKind::Unroutable, message).for_one_message()
}

/// Replaces the advice for an unroutable event with the reason why its dead letter failed.
pub(super) fn with_dead_letter(unroutable: &str, failure: &str) -> String {
    let [unroutable, failure] =
        [unroutable, failure].map(|it| it.strip_suffix(POLICY_ADVICE).unwrap_or(it));
    format!("{unroutable}. Its dead letter failed too: {failure}")
}

pub(super) fn nack(exchange: &str, routing_key: &str) -> TransportError {
    let message = format!(
        "a queue refused a message for {} with {routing_key}; check whether it is \
         full or has lost its leader",
        exchange_name(exchange)
    );
    TransportError::new(ErrorKind::Full, message).for_one_message()
}

#[cfg(test)]
pub(super) mod tests {
    use lapin::protocol::AMQPError;

    use super::*;

    pub(in crate::sink::rabbitmq) const TOO_LARGE: &str =
        "PRECONDITION_FAILED - message size 11 is larger than configured max size 10";

    pub(in crate::sink::rabbitmq) fn closure(code: u16, text: &str) -> lapin::Error {
        lapin::ErrorKind::ProtocolError(AMQPError::from_id(code, text.into()).unwrap()).into()
    }

    #[test]
    fn only_a_message_that_was_sent_alone_is_blamed() {
        use ErrorKind::*;
        let topic = "ACCESS_REFUSED - write access to topic 'a' in exchange 'orders' refused";
        for (code, text, alone, among_others) in [
            (404, "NOT_FOUND", Configuration, Configuration),
            (403, "ACCESS_REFUSED", Configuration, Configuration),
            (403, topic, Configuration, Ambiguous),
            (406, "PRECONDITION_FAILED", InvalidMessage, Ambiguous),
            (320, "CONNECTION_FORCED", Closed, Closed),
            (501, "FRAME_ERROR", Closed, Closed),
            (541, "INTERNAL_ERROR", Closed, Closed),
        ] {
            let kind = |is_alone| from_closure(&closure(code, text), "orders", is_alone).kind;
            assert_eq!((kind(true), kind(false)), (alone, among_others), "{text}");
        }
        let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        assert_eq!(from_closure(&reset.into(), "orders", true).kind, Closed);
    }

    #[test]
    fn body_limit_is_read_from_the_refusal() {
        assert_eq!(body_limit(&closure(406, TOO_LARGE)), Some(10));
        assert_eq!(body_limit(&closure(406, "invalid expiration")), None);
        assert_eq!(body_limit(&closure(404, "no exchange max size 1")), None);
    }

    #[test]
    fn refusal_of_one_host_outranks_the_silence_of_others() {
        let silent = |host| no_response(&HostPort::new(host, 1), Duration::from_secs(1));
        let refusal = TransportError::new(ErrorKind::Configuration, "refused");
        assert_eq!(combine(vec![silent("a"), refusal.clone()]), refusal);
        assert_eq!(
            combine(vec![silent("a"), silent("b")]).message,
            "a:1 did not respond within 1s; b:1 did not respond within 1s"
        );
    }
}
