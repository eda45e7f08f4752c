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
