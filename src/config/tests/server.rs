//! Tests for Debezium Server's `application.properties`.

use super::*;

const SERVER_PROPERTIES: &str = r"debezium.sink.type=kafka
debezium.sink.kafka.producer.bootstrap.servers=broker:9092
debezium.sink.kafka.producer.key.serializer=org.apache.kafka.common.serialization.StringSerializer
debezium.sink.kafka.producer.value.serializer=org.apache.kafka.common.serialization.StringSerializer
debezium.sink.kafka.producer.max.request.size=2000000
debezium.source.connector.class=io.debezium.connector.postgresql.PostgresConnector
debezium.source.offset.storage.file.filename=data/offsets.dat
debezium.source.offset.flush.interval.ms=0
debezium.source.database.hostname=db
debezium.source.database.user=relay
debezium.source.database.password=${SECRET}
debezium.source.database.dbname=claims
debezium.source.topic.prefix=claims-db
debezium.source.plugin.name=pgoutput
debezium.source.table.include.list=public.outbox
debezium.transforms=outbox
debezium.transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
debezium.transforms.outbox.route.topic.replacement=claims.$${routedByValue}.events
debezium.format.value=simplestring
debezium.format.key=simplestring
quarkus.http.port=8099
quarkus.log.level=INFO
";

pub(super) fn server_fixture(extra: &str) -> ConfigFixture {
    ConfigFixture::new_key(
        "application.properties",
        &format!("{SERVER_PROPERTIES}{extra}"),
    )
}

#[test]
fn server_file_is_equivalent_to_connector_file() {
    let config = server_fixture("").config();
    assert_eq!(config.topic_prefix, "claims-db");
    assert_eq!(password(&config.source.password), "hunter2");
    assert_eq!(config.http.as_ref().map(|http| http.port), Some(8099));
    let topic = config.router.topic_for("claim").unwrap();
    assert_eq!(topic.as_str(), "claims.claim.events");
    let (servers, properties) = kafka_settings(&config);
    assert_eq!(servers, "broker:9092");
    assert_eq!(properties.get("message.max.bytes"), Some(&"2000000"));
    assert!(!config.null_headers);
    // The header format defaults to JSON with a schema.
    assert_eq!(config.convert.key, Converter::String);
    assert!(matches!(
        config.convert.header,
        Converter::Json { schemas: true, .. }
    ));
}

#[test]
fn specific_format_setting_overrides_general_one() {
    let config = server_fixture(
        "debezium.format.value=json\ndebezium.format.value.schemas.enable=true\ndebezium.format.schemas.enable=false\n",
    );
    // The format is specified twice, and the last value wins.
    let config = config.load().unwrap().config;
    let schemas = |converter: &Converter| match converter {
        Converter::Json { schemas, .. } => Some(*schemas),
        _ => None,
    };
    assert_eq!(schemas(&config.convert.value), Some(true));
    assert_eq!(schemas(&config.convert.header), Some(false));
    let class = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
    let config = server_fixture(&format!("debezium.format.header.class={class}\n")).config();
    assert_eq!(config.convert.header, Converter::SimpleHeader);
}

#[test]
fn findings_use_the_original_key_names() {
    let problems = server_fixture(
        "debezium.source.publication.nmae=s\ndebezium.source.database.port=x\ndebezium.sink.type=pulsar\ndebezium.format.value=protobuf\n",
    )
    .load()
    .unwrap_err()
    .to_string();
    for expected in [
        "debezium.source.publication.nmae: unknown option; did you mean debezium.source.publication.name?",
        "debezium.source.database.port: 'x' is not a valid port",
        "debezium.sink.type: \"pulsar\" is not a valid value",
        "debezium.format.value: the converter 'protobuf' is not supported",
    ] {
        assert!(problems.contains(expected), "{expected}: {problems}");
    }
}

#[test]
fn fields_omitted_by_debezium_server_are_omitted_with_warning() {
    let fixture = server_fixture(
        "debezium.transforms.outbox.table.field.event.timestamp=ts\ndebezium.transforms.outbox.table.fields.additional.placement=p:partition,type:header\n",
    );
    let loaded = fixture.load().unwrap();
    assert_eq!(loaded.config.router.timestamp_column, None);
    assert_eq!(loaded.config.router.placements.len(), 1);
    let warnings = fixture.warnings();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[0].contains("debezium.transforms.outbox.table.field.event.timestamp: this option has no effect, matching the behaviour of Debezium Server"));
}

#[test]
fn environment_overrides_the_file() {
    let fixture = server_fixture("debezium.source.driver.connectTimeout=5\n");
    let environment = Environment::from([
        ("SECRET", "s"),
        ("DEBEZIUM_SOURCE_DATABASE_HOSTNAME", "other"),
        ("DEBEZIUM_SOURCE_DRIVER_CONNECTTIMEOUT", "7"),
        ("DEBEZIUM_SOURCE_SLOT_NAME", "by_variable"),
        ("QUARKUS_HTTP_PORT", "8100"),
        ("UNRELATED_SOURCE_NAME", "x"),
    ]);
    let loaded = load_connector(&fixture.connector, None, &[], &environment).unwrap();
    let config = loaded.config.into_postgres().unwrap();
    assert!(format!("{:?}", config.source.servers).contains("other"));
    assert_eq!(config.source.connect_timeout.as_secs(), 7);
    assert_eq!(config.source.slot.as_str(), "by_variable");
    assert_eq!(config.http.as_ref().map(|http| http.port), Some(8100));

    let explanation = explain(&fixture.connector, None, &[], &environment);
    let find_by_origin = |origin: &str| {
        let mut properties = explanation.properties.iter();
        properties.find(|property| {
            property.key == "debezium.source.database.hostname" && property.origin.contains(origin)
        })
    };
    assert_eq!(
        find_by_origin("application.properties").unwrap().status,
        PropertyStatus::Overridden
    );
    let env_property = find_by_origin("DEBEZIUM_SOURCE_DATABASE_HOSTNAME").unwrap();
    assert_eq!(env_property.status, PropertyStatus::Honoured);
}

