//! Checks that the YAML and env samples in `tests/data/config/forms/` match their plain
//! equivalents.

use super::*;

const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";

/// The settings common to all samples, in Kafka Connect's format.
const ORDERS: [(&str, &str); 12] = [
    (
        "connector.class",
        "io.debezium.connector.postgresql.PostgresConnector",
    ),
    ("database.dbname", "orders"),
    ("database.hostname", "orders-db"),
    ("database.password", "[hidden]"),
    ("database.user", "debezium"),
    ("name", "orders-outbox"),
    ("plugin.name", "pgoutput"),
    ("slot.name", "orders_outbox"),
    ("table.include.list", "public.outbox"),
    ("topic.prefix", "orders"),
    ("transforms", "outbox"),
    (
        "transforms.outbox.type",
        "io.debezium.transforms.outbox.EventRouter",
    ),
];

/// The settings that the Debezium Server samples add or omit.
const SERVER_SETTINGS: [(&str, &str); 8] = [
    ("key.converter", STRING),
    ("name", ""),
    ("outboxd.sink.type", "kafka"),
    ("producer.override.bootstrap.servers", "localhost:9092"),
    (
        "producer.override.key.serializer",
        "org.apache.kafka.common.serialization.StringSerializer",
    ),
    (
        "producer.override.value.serializer",
        "org.apache.kafka.common.serialization.StringSerializer",
    ),
    ("value.converter", STRING),
    (
        "header.converter",
        "org.apache.kafka.connect.json.JsonConverter",
    ),
];

fn sample_path(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/forms");
    dir.join(name)
}

fn load_sample(name: &str) -> LoadedConnector {
    let loaded = load_connector(&sample_path(name), None, &[], &Environment::default());
    loaded.unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Returns [`ORDERS`] with changes. An empty value removes a key.
fn expected_settings(changes: &[&[(&str, &str)]]) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::from(ORDERS);
    for (key, value) in changes.iter().copied().flatten() {
        match *value {
            "" => settings.remove(key),
            value => settings.insert(key, value),
        };
    }
    let to_owned_pair = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    settings.into_iter().map(to_owned_pair).collect()
}

#[test]
fn yaml_connector_is_equivalent_to_json() {
    let converters = [("key.converter", STRING), ("value.converter", STRING)];
    let single_task = ("tasks.max", "1");
    let port = ("database.port", "5432");
    let cases: [(&str, &[(&str, &str)]); 2] = [
        (
            "strimzi-connector.yaml",
            &[
                single_task,
                port,
                ("tombstones.on.delete", "false"),
                ("max.batch.size", "2048"),
                (
                    "transforms.outbox.table.fields.additional.placement",
                    "type:header:eventType",
                ),
            ],
        ),
        ("configmap-with-json.yaml", &[]),
    ];
    for (name, extra) in cases {
        let settings = load_sample(name).config.settings.clone();
        assert_eq!(settings, expected_settings(&[&converters, extra]), "{name}");
    }
}

#[test]
fn yaml_debezium_server_is_equivalent_to_properties() {
    let port = ("database.port", "5432");
    let quarkus = ("quarkus.log.level", "INFO");
    let cases: [(&str, &[(&str, &str)]); 5] = [
        ("debezium-server-application.yaml", &[port, quarkus]),
        ("configmap-with-properties.yaml", &[]),
        ("kubernetes-deployment.yaml", &[]),
        (
            "compose-debezium-server.yaml",
            &[
                port,
                (
                    "transforms.outbox.route.topic.replacement",
                    "orders.${routedByValue}.events",
                ),
            ],
        ),
        (
            "debezium-operator.yaml",
            &[
                port,
                quarkus,
                ("table.include.list", r"public\.outbox"),
                (
                    "offset.storage",
                    "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
                ),
                ("transforms", "t0"),
                ("transforms.outbox.type", ""),
                (
                    "transforms.t0.type",
                    "io.debezium.transforms.outbox.EventRouter",
                ),
                (
                    "transforms.t0.table.fields.additional.placement",
                    "type:header:eventType",
                ),
            ],
        ),
    ];
    for (name, extra) in cases {
        let settings = load_sample(name).config.settings.clone();
        assert_eq!(
            settings,
            expected_settings(&[&SERVER_SETTINGS, extra]),
            "{name}"
        );
    }
}

#[test]
fn debezium_server_loads_from_environment_only() {
    let environment = Environment::default();
    let environment = environment.with_file(&sample_path("variables-alone.only.env"));
    let loaded = load_connector(Path::new(""), None, &[], &environment.unwrap()).unwrap();
    assert_eq!(loaded.warnings, []);
    let extra = [
        ("name", "debezium-server"),
        ("transforms.outbox.table.field.event.key", "aggregateid"),
        (
            "transforms.outbox.table.fields.additional.placement",
            "type:header:eventType",
        ),
    ];
    let settings = loaded.config.settings.clone();
    assert_eq!(settings, expected_settings(&[&SERVER_SETTINGS, &extra]));
}

#[test]
fn worker_settings_are_read_from_strimzi_and_compose() {
    let json = |schemas| Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    };
    let embedded_worker = load_sample("strimzi-with-its-worker.yaml");
    let compose = sample_path("worker-in-compose.json.worker.yaml");
    let connector = sample_path("worker-in-compose.json");
    let separate_worker =
        load_connector(&connector, Some(&compose), &[], &Environment::default()).unwrap();
    for (loaded, brokers) in [
        (embedded_worker, "orders-kafka-bootstrap:9092"),
        (separate_worker, "kafka:9092"),
    ] {
        assert_eq!(loaded.warnings, [], "{brokers}");
        let convert = &loaded.config.convert;
        assert_eq!(convert.value, json(false));
        assert!(loaded.config.converters().contains("StringConverter"));
        let (servers, properties) = kafka_settings(&loaded.config);
        assert_eq!((servers, properties["linger.ms"]), (brokers, "5"));
    }
}

