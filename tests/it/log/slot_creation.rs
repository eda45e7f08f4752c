//! A first start waits, ends and begins again without leaving or repeating anything.

use std::collections::HashMap;

use tokio_postgres::Client;

use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnPostgres, Services};
use crate::support::topic;

/// Events of the claims `from` to `to`.
fn claims(from: u32, to: u32) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', n::text, 'ClaimSubmitted', '{{}}' FROM generate_series({from}, {to}) AS n"
    )
}

/// How often an event of each claim came.
fn copies(database: &TestDatabase) -> HashMap<String, u32> {
    let topic = format!("{}.claim.events", database.name);
    let mut copies = HashMap::new();
    for record in topic::read_all(&database.services.kafka, &topic) {
        *copies.entry(record.key_text()).or_default() += 1;
    }
    copies
}

async fn backend_of(session: &Client) -> String {
    let row = session
        .query_one("SELECT pg_backend_pid()::text", &[])
        .await;
    row.expect("its process").get(0)
}

/// Slots and waiting sessions that a first start can leave in the database.
async fn left_behind(database: &TestDatabase) -> Option<String> {
    database
        .ask(&format!(
            "SELECT concat_ws(' ',
                (SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE database = '{0}'),
                (SELECT string_agg(query, ' ') FROM pg_stat_activity
                 WHERE datname = '{0}' AND application_name = 'outboxd'))",
            database.name
        ))
        .await
}

/// The rows are read beside a temporary slot, and the lasting one is made from that.
#[tokio::test(flavor = "multi_thread")]
async fn rows_go_only_where_a_slot_can_be_kept_and_are_not_sent_again_for_want_of_one() {
    const ROWS: u32 = 30_000;
    let postgres = OwnPostgres::start_with(&["max_replication_slots=2"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    database.execute(&claims(1, ROWS)).await;
    let take = "SELECT pg_create_physical_replication_slot('another')";
    let free = "SELECT pg_drop_replication_slot('another')";
    database.execute(take).await;
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "initial");

    let needs = "1 of 2 replication slots is free";
    setup.tell("check", &[]).expect(1, &[needs]);
    let mut outboxd = setup.spawn();
    outboxd.says(needs).await;
    assert!(!outboxd.log().contains("Snapshot"), "{}", outboxd.log());
    database.execute(free).await;

    eventually("a part is sent", async || {
        let sent = outboxd.metric("outboxd_snapshot_rows_total").await?;
        (sent > 0.0).then_some(())
    })
    .await;
    database.execute(take).await;
    outboxd.says("waits until a replication slot is free").await;
    database.execute(&claims(ROWS + 1, ROWS + 1)).await;
    database.execute(free).await;
    outboxd.says("Streaming ").await;
    database.all_confirmed().await;
    let copies = copies(&database);
    assert_eq!(copies.len(), ROWS as usize + 1);
    assert!(copies.values().all(|count| *count == 1));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_holds_up_the_slot_is_named_and_nothing_stays_behind() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let open = database.session().await;
    execute(&open, &format!("BEGIN; {}", claims(1, 1))).await;
    let holder = format!("server process {}", backend_of(&open).await);
    let mut setup = Setup::of(&database);
    for mode in ["no_data", "initial"] {
        setup.set("snapshot.mode", mode);
        for signal in ["TERM", "KILL"] {
            let mut outboxd = setup.spawn();
            outboxd.says(&holder).await;
            let ready = outboxd.ready_becomes(503).await;
            assert!(ready.contains(&holder), "{ready}");
            match signal {
                "TERM" => {
                    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
                    let log = outboxd.log();
                    assert!(!log.contains("keeps log from the slot"), "{log}");
                }
                _ => outboxd.kill(),
            }
            eventually("nothing is left behind", async || {
                left_behind(&database).await.filter(String::is_empty)
            })
            .await;
        }
    }
    let mut outboxd = setup.spawn();
    outboxd.says(&holder).await;
    execute(&open, "COMMIT").await;
    outboxd.says("Streaming ").await;
    assert_eq!(copies(&database), HashMap::from([("1".to_owned(), 1)]));
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Nobody sees the session of a prepared transaction, for it has none.
#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_transaction_that_holds_up_the_slot_is_named() {
    let postgres = OwnPostgres::start_with(&["max_prepared_transactions=1"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    let prepare = format!("BEGIN; {}; PREPARE TRANSACTION 'it''s paid'", claims(1, 1));
    database.execute(&prepare).await;
    let mut outboxd = Setup::of(&database).spawn();
    outboxd.says("ROLLBACK PREPARED 'it''s paid'").await;
    database.execute("COMMIT PREPARED 'it''s paid'").await;
    outboxd.says("Streaming ").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_locks_the_table_is_named_and_the_publication_made_afterwards() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let other = database.session().await;
    execute(&other, "BEGIN; LOCK TABLE outbox IN SHARE MODE").await;
    let holder = format!("server process {}", backend_of(&other).await);
    let mut outboxd = Setup::of(&database).spawn();
    outboxd.says(&holder).await;
    outboxd.says("lock timeout").await;
    execute(&other, "COMMIT").await;
    outboxd.says("Streaming ").await;
}
