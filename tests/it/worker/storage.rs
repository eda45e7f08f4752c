//! Connectors and positions stay in their topics, or their loss is reported.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::request_proxy::RequestProxy;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::worker::{WorkerSetup, example_connector};

#[tokio::test(flavor = "multi_thread")]
async fn early_end_of_a_partition_hides_no_record() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let proxy = RequestProxy::start(&kafka, "unused".to_owned()).await;
    proxy.end_partitions_early();
    let setup = WorkerSetup::in_group(&proxy.address(), &database.name);

    let mut worker = setup.start().await;
    let (code, response) = worker
        .api
        .register("test", &example_connector(&database))
        .await;
    assert_eq!(code, 201, "{response}");
    worker.api.wait_for_state("test", "RUNNING").await;
    assert_eq!(worker.process.stop().await, 0);

    let worker = setup.start().await;
    for (action, state) in [("pause", "PAUSED"), ("resume", "RUNNING")] {
        let path = format!("/connectors/test/{action}");
        worker.api.expect("PUT", &path, &Value::Null).await;
        worker.api.wait_for_state("test", state).await;
    }

    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let audit = setup.run_command(&["audit", "connector:test", "--all"]);
    audit.assert_exit(0, &["delivered      1"]);
}
