//! Keeps the worker's credentials, and those of a stored connector, from servers that a request chooses.
//!
//! A registration redirects a peer if it sets where or how securely outboxd connects to it. It must
//! then bring all credentials for that peer itself.

use std::collections::BTreeSet;

use super::RawConfig;
use crate::config::entry::Entry;
use crate::config::options;
use crate::config::origin::Layer;
use crate::config::report::ConfigReport;
use crate::model::{ConnectorClass, SubmittedConfig};

const KAFKA: &str = "outboxd.kafka.";
/// The prefixes of each peer's options. The Kafka client's options belong to [`KAFKA`].
const PEERS: [&[&str]; 8] = [
    &[KAFKA],
    &["database.", "driver.", "outboxd.database."],
    &["azure.cosmos.", "connect.cosmos.", "outboxd.cosmos."],
    &["outboxd.rabbitmq.", "debezium.sink.rabbitmq."],
    &["outboxd.servicebus.", "debezium.sink.servicebus."],
    &["key.converter."],
    &["value.converter."],
    &["header.converter."],
];
/// Parts of the names of the options that select a server or protect the connection to it.
const ADDRESS_MARKERS: &str = "connection.string encrypt endpoint host instance mechanism \
                               namespace partner port protocol proxy server ssl tls trust url";

/// The options whose database servers are alternatives to each other.
const DATABASE_HOSTS: [&str; 3] = [
    "database.hostname",
    "database.failoverPartner",
    "driver.failoverPartner",
];

/// An option of a peer.
struct PeerOption<'r> {
    peer: &'static [&'static str],
    key: &'r str,
    /// The key without the prefix that says who set it.
    name: &'r str,
    entry: &'r Entry,
}

fn find_peer(key: &str) -> Option<&'static [&'static str]> {
    let mut peers = PEERS.into_iter();
    peers.find(|prefixes| prefixes.iter().any(|prefix| key.starts_with(prefix)))
}

fn peer_options(raw: &RawConfig) -> impl Iterator<Item = PeerOption<'_>> {
    raw.iter().filter_map(|(key, entry)| {
        let client_name = options::client_name(key, entry.origin().layer());
        Some(PeerOption {
            peer: find_peer(client_name.map_or(key.as_str(), |_| KAFKA))?,
            key,
            name: client_name.unwrap_or(key),
            entry,
        })
    })
}

fn is_address(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    // MySQL's server ID identifies the client, and Debezium 1's server name is a topic prefix.
    ADDRESS_MARKERS.split(' ').any(|it| name.contains(it))
        && !matches!(name.as_str(), "database.server.id" | "database.server.name")
}

fn is_credential(name: &str, text: &str) -> bool {
    let markers = [
        "sslkey",
        "database.ssl.keystore",
        "ssl.key.",
        "keystore.location",
        "rabbitmq.ssl.certificate",
    ];
    let is_secret = options::is_secret(name)
        || markers.iter().any(|it| name.contains(it))
        || options::contains_password(text);
    let is_trust = name.to_ascii_lowercase().contains("truststore");
    is_secret && !is_trust && !text.trim().is_empty()
}

/// Returns the key with which a registration redirects the peer that `option` belongs to.
pub(in crate::config) fn redirecting_key<'r>(raw: &'r RawConfig, option: &str) -> Option<&'r str> {
    find_redirection(raw, find_peer(option)?).map(|option| option.key)
}

fn find_redirection<'r>(raw: &'r RawConfig, peer: &[&str]) -> Option<PeerOption<'r>> {
    let repeats_worker = |own: &PeerOption<'_>| {
        let mut others = peer_options(raw).filter(|other| !other.entry.is_submitted);
        others.any(|it| it.name == own.name && it.entry.text().trim() == own.entry.text().trim())
    };
    let mut submitted = peer_options(raw).filter(|it| it.peer == peer && it.entry.is_submitted);
    submitted.find(|option| is_address(option.name) && !repeats_worker(option))
}

