//! Decides how the user must write each option that a message names.

use std::collections::{BTreeMap, BTreeSet};

use super::RawConfig;
use crate::config::dialect::{self, FORMAT, KeyConvention, Notation, QUARKUS, SOURCE};
use crate::config::entry::Entry;
use crate::config::options::{self, ROLES, Section, Status};
use crate::config::origin::Layer;
use crate::spelling::{Spelling, SpeltOption, Syntax};

const CLIENT: &str = "producer.override.";
/// The alias that messages give the event router.
const DEFAULT_ROUTER: &str = "transforms.outbox.";
/// librdkafka's names for Java client options that messages mention. They take precedence.
const CLIENT_SYNONYMS: [(&str, &str); 1] = [("message.max.bytes", "max.request.size")];
/// The prefixes of the wildcard options that cannot be mistaken for other names.
const SPECIFIC_WILDCARDS: [&str; 2] = ["topic.creation.", "outboxd.message.header."];

struct OptionNames {
    dialect: KeyConvention,
    notation: Notation,
    /// The prefix of the event router's options, if there is a router.
    router: Option<String>,
    /// Whether [`DEFAULT_ROUTER`] is the prefix of one of the user's transforms.
    has_default_alias: bool,
    /// The options that are set where a new line in the file would not replace them, or in the
    /// worker's file.
    configured: BTreeMap<String, SpeltOption>,
    /// The user's values that look like options, such as a table named `database.user`.
    values: BTreeSet<String>,
}

impl RawConfig {
    /// Returns the spelling for this connector's advice.
    pub(in crate::config) fn spelling(&self, router_alias: Option<&str>) -> Spelling {
        let mut names = OptionNames {
            dialect: self.dialect,
            notation: self.notation,
            router: router_alias.map(|alias| format!("transforms.{alias}.")),
            has_default_alias: self.get(&format!("{DEFAULT_ROUTER}type")).is_some(),
            configured: BTreeMap::new(),
            values: BTreeSet::new(),
        };
        let mut entries = Vec::from_iter(self.iter().filter(|(_, it)| it.is_usable()));
        // The entry that takes precedence comes last.
        entries.sort_by_key(|(key, entry)| (entry.origin().layer(), key.len()));
        for (key, entry) in entries {
            names.add(key, entry);
        }
        for (synonym, name) in CLIENT_SYNONYMS {
            if let Some(option) = names.configured.get(&format!("{CLIENT}{synonym}")).cloned() {
                names.configured.insert(format!("{CLIENT}{name}"), option);
            }
        }
        Spelling::new(move |word| names.find(word))
    }
}

impl OptionNames {
    fn add(&mut self, key: &str, entry: &Entry) {
        let items = entry.text().split(',').filter(|_| !entry.is_hidden());
        for item in items.filter(|it| it.contains('.')) {
            let item = item.trim().replace('\\', "");
            if self.to_key(&item).is_some() {
                self.values.insert(item);
            }
        }
        let (origin, written) = (entry.origin(), entry.original_key().unwrap_or(key));
        let elsewhere = |place| SpeltOption {
            name: written.to_owned(),
            syntax: Syntax::Properties,
            place: Some(place),
        };
        let client_name = options::client_name(key, origin.layer());
        let option = match origin.layer() {
            Layer::Set if origin.is_argument() => elsewhere("with --set".to_owned()),
            Layer::Set if written.starts_with("debezium.") => to_variable(written),
            Layer::Set | Layer::Worker => elsewhere(format!("in {origin}")),
            Layer::Connector if written.starts_with('%') || written.starts_with(QUARKUS) => {
                self.write(written.to_owned())
            }
            Layer::Connector if client_name.is_some() => self.write(self.dialect.spell_key(key)),
            Layer::Connector => return,
        };
        let key = client_name.map_or_else(|| key.to_owned(), |name| format!("{CLIENT}{name}"));
        self.configured.insert(key, option);
    }

    fn find(&self, word: &str) -> Option<SpeltOption> {
        let key = self.to_key(word).filter(|_| !self.values.contains(word))?;
        let client_name = options::client_name(&key, Layer::Connector);
        let configured = match client_name {
            // The prefix selects the connector's file.
            Some(name) if name != word && key == word && self.dialect == KeyConvention::Connect => {
                let option = self.configured.get(&format!("{CLIENT}{name}"));
                option.filter(|it| it.name == word)
            }
            Some(name) => self.configured.get(&format!("{CLIENT}{name}")),
            None => self.configured.get(&key),
        };
        let spelt = configured.cloned();
        Some(spelt.unwrap_or_else(|| self.write(self.dialect.spell_key(&key))))
    }

