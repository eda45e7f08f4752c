//! Tests for the precedence of worker, connector and command-line settings.

use super::*;

#[test]
fn connector_converter_does_not_inherit_worker_settings() {
    const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
    let worker = format!(
        "key.converter={JSON}\nkey.converter.schemas.enable=false\nvalue.converter={JSON}\nvalue.converter.schemas.enable=false\n"
    );
    let convert = ConfigFixture::minimal(&[])
        .worker(&worker)
        .config()
        .common
        .convert;
    let json = |schemas| Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    };
    let (without_schema, with_schema) = (json(false), json(true));
    assert_eq!(
        (&convert.key, &convert.value),
        (&without_schema, &without_schema)
    );
    assert_eq!(convert.header, Converter::SimpleHeader);
    let convert = ConfigFixture::minimal(&[("key.converter", JSON)])
        .worker(&worker)
        .config()
        .common
        .convert;
    assert_eq!(
        (&convert.key, &convert.value),
        (&with_schema, &without_schema)
    );
    let fixture = ConfigFixture::minimal(&[("header.converter", JSON)]).worker(&worker);
    assert_eq!(fixture.config().convert.header, with_schema);
    assert!(fixture.config().converters().contains(JSON));
    let override_fixture = ConfigFixture::minimal(&[])
        .worker(&worker)
        .set("value.converter.schemas.enable=true");
    assert_eq!(override_fixture.config().convert.value, with_schema);
    let connector =
        ConfigFixture::minimal(&[("value.converter.schemas.enable", "true")]).worker(&worker);
    assert_eq!(
        connector.load().unwrap().config.convert.value,
        without_schema
    );
    assert_eq!(connector.warnings().len(), 1);
}

#[test]
fn client_settings_come_from_worker_connector_and_command_line() {
    let worker = "bootstrap.servers=w:1\nsecurity.protocol=ssl\nssl.ca.location=/ca.pem\nproducer.linger.ms=5\n\
                  producer.security.protocol=sasl_ssl\nsasl.password= p \nsasl.mechanism=PLAIN\nproducer.compression.type=zstd \n";
    let connector = [
        ("producer.override.linger.ms", "7"),
        ("producer.override.acks", "all"),
    ];
    let config = ConfigFixture::minimal(&connector).worker(worker).config();
    let expected = [
        ("compression.type", "zstd"),
        ("linger.ms", "7"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.password", "p "),
        ("security.protocol", "sasl_ssl"),
        ("ssl.ca.location", "/ca.pem"),
    ];
    assert_eq!(kafka_settings(&config), ("w:1", BTreeMap::from(expected)));
    let fixture = ConfigFixture::minimal(&connector)
        .worker(worker)
        .set("bootstrap.servers=s:1,t:2")
        .set("security.protocol=plaintext");
    let config = fixture.config();
    let (servers, properties) = kafka_settings(&config);
    assert_eq!(
        (servers, properties["security.protocol"]),
        ("s:1,t:2", "plaintext")
    );
    for (kind, expected_sink) in [("stdout", "Stdout"), ("null", "Null")] {
        let config = ConfigFixture::minimal(&[("outboxd.sink.type", kind)]).config();
        assert_eq!(format!("{:?}", config.sink), expected_sink);
    }
}

#[test]
fn topic_creation_uses_first_matching_group_or_default() {
    let connector = [
        ("topic.creation.groups", "audit,rest"),
        ("topic.creation.default.partitions", "-1"),
        ("topic.creation.default.replication.factor", "3"),
        ("topic.creation.default.cleanup.policy", "delete"),
        ("topic.creation.audit.include", "audit[.].*,log[.].*"),
        ("topic.creation.audit.exclude", "log[.]x"),
        ("topic.creation.audit.partitions", "7"),
        ("topic.creation.rest.include", "r.*"),
        ("topic.creation.rest.replication.factor", "1"),
    ];
    let config = ConfigFixture::minimal(&connector).config();
    let kafka: &KafkaOptions = sink_options(&config);
    let topic_creation = kafka.creation.as_ref().unwrap();
    for (topic, partitions, replication_factor) in [
        ("audit.a", 7, 3),
        ("log.a", 7, 3),
        ("log.x", -1, 3),
        ("rx", -1, 1),
        ("AUDIT.a", -1, 3),
    ] {
        let settings = topic_creation.settings(topic);
        assert_eq!(
            (settings.partitions, settings.replication_factor),
            (partitions, replication_factor),
            "{topic}"
        );
    }
    let cleanup = ("cleanup.policy".to_owned(), "delete".to_owned());
    assert_eq!(topic_creation.default.config, [cleanup]);

    let disabled_fixture =
        ConfigFixture::minimal(&connector).worker("topic.creation.enable=false\n");
    let config = disabled_fixture.config();
    let kafka: &KafkaOptions = sink_options(&config);
    assert!(kafka.creation.is_none());
}

#[test]
fn invalid_topic_creation_settings_are_reported() {
    for (key, value, expected) in [
        (
            "topic.creation.groups",
            "audit",
            "topic.creation.audit.include: this option is required",
        ),
        (
            "topic.creation.default.partitions",
            "0",
            "specify a positive integer",
        ),
        (
            "topic.creation.default.replication.factor",
            "",
            "topic.creation.default.replication.factor: this option is required",
        ),
    ] {
        let mut connector = vec![
            ("topic.creation.default.partitions", "1"),
            ("topic.creation.default.replication.factor", "1"),
        ];
        connector.push((key, value));
        let message = ConfigFixture::minimal(&connector)
            .load()
            .unwrap_err()
            .to_string();
        assert!(message.contains(expected), "{key}: {message}");
    }
    let unknown_group = ConfigFixture::minimal(&[
        ("topic.creation.default.partitions", "1"),
        ("topic.creation.default.replication.factor", "1"),
        ("topic.creation.other.partitions", "1"),
    ]);
    assert_eq!(unknown_group.warnings().len(), 1);
}
