//! Reads of a backlog that is larger than one batch.

use outboxd::internals::poll::{ReadRequest, Sharing};

use super::{CONVENTIONAL, PostgresFixture, UUID_KEY};
use crate::poll::contract::{Fixture, Instance};
use crate::support::database::execute;
use crate::support::eventually;

/// Reads one batch, without putting its rows in flight.
async fn read_once(instance: &mut Instance, limit: usize) {
    let request = ReadRequest::new(limit, &instance.in_flight);
    let (table, share) = (&instance.table, &instance.share);
    let cursor = &mut instance.cursor;
    let read = instance.session.read(table, share, cursor, request);
    read.await.unwrap();
}

/// A snapshot lists an open transaction, but not its subtransactions.
#[tokio::test(flavor = "multi_thread")]
async fn transaction_that_commits_around_the_position_keeps_its_order() {
    for savepoint in ["", "SAVEPOINT s;"] {
        let fixture = PostgresFixture::<UUID_KEY>::create().await;
        let late = fixture.0.open_session().await;
        let insert = format!(
            "BEGIN; {savepoint} INSERT INTO outbox_messages
             SELECT gen_random_uuid(), 'Claim', hours, 'a', now() + hours * interval '1 hour'
             FROM unnest(ARRAY[-1, 1]) hours"
        );
        execute(&late, &insert).await;
        for _ in 0..7 {
            fixture.insert("backlog").await;
        }
        let mut instance = Instance::start(&fixture, Sharing::One).await;
        read_once(&mut instance, 3).await;
        read_once(&mut instance, 3).await;
        execute(&late, "COMMIT").await;
        let events = instance.read(2).await.into_iter();
        let events = events.filter(|event| event.key == "a");
        let payloads: Vec<String> = events.map(|event| event.payload).collect();
        assert_eq!(payloads, ["-1", "1"], "{savepoint}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_without_statistics_does_not_scan_the_whole_backlog() {
    const BATCH_ROWS: usize = 2000;
    let fixture = PostgresFixture::<CONVENTIONAL>::create().await;
    let fill = "ALTER TABLE outbox_messages SET (autovacuum_enabled = false);
        INSERT INTO outbox_messages (message_id, type, payload)
        SELECT gen_random_uuid(), 'Claim', '{}' FROM generate_series(1, 20000)";
    fixture.0.execute(fill).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    read_once(&mut instance, BATCH_ROWS).await;
    // A session reports its statistics when it ends.
    drop(instance);
    let sql = "SELECT sum(idx_tup_read)::text FROM pg_stat_user_indexes WHERE relname = 'outbox_messages'";
    let entries = eventually("the server has counted the read", async || {
        let entries: usize = fixture.0.query_text(sql).await?.parse().ok()?;
        (entries >= BATCH_ROWS).then_some(entries)
    })
    .await;
    assert!(
        entries < 2 * BATCH_ROWS,
        "{entries} index entries were read"
    );
}