    /// Returns the connector key that a word in a message stands for.
    fn to_key(&self, word: &str) -> Option<String> {
        let word = match self.dialect {
            KeyConvention::Server => from_server_key(word),
            KeyConvention::Connect => word.to_owned(),
        };
        if let (Some(router), Some(name)) = (&self.router, word.strip_prefix(DEFAULT_ROUTER))
            && !self.has_default_alias
        {
            return Some(format!("{router}{name}"));
        }
        if dialect::is_transform(&word) {
            return Some(word);
        }
        // A wildcard would also match file and table names, such as `notification.outbox`.
        let find = |key: &str| {
            let row = options::find(key, Layer::Connector, None);
            let is_specific = |key: &str| SPECIFIC_WILDCARDS.iter().any(|it| key.starts_with(it));
            row.filter(|row| !row.key.ends_with('*') || is_specific(row.key))
        };
        if !word.contains('.') {
            return None;
        }
        if find(&word).is_some_and(|row| row.section != Section::Worker) {
            return Some(word);
        }
        let client_key = format!("{CLIENT}{word}");
        if find(&client_key).is_some_and(|row| row.status == Status::Honoured) {
            return Some(client_key);
        }
        let router_key = format!("{}{word}", self.router.as_ref()?);
        find(&router_key).map(|_| router_key)
    }

    /// Returns a key of the file's dialect in the file's notation.
    fn write(&self, key: String) -> SpeltOption {
        // Only these prefixes are read from variables and from the operator's resource.
        let server_key = || match key.starts_with("outboxd.") {
            true => format!("{SOURCE}{key}"),
            false => key.clone(),
        };
        match self.notation {
            Notation::Variables => to_variable(&server_key()),
            Notation::Operator => to_operator_field(&server_key()),
            Notation::Keys(syntax) => SpeltOption {
                name: key,
                syntax,
                place: None,
            },
        }
    }
}

fn from_server_key(key: &str) -> String {
    let converter_key = ROLES.iter().find_map(|role| {
        let rest = key.strip_prefix(FORMAT)?.strip_prefix(role)?;
        Some(format!("{role}.converter{rest}"))
    });
    converter_key.unwrap_or_else(|| dialect::to_connector_key(key))
}

fn to_variable(key: &str) -> SpeltOption {
    // Other characters would not survive the way back, but a variable's name may be the key itself.
    let is_reversible = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '.';
    SpeltOption {
        name: match key.chars().all(is_reversible) {
            true => key.to_ascii_uppercase().replace('.', "_"),
            false => key.to_owned(),
        },
        syntax: Syntax::Properties,
        place: None,
    }
}

/// Reverses `forms/manifest/debezium_operator.rs`.
fn to_operator_field(key: &str) -> SpeltOption {
    let parts: Vec<&str> = key.split('.').collect();
    let (section, name) = match parts.as_slice() {
        ["debezium", "source", "connector", "class"] => ("source".to_owned(), &["class"][..]),
        ["debezium", "source", name @ ..] => ("source.config".to_owned(), name),
        ["debezium", "sink", "type"] => ("sink".to_owned(), &["type"][..]),
        ["debezium", "sink", _, name @ ..] => ("sink.config".to_owned(), name),
        ["debezium", "format", role] => (format!("format.{role}"), &["type"][..]),
        ["debezium", "format", role, name @ ..] => (format!("format.{role}.config"), name),
        ["debezium", family, alias, name @ ..] if !name.is_empty() => {
            let step = match *family {
                "transforms" => format!("{family}[{}]", alias.trim_start_matches('t')),
                _ => format!("{family}.{alias}"),
            };
            match name {
                ["type" | "predicate" | "negate"] => (step, name),
                _ => (format!("{step}.config"), name),
            }
        }
        ["quarkus", name @ ..] => ("quarkus.config".to_owned(), name),
        name => (String::new(), name),
    };
    SpeltOption {
        name: name.join("."),
        syntax: Syntax::Yaml,
        place: (!section.is_empty()).then(|| format!("in spec.{section}")),
    }
}
