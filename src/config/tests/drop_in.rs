//! Tests of files with which Debezium delivers, although a part of them has no effect there.

use super::*;
use crate::convert::Schema;
use crate::router::{ConnectRecord, Part, TransformChain, TransformError};

#[track_caller]
pub(super) fn assert_one(findings: &[String], expected: &str) {
    assert!(
        matches!(findings, [it] if it.contains(expected)),
        "{findings:?}"
    );
}

#[test]
fn stopped_state_in_a_file_causes_a_warning() {
    let config = std::fs::read_to_string(&ConfigFixture::minimal(&[]).connector).unwrap();
    for (state, count) in [("STOPPED", 1), ("paused", 1), ("RUNNING", 0)] {
        let text = format!(r#"{{"name":"c","initial_state":"{state}","config":{config}}}"#);
        let warnings = ConfigFixture::new_key("c.json", &text).warnings();
        assert_eq!(warnings.len(), count, "{warnings:?}");
        assert!(warnings.iter().all(|it| it.contains("pauses or stops")));
    }
}

#[test]
fn old_heartbeat_prefix_is_kept_with_a_warning() {
    let old = [
        ("heartbeat.interval.ms", "1"),
        ("heartbeat.topics.prefix", "x"),
    ];
    let fixture = ConfigFixture::minimal(&old);
    assert_one(&fixture.warnings(), "Debezium 2 and later ignore it");
    let heartbeat = fixture.config_ignoring_warnings().heartbeat.clone();
    assert_eq!(heartbeat.unwrap().topic.as_str(), "x.claims-db");
    let version_1 = [
        old[0],
        old[1],
        ("topic.prefix", ""),
        ("database.server.name", "s"),
    ];
    assert_one(
        &ConfigFixture::minimal(&version_1).warnings(),
        "treated as an alias",
    );
    assert_one(
        &ConfigFixture::minimal(&version_1[2..]).warnings(),
        "outboxd.debezium.version",
    );
}

#[test]
fn unsupported_delegate_is_refused_only_if_something_needs_it() {
    for class in [
        "io.apicurio.registry.utils.converter.ExtJsonConverter",
        "io.confluent.connect.protobuf.ProtobufConverter",
    ] {
        let fixture = ConfigFixture::minimal(&[
            ("value.converter", "BinaryDataConverter"),
            ("value.converter.delegate.converter.type", class),
        ]);
        assert_one(&fixture.warnings(), "only binary columns");
        let expected = Converter::BinaryData { delegate: None };
        assert_eq!(fixture.config_ignoring_warnings().convert.value, expected);
        assert_one(
            &fixture.set("heartbeat.interval.ms=1").problems(),
            "heartbeats need it",
        );
    }
}

#[test]
fn schema_metadata_follows_the_order_and_predicates_of_the_transforms() {
    const PACKAGE: &str = "org.apache.kafka.connect.transforms";
    let [key, value] = ["Key", "Value"].map(|it| format!("{PACKAGE}.SetSchemaMetadata${it}"));
    let fixture = ConfigFixture::minimal(&[
        ("transforms", "outbox,all,move,some,key"),
        ("transforms.all.type", &value),
        ("transforms.all.schema.name", "Event"),
        ("transforms.all.schema.version", "2"),
        ("transforms.move.type", &format!("{PACKAGE}.RegexRouter")),
        ("transforms.move.regex", "a"),
        ("transforms.move.replacement", "orders"),
        ("transforms.some.type", &value),
        ("transforms.some.schema.name", "Order"),
        ("transforms.some.predicate", "p"),
        ("transforms.key.type", &key),
        ("transforms.key.schema.version", "3"),
        ("predicates", "p"),
        (
            "predicates.p.type",
            &format!("{PACKAGE}.predicates.TopicNameMatches"),
        ),
        ("predicates.p.pattern", "orders"),
    ]);
    let mut chain = TransformChain::clone(&fixture.config().transforms);
    for (topic, name) in [("a", "Order"), ("b", "Event")] {
        let text = Part::new(Schema::text(), "".into());
        let mut record = ConnectRecord::new(topic.into(), text.clone(), text);
        chain
            .apply::<TransformError>(&mut record, |_| Ok(()))
            .unwrap();

        let (key, value) = (record.key.schema.unwrap(), record.value.schema.unwrap());
        assert_eq!(
            (value.name.as_deref(), value.version),
            (Some(name), Some(2))
        );
        assert_eq!((key.name.as_deref(), key.version), (None, Some(3)));
    }
    assert_one(
        &fixture.set("transforms.key.schema.version=").problems(),
        "schema.name",
    );
}
