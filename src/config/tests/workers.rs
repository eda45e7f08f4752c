//! Tests for finding the Connect worker in a Compose file or in Kubernetes resources.

use super::*;

const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";
const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";

/// A worker in Debezium's image, with string keys.
const CONNECT: &str = "
  connect:
    image: debezium/connect:3.0
    environment:
      BOOTSTRAP_SERVERS: kafka:9092
      CONFIG_STORAGE_TOPIC: configs
      KEY_CONVERTER: STRING_CLASS
";
/// A worker file with string keys and schemaless JSON values.
const PROPERTIES: &str = "bootstrap.servers=kafka:9092
key.converter=STRING_CLASS
value.converter=JSON_CLASS
value.converter.schemas.enable=false
";
/// The same settings as variables of Debezium's image.
const VARIABLES: &str = "BOOTSTRAP_SERVERS=kafka:9092
KEY_CONVERTER=STRING_CLASS
CONNECT_VALUE_CONVERTER_SCHEMAS_ENABLE=false
";

/// Pairs of a path and the file's content.
type Files<'a> = &'a [(&'a str, &'a str)];

/// Returns a connector without converters, whose worker is the first of the files.
fn with_files(files: Files<'_>) -> ConfigFixture {
    let mut fixture = ConfigFixture::minimal(&[]);
    for (name, text) in files {
        let path = fixture.dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let text = text.replace("STRING_CLASS", STRING);
        std::fs::write(&path, text.replace("JSON_CLASS", JSON)).unwrap();
        fixture.worker.get_or_insert(path);
    }
    fixture
}

fn compose(services: &str, files: Files<'_>) -> ConfigFixture {
    let text = format!("services:{services}");
    with_files(&[&[("compose.yml", text.as_str())], files].concat())
}

fn select(mut fixture: ConfigFixture, name: &str) -> ConfigFixture {
    let path = fixture.worker.take().unwrap();
    fixture.worker = Some(format!("{}#{name}", path.display()).into());
    fixture
}

/// Returns the brokers, the key's format and the value's format.
fn summarise(fixture: &ConfigFixture) -> String {
    let config = fixture.config_ignoring_warnings();
    let format = |converter: &Converter| match converter {
        Converter::Json { schemas: true, .. } => "schema",
        Converter::Json { .. } => "json",
        Converter::Plain => "plain",
        other if other.to_string().contains("StringConverter") => "string",
        _ => "other",
    };
    let (key, value) = (format(&config.convert.key), format(&config.convert.value));
    format!("{} {key} {value}", kafka_settings(&config).0)
}

fn worker_name(fixture: &ConfigFixture) -> String {
    let environment = fixture.variables.iter().cloned().collect();
    let worker = fixture.worker.as_deref();
    let explanation = explain(&fixture.connector, worker, &[], &environment);
    let directory = format!("{}/", fixture.dir.path().display());
    explanation.worker.unwrap().replace(&directory, "")
}

#[test]
fn other_services_do_not_change_the_worker() {
    for other in [
        "ui: {image: debezium/debezium-ui, environment: {KAFKA_CONNECT_URIS: 'http://connect'}}",
        "db: {image: debezium/postgres, environment: [POSTGRES_USER=u]}",
        "app: {image: shop, environment: {BOOTSTRAP_SERVERS: 'other:1', GROUP_ID: shop}}",
        "app: {image: shop, environment: {CONNECT_TIMEOUT: 5, DEBEZIUM_URL: x}}",
        "app: {image: shop, env_file: absent.env, environment: {A: '${REQUIRED:?}'}}",
        "init: {image: debezium/connect, entrypoint: [curl, connect]}",
        "init: {image: curlimages/curl, environment: {KEY_CONVERTER: x}}",
    ] {
        let fixture = compose(&format!("{CONNECT}  {other}\n"), &[]);
        assert_eq!(summarise(&fixture), "kafka:9092 string schema", "{other}");
        assert_eq!(fixture.warnings(), [""; 0], "{other}");
        assert_eq!(worker_name(&fixture), "service connect (compose.yml:2)");
    }
}

