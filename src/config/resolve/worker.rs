//! Resolves the settings of a distributed worker itself.

use std::sync::Arc;

use super::{ConfigReader, kafka, offsets};
use crate::config::connector::WorkerClient;
use crate::config::options::exactly_once::GROUP_ID;
use crate::config::options::names::CONFIG_TOPIC;
use crate::config::{Http, Log};
use crate::model::{AdvertisedAddress, HostPort};
use crate::sink::kafka::{KafkaConfigTopic, KafkaReplicaGroup, KafkaStatusTopic};
use crate::sink::{ConfigTopic, KafkaOptions, ReplicaGroup, StatusTopic};

const HOST: &str = "outboxd.http.host";
const PORT: &str = "outboxd.http.port";
const REPLICATION_FACTOR: &str = "config.storage.replication.factor";
const SHARING_TOPIC: &str = "outboxd.sharing.topic";
/// The port of Kafka Connect's REST API.
const DEFAULT_PORT: u16 = 8083;

/// The settings of a worker that apply to no single connector.
pub(crate) struct WorkerSettings {
    pub(crate) topic: Arc<dyn ConfigTopic>,
    /// The group through which the replicas share the connectors, if they do.
    pub(crate) replicas: Option<Arc<dyn ReplicaGroup>>,
    /// The status topic, if there is one, and this replica's name in it.
    pub(crate) statuses: Option<(Arc<dyn StatusTopic>, AdvertisedAddress)>,
    pub(crate) client: WorkerClient,
    pub(crate) http: Option<Http>,
    pub(crate) log: Log,
    /// Whether Kafka Connect would require clients of its REST API to log in.
    pub(crate) has_authentication: bool,
}

pub(in crate::config) fn settings(reader: &mut ConfigReader<'_>) -> Option<WorkerSettings> {
    let client = kafka::options(reader, None);
    let topic = topic(reader, client.clone());
    let (_, offsets) = offsets::stores(reader, false);
    let http = http(reader);
    let log = super::log(reader);
    let extensions = reader.configured_value("rest.extension.classes");
    let has_authentication = extensions.is_some_and(|it| it.contains("Auth"));

    let topic = topic?;
    let client = client?;
    Some(WorkerSettings {
        replicas: replicas(reader, &client, topic.group()),
        statuses: statuses(reader, &client, topic.group()),
        topic: Arc::new(topic),
        client: WorkerClient {
            offsets_topic: offsets.position_topic().to_owned(),
            driver: Arc::new(client),
        },
        http: http?,
        log: log?,
        has_authentication,
    })
}

fn topic(reader: &mut ConfigReader<'_>, client: Option<KafkaOptions>) -> Option<KafkaConfigTopic> {
    let name = reader.required(CONFIG_TOPIC, "specify a topic, such as connect-configs");
    // Debezium's image, which this variable identifies, has a default.
    let default_group = reader.variable("CONFIG_STORAGE_TOPIC").map(|_| "1");
    let group = match default_group.filter(|_| reader.text(GROUP_ID).is_none()) {
        None => reader.required(GROUP_ID, "specify the group of the Kafka Connect workers"),
        default => default,
    };
    let factor = reader.configured_value(REPLICATION_FACTOR);
    let factor = factor
        .filter(|text| !text.is_empty())
        .map(str::parse)
        .transpose();
    if factor.is_err() {
        let fix = "specify a number, or -1 for the brokers' default";
        reader.problem(REPLICATION_FACTOR, "the value is not a number", fix);
    }
    Some(KafkaConfigTopic::new(client?, name?, group?, factor.ok()?))
}

fn replicas(
    reader: &ConfigReader<'_>,
    client: &KafkaOptions,
    connect_group: &str,
) -> Option<Arc<dyn ReplicaGroup>> {
    let topic = reader.text(SHARING_TOPIC)?;
    // Kafka Connect could not join its own group while that had consumers.
    let name = format!("{connect_group}-outboxd");
    let group = KafkaReplicaGroup::new(client.clone(), name, topic);
    Some(Arc::new(group))
}

/// Delivery does not depend on these options, so an invalid number counts as absent.
fn statuses(
    reader: &ConfigReader<'_>,
    client: &KafkaOptions,
    group: &str,
) -> Option<(Arc<dyn StatusTopic>, AdvertisedAddress)> {
    let name = reader.text("status.storage.topic")?;
    let factor = reader.configured_value("status.storage.replication.factor");
    let factor = factor.and_then(|text| text.parse().ok());
    let topic = KafkaConfigTopic::new(client.clone(), name, group, factor);

    let host = reader.configured_or_env("rest.advertised.host.name", "ADVERTISED_HOST_NAME");
    let port = reader.configured_or_env("rest.advertised.port", "ADVERTISED_PORT");
    let address = AdvertisedAddress {
        host: host.map(str::to_owned),
        port: port.and_then(|text| text.parse().ok()),
    };
    Some((Arc::new(KafkaStatusTopic::new(topic)), address))
}

/// Resolves the HTTP endpoint, for which the worker's listener supplies the defaults.
fn http(reader: &mut ConfigReader<'_>) -> Option<Option<Http>> {
    let Some(mut http) = super::http(reader)? else {
        return Some(None);
    };
    let is_set = |key| {
        reader
            .configured_value(key)
            .is_some_and(|it| !it.is_empty())
    };
    let (has_host, has_port) = (is_set(HOST), is_set(PORT));
    if !has_port {
        let (host, port) = listener(reader)?;
        http.host = host.filter(|_| !has_host).unwrap_or(http.host);
        http.port = port;
    }
    Some(Some(http))
}

/// Returns the host, if one is configured, and the port of the REST API.
fn listener(reader: &mut ConfigReader<'_>) -> Option<(Option<String>, u16)> {
    let Some(listeners) = reader.text("listeners") else {
        let host = reader.text("rest.host.name").map(str::to_owned);
        let port = reader.variable("REST_PORT").or(reader.text("rest.port"));
        let port = port.map_or(Ok(DEFAULT_PORT), str::parse).ok();
        if port.is_none() {
            let fix = "specify a port such as 8083";
            reader.problem("rest.port", "the value is not a port", fix);
        }
        return Some((host, port?));
    };
    let parse = |listener: &str| {
        let (scheme, address) = listener.trim().split_once("://")?;
        let (host, port) = address.trim_end_matches('/').rsplit_once(':')?;
        let host = if host.is_empty() { "0.0.0.0" } else { host };
        let address = HostPort::new(host, port.parse().ok()?);
        (scheme.eq_ignore_ascii_case("http")).then_some((Some(address.host), address.port))
    };
    let listener = listeners.split(',').find_map(parse);
    if listener.is_none() {
        let message = "no listener has the form http://HOST:PORT, and outboxd does not serve HTTPS";
        let fix = "add one or set OUTBOXD_HTTP_PORT, and use a proxy for TLS";
        reader.problem("listeners", message, fix);
    }
    listener
}
