//! Keeps the worker's credentials from servers that a registration chooses.
//!
//! A registration redirects a peer if it sets where or how securely outboxd connects to it. It must
//! then bring all credentials for that peer itself.

use super::RawConfig;
use crate::config::entry::Entry;
use crate::config::options;
use crate::config::origin::Layer;
use crate::config::report::ConfigReport;

const KAFKA: &str = "outboxd.kafka.";
/// The prefixes of each peer's options. The Kafka client's options belong to [`KAFKA`].
const PEERS: [&[&str]; 8] = [
    &[KAFKA],
    &["database.", "driver.", "outboxd.database."],
    &["azure.cosmos.", "outboxd.cosmos."],
    &["outboxd.rabbitmq.", "debezium.sink.rabbitmq."],
    &["outboxd.servicebus.", "debezium.sink.servicebus."],
    &["key.converter."],
    &["value.converter."],
    &["header.converter."],
];
/// Parts of the names of the options that select a server or protect the connection to it.
const ADDRESS_MARKERS: &str = "connection.string encrypt endpoint host instance mechanism \
                               namespace partner port protocol proxy server ssl tls trust url";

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

impl PeerOption<'_> {
    fn is_address(&self) -> bool {
        let name = self.name.to_ascii_lowercase();
        // MySQL's server ID identifies the client.
        ADDRESS_MARKERS.split(' ').any(|it| name.contains(it)) && name != "database.server.id"
    }

    fn is_credential(&self) -> bool {
        let markers = [
            "sslkey",
            "database.ssl.keystore",
            "ssl.key.",
            "keystore.location",
            "rabbitmq.ssl.certificate",
        ];
        let is_secret = options::is_secret(self.name)
            || markers.iter().any(|it| self.name.contains(it))
            || options::contains_password(self.entry.text());
        let is_trust = self.name.to_ascii_lowercase().contains("truststore");
        is_secret && !is_trust && !self.entry.text().trim().is_empty()
    }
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
    submitted.find(|option| option.is_address() && !repeats_worker(option))
}

/// Reports each of the worker's credentials that would be used for a redirected peer.
pub(super) fn check(raw: &RawConfig, report: &mut ConfigReport) {
    let is_replaced = |own: &PeerOption<'_>| {
        own.entry.origin().layer() == Layer::Worker
            && peer_options(raw).any(|it| it.entry.is_submitted && it.name == own.name)
    };
    let credentials = peer_options(raw).filter(|it| !it.entry.is_submitted && it.is_credential());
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
