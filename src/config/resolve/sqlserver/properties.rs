//! Merges connection properties from Debezium's keys, JDBC driver keys and a connection string.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ConfigReader;
use super::connection_string::{ConnectionProperty, SqlServerConnectionString};

pub(super) const CONNECTION: &str = "outboxd.database.connection.string";
pub(super) const DRIVER: &str = "driver.";
pub(super) const DATABASE_NAMES: &str = "database.names";
/// The name of the database option in Debezium 1.x.
const OLD_NAME: &str = "database.dbname";

/// Debezium's keys for the properties that a connection string can also set.
const KEYS: &[(&str, ConnectionProperty)] = &[
    ("database.hostname", ConnectionProperty::Server),
    ("database.port", ConnectionProperty::Port),
    ("database.instance", ConnectionProperty::Instance),
    ("database.instanceName", ConnectionProperty::Instance),
    ("database.trustStore", ConnectionProperty::ServerCertificate),
    (
        "database.trustStorePassword",
        ConnectionProperty::TrustStorePassword,
    ),
    ("database.loginTimeout", ConnectionProperty::ConnectTimeout),
    (
        "database.failoverPartner",
        ConnectionProperty::FailoverPartner,
    ),
    (OLD_NAME, ConnectionProperty::Database),
    (DATABASE_NAMES, ConnectionProperty::Database),
    ("database.user", ConnectionProperty::User),
    ("database.password", ConnectionProperty::Password),
    ("database.encrypt", ConnectionProperty::Encrypt),
    (
        "database.trustServerCertificate",
        ConnectionProperty::TrustServerCertificate,
    ),
    (
        "database.hostNameInCertificate",
        ConnectionProperty::HostNameInCertificate,
    ),
    (
        "database.applicationIntent",
        ConnectionProperty::ApplicationIntent,
    ),
    (
        "database.applicationName",
        ConnectionProperty::ApplicationName,
    ),
    (
        "database.authentication",
        ConnectionProperty::Authentication,
    ),
    (
        "database.integratedSecurity",
        ConnectionProperty::IntegratedSecurity,
    ),
];

/// A property value and the key that set it.
pub(super) struct PropertyValue {
    pub(super) key: String,
    pub(super) text: String,
}

impl PropertyValue {
    /// Reports the value as invalid without showing it, because it may come from a connection
    /// string.
    pub(super) fn reject(&self, reader: &mut ConfigReader<'_>, subject: &str, fix: &str) {
        reader.problem(&self.key, format!("{subject} is not valid"), fix);
    }
}

/// The merged connection properties. As in Debezium, JDBC driver keys override Debezium's own keys.
/// Both override the connection string.
pub(super) struct ConnectionProperties(BTreeMap<ConnectionProperty, PropertyValue>);

impl ConnectionProperties {
    pub(super) fn read(reader: &mut ConfigReader<'_>) -> Option<Self> {
        let mut properties = Self(BTreeMap::new());
        if let Some(text) = reader
            .untrimmed(CONNECTION)
            .filter(|value| !value.trim().is_empty())
        {
            match SqlServerConnectionString::parse(text) {
                Ok(parsed) => {
                    for word in &parsed.unknown_keywords {
                        let message =
                            format!("{word} is not a connection string keyword and has no effect");
                        reader.warning(CONNECTION, message, "correct or remove the keyword");
                    }
                    properties.merge(CONNECTION, parsed);
                }
                Err(error) => {
                    let fix = "use key=value pairs separated by ;, as shown in Azure or Visual \
                        Studio, or a JDBC URL";
                    reader.problem(CONNECTION, error.to_string(), fix);
                    return None;
                }
            }
        }
        for (key, setting) in KEYS {
            properties.merge_key(reader, key, *setting);
        }
        for (key, _) in reader.raw().iter() {
            // Unknown driver keys are reported together with all other unknown keys.
            if let Some(setting) = key
                .strip_prefix(DRIVER)
                .and_then(ConnectionProperty::from_keyword)
            {
                properties.merge_key(reader, key, setting);
            }
        }
        Some(properties)
    }

    fn merge_key(&mut self, reader: &ConfigReader<'_>, key: &str, setting: ConnectionProperty) {
        // A password may have leading or trailing spaces.
        let text = match setting {
            ConnectionProperty::Password | ConnectionProperty::TrustStorePassword => {
                reader.untrimmed(key)
            }
            _ => reader.configured_value(key),
        };
        let Some(text) = text.filter(|text| !text.is_empty()) else {
            return;
        };
        let mut parsed = SqlServerConnectionString::default();
        match setting {
            ConnectionProperty::Server => parsed.set_address(text, ','),
            setting => {
                parsed.settings.insert(setting, text.to_owned());
            }
        }
        self.merge(key, parsed);
    }

    fn merge(&mut self, key: &str, parsed: SqlServerConnectionString) {
        for (setting, text) in parsed.settings {
            let key = key.to_owned();
            self.0.insert(setting, PropertyValue { key, text });
        }
    }

    pub(super) fn get(&self, setting: ConnectionProperty) -> Option<&PropertyValue> {
        self.0.get(&setting)
    }

    pub(super) fn text(&self, setting: ConnectionProperty) -> Option<&str> {
        let text = self.get(setting).map(|value| value.text.trim());
        text.filter(|text| !text.is_empty())
    }

    /// Matches the value against a set of choices, ignoring case and whitespace.
    pub(super) fn choice<T: Copy>(
        &self,
        reader: &mut ConfigReader<'_>,
        setting: ConnectionProperty,
        default: T,
        choices: &[(&[&str], T)],
    ) -> Option<T> {
        let Some(text) = self.get(setting) else {
            return Some(default);
        };
        let word: String = text.text.split_whitespace().collect();
        let word = word.to_ascii_lowercase();
        let matching_choice = choices
            .iter()
            .find(|(names, _)| names.contains(&word.as_str()));
        if matching_choice.is_none() {
            let names = choices
                .iter()
                .filter_map(|(names, _)| names.first().copied());
            let names: Vec<&str> = names.collect();
            let fix = format!("use one of {}", names.join(", "));
            text.reject(reader, &format!("the value of {setting:?}"), &fix);
        }
        matching_choice.map(|(_, value)| *value)
    }

    pub(super) fn boolean(
        &self,
        reader: &mut ConfigReader<'_>,
        setting: ConnectionProperty,
        extra_true_values: &[&str],
    ) -> Option<bool> {
        let choices: &[(&[&str], bool)] = &[
            (&["true", "yes"], true),
            (&["false", "no"], false),
            (extra_true_values, true),
        ];
        self.choice(reader, setting, false, choices)
    }

    pub(super) fn seconds(
        &self,
        reader: &mut ConfigReader<'_>,
        setting: ConnectionProperty,
        default: u64,
    ) -> Option<Duration> {
        let Some(text) = self.get(setting) else {
            return Some(Duration::from_secs(default));
        };
        match text.text.trim().parse::<u32>() {
            // In Microsoft's drivers, 0 means no timeout.
            Ok(0) => Some(Duration::from_secs(u64::from(u32::MAX))),
            Ok(seconds) => Some(Duration::from_secs(seconds.into())),
            Err(_) => {
                let subject = format!("the value of {setting:?}");
                text.reject(reader, &subject, "specify a number of seconds");
                None
            }
        }
    }
}
