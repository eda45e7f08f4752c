//! Events that the publication temporarily excluded are reported along with a replay command.
//!
//! The tests remove either the outbox table or inserts from the publication.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::{
    delivered_keys, pause_and_resume, reports_gap, run_suggested_replay, wait_until_gaps_close,
};
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::second_slot::SecondSlot;
use crate::support::services::Services;

/// Applies a change, writes CLM-1 and CLM-2, reverts it and writes CLM-3. The change is reverted in
/// the same transaction, so that outboxd never finds the publication unusable.
async fn alter_publication_temporarily(database: &TestDatabase, [apply, revert]: [&str; 2]) {
    let name = &database.name;
    database
        .execute(&format!(
            "ALTER PUBLICATION {name} {apply};
             INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'CLM-' || i, 't', '{{}}' FROM generate_series(1, 2) AS i;
             ALTER PUBLICATION {name} {revert}"
        ))
        .await;
    database.insert_event("CLM-3", "{}").await;
}

async fn assert_reported_and_replayed(database: &TestDatabase, outboxd: &mut Outboxd) {
    outboxd.wait_for_log("): 2 events of public.outbox").await;
    let log = outboxd.log();
    assert!(!log.contains("not acknowledged in time"), "{log}");
    assert!(log.contains(" opened: publication "), "{log}");
    database.wait_until_confirmed().await;
    run_suggested_replay(&log);
    let expected = ["CLM-0", "CLM-3", "CLM-1", "CLM-2"];
    assert_eq!(
        delivered_keys(database),
        expected,
        "each event should be delivered once"
    );
    wait_until_gaps_close(outboxd).await;
    assert_eq!(outboxd.stop().await, 0);
}

const WITHOUT_TABLE: [&str; 2] = ["DROP TABLE outbox", "ADD TABLE outbox"];
const WITHOUT_INSERTS: [&str; 2] = ["SET (publish = 'update')", "SET (publish = 'insert')"];

#[tokio::test(flavor = "multi_thread")]
async fn briefly_unpublished_table_reports_missing_events() {
    let (database, _setup, mut outboxd) = Setup::start_with_one_event().await;
    alter_publication_temporarily(&database, WITHOUT_TABLE).await;
    assert_reported_and_replayed(&database, &mut outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inserts_unpublished_during_pause_are_reported_missing() {
    let (database, _setup, mut outboxd) = Setup::start_with_one_event().await;
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    alter_publication_temporarily(&database, WITHOUT_INSERTS).await;
    outboxd.send_control("resume").await;
    assert_reported_and_replayed(&database, &mut outboxd).await;
}

/// The suggested command skips only the events that can no longer be decoded from the slot.
#[tokio::test(flavor = "multi_thread")]
async fn recreated_publication_skips_only_undecodable_events() {
    let (database, _setup, mut outboxd) = Setup::start_with_one_event().await;
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    let name = &database.name;
    database.execute(&format!("DROP PUBLICATION {name}")).await;
    database.insert_unchecked_event("CLM-1", "{}").await;
    database.insert_unchecked_event("CLM-2", "{}").await;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    database.insert_event("CLM-3", "{}").await;
    outboxd.send_control("resume").await;
    outboxd
        .wait_for_log("To skip only these events, run: ")
        .await;
    let log = outboxd.log();
    let (_, advance) = log.split_once("only these events, run: ").unwrap();
    let advance = advance.split_once(". If outboxd is running").unwrap().0;
    eventually("the slot is free", async || {
        database.client.batch_execute(advance).await.ok()
    })
    .await;
    outboxd.wait_for_log("Events are missing").await;
    let log = outboxd.log();
    assert!(log.contains("): 2 events of public.outbox"), "{log}");
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(&database), ["CLM-0", "CLM-3"]);
    run_suggested_replay(&log);
    wait_until_gaps_close(&outboxd).await;
    assert_eq!(outboxd.stop().await, 0);
}

/// A new slot inherits the catalog horizon of the oldest slot instead of computing its own.
#[tokio::test(flavor = "multi_thread")]
async fn older_slot_does_not_make_publication_appear_newer() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let _older = SecondSlot::create(&database).await;
    let name = &database.name;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    database
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"
        ))
        .await;
    let output = Setup::new(&database).run_command("check", &[]);
    assert!(
        !output.stdout.contains("created or altered after"),
        "{output}"
    );
    assert_eq!(output.code, 0, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn harmless_publication_change_logs_no_error() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-0", "{}").await;
    database
        .execute(&format!(
            "CREATE TABLE other (n int PRIMARY KEY); ALTER PUBLICATION {} ADD TABLE other",
            database.name
        ))
        .await;
    pause_and_resume(&mut outboxd).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!reports_gap(&log) && !log.contains("ERROR"), "{log}");
}
