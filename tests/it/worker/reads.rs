//! A client reads its own writes from any replica, and gets answers while the broker is away.

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::proxy::{Direction, Fault};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::worker::{RestApi, WorkerSetup, example_connector};

const CONNECTOR: &str = "/connectors/test";
const CONFIG: &str = "/connectors/test/config";

/// Registers a connector that does not run, so that no change waits for a relay.
async fn create_stopped(api: &RestApi, database: &TestDatabase, prefix: &str) {
    let mut config = example_connector(database);
    config.insert("topic.prefix".to_owned(), prefix.into());
    let body = json!({"name": "test", "config": config, "initial_state": "STOPPED"});
    api.expect("POST", "/connectors", &body).await;
}

/// Returns the connector's `topic.prefix`, or `None` if there is no connector.
async fn read_prefix(api: &RestApi) -> Option<String> {
    let (code, config) = api.request("GET", CONFIG, &Value::Null).await;
    assert!(matches!(code, 200 | 404), "{code}: {config}");
    config["topic.prefix"].as_str().map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_a_hundred_reads_sees_another_replicas_write() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let replicas = [setup.start().await, setup.start().await];

    let mut stale_reads = Vec::new();
    for step in 0..100 {
        let (writer, reader) = (&replicas[step % 2].api, &replicas[1 - step % 2].api);
        let prefix = format!("p{step}");
        let expected = match step % 3 {
            0 => {
                create_stopped(writer, &database, &prefix).await;
                Some(prefix)
            }
            1 => {
                let patch = json!({"topic.prefix": prefix});
                writer.expect("PATCH", CONFIG, &patch).await;
                Some(prefix)
            }
            _ => {
                writer.expect("DELETE", CONNECTOR, &Value::Null).await;
                None
            }
        };

        if read_prefix(reader).await != expected {
            stale_reads.push(step);
        }
    }
    assert!(stale_reads.is_empty(), "{stale_reads:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn read_does_not_wait_for_a_silent_broker() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let setup = WorkerSetup::in_group(&proxy.address(), &database.name);
    let worker = setup.start().await;
    create_stopped(&worker.api, &database, "known").await;

    proxy.set_fault(Fault::Stalled(Direction::Both));
    for _ in 0..20 {
        assert_eq!(read_prefix(&worker.api).await.as_deref(), Some("known"));
    }

    // The worker's own read of the topic has not even timed out yet.
    worker.api.get("/health").await;
}
