//! The classification of Service Bus errors.

use fe2o3_amqp::link::{LinkStateError, SendError, SenderAttachError};
use fe2o3_amqp::types::definitions::{self, ErrorCondition};
use fe2o3_amqp::types::primitives::Symbol;
use fe2o3_amqp_management::error::Error as CbsError;

use crate::model::Cause;
use crate::sink::queued::{ErrorKind, TransportError};

/// Classifies the service's rejection of a message.
pub(super) fn from_rejection(error: Option<&definitions::Error>, entity: &str) -> TransportError {
    match error {
        Some(error) => from_condition(&condition(error), description(error), entity),
        None => TransportError::new(
            ErrorKind::Service,
            format!("{entity} did not accept an event"),
        ),
    }
}

pub(super) fn from_send_error(error: SendError, entity: &str) -> TransportError {
    match error {
        SendError::LinkStateError(error) => from_detach(&error, entity),
        SendError::Detached(error) => from_detach(&error.into(), entity),
        SendError::MessageSizeExceeded(size) => TransportError::new(
            ErrorKind::MessageTooLarge,
            format!(
                "the message size is {} bytes, but the limit is {}",
                size.size, size.max_size
            ),
        ),
        other => TransportError::new(
            ErrorKind::Closed,
            format!("sending to {entity} failed: {other}"),
        ),
    }
}

/// Classifies a link detach.
pub(super) fn from_detach(error: &LinkStateError, entity: &str) -> TransportError {
    match error {
        LinkStateError::RemoteClosedWithError(error)
        | LinkStateError::RemoteDetachedWithError(error) => from_link_error(error, entity),
        other => TransportError::new(
            ErrorKind::Closed,
            format!("the link to {entity} was closed: {other}"),
        ),
    }
}

/// Classifies a failure to attach a link.
pub(super) fn from_attach_error(error: &SenderAttachError, entity: &str) -> TransportError {
    match error {
        SenderAttachError::RemoteClosedWithError(error) => from_link_error(error, entity),
        other => TransportError::new(
            ErrorKind::Closed,
            format!("cannot attach a link to {entity}: {other}"),
        ),
    }
}

fn from_link_error(error: &definitions::Error, entity: &str) -> TransportError {
    let service_error = from_condition(&condition(error), description(error), entity);
    match service_error.kind {
        // A link error is never specific to one message.
        ErrorKind::InvalidMessage | ErrorKind::MessageTooLarge => {
            TransportError::new(ErrorKind::Configuration, service_error.message)
        }
        _ => service_error,
    }
}

/// Classifies a failed token request.
pub(super) fn from_cbs_error(error: &CbsError, entity: &str) -> TransportError {
    let CbsError::Status(status) = error else {
        return TransportError::new(ErrorKind::Closed, format!("authentication failed: {error}"));
    };
    let description = status.description.as_deref().unwrap_or_default();
    match status.code.0.get() {
        404 => from_condition("amqp:not-found", description, entity),
        400..=499 => TransportError::new(
            ErrorKind::Configuration,
            format!(
                "Service Bus rejected the credentials for {entity}: {}; check the connection string or the identity",
                strip_tracking_details(description)
            ),
        ).with_cause(Cause::AuthenticationFailed),
        code => TransportError::new(
            ErrorKind::Service,
            format!(
                "Service Bus authentication for {entity} failed with status {code}: {}",
                strip_tracking_details(description)
            ),
        ),
    }
}

fn from_condition(condition: &str, description: &str, entity: &str) -> TransportError {
    let reason = match strip_tracking_details(description) {
        "" => condition.to_owned(),
        text => format!("{text} ({condition})"),
    };
    let kind = kind(condition);
    let message = match kind {
        ErrorKind::InvalidMessage | ErrorKind::MessageTooLarge => reason,
        _ => format!(
            "Service Bus is not accepting events for {entity}: {reason}{}",
            hint_for_condition(condition)
        ),
    };
    let error = TransportError::new(kind, message);
    match condition {
        "com.microsoft:server-busy" => error.with_cause(Cause::BrokerThrottling),
        _ => error,
    }
}

