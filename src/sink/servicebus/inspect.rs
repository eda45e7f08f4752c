//! Read-only inspection of Service Bus queues and topics.

use std::time::Duration;

use super::namespace::NamespaceClient;
use super::options::ServiceBusOptions;
use super::settings::{EntitySettings, TopicOrder};
use crate::sink::queued::ErrorKind;

/// The result of attaching a sender link to a queue or topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntityState {
    /// The entity accepts messages.
    Open {
        /// The maximum message size in bytes.
        most_bytes: usize,
        /// The entity's settings, or the reason they could not be read.
        settings: Result<EntitySettings, String>,
    },
    /// The link was rejected for the given reason.
    Refused(String),
}

/// Attaches to each queue or topic without sending any messages, and passes the order of each topic whose
/// settings can be read to `on_topic`. Fails if the namespace is unreachable.
pub(super) async fn inspect_with(
    options: &ServiceBusOptions,
    entities: &[String],
    timeout: Duration,
    mut on_topic: impl FnMut(&str, TopicOrder) + Send,
) -> Result<Vec<(String, EntityState)>, String> {
    let options = ServiceBusOptions {
        timeout,
        ..options.clone()
    };
    let namespace = NamespaceClient::new(options.clone());
    let mut states = Vec::new();
    let connection = namespace.check_health(None).await;
    let connect_error = connection
        .err()
        .filter(|error| error.kind == ErrorKind::Unreachable);
    if connect_error.is_none() {
        for entity in entities {
            let state = match namespace.attach_link(entity).await {
                Ok(link) => {
                    let settings = EntitySettings::read(&options, entity).await;
                    if let Ok((_, Some(order))) = settings {
                        on_topic(entity, order);
                    }
                    EntityState::Open {
                        most_bytes: link.max_message_bytes(),
                        settings: settings.map(|(settings, _)| settings),
                    }
                }
                Err(error) => EntityState::Refused(error.message),
            };
            states.push((entity.clone(), state));
        }
    }
    namespace.disconnect().await;
    match connect_error {
        Some(error) => Err(error.message),
        None => Ok(states),
    }
}