/// Reports each of the worker's credentials that would be used for a redirected peer.
pub(super) fn check(raw: &RawConfig, report: &mut ConfigReport) {
    let is_replaced = |own: &PeerOption<'_>| {
        own.entry.origin().layer() == Layer::Worker
            && peer_options(raw).any(|it| it.entry.is_submitted && it.name == own.name)
    };
    let credentials = peer_options(raw)
        .filter(|it| !it.entry.is_submitted && is_credential(it.name, it.entry.text()));
    for credential in credentials.filter(|it| !is_replaced(it)) {
        let Some(redirection) = find_redirection(raw, credential.peer) else {
            continue;
        };
        let message = format!(
            "a registered connector that sets this option cannot use the worker's {}",
            credential.name
        );
        let fix = "remove this option, or replace that credential with the connector's own";
        report.problem(redirection.entry.origin(), redirection.key, message, fix);
    }
}

/// Returns the peer of a submitted key, and the key without the prefix of a Kafka client.
fn classify(key: &str) -> Option<(&'static [&'static str], &str)> {
    let admin_name = key.strip_prefix("admin.override.");
    match admin_name.or_else(|| options::client_name(key, Layer::Connector)) {
        Some(name) => Some((find_peer(KAFKA)?, name)),
        None => Some((find_peer(key)?, key)),
    }
}

/// Returns whether each password in a JAAS configuration, a URL or `user:password` comes from a config provider.
fn has_placeholder_password(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let named = ["password=", "secret="].map(|name| text.split(name).skip(1));
    let mut passwords = Vec::from_iter(named.into_iter().flatten());

    let login = match text.split_once("://") {
        Some((_, rest)) => rest.rsplit_once('@').map(|(login, _)| login),
        None => passwords.is_empty().then_some(text.as_str()),
    };
    if let Some(login) = login {
        // The user can be a placeholder too, which has colons of its own.
        let user_end = login.strip_prefix("${").and_then(|_| login.find('}'));
        let (_, rest) = login.split_at(user_end.unwrap_or(0));
        passwords.extend(rest.split_once(':').map(|(_, password)| password));
    }

    let is_placeholder = |value: &&str| value.trim_start_matches(['"', '\'']).starts_with("${");
    !passwords.is_empty() && passwords.iter().all(is_placeholder)
}

/// Returns the servers that a configuration lists for a peer, each with its port if the ports are a list.
fn list_servers<'c>(
    config: &'c SubmittedConfig,
    key: &str,
) -> BTreeSet<(&'c str, Option<&'c str>)> {
    let is_database = !key.ends_with("bootstrap.servers");
    let ports = config
        .get("database.port")
        .filter(|ports| is_database && ports.contains(','));
    let ports = ports.into_iter().flat_map(|ports| ports.split(','));
    let mut ports = ports.map(str::trim);

    let is_alternative =
        |other: &str| other == key || is_database && DATABASE_HOSTS.contains(&other);
    let lists = config.iter().filter(|(other, _)| is_alternative(other));
    let hosts = lists.flat_map(|(_, hosts)| hosts.split(','));
    hosts.map(|host| (host.trim(), ports.next())).collect()
}

/// Returns whether a change of this option leaves the connector with servers that it had already.
fn keeps_servers(stored: &SubmittedConfig, changed: &SubmittedConfig, key: &str) -> bool {
    let is_list = key.ends_with("bootstrap.servers") || DATABASE_HOSTS.contains(&key);
    let servers = list_servers(changed, key);
    // Without any server, a default would apply.
    is_list && !servers.is_empty() && servers.is_subset(&list_servers(stored, key))
}

/// Returns the option with which a change of a stored connector would send the stored value of `secret`
/// to another server, or over a connection that is secured differently.
pub(crate) fn find_new_address<'c>(
    stored: &'c SubmittedConfig,
    changed: &'c SubmittedConfig,
    secret: &str,
) -> Option<&'c str> {
    let (peer, name) = classify(secret)?;
    let text = stored.get(secret)?;
    if !is_credential(name, text) || name.ends_with(".source") || has_placeholder_password(text) {
        return None;
    }

    let redirects = |key: &str| {
        // The class selects the default port.
        if key == ConnectorClass::KEY {
            let class = |config: &SubmittedConfig| {
                ConnectorClass::find(config.get(key)?.trim()).map(|class| class.name)
            };
            return peer.contains(&"database.") && class(stored) != class(changed);
        }

        classify(key).is_some_and(|(other, name)| other == peer && is_address(name))
            && !key.to_ascii_lowercase().ends_with("password")
            && stored.get(key) != changed.get(key)
            && !keeps_servers(stored, changed, key)
    };
    let mut keys = changed.keys().chain(stored.keys()).map(String::as_str);
    keys.find(|key| redirects(key))
}
