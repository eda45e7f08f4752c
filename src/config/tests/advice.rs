//! Each test follows the advice of an error and checks that the file then loads.

use super::*;

const SERVER: &str = "debezium.sink.type=kafka
debezium.sink.kafka.producer.bootstrap.servers=b:9092
debezium.source.connector.class=PostgresConnector
debezium.source.topic.prefix=a
debezium.source.database.hostname=db
debezium.source.database.dbname=claims
debezium.source.database.user=relay
";
const TOPIC: &str = "transforms.outbox.route.topic.replacement";

fn strimzi_resource() -> String {
    let header = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnector\nspec:\n config:\n";
    header.to_owned() + &lines(|key, value| format!("  {key}: {value}"))
}

fn only_problem(fixture: &ConfigFixture) -> ConfigFinding {
    let errors = fixture.load().unwrap_err();
    assert_eq!(errors.problems().len(), 1, "{errors}");
    errors.problems()[0].clone()
}

/// Returns the `key=value` words of a piece of advice.
fn assignments(advice: &str) -> Vec<&str> {
    let words = advice.split(' ').map(|word| word.trim_end_matches(','));
    words.filter(|word| word.contains('=')).collect()
}

/// Returns the first `${…}` of a piece of advice.
fn reference(advice: &str) -> &str {
    &advice[advice.find("${").unwrap()..=advice.find('}').unwrap()]
}

#[test]
fn advice_for_debezium_server_uses_its_keys() {
    let router = "debezium.transforms.r.type=io.debezium.transforms.outbox.EventRouter\n";
    let tls =
        format!("debezium.transforms=r\n{router}debezium.source.database.sslmode=verify-ca\n");
    for extra in ["debezium.transforms=r\n", &tls] {
        let text = format!("{SERVER}{extra}");
        let problem = only_problem(&ConfigFixture::new_key("s.properties", &text));
        let fixed = text + &assignments(&problem.remedy).join("\n");
        let warnings = ConfigFixture::new_key("s.properties", &fixed).warnings();
        let is_replaced_line = |warning: &String| warning.contains("duplicate key");
        assert!(warnings.iter().all(is_replaced_line), "{warnings:?}");
    }
}

#[test]
fn file_reference_without_a_key_is_rewritten() {
    for provider in ["file", "dir"] {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("user-name");
        std::fs::write(&file, "alice\n").unwrap();
        let user = |value: &str| ConfigFixture::minimal(&[("database.user", value)]);
        let problem = only_problem(&user(&format!("${{{provider}:{}}}", file.display())));
        assert_eq!(
            user(reference(&problem.remedy)).config().source.user,
            "alice"
        );
    }
}

#[test]
fn unset_variable_in_a_topic_is_named() {
    for variable in ["${APP_STAGE}", "${STAGE}", "$STAGE"] {
        let name = variable.trim_matches(['$', '{', '}']);
        let topic = |variable: &str| {
            ConfigFixture::minimal(&[(TOPIC, &format!("{variable}.${{routedByValue}}"))])
        };
        let problem = only_problem(&topic(variable));
        assert_eq!(
            problem.what,
            format!("the environment variable {name} is not set")
        );
        let config = topic(reference(&problem.remedy))
            .variable(name, "prod")
            .config();
        assert_eq!(config.router.topic_for("a").unwrap().as_str(), "prod.a");
    }
}

#[test]
fn replacing_a_converter_is_said_to_break_consumers() {
    let protobuf = "io.confluent.connect.protobuf.ProtobufConverter";
    let problem = only_problem(&ConfigFixture::minimal(&[("value.converter", protobuf)]));
    assert!(
        problem.remedy.contains("consumers cannot read"),
        "{problem}"
    );
    assert!(!problem.to_string().contains("remove"), "{problem}");
}

