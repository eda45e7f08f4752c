//! Honours or refuses the signs that TLS is wanted where `security.protocol` does not say so.

use super::ConfigReader;
use super::auth::{JAAS, MECHANISMS, Properties};
use super::settings::ClientSettingMap;
use crate::config::dialect::APPLICATION;
use crate::config::options;
use crate::model::split_scheme;

const PROTOCOL: &str = "security.protocol";

/// The settings that name a CA or the client's certificate.
const CERTIFICATES: [&str; 8] = [
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.keystore.location",
    "ssl.keystore.certificate.chain",
];

/// The prefixes, in their order, under which users put the producer's settings by mistake.
const PREFIXES: [&str; 6] = [
    APPLICATION,
    "debezium.",
    "sink.",
    "kafka.",
    "producer.",
    "override.",
];

/// Returns the protocol that the brokers' schemes or a named certificate imply.
pub(super) fn find_implied(
    reader: &ConfigReader<'_>,
    settings: &ClientSettingMap<'_>,
) -> Option<&'static str> {
    let find = |name: &str| {
        settings
            .get(name)
            .filter(|setting| !setting.text.is_empty())
    };

    let brokers = find("bootstrap.servers").map_or("", |setting| setting.text);
    let schemes = brokers
        .split(',')
        .filter_map(|broker| split_scheme(broker).0);
    let schemes = schemes.collect::<String>().to_ascii_lowercase();
    if schemes.contains("plaintext") {
        return None;
    }

    // A worker's unprefixed certificates are also those of Kafka Connect's HTTPS listener.
    let listeners = reader.raw().get("listeners");
    let serves_https =
        listeners.is_some_and(|entry| entry.text().to_ascii_lowercase().contains("https:"));
    let has_certificate = CERTIFICATES
        .into_iter()
        .any(|name| find(name).is_some_and(|setting| !(serves_https && setting.key == name)));
    let has_secure_scheme = ["ssl", "tls", "https"]
        .into_iter()
        .any(|word| schemes.contains(word));
    if !has_certificate && !has_secure_scheme {
        return None;
    }

    let mut login_settings = MECHANISMS.into_iter().chain([JAAS, "sasl.username"]);
    if schemes.contains("sasl") || login_settings.any(|name| find(name).is_some()) {
        Some("sasl_ssl")
    } else {
        Some("ssl")
    }
}

/// Adds the implied protocol if there is none. Refuses a key that asks for TLS under a prefix that
/// has no effect, unless the connection is encrypted anyway.
pub(super) fn apply(
    reader: &mut ConfigReader<'_>,
    properties: &mut Properties,
    implied: Option<&str>,
) -> Option<()> {
    let stated = properties.iter().rfind(|(name, _)| name == PROTOCOL);
    let stated = stated.map(|(_, protocol)| protocol.clone());
    match (&stated, implied) {
        (Some(protocol), _) if protocol.ends_with("ssl") => return Some(()),
        (None, Some(protocol)) => {
            properties.push((PROTOCOL.to_owned(), protocol.to_owned()));
            return Some(());
        }
        _ => {}
    }

    for (key, entry) in reader.raw().iter() {
        let name = PREFIXES
            .into_iter()
            .fold(key.as_str(), |rest, prefix| rest.trim_start_matches(prefix));
        let has_effect = options::client_name(key, entry.origin().layer()) == Some(name);
        if has_effect || entry.is_referenced {
            continue;
        }

        let value = entry.text().trim().to_ascii_lowercase();
        let asks_for_tls = if name == PROTOCOL {
            value.ends_with("ssl")
        } else {
            stated.is_none() && CERTIFICATES.contains(&name) && !value.is_empty()
        };
        if asks_for_tls {
            let message =
                "this option asks for TLS, but lacks the prefix of Kafka producer options";
            let intended = format!("producer.override.{name}");
            let fix = format!("use {}", reader.raw().dialect().spell_key(&intended));
            reader.problem(key, message, fix);
            return None;
        }
    }
    Some(())
}