#[test]
fn non_connector_yaml_is_rejected_with_a_description() {
    for (name, line, fragment) in [
        (
            "helm-template.yaml",
            ":4",
            "helm template RELEASE CHART | outboxd run -",
        ),
        (
            "no-connector.yaml",
            "",
            "found only YAML with the keys global, scrape_configs",
        ),
    ] {
        let error =
            load_connector(&sample_path(name), None, &[], &Environment::default()).unwrap_err();
        let [problem] = error.problems() else {
            panic!("{error}")
        };
        assert!(problem.to_string().contains(fragment), "{problem}");
        assert!(
            problem
                .origin
                .to_string()
                .ends_with(&format!("{name}{line}"))
        );
    }
}

#[test]
fn explain_reports_line_numbers_of_the_original_file() {
    for (name, key, line) in [
        ("strimzi-connector.yaml", "slot.name", 20),
        ("strimzi-connector.yaml", "connector.class", 8),
        (
            "compose-debezium-server.yaml",
            "debezium.source.slot.name",
            30,
        ),
        (
            "compose-debezium-server.yaml",
            "debezium.transforms.outbox.type",
            3,
        ),
        ("configmap-with-json.yaml", "slot.name", 16),
    ] {
        let explanation = explain(&sample_path(name), None, &[], &Environment::default());
        let property = explanation
            .properties
            .iter()
            .find(|candidate| candidate.key == key);
        let origin = &property.unwrap_or_else(|| panic!("{key}")).origin;
        assert!(
            origin.ends_with(&format!("{name}:{line}")),
            "{key}: {origin}"
        );
    }
}

#[test]
fn missing_worker_causes_converter_and_broker_warnings() {
    let collect_warnings = |fixture: &ConfigFixture| {
        fixture.format_findings(&fixture.load_with_all_warnings().unwrap().warnings)
    };
    let without_worker = collect_warnings(&ConfigFixture::minimal(&[]));
    let [brokers, converters] = without_worker.as_slice() else {
        panic!("{without_worker:?}")
    };
    assert!(
        brokers.starts_with("c.json: bootstrap.servers: "),
        "{brokers}"
    );
    for fragment in ["localhost:9092", "--worker FILE"] {
        assert!(brokers.contains(fragment), "{brokers}");
    }
    for fragment in [
        "key.converter and value.converter",
        "as plain text",
        "--worker FILE",
    ] {
        assert!(converters.contains(fragment), "{converters}");
    }
    let partial_settings = [
        ("key.converter", STRING),
        ("bootstrap.servers", "kafka:9092"),
    ];
    let [value] = collect_warnings(&ConfigFixture::minimal(&partial_settings))
        .try_into()
        .unwrap();
    assert!(value.starts_with("c.json: value.converter: "), "{value}");
    let worker = format!("key.converter={STRING}\nvalue.converter={STRING}\nbootstrap.servers=k:1");
    assert_eq!(
        collect_warnings(&ConfigFixture::minimal(&[]).worker(&worker)),
        [""; 0]
    );
}

#[test]
fn worker_variables_apply_only_without_a_worker_file() {
    let fixture = ConfigFixture::minimal(&[])
        .variable("CONNECT_KEY_CONVERTER", STRING)
        .variable("CONNECT_VALUE_CONVERTER", STRING)
        .variable("CONNECT_PRODUCER_LINGER_MS", "7")
        .variable("BOOTSTRAP_SERVERS", "by-variable:9092");
    let loaded = fixture.load_with_all_warnings().unwrap();
    assert_eq!(loaded.warnings, []);
    let (servers, properties) = kafka_settings(&loaded.config);
    assert_eq!(
        (servers, properties["linger.ms"]),
        ("by-variable:9092", "7")
    );
    let worker = format!("key.converter={STRING}\nvalue.converter={STRING}\nbootstrap.servers=k:1");
    let fixture = fixture.worker(&worker);
    let config = fixture.config();
    let (servers, properties) = kafka_settings(&config);
    assert_eq!((servers, properties.get("linger.ms")), ("k:1", None));
}

#[test]
fn bootstrap_servers_variable_is_a_fallback() {
    let with_variable =
        |fixture: ConfigFixture| fixture.variable("BOOTSTRAP_SERVERS", "by-variable:9092");
    let servers = |fixture: ConfigFixture| {
        kafka_settings(&with_variable(fixture).config())
            .0
            .to_owned()
    };
    assert_eq!(servers(ConfigFixture::minimal(&[])), "by-variable:9092");
    let explicit_brokers = [("producer.override.bootstrap.servers", "own:9092")];
    assert_eq!(
        servers(ConfigFixture::minimal(&explicit_brokers)),
        "own:9092"
    );
    let override_fixture = ConfigFixture::minimal(&[]).set("bootstrap.servers=set:9092");
    assert_eq!(servers(override_fixture), "set:9092");
    let fixture = with_variable(ConfigFixture::minimal(&[]));
    let environment: Environment = fixture.variables.iter().cloned().collect();
    let explanation = explain(&fixture.connector, None, &[], &environment);
    let mut properties = explanation.properties.iter();
    let brokers = properties
        .find(|candidate| candidate.key == "bootstrap.servers")
        .unwrap();
    assert_eq!(brokers.origin, "BOOTSTRAP_SERVERS");
}
