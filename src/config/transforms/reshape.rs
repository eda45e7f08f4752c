//! Parses the transforms that read or change a record's key or value, other than the event router.

mod fields;
mod options;
mod partitions;
mod paths;
mod topics;
pub(in crate::config) mod unwrap;

use options::TransformOptions;

use crate::config::reader::ConfigReader;
use crate::router::Reshape;
use crate::router::reshape::RecordSide;

/// The classes that Kafka Connect also accepts without their package. The name of a class that
/// ends in `$Key` or `$Value` would be ambiguous.
const ALIASED_CLASSES: [&str; 15] = [
    "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent",
    "io.debezium.transforms.ByLogicalTableRouter",
    "io.debezium.transforms.ExtractNewRecordState",
    "io.debezium.transforms.ToLogicalTopicRouter",
    "io.debezium.transforms.outbox.EventRouter",
    "io.debezium.transforms.partitions.PartitionRouting",
    "io.debezium.transforms.tracing.ActivateTracingSpan",
    "org.apache.kafka.connect.transforms.DropHeaders",
    "org.apache.kafka.connect.transforms.Filter",
    "org.apache.kafka.connect.transforms.InsertHeader",
    "org.apache.kafka.connect.transforms.RegexRouter",
    "org.apache.kafka.connect.transforms.ValueToKey",
    "org.apache.kafka.connect.transforms.predicates.HasHeaderKey",
    "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone",
    "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
];

const KAFKA: &str = "org.apache.kafka.connect.transforms";
const DEBEZIUM: &str = "io.debezium.transforms";
const DEBEZIUM_PARTITIONS: &str = "io.debezium.transforms.partitions";
const CONFLUENT: &str = "io.confluent.connect.transforms";
const AIVEN: &str = "io.aiven.kafka.connect.transforms";

/// Returns the full name of a transform's or predicate's class.
pub(super) fn canonical_class(class: &str) -> &str {
    let is_named = |full: &&str| full.rsplit('.').next() == Some(class);
    ALIASED_CLASSES.into_iter().find(is_named).unwrap_or(class)
}

/// Reads a transform, and returns it with the options that its class accepts. The transform is
/// `None` if a problem was reported. Returns `None` for any other class.
pub(super) fn read(
    reader: &mut ConfigReader<'_>,
    alias: &str,
    class: &str,
) -> Option<(Option<Reshape>, &'static [&'static str])> {
    let class = canonical_class(class);
    let (package, name) = class.rsplit_once('.')?;
    let (name, side) = match name.split_once('$') {
        Some((name, "Key")) => (name, Some(RecordSide::Key)),
        Some((name, "Value")) => (name, Some(RecordSide::Value)),
        _ => (name, None),
    };

    let options = &mut TransformOptions::new(reader, alias);
    let (kind, names) = match (package, name, side) {
        (DEBEZIUM, "ExtractNewRecordState", None) => (unwrap::read(options), unwrap::OPTIONS),
        (DEBEZIUM, "ByLogicalTableRouter", None) => {
            (topics::read_logical_table(options), topics::LOGICAL_TABLE)
        }
        (DEBEZIUM, "ToLogicalTopicRouter", None) => {
            (topics::read_logical_topic(options), topics::LOGICAL_TOPIC)
        }
        (DEBEZIUM_PARTITIONS, "PartitionRouting", None) => {
            (partitions::read(options), partitions::OPTIONS)
        }
        (KAFKA, "ValueToKey", None) => (fields::read_value_to_key(options), fields::VALUE_TO_KEY),
        (KAFKA, "ExtractField", Some(side)) => {
            (fields::read_extract(options, side), fields::EXTRACT)
        }
        (KAFKA, "ReplaceField", Some(side)) => {
            (fields::read_replace(options, side), fields::REPLACE)
        }
        (KAFKA, "HoistField", Some(side)) => (fields::read_hoist(options, side), fields::HOIST),
        (KAFKA, "HeaderFrom", Some(side)) => {
            (fields::read_header_from(options, side), fields::HEADER_FROM)
        }
        (KAFKA, "InsertField", Some(side)) => (fields::read_insert(options, side), fields::INSERT),
        (CONFLUENT, "ExtractTopic", Some(_)) | (CONFLUENT, "ExtractTopic$Header", None) => {
            (topics::read_confluent(options, side), topics::CONFLUENT)
        }
        (AIVEN, "ExtractTopic", Some(side)) => (topics::read_aiven(options, side), topics::AIVEN),
        _ => return None,
    };

    let signature = format!("{class}{}", options.signature(names));
    Some((kind.map(|kind| Reshape::new(kind, signature)), names))
}
