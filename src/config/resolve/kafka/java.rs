//! Translates Java client settings to librdkafka properties.

use std::path::Path;

use super::settings::{ClientSetting, ClientSettingMap};
use super::{ConfigReader, auth, oauth, values};
use crate::config::resolve::stores::{self, PemStore, StoreError, StorePurpose, pem};
use crate::sink::{self, SettingValidity};

/// Returns the librdkafka properties for all settings, or `None` if a problem was reported.
pub(super) fn properties(
    reader: &mut ConfigReader<'_>,
    mut settings: ClientSettingMap<'_>,
) -> Option<Vec<(String, String)>> {
    let codec = ["compression.type", "compression.codec"]
        .iter()
        .find_map(|name| settings.get(name))
        .map_or("none", |setting| setting.text);
    let classes = auth::callback_handlers(reader, &mut settings);
    let login = auth::jaas(reader, &mut settings);
    let trust = trust(reader, &mut settings);
    let key = key(reader, &mut settings);
    let native_properties: Vec<_> = settings
        .into_iter()
        .map(|(name, setting)| to_native_property(reader, name, &setting, codec))
        .collect();
    let mut properties = Vec::new();
    for extra in [login, classes, trust, key] {
        properties.extend(extra?);
    }
    // Settings specified under their librdkafka names take precedence.
    for property in native_properties {
        properties.extend(property?);
    }
    let extra = values::reconcile(&properties);
    properties.extend(extra);
    Some(properties)
}

/// Converts one setting to a librdkafka property. Returns `None` on error and `Some(None)` if the
/// setting has no effect.
fn to_native_property(
    reader: &mut ConfigReader<'_>,
    name: &str,
    setting: &ClientSetting<'_>,
    codec: &str,
) -> Option<Option<(String, String)>> {
    let Some((name, text)) = values::translate(name, setting.text, codec) else {
        return Some(None);
    };
    // These never reach librdkafka: `oauth.rs` turns them into a token provider.
    if oauth::is_setting(name) {
        return Some(Some((name.to_owned(), text)));
    }
    let text = match sink::validate_setting(name, &text) {
        SettingValidity::Good => text,
        SettingValidity::Nearest(number) => {
            let displayed_value = reader.display_value(setting.key);
            let message = format!(
                "{displayed_value} is outside the Kafka client's supported range, so {number} will be used"
            );
            reader.warning(
                setting.key,
                message,
                format!("set it to {number}, or remove it"),
            );
            number.to_string()
        }
        SettingValidity::Bad => {
            let message = format!(
                "the Kafka client does not accept {}",
                reader.display_value(setting.key)
            );
            reader.problem(
                setting.key,
                message,
                "correct the value, or remove this option",
            );
            return None;
        }
    };
    Some(Some((name.to_owned(), text)))
}

/// Resolves the trusted certificates from a trust store or inline PEM.
fn trust(
    reader: &mut ConfigReader<'_>,
    settings: &mut ClientSettingMap<'_>,
) -> Option<Vec<(String, String)>> {
    let text = settings.remove("ssl.truststore.certificates");
    let store = store(reader, settings, "ssl.truststore", StorePurpose::Trust)?;
    let certificates = match (store, text) {
        (Some(store), _) => store.certificates,
        (None, Some(text)) => {
            if let Ok(store) = pem::parse(text.text) {
                store.warn_of_limits(reader, text.key, StorePurpose::Trust);
            }
            pem::normalise(text.text)
        }
        (None, None) => return Some(Vec::new()),
    };
    Some(vec![("ssl.ca.pem".to_owned(), certificates)])
}

/// Resolves the client key and certificates from a key store or inline PEM.
fn key(
    reader: &mut ConfigReader<'_>,
    settings: &mut ClientSettingMap<'_>,
) -> Option<Vec<(String, String)>> {
    let mut properties = Vec::new();
    for (java, name) in [
        ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
        ("ssl.keystore.key", "ssl.key.pem"),
    ] {
        if let Some(setting) = settings.remove(java) {
            properties.push((name.to_owned(), pem::normalise(setting.text)));
        }
    }

    let location = settings
        .get("ssl.keystore.location")
        .map(|setting| setting.key);
    let key_password = settings.get("ssl.key.password").map(|setting| setting.text);
    let store = store(
        reader,
        settings,
        "ssl.keystore",
        StorePurpose::Identity { key_password },
    )?;
    if let (Some(store), Some(location)) = (store, location) {
        let Some(key) = store.key else {
            let error = StoreError::NoKey;
            reader.problem(location, error.to_string(), error.fix());
            return None;
        };
        properties.push(("ssl.certificate.pem".to_owned(), store.certificates));
        properties.push(("ssl.key.pem".to_owned(), key));
    }
    Some(properties)
}

/// Opens a store with its password. Returns `Some(None)` if no store is configured.
fn store(
    reader: &mut ConfigReader<'_>,
    settings: &mut ClientSettingMap<'_>,
    prefix: &str,
    purpose: StorePurpose<'_>,
) -> Option<Option<PemStore>> {
    let mut take = |name: &str| settings.remove(format!("{prefix}.{name}").as_str());
    let (location, password) = (take("location"), take("password"));
    let Some(location) = location else {
        return Some(None);
    };
    let password = password.map_or("", |password| password.text);

    match stores::read(Path::new(location.text), password, purpose) {
        Ok(store) => {
            store.warn_of_limits(reader, location.key, purpose);
            Some(Some(store))
        }
        Err(error) => {
            let fix = match error {
                StoreError::Undecryptable => format!("correct {prefix}.password"),
                StoreError::KeyPassword => "set ssl.key.password to the key's password".to_owned(),
                _ => error.fix().to_owned(),
            };
            reader.problem(location.key, error.to_string(), fix);
            None
        }
    }
}
