//! Translates the Java client's SASL settings: JAAS login modules and callback handlers.

use super::ConfigReader;
use super::jaas::JaasConfig;
use super::oauth::{TRUST_STORE, TRUST_STORE_PASSWORD, TRUSTED_CERTIFICATES};
use super::settings::{ClientSettingMap, configured_key};

/// A list of librdkafka properties.
pub(super) type Properties = Vec<(String, String)>;

/// The MSK mechanism for IAM authentication. MSK brokers also accept a token in its place.
pub(super) const MSK_IAM_MECHANISM: &str = "AWS_MSK_IAM";
const STRIMZI_ENDPOINT: &str = "oauth.token.endpoint.uri";
pub(super) const JAAS: &str = "sasl.jaas.config";
pub(super) const MECHANISMS: [&str; 2] = ["sasl.mechanism", "sasl.mechanisms"];

/// Callback handler classes that outboxd implements natively.
const SUPPORTED_HANDLERS: [&str; 5] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
    "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
    "software.amazon.msk.auth.iam.IAMClientCallbackHandler",
    "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler",
];

/// Resolves `sasl.login.callback.handler.class` and `sasl.client.callback.handler.class`.
pub(super) fn callback_handlers(
    reader: &mut ConfigReader<'_>,
    settings: &mut ClientSettingMap<'_>,
) -> Option<Properties> {
    let uses_tokens = MECHANISMS
        .iter()
        .filter_map(|name| settings.get(name))
        .any(|setting| setting.text.eq_ignore_ascii_case("OAUTHBEARER"));
    let has_token_source = reader.text("outboxd.kafka.login") != Some("none");
    let mut properties = Vec::new();
    for name in [
        "sasl.login.callback.handler.class",
        "sasl.client.callback.handler.class",
    ] {
        let Some(setting) = settings
            .remove(name)
            .filter(|setting| !setting.text.is_empty())
        else {
            continue;
        };
        if SUPPORTED_HANDLERS.contains(&setting.text) {
            if setting.text.starts_with("software.amazon.") {
                properties.push((MECHANISMS[0].to_owned(), MSK_IAM_MECHANISM.to_owned()));
            }
            continue;
        }
        let message = "this option names a Java class, which outboxd cannot run";
        if uses_tokens && !has_token_source {
            let fix = "remove it and configure a token source: either outboxd.kafka.login=azure, aws, \
                       command or file, or sasl.oauthbearer.token.endpoint.url, .client.id and .client.secret";
            reader.problem(setting.key, message, fix);
            return None;
        }
        reader.warning(setting.key, message, "remove it");
    }
    Some(properties)
}

/// Resolves `sasl.jaas.config`.
pub(super) fn jaas(
    reader: &mut ConfigReader<'_>,
    settings: &mut ClientSettingMap<'_>,
) -> Option<Properties> {
    let Some(setting) = settings.remove(JAAS) else {
        return Some(Vec::new());
    };
    if setting.text.trim().is_empty() {
        return Some(Vec::new());
    }
    let login = match JaasConfig::parse(setting.text) {
        Ok(login) => login,
        Err(error) => {
            let fix = "correct the value, or set sasl.username and sasl.password instead";
            reader.problem(setting.key, error.to_string(), fix);
            return None;
        }
    };

    if login.option(STRIMZI_ENDPOINT).is_some() && reader.raw().is_submitted(setting.key) {
        let message = format!("a registered connector cannot set {STRIMZI_ENDPOINT}");
        let fix = "remove it, and set sasl.oauthbearer.token.endpoint.url in the worker";
        reader.problem(setting.key, message, fix);
        return None;
    }

    let mut properties = translate(&login)
        .map_err(|(message, fix)| reader.problem(setting.key, message, fix))
        .ok()?;

    // A registration may neither name the worker's files here, nor decide whom the worker trusts.
    let is_trust = |name: &str| [TRUST_STORE, TRUSTED_CERTIFICATES].contains(&name);
    if reader.raw().is_submitted(setting.key) && properties.iter().any(|(name, _)| is_trust(name)) {
        properties.retain(|(name, _)| !is_trust(name));
        let message = "a registered connector's trust store for the token endpoint is not used";
        let fix = "remove it, and add the endpoint's CA to the worker's SSL_CERT_FILE";
        reader.warning(setting.key, message, fix);
    }
    Some(properties)
}