#[test]
fn settings_are_found_wherever_compose_puts_them() {
    let indent = |text: &str, prefix: &str| -> String {
        text.lines().map(|it| format!("{prefix}{it}\n")).collect()
    };
    let list = format!("    environment:\n{}", indent(VARIABLES, "      - "));
    let debezium = "\n  w:\n    image: quay.io/debezium/connect:${VERSION}\n";
    let base = format!("services:{debezium}{list}");
    let prefixed = "
    environment:
      CONNECT_BOOTSTRAP_SERVERS: kafka:9092
      CONNECT_KEY_CONVERTER: STRING_CLASS
      CONNECT_VALUE_CONVERTER: JSON_CLASS
      CONNECT_VALUE_CONVERTER_SCHEMAS_ENABLE: false
";
    let kafka = "\n  w:\n    image: apache/kafka\n";
    let cases: [(String, Files<'_>); 15] = [
        (
            format!("{debezium}{list}      - DEBEZIUM_VERSION=3\n      - VALUE_CONVERTER=\n"),
            &[],
        ),
        (
            format!("{debezium}    env_file: w.env\n"),
            &[("w.env", VARIABLES)],
        ),
        (
            format!("\n  w:\n    image: confluentinc/cp-kafka-connect{prefixed}"),
            &[],
        ),
        (
            format!("\n  w:\n    image: acme/connect-with-debezium{prefixed}"),
            &[],
        ),
        (
            format!("\n  w:\n    build: image\n{list}      - CONNECT_KEY_CONVERTER=ignored\n"),
            &[(
                "image/Dockerfile",
                "FROM a/b AS jars\nFROM debezium/connect:${V}\n",
            )],
        ),
        (
            "\n  w:\n    extends: {file: common/base.yml, service: b}\n".to_owned(),
            &[
                (
                    "common/base.yml",
                    "services:\n  a: {image: debezium/connect, env_file: [w.env]}\n  b: {extends: a}\n",
                ),
                ("common/w.env", VARIABLES),
            ],
        ),
        (
            format!("{debezium}    environment: {{KEY_CONVERTER: JSON_CLASS}}\n"),
            &[("compose.override.yml", &base)],
        ),
        (
            "\n  db: {image: postgres}\ninclude: [kafka/c.yml]\n".to_owned(),
            &[("kafka/c.yml", &base)],
        ),
        (
            format!(
                "{kafka}    command: bin/connect-distributed.sh /c/w.properties\n    volumes: ['./conf:/c:ro']\n"
            ),
            &[("conf/w.properties", PROPERTIES)],
        ),
        (
            format!(
                "{debezium}    environment: [KEY_CONVERTER=ignored]\n    command: [sh, -c, 'connect-standalone /w /c']\n    volumes: [{{type: bind, source: p, target: /w}}]\n"
            ),
            &[("p", PROPERTIES)],
        ),
        (
            format!("{kafka}    entrypoint: /s/run.sh\n    volumes: ['${{PWD}}/s:/s']\n"),
            &[
                ("s/run.sh", "exec connect-distributed.sh \\\n /s/w\n"),
                ("s/w", PROPERTIES),
            ],
        ),
        (
            format!(
                "{kafka}    command: connect-distributed.sh /w\n    configs: [w]\nconfigs:\n  w:\n    content: |\n{}",
                indent(PROPERTIES, "      ")
            ),
            &[],
        ),
        (
            format!("{CONNECT}    volumes: ['./p:/kafka/config/connect-distributed.properties']\n"),
            &[(
                "p",
                "value.converter=ignored\nvalue.converter.schemas.enable=false\n",
            )],
        ),
        (
            format!("{debezium}{list}    volumes: ['./conf:/kafka/config']\n"),
            &[("conf/log4j.properties", "")],
        ),
        (
            format!(
                "\n  w:\n    image: debezium/strimzi-connect\n    environment:\n      KAFKA_CONNECT_BOOTSTRAP_SERVERS: kafka:9092\n      KAFKA_CONNECT_CONFIGURATION: |\n{}",
                indent(&PROPERTIES.replace("bootstrap", "#"), "        ")
            ),
            &[],
        ),
    ];
    for (services, files) in cases {
        let fixture = compose(&services, files);
        assert_eq!(summarise(&fixture), "kafka:9092 string json", "{services}");
    }
}

#[test]
fn workers_that_disagree_must_be_selected() {
    let second = CONNECT.replace("  connect:", "  sinks:");
    let second = second.replace("STRING_CLASS", "JSON_CLASS") + "    profiles: [sinks]\n";
    let both = || compose(&format!("{CONNECT}{second}"), &[]);
    let [problem] = both().problems().try_into().unwrap();
    for fragment in ["key.converter", "(connect, sinks)", "compose.yml#connect"] {
        assert!(problem.contains(fragment), "{problem}");
    }
    assert_eq!(
        summarise(&select(both(), "connect")),
        "kafka:9092 string schema"
    );
    assert_eq!(
        summarise(&select(both(), "sinks")),
        "kafka:9092 schema schema"
    );
    let without_profile = both().variable("COMPOSE_PROFILES", "tools");
    assert_eq!(summarise(&without_profile), "kafka:9092 string schema");
    let [problem] = select(both(), "typo").problems().try_into().unwrap();
    assert!(
        problem.contains("typo (available workers: connect, sinks)"),
        "{problem}"
    );
    // The disagreement does not matter to a connector with its own converter.
    let own_converter = both().set(&format!("key.converter={STRING}"));
    let [warning] = own_converter.warnings().try_into().unwrap();
    assert!(warning.contains("several Connect workers"), "{warning}");
}

#[test]
fn replicas_count_as_one_worker() {
    let replicas = "
  one: &worker
    image: debezium/connect
    environment: &variables
      BOOTSTRAP_SERVERS: kafka:9092
      CONFIG_STORAGE_TOPIC: configs
  two:
    <<: *worker
    environment:
      <<: *variables
      CONNECT_REST_ADVERTISED_HOST_NAME: two
      CONNECT_KEY_CONVERTER_SCHEMAS_ENABLE: 'true'
";
    let fixture = compose(replicas, &[]);
    assert_eq!(summarise(&fixture), "kafka:9092 schema schema");
    assert_eq!(fixture.warnings(), [""; 0]);
    assert_eq!(worker_name(&fixture), "service one (compose.yml:2)");
}

#[test]
fn settings_that_may_be_missing_are_assumed_except_by_adopt() {
    let with = |line: &str| format!("{CONNECT}    {line}\n");
    let service = |body: &str| format!("\n  w: {body}\n");
    const DEBEZIUM: &str = "kafka:9092 string schema";
    let cases: [(String, Files<'_>, &str, &str); 13] = [
        (
            with("env_file: w.env"),
            &[],
            "w.env does not exist",
            DEBEZIUM,
        ),
        (
            with("extends: {file: b.yml, service: b}"),
            &[],
            "b.yml does not exist",
            DEBEZIUM,
        ),
        (with("extends: connect"), &[], "circular", DEBEZIUM),
        (
            with("  VALUE_CONVERTER:"),
            &[],
            "VALUE_CONVERTER, which is not set",
            DEBEZIUM,
        ),
        (
            with("volumes: ['./p:/kafka/config/connect-distributed.properties']"),
            &[],
            "p does not exist",
            DEBEZIUM,
        ),
        (
            with("build: ."),
            &[(
                "Dockerfile",
                "FROM debezium/connect\nCOPY p config/connect-distributed.properties\n",
            )],
            "its Dockerfile",
            DEBEZIUM,
        ),
        (
            with("command: connect-distributed.sh /w").replace("debezium/", "acme/"),
            &[],
            "/w, which is not mounted",
            DEBEZIUM,
        ),
        (
            service("{image: debezium/connect, env_file: w.env}"),
            &[],
            "w.env does not exist",
            "localhost:9092 schema schema",
        ),
        (
            service(
                "{image: confluentinc/cp-kafka-connect, env_file: w.env, environment: [CONNECT_BOOTSTRAP_SERVERS=k:1]}",
            ),
            &[],
            "w.env does not exist",
            "k:1 plain plain",
        ),
        (
            service("{image: a, environment: [CONFIG_STORAGE_TOPIC=c]}"),
            &[],
            "does not set it",
            "localhost:9092 schema schema",
        ),
        (
            service("{image: a, environment: [CONNECT_BOOTSTRAP_SERVERS=k:1]}"),
            &[],
            "does not set it",
            "k:1 plain plain",
        ),
        (
            service("{image: a, environment: [BOOTSTRAP_SERVERS=k:1]}"),
            &[],
            "not recognisable",
            "k:1 plain plain",
        ),
        (
            service("{image: acme/debezium, environment: [BOOTSTRAP_SERVERS=k:1]}"),
            &[],
            "not recognisable",
            "k:1 schema schema",
        ),
    ];
    for (services, files, cause, expected) in cases {
        let fixture = compose(&services, files);
        assert_eq!(summarise(&fixture), expected, "{services}");
        let assumed = match expected.ends_with("schema") {
            true => JSON,
            false => "not set",
        };
        let is_cause = |it: &String| it.contains(": value.converter: ") && it.contains(cause);
        let (warnings, problems) = (fixture.warnings(), fixture.unverified());
        let warning = warnings.iter().find(|it| is_cause(it));
        assert!(
            warning.is_some_and(|it| it.contains(assumed)),
            "{services}: {warnings:?}"
        );
        assert!(problems.iter().any(is_cause), "{services}: {problems:?}");
        let refusals = fixture.config_ignoring_warnings().refuse_guesses();
        let is_about_converter = refusals.iter().any(|it| it.what.contains(".converter"));
        assert!(is_about_converter, "{services}: {refusals:?}");

        let complete = with_own_settings(fixture);
        assert_eq!(complete.unverified(), [""; 0], "{services}");
        let guesses = &complete.config_ignoring_warnings().guesses;
        assert!(guesses.is_empty(), "{services}: {guesses:?}");
    }
}

fn with_own_settings(fixture: ConfigFixture) -> ConfigFixture {
    fixture
        .set(&format!("key.converter={STRING}"))
        .set(&format!("value.converter={STRING}"))
        .set("producer.override.bootstrap.servers=own:1")
}

#[test]
fn settings_that_are_set_but_cannot_be_read_are_refused() {
    let with = |line: &str| format!("{CONNECT}    {line}\n");
    let cases: [(String, Files<'_>, &str); 7] = [
        (with("  VALUE_CONVERTER: ${FORMAT}"), &[], "FORMAT, which is not set"),
        (with("command: connect-distributed.sh /w"), &[], "/w, which is not mounted"),
        (with("command: connect-distributed.sh /w\n    volumes: ['./p:/w']"), &[], "p does not exist"),
        (with("command: sh -c 'export VALUE_CONVERTER=x; run'"), &[], "its command sets"),
        (
            with("build: .\n    env_file: w.env"),
            &[("Dockerfile", "FROM debezium/connect\nENV VALUE_CONVERTER x\n")],
            "its Dockerfile",
        ),
        (
            CONNECT.to_owned(),
            &[("compose.override.yml", "services:\n  connect:\n    environment: !reset {}\n")],
            "!reset",
        ),
        (
            "\n  w: {image: a, environment: [BOOTSTRAP_SERVERS=k:1, CONNECT_BOOTSTRAP_SERVERS=k:1, CONFIG_STORAGE_TOPIC=c, CONNECT_CONFIG_STORAGE_TOPIC=c, CONNECT_VALUE_CONVERTER=x]}\n".to_owned(),
            &[],
            "both Debezium's and Confluent's",
        ),
    ];
    for (services, files, cause) in cases {
        let fixture = compose(&services, files);
        let problems = fixture.problems();
        let is_cause = |it: &String| it.contains(": value.converter: ") && it.contains(cause);
        assert!(problems.iter().any(is_cause), "{services}: {problems:?}");
        let fixture = with_own_settings(fixture);
        assert_eq!(summarise(&fixture), "own:1 string string", "{services}");
    }
}

#[test]
fn unread_file_may_disable_schemas() {
    let services = format!("{CONNECT}      VALUE_CONVERTER: JSON_CLASS\n    env_file: w.env\n");
    let fixture = compose(&services, &[]);
    assert_eq!(summarise(&fixture), "kafka:9092 string schema");
    let [problem] = fixture.unverified().try_into().unwrap();
    assert!(
        problem.contains("value.converter.schemas.enable"),
        "{problem}"
    );
    let fixture = fixture.set("value.converter.schemas.enable=false");
    assert_eq!(summarise(&fixture), "kafka:9092 string json");
    assert_eq!(fixture.unverified(), [""; 0]);
}

#[test]
fn brokers_that_cannot_be_read_come_from_the_environment() {
    let services = "\n  w: {image: debezium/connect, env_file: w.env}\n";
    let fixture = compose(services, &[]).variable("BOOTSTRAP_SERVERS", "env:1");
    assert_eq!(summarise(&fixture), "env:1 schema schema");
    assert!(!fixture.unverified().concat().contains("bootstrap.servers"));
}

#[test]
fn worker_file_without_converters_is_reported() {
    let unrelated = ConfigFixture::minimal(&[]).worker("FROM debezium/connect\nENV A=b\n");
    let problems = unrelated.problems().join("\n");
    assert!(
        problems.contains("no Kafka Connect worker settings"),
        "{problems}"
    );
    let brokers_only = ConfigFixture::minimal(&[]).worker("bootstrap.servers=k:1");
    let warnings = brokers_only.load_with_all_warnings().unwrap().warnings;
    assert!(warnings[0].what.contains("as plain text"), "{warnings:?}");
}

#[test]
fn kubernetes_resources_have_one_worker() {
    let pod = |extra: &str| {
        let text = format!(
            "apiVersion: v1
kind: Pod
spec:
  containers:
    - name: connect
      image: debezium/connect
      env:
        - {{name: BOOTSTRAP_SERVERS, value: 'kafka:9092'}}
        - {{name: KEY_CONVERTER, value: STRING_CLASS}}
      {extra}
    - {{name: ui, image: debezium/debezium-ui, env: [{{name: BOOTSTRAP_SERVERS, value: b}}]}}
"
        );
        with_files(&[("pod.yaml", &text)])
    };
    assert_eq!(summarise(&pod("")), "kafka:9092 string schema");
    assert_eq!(worker_name(&pod("")), "container connect (pod.yaml:5)");
    let inherited = pod("envFrom: [{configMapRef: {name: shared}}]");
    assert_eq!(summarise(&inherited), "kafka:9092 string schema");
    assert!(inherited.unverified()[0].contains("the ConfigMap shared"));
    let referenced =
        pod("  - {name: VALUE_CONVERTER, valueFrom: {configMapKeyRef: {name: shared}}}");
    let [problem] = referenced.problems().try_into().unwrap();
    assert!(problem.contains("the ConfigMap shared"), "{problem}");
    let cluster = |name: &str| {
        format!(
            "---\napiVersion: v\nkind: KafkaConnect\nmetadata: {{name: {name}}}\nspec: {{bootstrapServers: '{name}:1'}}\n"
        )
    };
    let clusters = || with_files(&[("all.yaml", &(cluster("a") + &cluster("b")))]);
    assert!(clusters().problems()[0].contains("several Connect workers (a, b)"));
    assert_eq!(summarise(&select(clusters(), "b")), "b:1 schema schema");
}

#[test]
fn debezium_server_is_selected_by_service_and_reads_its_mounted_file() {
    let server = |name: &str| {
        format!(
            "  {name}:\n    image: debezium/server\n    volumes: ['./conf:/debezium/config']\n    environment: [DEBEZIUM_SOURCE_SLOT_NAME={name}]\n"
        )
    };
    let app = "  app: {environment: [BOOTSTRAP_SERVERS=app:1]}\n";
    let line = |(key, value): (&str, &str)| match key.starts_with("transforms") {
        true => format!("debezium.{key}={value}\n"),
        false => format!("debezium.source.{key}={value}\n"),
    };
    let properties = MINIMAL_SETTINGS.map(line).concat()
        + "debezium.sink.type=kafka\ndebezium.sink.kafka.producer.bootstrap.servers=k:1\n\
           debezium.format.key=simplestring\n";
    let services = format!("\n{}{}{app}", server("a"), server("b"));
    let mut fixture = compose(&services, &[("conf/application.properties", &properties)]);
    fixture.connector = fixture.worker.take().unwrap();
    assert!(fixture.problems()[0].contains("multiple connectors: a ("));
    fixture.connector = format!("{}#b", fixture.connector.display()).into();
    assert_eq!(summarise(&fixture), "k:1 string schema");
    assert_eq!(fixture.config_ignoring_warnings().source.slot.as_str(), "b");

    let text = format!("services:\n{}    env_file: absent.env\n", server("a"));
    fixture.connector = fixture.dir.path().join("compose.yml");
    std::fs::write(&fixture.connector, text).unwrap();
    assert_eq!(summarise(&fixture), "k:1 string schema");
    let [problem] = fixture.unverified().try_into().unwrap();
    assert!(problem.contains("debezium.format.value"), "{problem}");
}