/// Classifies an error condition. Unknown conditions are transient, so that they never cause an
/// event to be discarded. See "AMQP errors in Azure Service Bus" in the Azure documentation.
fn kind(condition: &str) -> ErrorKind {
    match condition {
        "amqp:link:message-size-exceeded" => ErrorKind::MessageTooLarge,
        "amqp:not-allowed"
        | "amqp:decode-error"
        | "amqp:invalid-field"
        | "com.microsoft:argument-error"
        | "com.microsoft:argument-out-of-range" => ErrorKind::InvalidMessage,
        "amqp:link:detach-forced" | "amqp:link:stolen" | "amqp:connection:forced" => {
            ErrorKind::Closed
        }
        "amqp:not-found" | "amqp:unauthorized-access" | "com.microsoft:entity-disabled" => {
            ErrorKind::Configuration
        }
        "amqp:resource-limit-exceeded" => ErrorKind::Full,
        _ => ErrorKind::Service,
    }
}

fn hint_for_condition(condition: &str) -> &'static str {
    match condition {
        "amqp:not-found" => {
            "; create the queue or topic (events are blocked until it exists); a topic discards events until it has \
                 a subscription, so stop outboxd while you create both"
        }
        "amqp:unauthorized-access" => "; grant the Send permission to the policy or identity",
        "com.microsoft:entity-disabled" => {
            "; enable the queue or topic (events are blocked until then)"
        }
        "amqp:resource-limit-exceeded" => {
            "; let the consumers catch up, or increase the maximum size of the queue or topic"
        }
        _ => "",
    }
}

fn condition(error: &definitions::Error) -> String {
    let Symbol(condition) = match &error.condition {
        ErrorCondition::AmqpError(error) => error.into(),
        ErrorCondition::ConnectionError(error) => error.into(),
        ErrorCondition::SessionError(error) => error.into(),
        ErrorCondition::LinkError(error) => error.into(),
        ErrorCondition::Custom(symbol) => symbol.clone(),
    };
    condition
}

fn description(error: &definitions::Error) -> &str {
    error.description.as_deref().unwrap_or_default()
}

/// Strips tracking IDs and other per-request details from an error description.
fn strip_tracking_details(text: &str) -> &str {
    let markers = ["TrackingId:", "Reference:", "To know more visit"];
    let end = markers.iter().filter_map(|end| text.find(end)).min();
    let text = end.and_then(|end| text.get(..end)).unwrap_or(text);
    text.trim().trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_message_errors_are_permanent() {
        for (condition, is_permanent) in [
            ("amqp:not-allowed", true),
            ("amqp:link:message-size-exceeded", true),
            ("com.microsoft:server-busy", false),
            ("com.microsoft:timeout", false),
            ("com.microsoft:entity-disabled", false),
            ("amqp:unauthorized-access", false),
            ("amqp:resource-limit-exceeded", false),
            ("amqp:internal-error", false),
            ("com.microsoft:never-heard-of", false),
        ] {
            let service_error = from_condition(condition, "", "claims");
            assert_eq!(
                service_error.kind.is_rejection(),
                is_permanent,
                "{condition}"
            );
        }
    }

    #[test]
    fn condition_selects_the_cause() {
        for (condition, cause) in [
            ("amqp:not-found", Cause::DestinationUnavailable),
            (
                "amqp:resource-limit-exceeded",
                Cause::DestinationUnavailable,
            ),
            ("com.microsoft:server-busy", Cause::BrokerThrottling),
            ("amqp:internal-error", Cause::BrokerUnavailable),
        ] {
            let problem = from_condition(condition, "", "claims").to_problem();
            assert_eq!(problem.cause, cause, "{condition}");
        }
    }

    #[test]
    fn error_message_omits_tracking_details() {
        let error_with_id = |id: &str| {
            let text =
                format!("The queue is full. TrackingId:{id}, SystemTracker:x, Timestamp:now");
            from_condition("amqp:resource-limit-exceeded", &text, "claims")
        };
        assert_eq!(error_with_id("1"), error_with_id("2"));
        assert_eq!(
            error_with_id("1").message,
            "Service Bus is not accepting events for claims: The queue is full (amqp:resource-limit-exceeded); \
             let the consumers catch up, or increase the maximum size of the queue or topic"
        );
    }
}
