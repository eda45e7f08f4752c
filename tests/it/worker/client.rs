//! A third-party client for Kafka Connect manages outboxd's connectors.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::services::{Services, run_dev_script};
use crate::support::worker::{WorkerSetup, example_connector};

#[tokio::test(flavor = "multi_thread")]
async fn every_command_of_kafka_connect_py_works() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.insert_event("CLM-1", "{}").await;
    let mut connector = example_connector(&database);
    connector.insert("snapshot.mode".to_owned(), "initial".into());
    let worker = WorkerSetup::new(&database).start().await;
    let url = format!("http://{}", worker.api.address);
    let config = Value::from(connector).to_string();
    run_dev_script("servers/connect", &["client", &url, &config]);
}
