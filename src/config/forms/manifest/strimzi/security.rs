//! Translates the `tls` and `authentication` of a `KafkaConnect` resource into client settings, as
//! Strimzi's `KafkaConnectConfigurationBuilder` does.
//!
//! Certificates and logins become references to the Secrets, so that renewed ones are read. They
//! are returned as facts, because `raw/resource_credentials.rs` decides whether they apply.

use crate::config::forms::container::{FACT_PREFIX, fact};
use crate::config::forms::document::{Diagnostic, RawProperty};
use crate::config::forms::yaml::{YamlNode, YamlSchema};

const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";

/// The options that Strimzi takes from a `custom` authentication. It ignores all others.
const CUSTOM_PREFIXES: [&str; 2] = ["sasl.", "ssl.keystore."];

/// The fields of an `oauth` authentication that ask for more than a client ID and secret can do.
const UNSUPPORTED_OAUTH_FIELDS: [&str; 9] = [
    "accessToken",
    "accessTokenLocation",
    "audience",
    "clientAssertion",
    "clientAssertionLocation",
    "grantType",
    "passwordSecret",
    "refreshToken",
    "saslExtensions",
];

/// Returns the settings for the connection to the brokers, and a warning if the login is missing
/// from them.
pub(super) fn read(spec: &YamlNode) -> (Vec<RawProperty>, Option<Diagnostic>) {
    let tls = spec.get("tls");
    let authentication = spec.get("authentication");
    let mut properties = Vec::from_iter(protocol(tls, authentication));

    if let Some(list) = spec.at(&["tls", "trustedCertificates"])
        && let Some(certificates) = trusted_certificates(list)
    {
        let key = "ssl.truststore.certificates";
        properties.push(fact(key, &certificates, list.line));
    }

    let Some(authentication) = authentication else {
        return (properties, None);
    };
    let kind = field(authentication, "type").unwrap_or_default();
    if ["plain", "scram-sha-256", "scram-sha-512"].contains(&kind) {
        let mechanism = kind.to_ascii_uppercase();
        properties.push(RawProperty::text(MECHANISM, mechanism, authentication.line));
    }

    match login(authentication, kind) {
        Ok(login) => {
            properties.extend(login);
            (properties, None)
        }
        Err(reason) => {
            let message = format!("the authentication cannot be imported, because {reason}");
            let fix = "set producer.override.sasl.* or outboxd.kafka.login in the connector \
                       configuration";
            let warning = Diagnostic::new(authentication.line, message, fix);
            (properties, Some(warning))
        }
    }
}

fn protocol(tls: Option<&YamlNode>, authentication: Option<&YamlNode>) -> Option<RawProperty> {
    let is_sasl = authentication.is_some_and(|node| match field(node, "type") {
        None | Some("tls") => false,
        Some("custom") => field(node, "sasl").is_some_and(|text| text.eq_ignore_ascii_case("true")),
        Some(_) => true,
    });
    let protocol = match (tls, is_sasl) {
        (None, false) => return None,
        (None, true) => "SASL_PLAINTEXT",
        (Some(_), false) => "SSL",
        (Some(_), true) => "SASL_SSL",
    };

    let line = tls.or(authentication)?.line;
    Some(RawProperty::text("security.protocol", protocol, line))
}

/// Returns the references for a list of Secrets, each with a `certificate` or a `pattern`.
fn trusted_certificates(list: &YamlNode) -> Option<String> {
    let references = list.items().iter().filter_map(|source| {
        secret_reference(source, "certificate").or_else(|| secret_reference(source, "pattern"))
    });
    let references: Vec<String> = references.collect();
    (!references.is_empty()).then(|| references.join("\n"))
}

