//! The table of known options, and lookup by key.

pub(super) mod avro;
pub(super) mod exactly_once;
mod row;
mod rows;
mod table;

pub(super) use row::{Effect, OptionRow, source_names};
pub(super) use rows::ROWS;
pub(super) use table::MESSAGE_DECODER;

use std::sync::LazyLock;

use serde::Serialize;

use super::origin::Layer;

/// All known options. Names and defaults follow Debezium 3.6 (`PostgresConnector.config()`,
/// `EventRouterConfigDefinition`), Kafka Connect 4.4 and librdkafka 2.12.
#[expect(clippy::indexing_slicing, reason = "evaluated at compile time")]
pub static OPTIONS: &[KnownOption] = &{
    let mut options = [ROWS[0].option; ROWS.len()];
    let mut index = 1;
    while index < ROWS.len() {
        options[index] = ROWS[index].option;
        index += 1;
    }
    options
};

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

/// Returns the row for a key: an exact match, or otherwise a wildcard match. Router keys are looked
/// up under `alias`, or under any alias if it is `None`.
pub(super) fn find(key: &str, layer: Layer, alias: Option<&str>) -> Option<&'static OptionRow> {
    let (section, rest) = split_prefix(key, layer, alias);
    let sections = match section {
        Some(section) => vec![section],
        // A few names have different meanings for a worker and for a connector.
        None if layer == Layer::Worker => vec![
            Section::Own,
            Section::Worker,
            Section::SqlServer,
            Section::Connector,
        ],
        None => vec![
            Section::Own,
            Section::SqlServer,
            Section::Connector,
            Section::Worker,
        ],
    };
    let row = sections.into_iter().find_map(|it| find_in(it, rest));
    row.or_else(|| {
        let name = rest.strip_prefix(avro::DELEGATE)?;
        find_in(section?, name).filter(|row| row.is_avro())
    })
}

/// Finds the row with this name, or else the first whose wildcard matches it.
fn find_in(section: Section, name: &str) -> Option<&'static OptionRow> {
    // Each setting is looked up many times while a file loads.
    static SORTED: LazyLock<Vec<&OptionRow>> = LazyLock::new(|| {
        let mut rows: Vec<&OptionRow> = ROWS.iter().collect();
        rows.sort_by_key(|row| row.key);
        rows
    });
    static WILDCARDS: LazyLock<Vec<&OptionRow>> =
        LazyLock::new(|| ROWS.iter().filter(|row| row.key.ends_with('*')).collect());
    let from_name = SORTED.get(SORTED.partition_point(|row| row.key < name)..)?;
    let exact = from_name.iter().take_while(|row| row.key == name);
    let wildcards = WILDCARDS.iter().filter(|row| row.matches_wildcard(name));
    exact
        .chain(wildcards)
        .find(|row| row.section == section)
        .copied()
}

/// Returns the unprefixed name if the key is a Kafka client option.
pub(super) fn client_name(key: &str, layer: Layer) -> Option<&str> {
    match split_prefix(key, layer, None) {
        (Some(Section::Client), name) => Some(name),
        _ => None,
    }
}

/// Splits a key into the section that its prefix selects, if any, and the remainder.
fn split_prefix<'a>(key: &'a str, layer: Layer, alias: Option<&str>) -> (Option<Section>, &'a str) {
    let router_key = key
        .strip_prefix("transforms.")
        .and_then(|rest| rest.split_once('.'));
    if let Some((key_alias, rest)) = router_key
        && alias.is_none_or(|alias| alias == key_alias)
    {
        return (Some(Section::Router), rest);
    }
    for role in ROLES {
        if let Some(rest) = key
            .strip_prefix(role)
            .and_then(|rest| rest.strip_prefix(".converter"))
            && (rest.is_empty() || rest.starts_with('.'))
        {
            return (Some(Section::Converter), rest);
        }
    }
    if layer != Layer::Worker
        && let Some(rest) = key.strip_prefix("producer.override.")
    {
        return (Some(Section::Client), rest);
    }
    if layer != Layer::Connector {
        if let Some(rest) = key.strip_prefix("producer.") {
            return (Some(Section::Client), rest);
        }
        if ["security.", "sasl.", "ssl."]
            .iter()
            .any(|prefix| key.starts_with(prefix))
        {
            return (Some(Section::Client), key);
        }
    }
    if key == "bootstrap.servers" {
        return (Some(Section::Client), key);
    }
    (None, key)
}

/// The parts of a record that have a converter.
pub(super) const ROLES: [&str; 3] = ["key", "value", "header"];

/// Returns every full key that is valid in this layer, as candidates for spelling suggestions.
pub(super) fn candidates(layer: Layer, alias: Option<&str>) -> impl Iterator<Item = String> {
    let exact_options = OPTIONS.iter().filter(|option| !option.key.ends_with(".*"));
    exact_options.flat_map(move |option| {
        let key = option.key;
        match option.section {
            Section::Connector | Section::SqlServer | Section::Worker | Section::Own => {
                vec![key.to_owned()]
            }
            Section::Router => alias
                .map(|alias| format!("transforms.{alias}.{key}"))
                .into_iter()
                .collect(),
            Section::Converter => ROLES.map(|role| format!("{role}.converter{key}")).into(),
            Section::Client if key == "bootstrap.servers" => vec![key.to_owned()],
            Section::Client => match layer {
                Layer::Connector => vec![format!("producer.override.{key}")],
                Layer::Worker => vec![format!("producer.{key}"), key.to_owned()],
                Layer::Set => vec![
                    format!("producer.override.{key}"),
                    format!("producer.{key}"),
                    key.to_owned(),
                ],
            },
        }
    })
}

