//! Validated names of slots, publications, tables and topics.

use std::fmt;

use super::short_digest;

/// The maximum length of a PostgreSQL identifier, in bytes (`NAMEDATALEN` - 1).
pub const MAX_IDENTIFIER_BYTES: usize = 63;
/// The maximum length of a Kafka topic name, in bytes.
pub const MAX_TOPIC_BYTES: usize = 249;
/// The maximum length of the name of a Service Bus queue or topic, in bytes.
const MAX_ENTITY_BYTES: usize = 260;
/// The maximum length of the name of a RabbitMQ exchange, in bytes.
const MAX_EXCHANGE_BYTES: usize = 255;

/// The error for a name that PostgreSQL or the sink would reject, with the rule that it violates.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{rule}")]
pub struct InvalidName {
    rule: &'static str,
}

/// A replication slot's name: `[a-z0-9_]{1,63}`, the characters PostgreSQL allows
/// (`ReplicationSlotValidateName`).
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SlotName(String);

impl SlotName {
    /// The start of the names of the temporary slots of `outboxd peek --follow`.
    pub(crate) const FOLLOWER_PREFIX: &'static str = "outboxd_follow_";

    /// Validates the name against PostgreSQL's rules.
    ///
    /// # Errors
    /// Fails if the name is empty, is too long, or contains an invalid character.
    pub fn new(name: impl Into<String>) -> Result<Self, InvalidName> {
        let name = name.into();
        let has_valid_chars = name
            .bytes()
            .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
        if has_valid_chars && (1..=MAX_IDENTIFIER_BYTES).contains(&name.len()) {
            Ok(Self(name))
        } else {
            Err(InvalidName {
                rule: "a replication slot name must be 1 to 63 characters long and contain only lower-case letters, digits and underscores",
            })
        }
    }

    /// Returns the name as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name of the slot that holds this one's position until the first start is
    /// complete.
    pub(crate) fn holding(&self) -> Self {
        self.derive("holding")
    }

    /// Returns the name of the slot that holds a new position after this one was lost.
    pub(crate) fn recovery(&self) -> Self {
        self.derive("recovery")
    }

    /// Returns the name of the slot that keeps this one's events while it is converted to pgoutput.
    pub(crate) fn conversion_copy(&self) -> Self {
        self.derive("converting")
    }

    /// Returns the name of the publication that marks this slot's wait for a table.
    pub(crate) fn wait_marker(&self) -> PublicationName {
        PublicationName(self.derive("awaiting").0)
    }

    /// Returns a new name for a temporary copy of a slot.
    pub(crate) fn for_trial() -> Self {
        Self(format!("outboxd_trial_{}", uuid::Uuid::new_v4().simple()))
    }

    /// Returns a new name for the temporary copy from which a batch is read.
    pub(crate) fn for_batch() -> Self {
        Self(format!("outboxd_batch_{}", uuid::Uuid::new_v4().simple()))
    }

    /// Returns a new name for the temporary slot of `outboxd peek --follow`.
    pub(crate) fn for_follower() -> Self {
        let suffix = uuid::Uuid::new_v4().simple();
        Self(format!("{}{suffix}", Self::FOLLOWER_PREFIX))
    }

    /// The hash separates long names that begin alike, and avoids the names of other slots.
    fn derive(&self, purpose: &str) -> Self {
        let hash = u32::from_be_bytes(short_digest(&self.0));
        let suffix = format!("_{purpose}_{hash:08x}");

        let mut name = self.0.clone();
        name.truncate(MAX_IDENTIFIER_BYTES - suffix.len());
        Self(name + &suffix)
    }
}

/// A publication name: any identifier of 1 to 63 bytes. It is always quoted in SQL.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PublicationName(String);

impl PublicationName {
    /// The start of the names of the empty publications whose comments hold connectors' state.
    pub(crate) const STATE_PREFIX: &'static str = "outboxd_state_";

    /// Returns the name of a role's state publication. A hash stands for a name that is too long.
    pub(crate) fn for_state_of(role: &str) -> Self {
        let prefix = Self::STATE_PREFIX;
        let hash = u32::from_be_bytes(short_digest(role));
        Self::new(format!("{prefix}{role}")).unwrap_or_else(|_| Self(format!("{prefix}{hash:08x}")))
    }

    /// Validates the length of the name and rejects NUL, which no identifier can contain.
    ///
    /// # Errors
    /// Fails if the name is empty, is longer than 63 bytes, or contains a NUL character.
    pub fn new(name: impl Into<String>) -> Result<Self, InvalidName> {
        let name = name.into();
        if (1..=MAX_IDENTIFIER_BYTES).contains(&name.len()) && !name.contains('\0') {
            Ok(Self(name))
        } else {
            Err(InvalidName {
                rule: "a publication name must be 1 to 63 bytes long and must not contain NUL characters",
            })
        }
    }

    /// Returns the unquoted name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A schema-qualified table name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TableName {
    /// The schema (namespace), unquoted.
    pub schema: String,
    /// The table, unquoted.
    pub name: String,
}