/// Returns the settings of a login, or the reason why there are none.
fn login(authentication: &YamlNode, kind: &str) -> Result<Vec<RawProperty>, String> {
    let settings = match kind {
        "tls" => client_certificate(authentication),
        "plain" => password_login(authentication, "plain.PlainLoginModule"),
        "scram-sha-256" | "scram-sha-512" => {
            password_login(authentication, "scram.ScramLoginModule")
        }
        "oauth" => {
            let mut unsupported = UNSUPPORTED_OAUTH_FIELDS.into_iter();
            if let Some(name) = unsupported.find(|name| authentication.get(name).is_some()) {
                return Err(format!("outboxd does not support its field {name}"));
            }
            oauth_login(authentication)
        }
        "custom" => Some(custom_login(authentication)),
        _ => return Err("its type is unknown".to_owned()),
    };
    settings.ok_or_else(|| format!("it lacks a field that the type {kind} needs"))
}

fn client_certificate(authentication: &YamlNode) -> Option<Vec<RawProperty>> {
    let source = authentication.get("certificateAndKey")?;
    let certificate = secret_reference(source, "certificate")?;
    let key = secret_reference(source, "key")?;

    Some(vec![
        fact("ssl.keystore.certificate.chain", &certificate, source.line),
        fact("ssl.keystore.key", &key, source.line),
    ])
}

fn password_login(authentication: &YamlNode, module: &str) -> Option<Vec<RawProperty>> {
    let user = field(authentication, "username")?;
    let password = secret_reference(authentication.get("passwordSecret")?, "password")?;

    let login = jaas_config(module, &[("username", user), ("password", &password)]);
    Some(vec![fact(JAAS, &login, authentication.line)])
}

fn oauth_login(authentication: &YamlNode) -> Option<Vec<RawProperty>> {
    let endpoint = field(authentication, "tokenEndpointUri")?;
    let secret = secret_reference(authentication.get("clientSecret")?, "key")?;
    let authorities = authentication
        .get("tlsTrustedCertificates")
        .and_then(trusted_certificates);

    let mut options = vec![
        ("oauth.token.endpoint.uri", endpoint),
        ("oauth.client.id", field(authentication, "clientId")?),
        ("oauth.client.secret", &secret),
    ];
    if let Some(scope) = field(authentication, "scope") {
        options.push(("oauth.scope", scope));
    }
    if let Some(authorities) = &authorities {
        options.push(("oauth.ssl.truststore.certificates", authorities));
    }

    let login = jaas_config("oauthbearer.OAuthBearerLoginModule", &options);
    Some(vec![
        RawProperty::text(MECHANISM, "OAUTHBEARER", authentication.line),
        fact(JAAS, &login, authentication.line),
    ])
}

fn custom_login(authentication: &YamlNode) -> Vec<RawProperty> {
    let is_allowed = |key: &str| CUSTOM_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    let pairs = authentication.get("config").map(YamlNode::pairs);

    let mut properties = Vec::new();
    for pair in pairs.unwrap_or_default() {
        let mut property = pair.to_property(YamlSchema::Kubernetes);
        if !is_allowed(&property.key) {
            continue;
        }
        // The mechanism also applies to a connector that has its own credentials.
        if property.key != MECHANISM {
            property.key.insert_str(0, FACT_PREFIX);
        }
        properties.push(property);
    }
    properties
}

fn jaas_config(module: &str, options: &[(&str, &str)]) -> String {
    let options = options.iter();
    let options: Vec<String> = options
        .map(|(name, value)| format!("{name}=\"{value}\""))
        .collect();
    format!(
        "org.apache.kafka.common.security.{module} required {};",
        options.join(" ")
    )
}

/// Returns the reference to the key that the field `key_field` of a Secret's selector names.
fn secret_reference(selector: &YamlNode, key_field: &str) -> Option<String> {
    let secret = field(selector, "secretName")?;
    let key = field(selector, key_field)?;
    Some(format!("${{strimzisecrets:{secret}:{key}}}"))
}

fn field<'n>(node: &'n YamlNode, name: &str) -> Option<&'n str> {
    node.get(name)?.text()
}
