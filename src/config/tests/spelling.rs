//! Pastes advice into a file of each format, and checks that it takes effect.

use super::*;
use crate::spelling::Spelling;

const ROUTER: &str = "io.debezium.transforms.outbox.EventRouter";
const SOURCE: [(&str, &str); 5] = [
    ("connector.class", "PostgresConnector"),
    ("topic.prefix", "a"),
    ("database.hostname", "db"),
    ("database.dbname", "claims"),
    ("database.user", "relay"),
];

fn connect(line: impl Fn(&str, &str) -> String) -> String {
    let router = [("transforms", "r"), ("transforms.r.type", ROUTER)];
    let settings = SOURCE.iter().chain(&router);
    settings.map(|(key, value)| line(key, value)).collect()
}

fn server(line: impl Fn(&str, &str) -> String) -> String {
    let source = SOURCE.map(|(key, value)| line(&format!("debezium.source.{key}"), value));
    let others = [
        ("debezium.sink.type", "kafka"),
        ("debezium.sink.kafka.producer.bootstrap.servers", "b:9092"),
        ("debezium.transforms", "r"),
        ("debezium.transforms.r.type", ROUTER),
    ];
    source.concat() + &others.map(|(key, value)| line(key, value)).concat()
}

fn property(key: &str, value: &str) -> String {
    format!("{key}={value}\n")
}

fn variable(key: &str, value: &str) -> String {
    property(&key.to_uppercase().replace('.', "_"), value)
}

/// Returns a file of each format. A line goes in place of `<>`, or of `<PLACE>` if it has one.
fn files() -> Vec<(&'static str, String)> {
    let json = connect(|key, value| format!(",\n{key:?}: {value:?}"));
    let yaml = connect(|key, value| format!("    {key}: {value}\n"));
    let source = SOURCE.map(|(key, value)| format!("      {key}: {value}\n"));
    let listed = server(|key, value| format!("      - {}", variable(key, value)));
    vec![
        ("c.properties", connect(property) + "<>"),
        ("c.json", format!("{{\"config\": {{<>{json}}}}}")),
        (
            "strimzi.yaml",
            format!(
                "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnector\nspec:\n  config:\n{yaml}    <>"
            ),
        ),
        ("application.properties", server(property) + "<>"),
        ("server.env", server(variable) + "<>"),
        (
            "compose.yaml",
            format!("services:\n  a:\n    image: a\n    environment:\n{listed}      - <>"),
        ),
        (
            "application.yaml",
            format!(
                "debezium:\n  sink: {{type: stdout}}\n  transforms: {{~: r, r: {{type: {ROUTER}}}}}\n  \
                 source:\n    connector: {{class: PostgresConnector}}\n    topic: {{prefix: a}}\n    \
                 database: {{hostname: db, dbname: claims, user: relay}}\n<>"
            )
            .replace("stdout", "kafka, kafka: {producer: {bootstrap: {servers: \"b:9092\"}}}"),
        ),
        (
            "operator.yaml",
            format!(
                "apiVersion: debezium.io/v1alpha1\nkind: DebeziumServer\nspec:\n  source:\n    config:\n{}      \
                 <spec.source.config>\n  sink:\n    type: kafka\n    config:\n      \
                 producer.bootstrap.servers: b:9092\n      <spec.sink.config>\n  format:\n    value:\n      \
                 config:\n        <spec.format.value.config>\n  transforms:\n    - type: {ROUTER}\n      \
                 config:\n        <spec.transforms[0].config>\n",
                source.concat()
            ),
        ),
    ]
}

/// Puts a line at its marker, and removes the other markers.
fn paste(file: &str, marker: &str, line: &str) -> String {
    assert!(file.contains(&format!("<{marker}>")), "{marker}");
    let file = file.replace(&format!("<{marker}>"), line);
    let lines = file.lines().filter(|line| !line.contains("<spec."));
    lines.map(|line| format!("{line}\n")).collect()
}

