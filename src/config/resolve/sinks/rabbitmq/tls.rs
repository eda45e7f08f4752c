//! Resolves RabbitMQ's TLS options.

use crate::config::reader::ConfigReader;
use crate::config::resolve::stores::{self, PemStore, StorePurpose};
use crate::sink::rabbitmq::{ClientTlsOptions, Pem};

/// The prefix of the options that Debezium Server passes to the Java client.
pub(super) const JAVA_PREFIX: &str = "debezium.sink.rabbitmq.connection.";
const CA: &str = "outboxd.rabbitmq.ssl.ca.location";
pub(super) const CERTIFICATE: &str = "outboxd.rabbitmq.ssl.certificate.location";
const KEY: &str = "outboxd.rabbitmq.ssl.key.location";
const KEY_PASSWORD: &str = "outboxd.rabbitmq.ssl.key.password";

/// Resolves `outboxd.rabbitmq.ssl.*`. Returns `None` on error and `Some(None)` without TLS.
pub(super) fn from_own_options(
    reader: &mut ConfigReader<'_>,
    is_tls: bool,
) -> Option<Option<ClientTlsOptions>> {
    let [ca, certificate, key] = [CA, CERTIFICATE, KEY].map(|key| reader.text(key));
    let key_password = reader.untrimmed(KEY_PASSWORD).filter(|it| !it.is_empty());
    if !is_tls {
        // Whoever names a certificate expects encryption.
        let mut options = [CA, CERTIFICATE, KEY].into_iter();
        let Some(option) = options.find(|key| reader.text(key).is_some()) else {
            return Some(None);
        };
        let message = "this option requires TLS, but the connection is not encrypted";
        reader.problem(option, message, "use a URL that starts with amqps://");
        return None;
    }
    if key.is_some() && certificate.is_none() {
        reader.required(CERTIFICATE, "specify the certificate of the client's key");
        return None;
    }
    let file = |path: &str| Pem::File(path.into());
    Some(Some(ClientTlsOptions {
        ca: ca.map(file),
        // One file can hold both.
        identity: certificate.map(|it| (file(it), file(key.unwrap_or(it)))),
        key_password: key_password.map(Into::into),
        verifies_certificate: true,
        verifies_host_name: true,
    }))
}

/// Returns whether any of the Java client's `ssl.*` is in use.
pub(super) fn has_java_options(reader: &ConfigReader<'_>) -> bool {
    let prefix = format!("{JAVA_PREFIX}ssl.");
    reader.raw().iter().any(|(key, entry)| {
        let value = entry.text().trim();
        key.starts_with(&prefix) && !value.is_empty() && !value.eq_ignore_ascii_case("false")
    })
}

/// Returns the value of a boolean option, or `default` if it is not set.
fn boolean_or(reader: &mut ConfigReader<'_>, key: &str, default: bool) -> Option<bool> {
    if reader.is_set(key) {
        reader.boolean(key)
    } else {
        Some(default)
    }
}

/// Resolves the Java client's `ssl.*`, to which outboxd's own options can add.
pub(super) fn from_java_options(
    reader: &mut ConfigReader<'_>,
    is_tls: bool,
) -> Option<Option<ClientTlsOptions>> {
    let Some(mut tls) = from_own_options(reader, is_tls)? else {
        return Some(None);
    };
    let key = |name: &str| format!("{JAVA_PREFIX}ssl.{name}");
    let (validate, verify) = (key("validate.server.certificate"), key("verify.hostname"));

    // Unlike in the Java client, the scheme implies both checks, and a host name needs a valid chain.
    let uri = reader.configured_value(&format!("{JAVA_PREFIX}uri"));
    let is_amqps = uri.is_some_and(|uri| uri.to_ascii_lowercase().starts_with("amqps:"));
    let asks_for_name = reader.boolean(&verify)?;
    let is_validated = boolean_or(reader, &validate, is_amqps || asks_for_name)?;
    let is_verified = boolean_or(reader, &verify, is_amqps && is_validated)?;

    let trust_store = store(reader, &key("trust.store"), StorePurpose::Trust);
    let key_password = reader.untrimmed(KEY_PASSWORD);
    let key_store = store(
        reader,
        &key("key.store"),
        StorePurpose::Identity { key_password },
    );
    let (trust_store, key_store) = (trust_store?, key_store?);
    if tls.ca.is_none() {
        // With a store, the client checks the chain whatever the option says.
        tls.verifies_certificate = is_validated || trust_store.is_some() || key_store.is_some();
        tls.verifies_host_name = is_verified;
        tls.ca = trust_store.map(|it| Pem::Text(it.certificates.into()));
    }
    if let Some(PemStore {
        certificates,
        key: Some(key),
        ..
    }) = key_store
    {
        let identity = (Pem::Text(certificates.into()), Pem::Text(key.into()));
        tls.identity.get_or_insert(identity);
    }
    if !(tls.verifies_certificate && tls.verifies_host_name) {
        let (option, subject) = match tls.verifies_certificate {
            true => (&verify, "host name"),
            false => (&validate, "certificate"),
        };
        let message = format!(
            "as in Debezium Server, the broker's {subject} is not verified, so another server could \
             pose as it"
        );
        reader.warning(
            option,
            message,
            format!("set {validate} and {verify} to true"),
        );
    }
    Some(Some(tls))
}

/// Reads the store that `key` names. Returns `None` on error and `Some(None)` if it is not set.
fn store(
    reader: &mut ConfigReader<'_>,
    key: &str,
    purpose: StorePurpose<'_>,
) -> Option<Option<PemStore>> {
    let password = reader.untrimmed(&format!("{key}.password"));
    let Some(path) = reader.text(key) else {
        return Some(None);
    };
    stores::open(reader, key, path, password, purpose).map(Some)
}
