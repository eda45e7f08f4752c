//! Finds the option that a key names.

use std::sync::LazyLock;

use super::avro;
use super::known::{Section, Status};
use super::row::OptionRow;
use super::rows::{OPTIONS, ROWS};
use crate::config::origin::Layer;

/// The parts of a record that have a converter.
pub(in crate::config) const ROLES: [&str; 3] = ["key", "value", "header"];

/// Returns the row for a key: an exact match, or otherwise a wildcard match. Router keys are looked
/// up under `alias`, or under any alias if it is `None`.
pub(in crate::config) fn find(
    key: &str,
    layer: Layer,
    alias: Option<&str>,
) -> Option<&'static OptionRow> {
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
        let (section, name) = (section?, rest.strip_prefix(avro::DELEGATE).unwrap_or(rest));
        let row = find_in(section, name).or_else(|| {
            let name = name.strip_prefix('.')?.strip_prefix(avro::CLIENT_PREFIX)?;
            find_in(section, &format!(".{name}")).filter(|_| avro::is_client_option(name))
        });
        row.filter(|row| row.is_avro())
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
pub(in crate::config) fn client_name(key: &str, layer: Layer) -> Option<&str> {
    match split_prefix(key, layer, None) {
        (Some(Section::Client), name) => Some(name),
        _ => None,
    }
}

/// Returns whether the key is one of the Kafka client's TLS and SASL options.
pub(in crate::config) fn is_login_key(key: &str, layer: Layer) -> bool {
    client_name(key, layer).is_some_and(is_login_name)
}

/// Returns the producer's key that corresponds to a TLS or SASL option of `admin.*`.
pub(in crate::config) fn admin_login_key(key: &str, layer: Layer) -> Option<String> {
    let key = format!("producer.{}", key.strip_prefix("admin.")?);
    is_login_key(&key, layer).then_some(key)
}

pub(in crate::config) fn is_login_name(name: &str) -> bool {
    ["security.", "sasl.", "ssl."]
        .iter()
        .any(|prefix| name.starts_with(prefix))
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
        if is_login_name(key) {
            return (Some(Section::Client), key);
        }
    }
    if key == "bootstrap.servers" {
        return (Some(Section::Client), key);
    }
    (None, key)
}

/// Returns every full key that is valid in this layer, as candidates for spelling suggestions.
pub(in crate::config) fn candidates(
    layer: Layer,
    alias: Option<&str>,
) -> impl Iterator<Item = String> {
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
            Section::Client => ["producer.override.", "producer.", ""]
                .map(|prefix| format!("{prefix}{key}"))
                .into_iter()
                .filter(|it| client_name(it, layer) == Some(key))
                .collect(),
        }
    })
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
            // topic settings, which only the broker can validate, the admin client's options, and names
            // that the user chooses.
            assert!(
                !option.key.ends_with(".*")
                    || option.status != Status::Honoured
                    || ["topic.creation.*", "config.providers.*"].contains(&option.key)
                    || option.key.starts_with("admin.")
                    || option.key.contains(".request.header")
                    || option.key == "outboxd.message.header.*",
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
}
