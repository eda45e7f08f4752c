//! A stored position can lie at an update that the router no longer sends.

use super::fixture::crash_after_commit;
use crate::support::database::TestDatabase;
use crate::support::exactly_once;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record, isolation};

/// Returns a record's number in its transaction, and its payload.
fn summarise(record: &Record) -> String {
    let sequence = record.header("__outboxd.position.sequence").unwrap();
    let payload = String::from_utf8_lossy(record.value.as_deref().unwrap());
    format!("{sequence} {payload}")
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_resumes_at_an_update_that_is_no_longer_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create(kafka, &topic, 1).await;
    database
        .execute(
            "ALTER TABLE outbox ADD done boolean NOT NULL DEFAULT false;
             CREATE UNIQUE INDEX identity ON outbox (id, done);
             ALTER TABLE outbox REPLICA IDENTITY USING INDEX identity;
             CREATE PUBLICATION with_updates FOR TABLE outbox",
        )
        .await;

    let mut setup = Setup::new(&database);
    setup.set("publication.name", "with_updates");
    setup.set("outboxd.position.headers", "true");
    // Each record gets a Kafka transaction of its own.
    setup.set("max.queue.size.in.bytes", "1");
    exactly_once::enable(&mut setup, &database);
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let read = || {
        let records = isolation::read_committed(kafka, &topic);
        Vec::from_iter(records.iter().map(summarise))
    };

    database
        .execute(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '1');
             UPDATE outbox SET done = true;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '2');
             UPDATE outbox SET done = true WHERE NOT done;
             UPDATE outbox SET id = gen_random_uuid(), payload = '3' WHERE payload = '2';
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '4')",
        )
        .await;

    // Release 0.1.5 took the whole replica identity for the key, as this option does.
    setup.set("message.key.columns", "public.outbox:id,done");
    crash_after_commit(&mut setup).await;
    crash_after_commit(&mut setup).await;
    assert_eq!(read(), ["0 1", "1 1"]);

    setup.connector.remove("message.key.columns");
    crash_after_commit(&mut setup).await;
    let mut outboxd = setup.spawn();
    database.wait_until_confirmed().await;
    assert_eq!(read()[2..], ["2 2", "4 3", "5 4"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
