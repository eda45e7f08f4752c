//! Resolves the Kafka producer settings.
//!
//! - `settings` collects the client settings.
//! - `values`, `java` and `ciphers` translate Java client settings for librdkafka.
//! - `jaas`, `jaas_file`, `auth` and `oauth` handle authentication.
//! - `partitioner` selects the algorithm that maps keys to partitions.
//! - `protocol` turns on TLS if another setting implies it.
//! - `namespace` applies the Event Hubs defaults and limits.

mod auth;
mod ciphers;
mod jaas;
mod jaas_file;
mod java;
mod namespace;
mod oauth;
mod partitioner;
mod protocol;
mod settings;
#[cfg(test)]
mod tests;
mod values;

use std::sync::Arc;

use super::tokens::{self, TokenTarget};
use super::{ConfigReader, eventhubs, topics};
use crate::config::options;
use crate::config::reload::ReloadableConfig;
use crate::config::report::ConfigReport;
use crate::model::{HostPort, Renewal, split_scheme};
use crate::sink::kafka::SpreadOptions;
use crate::sink::{KafkaOptions, SinkDriver};
use crate::token::{AwsService, Provider, Tokens};
use settings::client_settings;

const BOOTSTRAP: &str = "bootstrap.servers";

/// Resolves the broker connection and topic creation options. Explicit client settings override
/// those derived from the Event Hubs sink (`hubs`).
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    hubs: Option<KafkaOptions>,
) -> Option<KafkaOptions> {
    let is_event_hubs_sink = hubs.is_some();
    let client = client(reader, hubs);
    let creation = topics::creation(reader);
    let (client, mut creation) = (client?, creation?);
    if client.is_event_hubs && creation.take().is_some() {
        let message = "this option has no effect because producers cannot create event hubs";
        reader.warning(
            "topic.creation.default.partitions",
            message,
            "remove topic.creation.*",
        );
    }
    let snapshot = ReloadableConfig::new(reader.raw(), |key| !key.starts_with("database."));
    let reload = move || {
        snapshot.read(|reader| {
            let hubs = match is_event_hubs_sink {
                true => Some(eventhubs::options(reader)?.kafka),
                false => None,
            };
            self::client(reader, hubs)
        })
    };
    let tokens = client.tokens.map(|provider| {
        let reload = reload.clone();
        let renewal = Renewal::new(move |_| {
            let tokens = reload()?.tokens;
            tokens.ok_or_else(|| "a token source is no longer configured".to_owned())
        });
        Tokens::new(provider, Some(renewal))
    });

    let admin = if client.is_event_hubs {
        None
    } else {
        admin_login(reader)
    };
    let renewal = Renewal::new(move |previous| with_credentials_from(previous, reload()?.options))
        .with_fallback(admin.map(|admin| move |_: &KafkaOptions| admin.clone()));
    Some(KafkaOptions {
        creation: creation.map(Arc::new),
        tokens,
        renewal: Some(renewal),
        ..client.options
    })
}

/// Resolves the client that creates topics, if `admin.*` gives it a usable login.
fn admin_login(reader: &mut ConfigReader<'_>) -> Option<KafkaOptions> {
    let mut report = ConfigReport::default();
    let raw = reader.raw().with_admin_login(&mut report)?;

    // A file that a registration may not name must not be opened.
    let mut admin = None;
    if report.problems().is_empty() {
        admin = options(&mut ConfigReader::new(&raw, &mut report), None);
    }
    let Some(problem) = report.problems().first() else {
        return admin;
    };

    let message = format!(
        "{}; topics will be created with the producer's login, not that of admin.*",
        problem.what
    );
    reader.warning(
        &raw.display_key(&problem.key),
        message,
        problem.remedy.clone(),
    );
    None
}

