//! Tests for container environments that refer to other files.

use super::*;

/// Returns a property's value and its origin without the directory.
fn value_and_origin(explanation: &Explanation, key: &str) -> (String, String) {
    let mut properties = explanation.properties.iter();
    let entry = properties.find(|property| property.key == format!("debezium.{key}"));
    let entry = entry.unwrap_or_else(|| panic!("{key}"));
    let origin = entry.origin.rsplit('/').next().unwrap();
    (entry.value.clone(), origin.to_owned())
}

#[test]
fn compose_variables_include_env_files() {
    let fixture = ConfigFixture::new_key(
        "compose.yaml",
        "services:
  server:
    image: quay.io/debezium/server
    env_file:
      - server.env
      - {path: absent.env, required: false}
      - missing.env
    environment:
      DEBEZIUM_SINK_TYPE: http
      DEBEZIUM_SOURCE_DATABASE_USER:
",
    );
    let write = |name: &str, text: &str| {
        std::fs::write(fixture.dir.path().join(name), text).unwrap();
    };
    write(".env", "PREFIX=claims\n");
    write(
        "server.env",
        "DEBEZIUM_SINK_TYPE=kafka\n\nexport DEBEZIUM_SOURCE_SLOT_NAME='a_b' # c\n\
         DEBEZIUM_SOURCE_TOPIC_PREFIX=${PREFIX}\n",
    );
    let environment = Environment::from([("DEBEZIUM_SOURCE_PLUGIN_NAME", "pgoutput")]);
    let explanation = explain(&fixture.connector, None, &[], &environment);
    let expected = |value: &str, origin: &str| (value.to_owned(), origin.to_owned());
    let lookup = |key: &str| value_and_origin(&explanation, key);
    assert_eq!(lookup("source.slot.name"), expected("a_b", "server.env:3"));
    assert_eq!(lookup("source.topic.prefix").1, "server.env:4");
    assert_eq!(lookup("sink.type").1, "compose.yaml:9");
    let warnings = explanation.warnings.join("\n");
    assert!(warnings.contains("missing.env"), "{warnings}");
    assert!(!warnings.contains("absent.env"), "{warnings}");
}

#[test]
fn secret_reference_is_read_from_environment_or_reported() {
    let fixture = ConfigFixture::new_key(
        "pod.yaml",
        "apiVersion: v1
kind: Pod
spec:
  containers:
    - env:
        - {name: DEBEZIUM_SINK_TYPE, value: kafka}
        - name: DEBEZIUM_SOURCE_DATABASE_PASSWORD
          valueFrom: {secretKeyRef: {name: orders-db, key: password}}
",
    );
    let warnings_for = |environment: &Environment| {
        let explanation = explain(&fixture.connector, None, &[], environment);
        explanation.warnings.join("\n")
    };
    let without_variable = warnings_for(&Environment::default());
    assert!(
        without_variable.contains("the Secret orders-db"),
        "{without_variable}"
    );
    assert!(
        without_variable.contains("pod.yaml:8: "),
        "{without_variable}"
    );
    let with_variable = warnings_for(&Environment::from([(
        "DEBEZIUM_SOURCE_DATABASE_PASSWORD",
        "hunter2",
    )]));
    assert!(!with_variable.contains("orders-db"), "{with_variable}");
}
