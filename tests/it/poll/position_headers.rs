//! A polled row has no position in the WAL.

use crate::support::polled::PolledOutbox;
use crate::support::services::Services;
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn polling_warns_about_position_headers_and_sends_none() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &polled.database;
    let mut setup = polled.instance_setup("single");
    setup.set("outboxd.position.headers", "true");
    let outboxd = setup.spawn();
    database.insert_event("CLM-1", "{}").await;
    polled.wait_until_processed().await;

    let events = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &events);
    assert_eq!(records.len(), 1);
    let names = records[0].headers.iter().map(|(name, _)| name.as_str());
    assert_eq!(names.collect::<Vec<_>>(), ["id", "eventType"]);
    let warnings = outboxd.warnings_and_errors().join("\n");
    assert!(
        warnings.contains("outboxd.position.headers: has no effect because"),
        "{warnings}"
    );
}
