//! Collects the Kafka client settings, which several keys can specify.

use std::collections::BTreeMap;

use crate::config::options::{self, Section, Status};
use crate::config::origin::Layer;
use crate::config::reader::ConfigReader;

/// A client setting and the key that specifies it.
pub(super) struct ClientSetting<'a> {
    /// The precedence. If several keys specify the same setting, the highest rank wins.
    rank: (bool, bool, usize),
    pub(super) key: &'a str,
    pub(super) text: &'a str,
}

/// The client settings by name.
pub(super) type ClientSettingMap<'a> = BTreeMap<&'a str, ClientSetting<'a>>;

/// Returns the client settings that have an effect, by name.
///
/// From highest to lowest precedence: `--set`, the connector (`producer.override.`), the worker's
/// producers (`producer.`), and the worker's own TLS and SASL settings. This matches Connect
/// (`Worker.baseProducerConfigs`), except that Connect does not pass a worker's TLS and SASL
/// settings to its producers.
pub(super) fn client_settings<'a>(reader: &ConfigReader<'a>) -> ClientSettingMap<'a> {
    let mut settings: BTreeMap<&str, ClientSetting<'_>> = BTreeMap::new();
    for (key, entry) in reader.raw().iter() {
        let layer = entry.origin().layer();
        let Some(name) = options::client_name(key, layer) else {
            continue;
        };
        let option = options::find(key, layer, None);
        if !option.is_some_and(|option| {
            option.section == Section::Client && option.status == Status::Honoured
        }) {
            continue;
        }
        // A longer prefix is more specific to this connector.
        let rank = (
            layer == Layer::Set,
            entry.origin().is_argument(),
            key.len() - name.len(),
        );
        let text = if options::is_secret(name) {
            reader.untrimmed(key)
        } else {
            reader.configured_value(key)
        };
        let Some(text) = text else { continue };
        if settings.get(name).is_none_or(|other| rank > other.rank) {
            settings.insert(name, ClientSetting { rank, key, text });
        }
    }
    settings
}

/// Returns the key that specifies a client setting, or the key to use if it is unset.
pub(super) fn configured_key(reader: &ConfigReader<'_>, name: &str) -> String {
    let entries = reader.raw().iter();
    let entries = entries
        .filter(|(key, entry)| options::client_name(key, entry.origin().layer()) == Some(name));
    // A longer prefix is more specific to this connector.
    let most_specific_entry = entries.max_by_key(|(key, _)| key.len());
    most_specific_entry.map_or_else(
        || format!("producer.override.{name}"),
        |(key, _)| key.clone(),
    )
}
