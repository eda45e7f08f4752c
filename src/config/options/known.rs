//! The description of an option, and its level of support.

use serde::Serialize;

/// An option of Debezium, Kafka Connect, the Kafka client or outboxd.
#[derive(Debug, Clone, Copy)]
pub struct KnownOption {
    /// The section, which determines the key's prefix.
    pub section: Section,
    /// The key without its section's prefix. A trailing `.*` matches any suffix.
    pub key: &'static str,
    /// The default value; empty if the option has no default.
    pub default: &'static str,
    /// The level of support in this version.
    pub status: Status,
    /// The description shown in the option reference.
    pub meaning: &'static str,
}

/// A group of options that share a prefix and configure the same component.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    /// Debezium's connector options and Kafka Connect's per-connector options, without a prefix.
    Connector,
    /// Options specific to Debezium's SQL Server connector, without a prefix.
    SqlServer,
    /// Outbox event router options, prefixed with `transforms.<alias>.`.
    Router,
    /// Converter options, prefixed with `key.converter`, `value.converter` or `header.converter`.
    Converter,
    /// Kafka producer options, prefixed with `producer.override.` (connector) or `producer.`
    /// (worker). In a worker's file, TLS and SASL options may omit the prefix.
    Client,
    /// Kafka Connect worker options, without a prefix.
    Worker,
    /// Options specific to outboxd, starting with `outboxd.`.
    Own,
}

/// The level of support for an option in this version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The option works as documented.
    Honoured,
    /// The option has no effect, for the given reason. It is accepted silently.
    NoEffect(&'static str),
    /// The option is unnecessary in outboxd, for the given reason. It is accepted silently.
    Better(&'static str),
    /// The option is ignored, for the given reason. A non-default value causes a warning.
    Overruled(&'static str),
    /// outboxd behaves differently than requested. The fields are the actual behaviour and the fix.
    /// A non-default value causes a warning.
    Instead(&'static str, &'static str),
    /// Debezium 2 renamed the option to the given name and ignores the old one
    /// (`raw/old_names.rs`). It causes a warning.
    Renamed(&'static str),
    /// Non-default values are currently rejected, for the given reason.
    OnlyDefault(&'static str),
    /// The option is always rejected. The field contains the suggested fix.
    Refused(&'static str),
}

impl KnownOption {
    /// Returns whether this option's wildcard matches the unprefixed key.
    pub(super) fn matches_wildcard(&self, key: &str) -> bool {
        self.key
            .strip_suffix('*')
            .is_some_and(|prefix| key.starts_with(prefix))
    }

    /// Returns whether the value equals the default.
    pub(in crate::config) fn is_default(&self, value: &str) -> bool {
        value.trim().eq_ignore_ascii_case(self.default)
    }
}

/// The outcome for a configured property, as reported by `explain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PropertyStatus {
    /// The property works as documented.
    Honoured,
    /// The property is unnecessary in outboxd.
    Better,
    /// The property has no effect.
    NoEffect,
    /// The property is invalid, and the configuration is rejected.
    Refused,
    /// An input with higher precedence sets the same key.
    Overridden,
    /// The key is unknown.
    Unknown,
}

impl PropertyStatus {
    /// Returns the human-readable label.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Honoured => "honoured",
            Self::Better => "not needed here",
            Self::NoEffect => "no effect here",
            Self::Refused => "rejected",
            Self::Overridden => "overridden",
            Self::Unknown => "unknown",
        }
    }
}
