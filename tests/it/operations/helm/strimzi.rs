//! The pod gets the Secrets, volumes and variables that Strimzi's resources name.

mod renewal;

use serde_json::{Value, json};

use super::pod::Pod;
use super::{Release, items, parse_yaml, read_project_file, text};
use crate::support::database::TestDatabase;
use crate::support::free_port;
use crate::support::secured_kafka::{HUB_CONNECTION_STRING, Listener, certificates};
use crate::support::services::{DedicatedKafka, Services};

/// Returns the values of the example `strimzi` for a test's servers, with further replacements in
/// its `KafkaConnect` resource.
fn example_values(database: &TestDatabase, brokers: &str, changes: &[(&str, &str)]) -> Value {
    let example = parse_yaml(&read_project_file("docker/helm/examples/strimzi.yaml"));
    let mut worker = text(&example[0]["worker"]).replace("events-kafka-bootstrap:9093", brokers);
    for (old, new) in changes {
        assert!(worker.contains(old), "{old}");
        worker = worker.replace(old, new);
    }

    let name = &database.name;
    let connector = text(&example[0]["connectors"]["claims"])
        .replace("postgres.example", "localhost")
        .replace("5432", &database.services.pg_port.to_string())
        .replace("dbname: claims", &format!("dbname: {name}"))
        .replace("claims_outbox", name)
        .replace("claims.${", &format!("{name}.${{"));
    json!({
        "http": {"host": "127.0.0.1", "port": free_port()},
        "worker": worker,
        "connectors": {"claims": connector},
    })
}

/// Returns the data of the example's Secret `claims-database`.
fn database_secret() -> Value {
    json!({"username": "postgres", "password": "postgres"})
}

/// Renders the resource that has every kind of volume, with further values.
fn render_volumes(mut values: Value) -> Release {
    let file = parse_yaml(&read_project_file("tests/data/helm/strimzi-volumes.yaml"));
    values["worker"] = file[0]["worker"].clone();
    Release::render(&["strimzi"], &values)
}

/// Returns the volume that is mounted at a path, without its name.
fn volume_at(release: &Release, path: &str) -> Option<Value> {
    let mounts = items(&release.container()["volumeMounts"]).iter();
    let mounts: Vec<&Value> = mounts.filter(|mount| mount["mountPath"] == path).collect();
    assert!(mounts.len() <= 1, "{mounts:?}");

    let name = &mounts.first()?["name"];
    let mut volumes = items(&release.pod()["spec"]["volumes"]).iter();
    let mut volume = volumes.find(|volume| volume["name"] == *name)?.clone();
    volume.as_object_mut()?.remove("name");
    Some(volume)
}

fn variables_named<'r>(release: &'r Release, name: &str) -> Vec<&'r Value> {
    let variables = items(&release.container()["env"]).iter();
    variables
        .filter(|variable| variable["name"] == name)
        .collect()
}

#[test]
fn secrets_volumes_and_variables_of_the_resource_reach_the_pod() {
    let release = render_volumes(json!({}));

    for name in "cluster-ca other-ca oauth-client login-ca client-secret".split(' ') {
        let volume = volume_at(&release, &format!("/run/outboxd/secrets/{name}"));
        assert_eq!(volume.expect(name)["secret"]["secretName"], name);
    }
    assert!(volume_at(&release, "/run/outboxd/configmaps/client").is_some());
    assert_eq!(
        volume_at(&release, "/opt/kafka/external-configuration/database_login"),
        Some(json!({"secret": {"secretName": "claims-database", "optional": true}}))
    );
    assert_eq!(
        volume_at(&release, "/mnt/hosts"),
        Some(json!({"configMap": {"name": "hosts", "optional": true}}))
    );

    // An option names the first path, and none names the second. The third is a claim.
    assert!(volume_at(&release, "/mnt/vault").is_some());
    assert_eq!(volume_at(&release, "/mnt/v"), None);
    assert_eq!(volume_at(&release, "/mnt/plugins"), None);

    // Kubernetes would not update these two files if they kept their subPath.
    let source = |name: &str, key: &str, path: &str| {
        let item = json!({"key": key, "path": path});
        json!({"name": name, "optional": true, "items": [item]})
    };
    let sources = json!([
        {"secret": source("claims-database", "ca.crt", "root.crt")},
        {"configMap": source("hosts", "claims", "host")},
    ]);
    assert_eq!(
        volume_at(&release, "/mnt/files"),
        Some(json!({"projected": {"sources": sources}}))
    );
    let notes = &release.notes;
    assert!(notes.contains("WARNING: /mnt/renamed/b "), "{notes}");
    assert_eq!(notes.matches("WARNING").count(), 1, "{notes}");

    assert_eq!(variables_named(&release, "DATABASE_USER").len(), 1);
    assert_eq!(variables_named(&release, "REGION")[0]["value"], "north");
    assert_eq!(variables_named(&release, "OUTBOXD_HTTP_PORT").len(), 1);
}

