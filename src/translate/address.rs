//! Gives a record its final topic, and the routing key and message ID that some sinks need.

use std::sync::Arc;

use super::message_id::MessageIds;
use crate::model::{Header, MessageProperty, Properties, TopicName};
use crate::router::RoutingKey;

/// The settings that address a record once its key and headers are known.
pub(super) struct Addressing {
    /// A topic that overrides the destination of all records.
    pub(super) topic_override: Option<Arc<TopicName>>,
    /// The source of routing keys, if the sink has them.
    pub(super) routing_key: Option<RoutingKey>,
    /// The message IDs, if the sink has them.
    pub(super) message_ids: Option<Box<MessageIds>>,
}

impl Addressing {
    /// Adds the routing key and the message ID to `properties`, and returns the topic to send to.
    pub(super) fn apply(
        &mut self,
        topic: Arc<TopicName>,
        unmapped_topic: Option<&str>,
        key: Option<&[u8]>,
        headers: &[Header<'_>],
        properties: &mut Properties,
    ) -> Arc<TopicName> {
        let routing_key = match (&self.routing_key, unmapped_topic) {
            // A computed routing key was set when the event was encoded.
            (None | Some(RoutingKey::Computed), _) => None,
            (Some(RoutingKey::Constant(text)), _) => Some(text.as_bytes()),
            (Some(RoutingKey::RecordKey), _) => key,
            (Some(RoutingKey::Topic), Some(topic)) => Some(topic.as_bytes()),
            (Some(RoutingKey::Topic), None) => Some(topic.as_str().as_bytes()),
        };
        if routing_key.is_some() {
            properties.set(MessageProperty::RoutingKey, routing_key);
        }

        let topic = self.topic_override.clone().unwrap_or(topic);
        if let Some(ids) = &mut self.message_ids {
            properties.set(MessageProperty::MessageId, ids.current(&topic, headers));
        }
        topic
    }
}