fn load(fixture: &ConfigFixture) -> LoadedConnector {
    let (worker, environment) = (fixture.worker.as_deref(), Environment::default());
    let loaded = load_connector(&fixture.connector, worker, &fixture.overrides, &environment);
    loaded.unwrap_or_else(|errors| panic!("{errors}"))
}

fn spelling(name: &str, file: &str) -> Spelling {
    let file = match name {
        "c.json" => paste(file, "", r#""name": "a""#),
        "compose.yaml" => paste(file, "", "A=b"),
        "operator.yaml" => paste(file, "spec.source.config", ""),
        _ => paste(file, "", ""),
    };
    let loaded = load(&ConfigFixture::new_key(name, &file));
    loaded.config.spelling.clone()
}

#[test]
fn advised_line_takes_effect_in_every_format() {
    type Effect = fn(&Connector) -> bool;
    let cases: [(&str, Effect); 6] = [
        ("slot.name=s", |it| it.settings["slot.name"] == "s"),
        ("table.field.event.key=k", |it| it.router.key_column == "k"),
        ("transforms.outbox.route.by.field=f", |it| {
            it.router.route_column == "f"
        }),
        ("max.request.size=4000000", |it| {
            format!("{:?}", it.sink).contains("message.max.bytes")
        }),
        ("value.converter.schemas.enable=false", |it| {
            // Kafka Connect ignores it without the converter's class.
            it.null_headers || it.settings["value.converter.schemas.enable"] == "false"
        }),
        ("outboxd.poison.policy=dead-letter", |it| {
            it.poison != PoisonPolicy::Stop
        }),
    ];
    for (name, file) in files() {
        let spelling = spelling(name, &file);
        for (assignment, has_effect) in cases {
            let advice = spelling.apply(&format!("set `{assignment}`"));
            assert_eq!(spelling.apply(&advice), advice);
            let (line, place) = advice["set `".len()..].split_once('`').unwrap();
            let marker = place.trim_start_matches(" (in ").trim_end_matches(')');
            let loaded = load(&ConfigFixture::new_key(name, &paste(&file, marker, line)));
            assert!(has_effect(&loaded.config), "{name}: {advice}");
        }
    }
}

#[test]
fn pasted_fix_removes_a_configuration_error() {
    for (name, file) in files().into_iter().filter(|it| it.0 != "operator.yaml") {
        let spelling = spelling(name, &file);
        let line = spelling.apply("`database.sslmode=verify-ca`");
        let line = line.trim_matches('`');
        let fixture = ConfigFixture::new_key(name, &paste(&file, "", line));
        let problems = fixture.problems().concat();
        let fix = spelling.apply("set database.sslmode=verify-full");
        assert!(problems.contains(&fix), "{name}: {problems}");
        let fixed = paste(&file, "", &fix["set ".len()..]);
        load(&ConfigFixture::new_key(name, &fixed));
    }
}

#[test]
fn option_with_a_wrong_prefix_gets_the_right_one() {
    let (connect, server) = (connect(property), server(property));
    let producer = "debezium.sink.kafka.producer";
    let router = "debezium.transforms.r.route.by.field";
    for (file, key, expected) in [
        (
            &connect,
            "max.request.size",
            "producer.override.max.request.size",
        ),
        (
            &connect,
            "message.max.bytes",
            "producer.override.message.max.bytes",
        ),
        (
            &connect,
            "producer.linger.ms",
            "producer.override.linger.ms",
        ),
        (
            &connect,
            "request.timeout.ms",
            "producer.override.request.timeout.ms",
        ),
        (&connect, "acks", "producer.override.acks"),
        (&connect, "route.by.field", "transforms.r.route.by.field"),
        (&server, "slot.name", "debezium.source.slot.name"),
        (&server, "debezium.slot.name", "debezium.source.slot.name"),
        (
            &server,
            "debezium.outboxd.poison.topic",
            "outboxd.poison.topic",
        ),
        (&server, "route.by.field", router),
        (&server, "transforms.r.route.by.field", router),
        (&server, "transforms.outbox.route.by.field", router),
        (&server, "linger.ms", &format!("{producer}.linger.ms")),
        (
            &server,
            "producer.override.linger.ms",
            &format!("{producer}.linger.ms"),
        ),
        (
            &server,
            "debezium.source.linger.ms",
            &format!("{producer}.linger.ms"),
        ),
        (
            &server,
            "debezium.sink.kafka.linger.ms",
            &format!("{producer}.linger.ms"),
        ),
    ] {
        let warnings = |key: &str| {
            let file = format!("{file}{key}=50000");
            let warnings = load(&ConfigFixture::new_key("c.properties", &file)).warnings;
            Vec::from_iter(
                warnings
                    .into_iter()
                    .filter(|it| it.key == key)
                    .map(|it| it.remedy),
            )
        };
        assert_eq!(warnings(key), [format!("use {expected}")], "{key}");
        assert!(warnings(expected).iter().all(|it| !it.starts_with("use ")));
    }
    let file = server + "slot.name=a\ndebezium.source.slot.name=${slot.name}_b";
    assert_eq!(
        load(&ConfigFixture::new_key("c.properties", &file)).warnings,
        []
    );
}

#[test]
fn producer_option_in_an_argument_gets_its_prefix() {
    for file in [connect(property), server(property)] {
        for name in ["message.max.bytes", "max.request.size", "linger.ms", "acks"] {
            let set = |key: &str| {
                ConfigFixture::new_key("c.properties", &file).set(&format!("{key}=5000"))
            };
            let problems = set(name).problems().concat();
            let (_, key) = problems.split_once("use --set ").expect(&problems);
            load(&set(key));
        }
    }
}

#[test]
fn advice_names_the_setting_that_takes_precedence() {
    let mut fixture = ConfigFixture::new_key("c.properties", &connect(property))
        .set("slot.name=a")
        .set("table.include.list=topic.prefix");
    let worker = fixture.dir.path().join("w.properties");
    std::fs::write(&worker, "producer.message.max.bytes=1000").unwrap();
    fixture.worker = Some(worker.clone());
    let spelling = load(&fixture).config.spelling.clone();
    assert_eq!(
        spelling.apply("set max.request.size=2000 and slot.name=b"),
        format!(
            "set producer.message.max.bytes=2000 (in {}:1) and slot.name=b (with --set)",
            worker.display()
        )
    );
}

#[test]
fn names_of_tables_and_files_are_not_respelt() {
    let file = server(property) + "debezium.source.table.include.list=database.user";
    let loaded = load(&ConfigFixture::new_key("c.properties", &file));
    let text = "database.user, notification.outbox, public.outbox, application.properties";
    assert_eq!(loaded.config.spelling.apply(text), text);
}

#[test]
fn own_option_needs_a_prefix_only_as_a_variable() {
    let advice = |name, file: String| {
        let loaded = load(&ConfigFixture::new_key(name, &file));
        loaded
            .config
            .spelling
            .apply("outboxd.poison.policy and security.protocol")
    };
    assert_eq!(
        advice("c.properties", server(property)),
        "outboxd.poison.policy and debezium.sink.kafka.producer.security.protocol"
    );
    assert_eq!(
        advice("c.env", server(variable)),
        "DEBEZIUM_SOURCE_OUTBOXD_POISON_POLICY and DEBEZIUM_SINK_KAFKA_PRODUCER_SECURITY_PROTOCOL"
    );
}

#[test]
fn variable_in_a_message_template_may_be_a_column() {
    for file in [connect(property), server(property)] {
        let file = file + "outboxd.message.topic=billing.${event_name}";
        let problems = ConfigFixture::new_key("c.properties", &file).problems();
        assert!(
            problems.concat().contains("write {event_name}"),
            "{problems:?}"
        );
    }
}