impl TableName {
    /// Returns a pattern that matches only this name. It has no backslashes unless the name needs
    /// them, because JSON and `.properties` files would need them doubled.
    pub(crate) fn to_pattern(&self) -> String {
        let escape = |c: char| match c {
            c if c.is_alphanumeric() || c == '_' || c == '-' => c.to_string(),
            '.' | '$' | '*' | '+' | '?' | '|' | '(' | ')' | '{' | '}' | ' ' => format!("[{c}]"),
            c => format!("\\{c}"),
        };
        self.to_string().chars().map(escape).collect()
    }
}

/// A valid name of a topic or queue.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicName(String);

/// The rules for the names of a sink's destinations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Naming {
    /// 1 to 249 characters from `[a-zA-Z0-9._-]`, other than `.` and `..`
    /// (`org.apache.kafka.common.internals.Topic`).
    #[default]
    Kafka,
    /// Up to 260 characters of such names, separated by slashes.
    ServiceBus,
    /// Up to 255 bytes without control characters. The empty name is the default exchange.
    RabbitMq,
    /// Anything, because the name is replaced before the record is sent.
    Replaced,
}

impl Naming {
    /// Returns what the sink calls a destination.
    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::RabbitMq => "exchange",
            Self::Kafka | Self::ServiceBus | Self::Replaced => "topic",
        }
    }

    /// Validates a name.
    ///
    /// # Errors
    /// Fails if the sink would reject the name.
    pub(crate) fn topic(self, name: impl Into<String>) -> Result<TopicName, InvalidName> {
        let name = name.into();
        let is_segment = |text: &str| {
            let is_valid = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
            text.bytes().all(is_valid) && !matches!(text, "" | "." | "..")
        };
        let rule = match self {
            Self::Kafka if !is_segment(&name) || name.len() > MAX_TOPIC_BYTES => {
                "a topic name must be 1 to 249 characters long, must contain only ASCII letters, digits, \
                 '.', '_' and '-', and must not be '.' or '..'"
            }
            Self::ServiceBus
                if !name.split('/').all(is_segment) || name.len() > MAX_ENTITY_BYTES =>
            {
                "the name of a Service Bus queue or topic must be 1 to 260 characters long, and must contain \
                 only ASCII letters, digits, '.', '_', '-', and '/' between its parts"
            }
            Self::RabbitMq
                if name.len() > MAX_EXCHANGE_BYTES || name.contains(char::is_control) =>
            {
                "the name of a RabbitMQ exchange must be at most 255 bytes long, and must not contain \
                 control characters"
            }
            _ => return Ok(TopicName(name)),
        };
        Err(InvalidName { rule })
    }
}

impl TopicName {
    /// Validates the name against Kafka's rules.
    ///
    /// # Errors
    /// Fails if Kafka would reject the name.
    pub fn new(name: impl Into<String>) -> Result<Self, InvalidName> {
        Naming::Kafka.topic(name)
    }

    /// Returns the name as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

// === Display ===

impl fmt::Display for SlotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for PublicationName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later releases must find the slot under the same name.
    #[test]
    fn holding_slot_has_a_stable_and_valid_name() {
        let holding = |name: &str| SlotName::new(name).unwrap().holding();
        assert_eq!(holding("claims").as_str(), "claims_holding_a61808fe");

        let long = holding(&"a".repeat(63));
        assert_eq!(SlotName::new(long.as_str()).as_ref(), Ok(&long));
        assert_ne!(long, holding(&"a".repeat(62)));
    }

    #[test]
    fn slot_names_follow_postgresql_rules() {
        for valid_name in ["1slot", "claims_outbox_slot", &"a".repeat(63)] {
            assert!(SlotName::new(valid_name).is_ok(), "{valid_name}");
        }
        for invalid_name in ["", "My_Slot", "my-slot", "slöt", &"a".repeat(64)] {
            assert!(SlotName::new(invalid_name).is_err(), "{invalid_name}");
        }
    }

    #[test]
    fn service_bus_names_can_be_paths() {
        for name in ["sales/orders", "__debezium-heartbeat.a", &"t".repeat(260)] {
            assert!(Naming::ServiceBus.topic(name).is_ok(), "{name}");
        }
        for name in [
            "",
            "/a",
            "a/",
            "a//b",
            "a/../b",
            "a?b",
            "a/$b",
            &"t".repeat(261),
        ] {
            assert!(Naming::ServiceBus.topic(name).is_err(), "{name}");
        }
    }

    #[test]
    fn exchange_names_can_be_empty_or_any_text() {
        for name in ["", "Shop.Events:OrderPlaced", "a b/ä", &"t".repeat(255)] {
            assert!(Naming::RabbitMq.topic(name).is_ok(), "{name}");
        }
        for name in ["a\nb", &"t".repeat(256), &"ä".repeat(128)] {
            assert!(Naming::RabbitMq.topic(name).is_err(), "{name}");
        }
    }

    #[test]
    fn topic_names_follow_kafka_rules() {
        for valid_name in ["claims.claim.events", "a", "A-b_c.1", &"t".repeat(249)] {
            assert!(TopicName::new(valid_name).is_ok(), "{valid_name}");
        }
        for invalid_name in [
            "",
            ".",
            "..",
            "Order Line",
            "bestellung/ä",
            "a\nb",
            &"t".repeat(250),
        ] {
            assert!(TopicName::new(invalid_name).is_err(), "{invalid_name}");
        }
    }
}