/// Returns the existing options with the brokers and security settings replaced.
fn with_credentials_from(
    previous: &KafkaOptions,
    current: KafkaOptions,
) -> Result<KafkaOptions, String> {
    // A JAAS file is briefly missing or incomplete while it is being rewritten.
    let has_password = |options: &KafkaOptions| {
        let mut properties = options.properties.iter();
        properties.any(|(name, _)| name == "sasl.password")
    };
    if has_password(previous) && !has_password(&current) {
        return Err("the JAAS configuration is unreadable or no longer has a password".to_owned());
    }

    let is_security_property = |(name, _): &(String, String)| options::is_login_name(name);
    let mut options = previous.clone();
    options.bootstrap_servers = current.bootstrap_servers;
    options
        .properties
        .retain(|property| !is_security_property(property));
    options
        .properties
        .extend(current.properties.into_iter().filter(is_security_property));
    Ok(options)
}

/// The resolved client settings.
struct ResolvedClient {
    options: KafkaOptions,
    /// The access token provider, if the client authenticates with tokens.
    tokens: Option<Provider>,
    is_event_hubs: bool,
}

/// Returns the key that specifies a client setting, and its value.
pub(super) fn find_setting<'a>(
    reader: &ConfigReader<'a>,
    name: &str,
) -> Option<(&'a str, &'a str)> {
    let setting = client_settings(reader).remove(name)?;
    Some((setting.key, setting.text))
}

