//! A distant or overloaded broker is not mistaken for an unavailable one.

use std::time::Duration;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::Fault;
use crate::support::services::{DedicatedKafka, Services};

/// Longer than the timeout of a first request for metadata.
const RESPONSE_DELAY: Duration = Duration::from_millis(600);

#[tokio::test(flavor = "multi_thread")]
async fn event_is_delivered_and_audited_although_every_response_is_late() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    proxy.set_fault(Fault::Delayed(RESPONSE_DELAY));
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.use_kafka_proxy(&proxy);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    setup.run_command("audit", &["--all"]).assert_exit(0, &[]);
}