#[test]
fn explain_rejects_a_table_that_prevents_startup() {
    let fixture = ConfigFixture::minimal(&[
        ("table.include.list", "public.outbox,public.orders"),
        ("transforms.outbox.predicate", "p"),
        ("predicates", "p"),
        (
            "predicates.p.type",
            "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
        ),
        ("predicates.p.pattern", ".*outbox"),
        ("provide.transaction.metadata", "true"),
    ]);
    let problems = |overrides: &[String]| {
        explain(&fixture.connector, None, overrides, &Environment::default()).problems
    };
    let [problem] = problems(&[]).try_into().unwrap();
    assert!(
        problem.contains(r#"set "outboxd.tables.ignored": "public.orders""#),
        "{problem}"
    );
    let overrides = ["outboxd.tables.ignored=public.orders".to_owned()];
    assert_eq!(problems(&overrides), [""; 0]);
}

#[test]
fn code_fence_around_a_file_is_named() {
    let yaml = strimzi_resource();
    let properties = lines(|key, value| format!("{key}={value}"));
    for (name, text) in [
        ("c.yaml", &yaml),
        ("c.md", &yaml),
        ("c.properties", &properties),
    ] {
        let fixture = ConfigFixture::new_key(name, &format!("\n```text\n{text}```\n"));
        let problem = only_problem(&fixture);
        assert!(problem.what.contains("code fence"), "{problem}");
        assert_eq!(
            ConfigFixture::new_key(name, text).config().topic_prefix,
            "claims-db"
        );
    }
    let text = format!("Apply this:\n\n```yaml\n{yaml}```\n");
    let problem = only_problem(&ConfigFixture::new_key("c.yaml", &text));
    assert!(problem.what.contains("code fence"), "{problem}");
}

#[test]
fn no_break_space_is_named_with_its_line() {
    let yaml = strimzi_resource();
    let properties = lines(|key, value| format!("{key}={value}"));
    for (name, text, from, to) in [
        ("c.yaml", &yaml, "database.user: ", "database.user:\u{a0}"),
        (
            "c.yaml",
            &yaml,
            "EventRouter\n",
            "EventRouter\n  slot.name:\u{a0}a\n",
        ),
        ("c.yaml", &yaml, "database.user: ", "database.user\u{a0}: "),
        (
            "c.yaml",
            &yaml,
            "  transforms.outbox",
            "\u{a0}\u{a0}transforms.outbox",
        ),
        (
            "c.properties",
            &properties,
            "database.user",
            "\u{a0}\u{a0}\u{a0}database.user",
        ),
    ] {
        let text = text.replace(from, to);
        let line = text
            .lines()
            .position(|line| line.contains('\u{a0}'))
            .unwrap()
            + 1;
        let problems = ConfigFixture::new_key(name, &text).problems();
        let is_cause = |it: &String| {
            it.starts_with(&format!("{name}:{line}:")) && it.contains("no-break space")
        };
        assert!(problems.iter().any(is_cause), "{to:?}: {problems:?}");
        ConfigFixture::new_key(name, &text.replace('\u{a0}', " ")).config();
    }
}

#[test]
fn quotes_in_a_properties_file_are_the_only_advice() {
    let text = lines(|key, value| format!("{key}=\"{value}\"")) + "key.converter='StringConverter'";
    let problems = ConfigFixture::new_key("c.properties", &text).problems();
    let is_cause = |problem: &String| problem.contains("the quotes are part of the value");
    assert!(problems.iter().all(is_cause), "{problems:?}");
    ConfigFixture::new_key("c.properties", &text.replace(['"', '\''], "")).config();
}

#[test]
fn destination_names_the_topics_that_records_reach() {
    let rename = [
        ("transforms", "outbox,r"),
        (
            "transforms.r.type",
            "org.apache.kafka.connect.transforms.RegexRouter",
        ),
        ("transforms.r.regex", ".*"),
        ("transforms.r.replacement", "x"),
    ];
    let hub = [
        ("outboxd.sink.type", "eventhubs"),
        ("debezium.sink.eventhubs.hubname", "orders"),
        (
            "debezium.sink.eventhubs.connectionstring",
            "Endpoint=sb://a.example/;SharedAccessKeyName=a;SharedAccessKey=b",
        ),
    ];
    for (changes, topics) in [
        (&[][..], ", topics outbox.event.${routedByValue}"),
        (&hub, ", topic orders"),
        (&[("outboxd.topic.map", "a=b")], "by outboxd.topic.map"),
        (&rename, "by RegexRouter"),
    ] {
        let destination = ConfigFixture::minimal(changes)
            .config_ignoring_warnings()
            .destination();
        assert!(destination.ends_with(topics), "{destination}");
    }
}
