//! The configurations in `connectors/`, each as it stands there but for where the services are.

use std::path::{Path, PathBuf};

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors")
}

/// A file like those of `connectors/` on this database, with topics named after it.
pub fn of_file(database: &TestDatabase, file: PathBuf) -> Setup {
    let mut setup = as_it_stands(database, file);
    let topics = format!(
        "transforms.outbox.route.topic.replacement={}.${{routedByValue}}.events",
        database.name
    );
    setup.arguments.extend(["--set".to_owned(), topics]);
    let secret = ("DATABASE_PASSWORD".to_owned(), "not the one".to_owned());
    setup.environment.push(secret);
    setup
}

/// Somebody's file, which learns only where the services are.
pub fn as_it_stands(database: &TestDatabase, file: PathBuf) -> Setup {
    let mut setup = Setup::bare(database);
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

fn delivered(database: &TestDatabase, aggregate: &str) -> Vec<Record> {
    let topic = format!("{}.{aggregate}.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_them_runs_and_explains_itself() {
    for (file, id) in [
        ("claims-outbox.json", None),
        ("standalone.properties", None),
        ("multi-table.json", None),
        // Debezium Server's headers are JSON with a schema where nothing is said.
        (
            "debezium-server.properties",
            Some(
                r#"{"schema":{"type":"string","optional":false,"name":"io.debezium.data.Uuid","version":1},"payload":"#,
            ),
        ),
    ] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let mut setup = of_file(&database, folder().join(file));
        if file == "claims-outbox.json" {
            let worker = folder().join("worker.properties");
            setup.worker = Some(std::fs::read_to_string(worker).unwrap());
        }
        database
            .execute("CREATE TABLE outbox_orders (LIKE outbox INCLUDING ALL)")
            .await;
        let explained = setup.tell("explain", &[]);
        explained.expect(0, &["honoured", "Where outboxd does other than Debezium"]);
        let shown = explained.to_string();
        assert!(!shown.contains("not the one"), "{file}: {shown}");
        assert!(!shown.contains("    unknown"), "{file}: {shown}");

        let mut outboxd = setup.start().await;
        let event = database.event("CLM-1", "{}").await;
        database
            .execute(
                "INSERT INTO outbox_orders (id, aggregate_type, aggregate_id, type, payload)
                 VALUES (gen_random_uuid(), 'order', 'ORD-1', 'Placed', '{}')",
            )
            .await;
        database.all_confirmed().await;
        let records = delivered(&database, "claim");
        assert_eq!(records.len(), 1, "{file}");
        let expected = match id {
            None => event.to_string(),
            Some(begin) => format!("{begin}\"{event}\"}}"),
        };
        assert_eq!(records[0].header("id"), Some(expected), "{file}");
        assert_eq!(records[0].key_text(), "CLM-1", "{file}");
        let orders = format!("{}.order.events", database.name);
        let are_there = topic::exists(&database.services.kafka, &orders);
        assert_eq!(are_there, file == "multi-table.json", "{file}");
        assert_eq!(outboxd.stop().await, 0, "{file}: {}", outboxd.log());
    }
}