#[test]
fn every_line_is_explained_without_showing_secrets() {
    // Each of the last three lines has a secret under an unrecognised key.
    let fixture = server_fixture(
        "debezium.api.enabled=true\ndebezium.what.ever=1\nslot.name=x\nmy.word=hunter2\ndebezium.what.pwd=hunter2\ndebezium.source.offset.storage.jdbc.url=jdbc:postgresql://u:hunter2@db/x\n",
    );
    assert_eq!(
        assert_all_explained(&fixture),
        SERVER_PROPERTIES.lines().count() + 6
    );
    let settings = fixture.config_ignoring_warnings().common.settings;
    assert!(!format!("{settings:?}").contains("hunter2"), "{settings:?}");
}

#[test]
fn every_line_of_a_real_world_file_is_explained() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/real-world.properties");
    let fixture = ConfigFixture::new_key(
        "application.properties",
        &std::fs::read_to_string(path).unwrap(),
    );
    let lines = assert_all_explained(&fixture);
    assert!(lines >= 60, "{lines}");
    println!("explained lines in the real-world file: {lines}");
}

/// Asserts that every property has a status and no secret is shown. Returns the property count.
fn assert_all_explained(fixture: &ConfigFixture) -> usize {
    let secrets = ["SECRET", "KAFKA_PASSWORD", "PGPASSWORD"];
    let environment = Environment::from(secrets.map(|name| (name, "hunter2")));
    let explanation = explain(&fixture.connector, None, &[], &environment);
    let text = std::fs::read_to_string(&fixture.connector).unwrap();
    let mut count = 0;
    for (line, number) in text.lines().zip(1..) {
        // Skip blank lines, comments and continuation lines.
        if line.is_empty() || line.starts_with(['#', ' ']) {
            continue;
        }
        let origin_suffix = format!("application.properties:{number}");
        let mut entry = explanation.properties.iter();
        let entry = entry.find(|property| property.origin.ends_with(&origin_suffix));
        let entry = entry.unwrap_or_else(|| panic!("{line} is not accounted for"));
        assert!(line.starts_with(&entry.key), "{line}: {}", entry.key);
        assert_ne!(entry.status, PropertyStatus::Unknown, "{line}");
        count += 1;
    }
    let json = serde_json::to_string(&explanation).unwrap();
    assert!(!json.contains("hunter2"), "{json}");
    assert_eq!(explanation.problems, [""; 0]);
    assert!(!explanation.differences.is_empty());
    count
}

fn event_hubs_fixture(extra: &str) -> ConfigFixture {
    let sink_settings = "debezium.sink.type=eventhubs\ndebezium.sink.eventhubs.connectionstring=Endpoint=sb://claims.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=hush=\n";
    let lines = SERVER_PROPERTIES
        .lines()
        .filter(|line| !line.starts_with("debezium.sink."));
    let lines: Vec<&str> = lines.collect();
    ConfigFixture::new_key(
        "application.properties",
        &format!("{sink_settings}{}\n{extra}", lines.join("\n")),
    )
}

#[test]
fn event_hubs_sink_is_configured_from_connection_string() {
    let config = event_hubs_fixture("debezium.sink.eventhubs.hubname=claims\n").config();
    let (servers, properties) = kafka_settings(&config);
    assert_eq!(servers, "claims.servicebus.windows.net:9093");
    for (name, expected) in [
        ("security.protocol", "sasl_ssl"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "$ConnectionString"),
    ] {
        assert_eq!(properties.get(name), Some(&expected), "{name}");
    }
    assert!(properties["sasl.password"].ends_with("SharedAccessKey=hush="));
    assert!(!config.null_values && !config.null_headers);
}

#[test]
fn event_hubs_errors_omit_the_connection_string() {
    for (extra, expected) in [
        ("", "hubname: this option is required"),
        (
            "debezium.sink.eventhubs.hubname=a/b",
            "specify the event hub name",
        ),
        (
            "debezium.sink.eventhubs.hubname=a\ndebezium.sink.eventhubs.partitionid=-1",
            "specify a partition number",
        ),
        (
            "debezium.sink.eventhubs.hubname=a\ndebezium.sink.eventhubs.dynamicpartitionrouting=all",
            "use one of: default, key, partitionid",
        ),
    ] {
        let message = event_hubs_fixture(extra).load().unwrap_err().to_string();
        assert!(message.contains(expected), "{extra}: {message}");
        assert!(!message.contains("hush"), "{message}");
    }
    let kafka = server_fixture("debezium.sink.eventhubs.hubname=claims\n");
    assert_eq!(kafka.warnings().len(), 1);
}

#[test]
fn server_file_sets_log_level_and_format() {
    let log = |extra: &str| server_fixture(extra).load().unwrap().config.log;
    assert_eq!((log("").level, log("").json), ("info", None));
    let log = log("quarkus.log.level=FINE\nquarkus.log.console.json=false\n");
    assert_eq!((log.level, log.json), ("debug", Some(false)));
}