/// Earlier charts mounted nothing for the resource, so their users have such values.
#[test]
fn own_mounts_and_variables_replace_those_of_the_resource() {
    let release = render_volumes(json!({
        "extraVolumes": [{"name": "own", "emptyDir": {}}],
        "extraVolumeMounts": [
            {"name": "own", "mountPath": "/mnt/hosts"},
            {"name": "own", "mountPath": "/opt/kafka/external-configuration"},
        ],
        "extraEnv": [{"name": "REGION", "value": "south"}],
    }));
    assert_eq!(
        volume_at(&release, "/mnt/hosts"),
        Some(json!({"emptyDir": {}}))
    );
    assert_eq!(
        volume_at(&release, "/opt/kafka/external-configuration/database_login"),
        None
    );
    assert_eq!(
        variables_named(&release, "REGION"),
        [&json!({"name": "REGION", "value": "south"})]
    );

    let release = render_volumes(json!({"extraEnvFrom": [{"secretRef": {"name": "own"}}]}));
    assert!(variables_named(&release, "DATABASE_USER").is_empty());
    assert!(release.notes.contains("WARNING: extraEnvFrom"));
}

#[test]
fn resource_is_found_beside_the_connector_unless_there_are_several() {
    let example = parse_yaml(&read_project_file("docker/helm/examples/strimzi.yaml"));
    let worker = text(&example[0]["worker"]);
    let both = format!("{worker}---\n{}", text(&example[0]["connectors"]["claims"]));
    let mut values = json!({
        "worker": "# Not a KafkaConnect resource\nproducer.linger.ms=5",
        "connectors": {"claims": both},
    });
    assert!(volume_at(&Release::render(&["strimzi"], &values), "/mnt/database").is_some());

    values["worker"] = worker.replace("claims-database", "other").into();
    let release = Release::render(&["strimzi"], &values);
    assert_eq!(volume_at(&release, "/mnt/database"), None);
    assert!(release.notes.contains("several KafkaConnect resources"));
}

#[tokio::test(flavor = "multi_thread")]
async fn example_delivers_with_the_ca_and_passwords_in_its_secrets() {
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    // The shared broker already has this user, whereas one for SCRAM would take seconds to create.
    let login = [
        ("scram-sha-512", "plain"),
        ("username: claims-connect", "username: $ConnectionString"),
    ];
    let brokers = kafka.secured_address(Listener::SaslOverTls);
    let release = Release::render(&["strimzi"], &example_values(&database, &brokers, &login));
    assert!(!release.notes.contains("WARNING"), "{}", release.notes);

    let authority = std::fs::read_to_string(certificates().join("root.pem")).expect("read the CA");
    let existing = json!({
        "events-cluster-ca-cert": {"ca.crt": authority, "ca.password": "no certificate"},
        "claims-connect": {"password": HUB_CONNECTION_STRING},
        "claims-database": database_secret(),
    });
    let process = Pod::create(&release, &existing).start();
    process.wait_until_reading().await;

    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}
