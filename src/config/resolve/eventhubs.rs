//! Resolves Debezium Server's Azure Event Hubs sink (`EventHubsChangeConsumer`).
//!
//! outboxd connects through the namespace's Kafka endpoint.

use super::ConfigReader;
use super::connection_string::NamespaceConnectionString;
use crate::model::TopicName;
use crate::sink::{FixedPartition, KafkaOptions};

pub(super) const PREFIX: &str = "debezium.sink.eventhubs.";
const CONNECTION: &str = "debezium.sink.eventhubs.connectionstring";
const HUB: &str = "debezium.sink.eventhubs.hubname";
const PARTITION: &str = "debezium.sink.eventhubs.partitionid";
const PARTITION_KEY: &str = "debezium.sink.eventhubs.partitionkey";
const ROUTING: &str = "debezium.sink.eventhubs.dynamicpartitionrouting";
const MAX_BATCH_SIZE_KEY: &str = "debezium.sink.eventhubs.maxbatchsize";
/// The maximum batch size: the service's 1 MB limit, less a margin for protocol overhead.
const MAX_BATCH_BYTES: u64 = 1_000_000;
/// The port of the Kafka endpoint. The emulator uses a different port, without TLS.
const PORT: u16 = 9093;
const EMULATOR_PORT: u16 = 9092;

/// The resolved `debezium.sink.eventhubs.*` settings.
pub(super) struct EventHubs {
    /// The Kafka client options for the namespace.
    pub(super) kafka: KafkaOptions,
    /// The event hub that receives all events.
    pub(super) hub: TopicName,
}

/// Returns the address of the namespace's Kafka endpoint. Any port in the connection string is the
/// AMQP port and is ignored.
fn bootstrap_servers(connection: &NamespaceConnectionString) -> String {
    let port = match connection.is_emulator {
        true => EMULATOR_PORT,
        false => PORT,
    };
    format!("{}:{port}", connection.host)
}

/// Resolves the sink's own keys. Kafka client settings are applied on top of the result.
pub(super) fn options(reader: &mut ConfigReader<'_>) -> Option<EventHubs> {
    let fix = "specify the namespace's connection string, including its SharedAccessKey";
    let text = reader.required(CONNECTION, fix);
    let connection = text.and_then(|text| match NamespaceConnectionString::parse(text) {
        Ok(connection) => Some((text, connection)),
        Err(reason) => {
            reader.problem(CONNECTION, reason, fix);
            None
        }
    });
    let hub = hub(
        reader,
        connection
            .as_ref()
            .and_then(|(_, parsed)| parsed.entity.as_deref()),
    );
    let placement = placement(reader);
    let batch = reader.number(MAX_BATCH_SIZE_KEY, 0..=u64::from(u32::MAX));
    let (text, connection) = connection?;
    let protocol = match connection.is_emulator {
        true => "sasl_plaintext",
        false => "sasl_ssl",
    };
    let mut properties: Vec<(String, String)> = [
        ("security.protocol", protocol),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "$ConnectionString"),
        ("sasl.password", text),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .into();
    if let bytes @ 1.. = batch? {
        let bytes = bytes.min(MAX_BATCH_BYTES).to_string();
        properties.push(("batch.size".to_owned(), bytes));
    }
    Some(EventHubs {
        kafka: KafkaOptions {
            bootstrap_servers: bootstrap_servers(&connection),
            properties,
            creation: None,
            tokens: None,
            placement: placement?,
            renewal: None,
        },
        hub: hub?,
    })
}

fn hub(reader: &mut ConfigReader<'_>, entity_path: Option<&str>) -> Option<TopicName> {
    let configured = reader.configured_value(HUB).filter(|text| !text.is_empty());
    let name = match (configured, entity_path) {
        (Some(name), Some(other)) if name != other => {
            let message =
                format!("the event hub name does not match the EntityPath in {CONNECTION}");
            reader.problem(
                HUB,
                message,
                "specify the same event hub, or remove the EntityPath",
            );
            return None;
        }
        (Some(name), _) | (None, Some(name)) => name,
        (None, None) => reader.required(HUB, "specify the event hub that receives all events")?,
    };
    TopicName::new(name)
        .map_err(|error| reader.report_invalid(HUB, &error, "specify the event hub name"))
        .ok()
}

/// Resolves the placement; `partitionid` overrides `partitionkey`. Returns `None` on error.
fn placement(reader: &mut ConfigReader<'_>) -> Option<Option<FixedPartition>> {
    if let Some(text) = reader
        .configured_value(PARTITION)
        .filter(|text| !text.is_empty())
    {
        return match text.parse::<i32>() {
            Ok(partition) if partition >= 0 => Some(Some(FixedPartition::Partition(partition))),
            _ => {
                let message = format!(
                    "{} is not a valid partition",
                    reader.display_value(PARTITION)
                );
                reader.problem(
                    PARTITION,
                    message,
                    "specify a partition number, starting from 0",
                );
                None
            }
        };
    }
    let key = reader
        .configured_value(PARTITION_KEY)
        .filter(|text| !text.is_empty());
    Some(key.map(|key| FixedPartition::Key(key.to_owned())))
}

/// Returns whether the `partition` placement, rather than the key, selects the partition.
pub(super) fn routes_by_partition_id(reader: &mut ConfigReader<'_>) -> bool {
    let modes = [
        ("default", Ok(false)),
        ("key", Ok(false)),
        ("partitionid", Ok(true)),
    ];
    reader.choice(ROUTING, &modes) == Some(true)
}
