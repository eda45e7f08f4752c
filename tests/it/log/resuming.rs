//! Restarts at positions where comparing LSNs alone would skip events.

use std::collections::BTreeMap;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;
use crate::support::topic;

/// Starts outboxd and waits for it to crash at `failpoint`, which simulates `kill -9`.
async fn run_until_crash(setup: &mut Setup, failpoint: &str) -> Outboxd {
    setup.environment = vec![("FAILPOINTS".to_owned(), failpoint.to_owned())];
    let mut outboxd = setup.spawn();
    setup.environment.clear();
    outboxd.wait_for_crash().await;
    outboxd
}

/// Returns the record count for each key in the claim topic, and the keys in first-seen order.
fn copies(database: &TestDatabase) -> (BTreeMap<String, usize>, Vec<String>) {
    let topic = format!("{}.claim.events", database.name);
    let mut copies = BTreeMap::new();
    let mut order = Vec::new();
    for record in topic::read_all(&database.services.kafka, &topic) {
        let count: &mut usize = copies.entry(record.key_text()).or_default();
        *count += 1;
        if *count == 1 {
            order.push(record.key_text());
        }
    }
    (copies, order)
}

fn numbered_keys(count: usize) -> Vec<String> {
    (1..=count).map(|number| format!("{number:04}")).collect()
}

/// One transaction starts at the LSN where the previous one ended.
#[tokio::test(flavor = "multi_thread")]
async fn adjacent_transaction_is_not_skipped_after_restart() {
    const PAIRS: usize = 20;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    for pair in 0..PAIRS {
        database
            .insert_event(&format!("{:04}", 2 * pair + 1), "{}")
            .await;
        database.wait_until_confirmed().await;
        match pair % 2 {
            0 => outboxd.kill(),
            _ => assert_eq!(outboxd.stop().await, 0),
        }
        database
            .insert_event(&format!("{:04}", 2 * pair + 2), "{}")
            .await;
        outboxd = setup.start().await;
    }
    database.wait_until_confirmed().await;
    let (copies, order) = copies(&database);
    assert_eq!(order, numbered_keys(2 * PAIRS));
    assert!(copies.values().all(|count| *count == 1), "{copies:?}");
}

/// All rows that a COPY writes to the same page share an LSN.
#[tokio::test(flavor = "multi_thread")]
async fn partially_delivered_copy_is_completed_after_crash() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    let file = format!("/tmp/outboxd-{}", database.name);
    database
        .execute(&format!(
            "COPY (SELECT gen_random_uuid(), 'claim', to_char(i, 'FM0000'), 't', '{{}}', now() FROM generate_series(1, 500) AS i) TO '{file}';
             COPY outbox FROM '{file}';
             COPY (SELECT 1) TO PROGRAM 'cat >/dev/null; rm {file}'"
        ))
        .await;
    run_until_crash(&mut setup, "after-acknowledgement=100*off->return").await;
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let (copies, order) = copies(&database);
    assert_eq!(order, numbered_keys(500));
    assert!(
        copies.values().any(|count| *count == 2),
        "the crash did not interrupt the COPY"
    );
    assert!(copies.values().all(|count| *count <= 2), "{copies:?}");
}

/// One transaction starts before outboxd is stopped and commits among the transactions written
/// while it is down.
#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_delivered_despite_crashes_during_catch_up() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    let long_transaction = database.open_session().await;
    let rows = |from: usize, to: usize| {
        format!(
            "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', to_char(i, 'FM0000'), 't', '{{}}' FROM generate_series({from}, {to}) AS i"
        )
    };
    long_transaction
        .batch_execute(&format!("BEGIN; {}", rows(501, 550)))
        .await
        .unwrap();
    database.insert_event("0001", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    for number in 2..=500 {
        database.insert_event(&format!("{number:04}"), "{}").await;
    }
    long_transaction
        .batch_execute(&format!("{}; COMMIT", rows(551, 600)))
        .await
        .unwrap();
    database.execute(&rows(601, 1000)).await;
    for failpoint in [
        "after-decode=100*off->return",
        "after-enqueue=520*off->return",
        "before-confirmation=3*off->return",
    ] {
        run_until_crash(&mut setup, failpoint).await;
    }
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let (_, order) = copies(&database);
    assert_eq!(order, numbered_keys(1000));
}