/// Resolves the Kafka client settings, which take precedence over `base`.
fn client(reader: &mut ConfigReader<'_>, base: Option<KafkaOptions>) -> Option<ResolvedClient> {
    let mut settings = client_settings(reader);
    // Only the transactional producer has this setting.
    settings.remove(options::exactly_once::TIMEOUT);
    let partitioner = partitioner::property(reader, &mut settings);
    let max_clients = max_clients(reader);
    let implied_protocol = protocol::find_implied(reader, &settings);
    let configured = settings.remove(BOOTSTRAP);
    let bootstrap_servers = match (configured, &base) {
        (Some(setting), _) => brokers(reader, setting.key, setting.text).map(strip_schemes),
        (None, Some(base)) => Some(base.bootstrap_servers.clone()),
        (None, None) => reader.text(BOOTSTRAP).map(strip_schemes),
    };
    let is_event_hubs = is_event_hubs(reader, base.is_some(), bootstrap_servers.as_deref());
    let is_emulator = base.as_ref().is_some_and(is_plaintext);
    let is_valid = match is_event_hubs {
        Some(true) => namespace::check(reader, &settings, is_emulator),
        _ => true,
    };
    let file_login = match base {
        // The Event Hubs sink has its own login.
        Some(_) => Some(Vec::new()),
        None => jaas_file::properties(reader, &settings),
    };
    let translated = java::properties(reader, settings);
    let login = TokenTarget {
        key: "outboxd.kafka.login",
        azure_scope: bootstrap_servers.as_deref().and_then(namespace::scope),
        aws: Some(&|| AwsService::Kafka),
        aws_region: bootstrap_servers.as_deref().and_then(aws_region),
    };
    let is_aws = translated
        .iter()
        .flatten()
        .any(|(_, value)| value.eq_ignore_ascii_case(auth::MSK_IAM_MECHANISM));
    let tokens = match tokens::provider(reader, &login) {
        Some(None) if is_aws => tokens::aws(reader, &login).map(Some),
        configured_value => configured_value,
    };
    let bootstrap_servers = bootstrap_servers?;
    let is_event_hubs = is_event_hubs?;
    let (base, placement) = match base {
        Some(base) => (base.properties, base.placement),
        None => (Vec::new(), None),
    };
    let mut properties = Vec::new();
    if is_event_hubs {
        let preset = namespace::PRESET.into_iter();
        properties.extend(preset.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    properties.extend(base);
    properties.extend(file_login?);
    properties.extend(translated?);
    properties.extend(partitioner?);
    properties.extend(max_clients?);
    let tokens = oauth::provider(reader, &mut properties, tokens?)?;
    protocol::apply(reader, &mut properties, implied_protocol)?;
    if tokens.is_none() && !is_event_hubs {
        auth::check(reader, &properties)?;
    }
    let options = KafkaOptions {
        bootstrap_servers,
        properties,
        creation: None,
        tokens: None,
        placement,
        renewal: None,
    };
    is_valid.then_some(ResolvedClient {
        options,
        tokens,
        is_event_hubs,
    })
}

/// Returns the property that carries the limit on the producer's clients, if that is configured.
fn max_clients(reader: &mut ConfigReader<'_>) -> Option<Option<(String, String)>> {
    const OPTION: &str = SpreadOptions::MAX_CLIENTS;
    let limit = reader.number(OPTION, 1..=64_u64)?;
    let is_set = reader
        .configured_value(OPTION)
        .is_some_and(|text| !text.is_empty());
    Some(is_set.then(|| (OPTION.to_owned(), limit.to_string())))
}

/// Returns whether a resolved sink's brokers are an Event Hubs namespace.
pub(super) fn sends_to_event_hubs(reader: &mut ConfigReader<'_>, sink: &dyn SinkDriver) -> bool {
    let sink_type = reader.text(options::names::SINK_TYPE);
    let is_event_hubs_sink = sink_type.is_some_and(|it| it.eq_ignore_ascii_case("eventhubs"));
    let brokers = sink.endpoint().brokers;
    is_event_hubs(reader, is_event_hubs_sink, brokers.as_deref()) == Some(true)
}

/// Returns whether the brokers are an Event Hubs namespace. This is detected from the sink or the
/// host names, or set with `outboxd.kafka.preset`, for example when using a custom domain.
fn is_event_hubs(
    reader: &mut ConfigReader<'_>,
    is_event_hubs_sink: bool,
    bootstrap_servers: Option<&str>,
) -> Option<bool> {
    let presets = [
        ("auto", Ok(None)),
        ("event-hubs", Ok(Some(true))),
        ("none", Ok(Some(false))),
    ];
    let configured_value = reader.choice("outboxd.kafka.preset", &presets)?;
    let is_detected = is_event_hubs_sink || bootstrap_servers.is_some_and(namespace::is_event_hubs);
    Some(configured_value.unwrap_or(is_detected))
}

/// Extracts the region from the host name of an Amazon MSK broker.
fn aws_region(bootstrap_servers: &str) -> Option<String> {
    let host = HostPort::parse_brokers(bootstrap_servers).next()??.host;
    let (_, region) = host.split_once(".amazonaws.com")?.0.rsplit_once('.')?;
    Some(region.to_owned())
}

/// Returns whether the connection is unencrypted, as with the Event Hubs emulator.
fn is_plaintext(base: &KafkaOptions) -> bool {
    let mut properties = base.properties.iter();
    properties.any(|(name, value)| name == "security.protocol" && value == "sasl_plaintext")
}

/// Returns the list unchanged if every broker has a host and a port.
fn brokers<'a>(reader: &mut ConfigReader<'_>, key: &str, servers: &'a str) -> Option<&'a str> {
    if HostPort::parse_brokers(servers).all(|broker| broker.is_some()) {
        return Some(servers);
    }
    let message = format!("{} is not a valid broker list", reader.display_value(key));
    reader.problem(
        key,
        message,
        "use a comma-separated list of host:port pairs",
    );
    None
}

/// Removes prefixes such as `http://` or a listener's name, which the Java client ignores. librdkafka
/// accepts only a security protocol there.
fn strip_schemes(servers: &str) -> String {
    const PROTOCOLS: [&str; 4] = ["plaintext", "ssl", "sasl_plaintext", "sasl_ssl"];
    let servers = servers.split(',').map(|server| match split_scheme(server) {
        (Some(scheme), address) if !PROTOCOLS.contains(&&*scheme.trim().to_lowercase()) => address,
        _ => server,
    });
    Vec::from_iter(servers).join(",")
}
