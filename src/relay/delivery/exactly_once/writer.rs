//! The tag in a stored position that tells connectors with the same name apart (rule R17).

use serde_json::Value;

use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, advice, short_digest};

const FIELD: &str = "outboxd_writer";

/// A digest of a connector's identity and of where it reads. Kafka can be shared by many databases.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriterIdentity(u32);

impl WriterIdentity {
    pub(super) fn new(identity: &ConnectorIdentity, source: &str) -> Self {
        Self(u32::from_be_bytes(short_digest(&format!(
            "{identity} {source}"
        ))))
    }

    /// Adds the tag to a position, which is a JSON object with at least one field.
    pub(super) fn sign(self, position: &mut Vec<u8>) {
        position.pop();
        position.extend(format!(",\"{FIELD}\":{}}}", self.0).bytes());
    }

    /// Returns whether the position has another tag. Debezium and earlier releases write none.
    pub(crate) fn is_foreign(self, position: &[u8]) -> bool {
        let position = serde_json::from_slice::<Value>(position);
        position.is_ok_and(|position| position.get(FIELD).is_some_and(|tag| *tag != self.0))
    }
}

/// Returns the warning for a position that another connector with the same name has written.
pub(crate) fn namesake_warning(topic: &str, transactional_id: &str) -> Finding {
    Finding::warning(
        format!(
            "Topic {topic} has a position from a connector with the same name, but with another database, slot, \
             topic.prefix, tables or destination. If both use transactional ID {transactional_id}, they interrupt \
             each other and can duplicate events."
        ),
        advice(
            "this is expected after a configuration change; otherwise, give this connector its own name",
        ),
    )
}