/// Returns whether the key's value may be a secret, such as a password, token or key material.
pub(super) fn is_secret(key: &str) -> bool {
    const SECRET_MARKERS: [&str; 17] = [
        "pass",
        "pwd",
        "secret",
        "jaas",
        "token",
        "credential",
        "connectionstring",
        "connection.string",
        "key.pem",
        "keystore.key",
        "account.key",
        "master.key",
        "oauthbearer.config",
        "user.info",
        "login.command",
        "request.header",
        "client-key",
    ];
    let key = key.to_ascii_lowercase();
    SECRET_MARKERS.iter().any(|marker| key.contains(marker))
}

/// Returns whether an environment variable's name suggests that it holds a secret.
pub(super) fn is_secret_variable(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', ".");
    let key_names = ["access.key", "api.key", "apikey", "private.key"];
    is_secret(&name) || key_names.iter().any(|key| name.contains(key))
}

/// Returns whether the key has an effect. Transform and predicate keys always count as having one.
pub(super) fn has_effect(key: &str, layer: Layer) -> bool {
    let is_ignored = find(key, layer, None).is_none_or(|option| {
        matches!(
            option.status,
            Status::NoEffect(_) | Status::Better(_) | Status::Overruled(_) | Status::Renamed(_)
        )
    });
    !is_ignored || key.starts_with("transforms.") || key.starts_with("predicates.")
}

/// Returns whether the connector cannot start unless the key's value can be determined.
pub(super) fn is_essential(key: &str, layer: Layer) -> bool {
    has_effect(key, layer) && !exactly_once::is_dispensable(key, layer)
}

/// Returns whether the value embeds a password, as a database URL can.
pub(super) fn contains_password(value: &str) -> bool {
    let is_in_url = value.split("://").skip(1).any(|rest| {
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        let user = authority.rsplit_once('@').map(|(user, _)| user);
        user.is_some_and(|user| user.contains(':'))
    });
    let value = value.to_ascii_lowercase();
    let secret_parameters = ["password=", "accountkey=", "sharedaccesskey="];
    is_in_url || secret_parameters.iter().any(|name| value.contains(name))
}

impl KnownOption {
    /// Returns whether this option's wildcard matches the unprefixed key.
    fn matches_wildcard(&self, key: &str) -> bool {
        self.key
            .strip_suffix('*')
            .is_some_and(|prefix| key.starts_with(prefix))
    }

    /// Returns whether the value equals the default.
    pub(super) fn is_default(&self, value: &str) -> bool {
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

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn status(key: &str, layer: Layer) -> Option<Status> {
        find(key, layer, Some("outbox")).map(|option| option.status)
    }

    #[test]
    fn every_option_is_unique_and_has_a_description() {
        let mut seen_keys = HashSet::new();
        for option in OPTIONS {
            assert!(
                seen_keys.insert((option.section as u8, option.key)),
                "duplicate option {}",
                option.key
            );
            assert!(option.meaning.ends_with('.'), "{}", option.key);
            // A misspelt key would count as honoured if it matched a wildcard. The exceptions are
            // topic settings, which only the broker can validate, and names that the user chooses.
            assert!(
                !option.key.ends_with(".*")
                    || option.status != Status::Honoured
                    || ["topic.creation.*", "config.providers.*"].contains(&option.key)
                    || option.key.contains(".request.header"),
                "{}",
                option.key
            );
        }
    }

    #[test]
    fn every_producer_candidate_resolves_to_a_row() {
        for layer in [Layer::Worker, Layer::Connector, Layer::Set] {
            for key in candidates(layer, Some("outbox")).filter(|key| key.contains("producer")) {
                assert!(find(&key, layer, Some("outbox")).is_some(), "{key}");
            }
        }
    }

    #[test]
    fn finds_rows_by_section() {
        use Status::Honoured;
        for (key, layer) in [
            ("slot.name", Layer::Connector),
            ("transforms.outbox.route.by.field", Layer::Connector),
            ("key.converter", Layer::Worker),
            ("header.converter.schemas.enable", Layer::Connector),
            ("producer.override.linger.ms", Layer::Connector),
            ("producer.linger.ms", Layer::Worker),
            ("sasl.password", Layer::Worker),
            ("sasl.password", Layer::Set),
            ("bootstrap.servers", Layer::Connector),
            ("outboxd.sink.type", Layer::Set),
        ] {
            assert_eq!(status(key, layer), Some(Honoured), "{key}");
        }
        for (key, layer) in [
            ("sasl.password", Layer::Connector),
            ("producer.linger.ms", Layer::Connector),
            ("transforms.other.route.by.field", Layer::Connector),
            ("key.converters", Layer::Worker),
            ("slot.nam", Layer::Connector),
        ] {
            assert_eq!(status(key, layer), None, "{key}");
        }
        assert!(matches!(
            status("config.storage.topic", Layer::Worker),
            Some(Status::NoEffect(_))
        ));
        assert!(matches!(
            status("predicates.isOb.type", Layer::Connector),
            Some(Status::NoEffect(_))
        ));
    }

    #[test]
    fn detects_secrets_by_key_name() {
        for key in [
            "database.password",
            "producer.sasl.jaas.config",
            "ssl.key.pem",
            "x.SECRET",
            "ssl.keystore.key",
        ] {
            assert!(is_secret(key), "{key}");
        }
        for key in [
            "key.converter",
            "database.user",
            "slot.name",
            "ssl.key.location",
        ] {
            assert!(!is_secret(key), "{key}");
        }
    }
}
