//! Resolves the OAUTHBEARER settings of librdkafka and the Java client to a token provider.
//!
//! outboxd fetches the tokens itself.

use std::path::{Path, PathBuf};

use super::super::ConfigReader;
use super::settings::configured_key;
use crate::config::resolve::stores::{self, StorePurpose, pem};
use crate::token::{ClientCredentials, Provider};

const PREFIX: &str = "sasl.oauthbearer.";
const UNSECURED: &str = "enable.sasl.oauthbearer.unsecure.jwt";
const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT: &str = "sasl.oauthbearer.client.id";
const SECRET: &str = "sasl.oauthbearer.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const CONFIG: &str = "sasl.oauthbearer.config";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const ENCODED: &str = "sasl.oauthbearer.header.urlencode";
/// The properties that carry a login module's trust store. They are not options.
pub(super) const TRUST_STORE: &str = "sasl.oauthbearer.truststore.location";
pub(super) const TRUST_STORE_PASSWORD: &str = "sasl.oauthbearer.truststore.password";
pub(super) const TRUSTED_CERTIFICATES: &str = "sasl.oauthbearer.truststore.certificates";
/// Kafka's token retriever classes that outboxd implements natively.
const RETRIEVERS: [&str; 3] = [
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

/// Returns whether a setting configures the token source rather than the connection.
pub(super) fn is_setting(name: &str) -> bool {
    name.starts_with(PREFIX) || name == UNSECURED
}

/// Returns the CAs in the login module's trust store, if it has one. An unreadable store is only a
/// warning, because the system's CAs may verify the token endpoint too.
fn endpoint_authorities(
    reader: &mut ConfigReader<'_>,
    properties: &[(String, String)],
) -> Option<String> {
    let value = |key: &str| {
        let entry = properties.iter().find(|(name, _)| name == key);
        entry.map(|(_, value)| value.as_str())
    };
    let password = value(TRUST_STORE_PASSWORD).unwrap_or_default();
    let store = match value(TRUST_STORE) {
        Some(path) => stores::read(Path::new(path), password, StorePurpose::Trust),
        None => pem::parse(value(TRUSTED_CERTIFICATES)?),
    };

    match store {
        Ok(store) => Some(store.certificates),
        Err(error) => {
            let message = format!("the token endpoint's trust store is not used: {error}");
            let key = configured_key(reader, "sasl.jaas.config");
            reader.warning(&key, message, error.fix());
            None
        }
    }
}

/// Removes the token settings from `properties` and builds a provider from them, unless
/// `outboxd.kafka.login` has already selected one. Returns `None` on error.
pub(super) fn provider(
    reader: &mut ConfigReader<'_>,
    properties: &mut Vec<(String, String)>,
    explicit_provider: Option<Provider>,
) -> Option<Option<Provider>> {
    let authorities = endpoint_authorities(reader, properties);
    let token_settings: Vec<(String, String)> = properties
        .extract_if(.., |(name, _)| is_setting(name))
        .collect();
    let value = |key: &str| {
        let entry = token_settings.iter().rev().find(|(name, _)| name == key);
        entry.map(|(_, value)| value.as_str())
    };
    let uses_oauthbearer = properties.iter().rev().any(|(name, value)| {
        ["sasl.mechanism", "sasl.mechanisms"].contains(&name.as_str())
            && value.eq_ignore_ascii_case("OAUTHBEARER")
    });
    if explicit_provider.is_some() {
        if !properties
            .iter()
            .any(|(name, _)| name == "security.protocol")
        {
            properties.push(("security.protocol".to_owned(), "sasl_ssl".to_owned()));
        }
        return Some(explicit_provider);
    }
    if !uses_oauthbearer {
        return Some(None);
    }
    if value(UNSECURED) == Some("true") {
        let principal = value(CONFIG).and_then(|config| {
            let mut words = config.split_whitespace();
            words.find_map(|word| word.strip_prefix("principal="))
        });
        let principal = principal.unwrap_or("outboxd").to_owned();
        return Some(Some(Provider::Unsecured(principal)));
    }
    let retriever = value(RETRIEVER).and_then(|class| class.rsplit('.').next());
    if retriever.is_some_and(|class| !RETRIEVERS.contains(&class)) {
        let key = configured_key(reader, RETRIEVER);
        let message = "this option names a Java class, which outboxd cannot run";
        reader.problem(
            &key,
            message,
            "set outboxd.kafka.login to file, or to command with a program that prints a token",
        );
        return None;
    }
    if let Some(file) = value(ENDPOINT).and_then(|url| url.strip_prefix("file://")) {
        super::tokens::check_server(reader, "outboxd.kafka.login")?;
        return Some(Some(Provider::File(PathBuf::from(file))));
    }
    let value_or_legacy = |legacy_name: &str| {
        value(&legacy_name.replace(".client.", ".client.credentials.client."))
            .or(value(legacy_name))
    };
    let (Some(endpoint), Some(client_id), Some(secret)) = (
        value(ENDPOINT),
        value_or_legacy(CLIENT),
        value_or_legacy(SECRET),
    ) else {
        let message = "the mechanism is OAUTHBEARER, but no token source is configured";
        let fix = "set either outboxd.kafka.login=azure, aws, command or file, or \
            sasl.oauthbearer.token.endpoint.url, .client.id and .client.secret";
        reader.problem(&configured_key(reader, "sasl.mechanism"), message, fix);
        return None;
    };
    let is_encoded = value(ENCODED).is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
    let encode = |text: &str| match is_encoded {
        true => form_urlencoded::byte_serialize(text.as_bytes()).collect(),
        false => text.to_owned(),
    };
    Some(Some(Provider::ClientCredentials(ClientCredentials {
        endpoint: endpoint.to_owned(),
        client_id: encode(client_id),
        client_secret: encode(secret).into(),
        scope: value(SCOPE).map(str::to_owned),
        authorities: authorities.unwrap_or_default(),
    })))
}
