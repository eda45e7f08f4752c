//! The stdout and null sinks.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn stdout_sink_prints_topic_key_headers_and_value() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.sink.type", "stdout");
    let mut outboxd = setup.start().await;
    let id = database
        .insert_event("CLM-1001", r#"{"amount": 1250.50}"#)
        .await;
    database.wait_for_confirmed_lsn().await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(outboxd.log().contains("consumes events"));
    assert_eq!(
        outboxd.stdout(),
        format!(
            "{}.claim.events  key=CLM-1001  headers=[id:{id}, eventType:ClaimSubmitted]  value={{\"amount\": 1250.50}}\n",
            database.name
        )
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn null_sink_acknowledges_all_events() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.sink.type", "null");
    let outboxd = setup.start().await;
    assert!(outboxd.log().contains("consumes events"));
    for number in 0..10 {
        database.insert_event(&format!("CLM-{number}"), "{}").await;
    }
    let end = database.wal_end().await;
    eventually("the slot advances", async || {
        database.is_confirmed(&end).await.then_some(())
    })
    .await;
}