/// Returns the properties for a login module, or why it is not supported and the fix.
pub(super) fn translate(login: &JaasConfig) -> Result<Properties, (String, &'static str)> {
    let names: &[(&str, &str)] = match login.module.as_str() {
        "PlainLoginModule" | "ScramLoginModule" => {
            &[("username", "sasl.username"), ("password", "sasl.password")]
        }
        "OAuthBearerLoginModule" => &[
            ("clientId", "sasl.oauthbearer.client.id"),
            ("clientSecret", "sasl.oauthbearer.client.secret"),
            ("scope", "sasl.oauthbearer.scope"),
            ("ssl.truststore.location", TRUST_STORE),
            ("ssl.truststore.password", TRUST_STORE_PASSWORD),
            // Strimzi's option names.
            ("oauth.ssl.truststore.location", TRUST_STORE),
            ("oauth.ssl.truststore.password", TRUST_STORE_PASSWORD),
            ("oauth.ssl.truststore.certificates", TRUSTED_CERTIFICATES),
            ("oauth.client.id", "sasl.oauthbearer.client.id"),
            ("oauth.client.secret", "sasl.oauthbearer.client.secret"),
            ("oauth.scope", "sasl.oauthbearer.scope"),
            (STRIMZI_ENDPOINT, "sasl.oauthbearer.token.endpoint.url"),
        ],
        "IAMLoginModule" => {
            let unsupported = ["awsRoleArn", "awsProfileName"];
            if let Some(option) = unsupported.iter().find(|name| login.option(name).is_some()) {
                let message = format!(
                    "the {option} option is not supported: outboxd always authenticates with its own IAM role"
                );
                let fix = "run outboxd with that role, or set outboxd.kafka.login=command with a \
                    program that prints a token";
                return Err((message, fix));
            }
            return Ok(vec![(
                MECHANISMS[0].to_owned(),
                MSK_IAM_MECHANISM.to_owned(),
            )]);
        }
        other => {
            let message = "the login module must be PlainLoginModule, ScramLoginModule, \
                           OAuthBearerLoginModule or IAMLoginModule";
            let fix = match other {
                "Krb5LoginModule" => "use one of these modules, because Kerberos is not built in",
                _ => "use one of these modules",
            };
            return Err((message.to_owned(), fix));
        }
    };

    let mut options = login.options.iter();
    if options.any(|(name, _)| name.starts_with("extension_")) {
        let message = "SASL extensions cannot be sent with a token";
        let fix = "remove the extension_* options if the brokers do not require them";
        return Err((message.to_owned(), fix));
    }

    let properties = names
        .iter()
        .filter_map(|(option, name)| Some(((*name).to_owned(), login.option(option)?.to_owned())));
    let mut properties: Vec<_> = properties.collect();
    if login.module == "OAuthBearerLoginModule" && !properties.is_empty() {
        properties.push(("sasl.oauthbearer.method".to_owned(), "oidc".to_owned()));
    }
    Ok(properties)
}

/// Checks that a supported mechanism is configured if the protocol requires SASL. As in Java, the
/// default mechanism is Kerberos.
pub(super) fn check(reader: &mut ConfigReader<'_>, properties: &[(String, String)]) -> Option<()> {
    let last_value = |names: &[&str]| {
        let matches = properties.iter().rev();
        let mut matches = matches.filter(|(name, _)| names.contains(&name.as_str()));
        matches.next().map(|(_, value)| value.as_str())
    };
    let uses_sasl =
        last_value(&["security.protocol"]).is_some_and(|value| value.starts_with("sasl"));
    let is_kerberos =
        last_value(&MECHANISMS).is_none_or(|value| value.eq_ignore_ascii_case("GSSAPI"));
    if uses_sasl && is_kerberos {
        let message = "the SASL mechanism is GSSAPI (Kerberos, the default), which is not built in";
        let fix = "set this option to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER, to match the brokers";
        reader.problem(&configured_key(reader, MECHANISMS[0]), message, fix);
        return None;
    }
    Some(())
}
