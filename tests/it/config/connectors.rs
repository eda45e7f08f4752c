//! Runs the example configurations in `connectors/`, overriding only the connection settings.

use std::path::{Path, PathBuf};

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

pub fn connectors_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors")
}

/// Returns a setup for an example file, with topics prefixed by the database name.
pub fn setup_from_example(database: &TestDatabase, file: PathBuf) -> Setup {
    let mut setup = setup_from_file(database, file);
    let topics = format!(
        "transforms.outbox.route.topic.replacement={}.${{routedByValue}}.events",
        database.name
    );
    setup.arguments.extend(["--set".to_owned(), topics]);
    let secret = ("DATABASE_PASSWORD".to_owned(), "not the one".to_owned());
    setup.environment.push(secret);
    setup
}

/// Returns a setup for an existing connector file, overriding only the connection settings.
pub fn setup_from_file(database: &TestDatabase, file: PathBuf) -> Setup {
    let mut setup = Setup::minimal(database);
    setup.file = Some(file);
    let port = database.services.pg_port.to_string();
    for (key, value) in [
        ("database.hostname", "localhost"),
        ("database.port", port.as_str()),
        ("database.user", "postgres"),
        ("database.password", "postgres"),
        ("database.dbname", &database.name),
        ("slot.name", &database.name),
        ("publication.name", &database.name),
        ("outboxd.http.port", "0"),
    ] {
        setup.arguments.push("--set".to_owned());
        setup.arguments.push(format!("{key}={value}"));
    }
    setup
}

fn read_records(database: &TestDatabase, aggregate: &str) -> Vec<Record> {
    let topic = format!("{}.{aggregate}.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
}

#[tokio::test(flavor = "multi_thread")]
async fn example_connectors_pass_explain_and_deliver_events() {
    for (file, id) in [
        ("claims-outbox.json", None),
        ("standalone.properties", None),
        ("multi-table.json", None),
        // By default, Debezium Server encodes headers as JSON with a schema.
        (
            "debezium-server.properties",
            Some(
                r#"{"schema":{"type":"string","optional":false,"name":"io.debezium.data.Uuid","version":1},"payload":"#,
            ),
        ),
    ] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let mut setup = setup_from_example(&database, connectors_dir().join(file));
        if file == "claims-outbox.json" {
            let worker = connectors_dir().join("worker.properties");
            setup.worker = Some(std::fs::read_to_string(worker).unwrap());
        }
        database
            .execute("CREATE TABLE outbox_orders (LIKE outbox INCLUDING ALL)")
            .await;
        let output = setup.run_command("explain", &[]);
        output.assert_exit(0, &["honoured", "Differences from Debezium"]);
        let text = output.to_string();
        assert!(!text.contains("not the one"), "{file}: {text}");
        assert!(!text.contains("    unknown"), "{file}: {text}");

        let mut outboxd = setup.start().await;
        let event = database.insert_event("CLM-1", "{}").await;
        database
            .execute(
                "INSERT INTO outbox_orders (id, aggregate_type, aggregate_id, type, payload)
                 VALUES (gen_random_uuid(), 'order', 'ORD-1', 'Placed', '{}')",
            )
            .await;
        database.wait_until_confirmed().await;
        let records = read_records(&database, "claim");
        assert_eq!(records.len(), 1, "{file}");
        let expected = match id {
            None => event.to_string(),
            Some(prefix) => format!("{prefix}\"{event}\"}}"),
        };
        assert_eq!(records[0].header("id"), Some(expected), "{file}");
        assert_eq!(records[0].key_text(), "CLM-1", "{file}");
        let orders = format!("{}.order.events", database.name);
        let has_orders_topic = topic::exists(&database.services.kafka, &orders);
        assert_eq!(has_orders_topic, file == "multi-table.json", "{file}");
        assert_eq!(outboxd.stop().await, 0, "{file}: {}", outboxd.log());
    }
}
