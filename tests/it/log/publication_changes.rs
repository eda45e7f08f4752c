//! For a while the publication was without an outbox table, or without inserts: the events of that
//! time are said to be missing, with what sends them.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing::{begin_anew, keys, send_as_told};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::second_slot::SecondSlot;
use crate::support::services::Services;

/// Writes CLM-1 and CLM-2 between the two changes, which all come before anybody looks.
async fn changed_for_a_moment(database: &TestDatabase, [there, back]: [&str; 2]) {
    let change = async |how: &str| {
        let alter = format!("ALTER PUBLICATION {} {how}", database.name);
        database.execute(&alter).await;
    };
    change(there).await;
    database.event("CLM-1", "{}").await;
    database.event("CLM-2", "{}").await;
    change(back).await;
    database.event("CLM-3", "{}").await;
}

async fn are_told_and_sent(database: &TestDatabase, outboxd: &mut Outboxd, count: &str) {
    outboxd.says("Events are missing: publication").await;
    let log = outboxd.log();
    assert!(log.contains(&format!("by this process: {count}")), "{log}");
    assert!(!log.contains("othing is lost"), "{log}");
    // Were it ended before it knows, this would be all that is known.
    assert!(
        log.contains("searched for missing events, because publication"),
        "{log}"
    );
    database.all_confirmed().await;
    send_as_told(&log);
    let all = ["CLM-0", "CLM-3", "CLM-1", "CLM-2"];
    assert_eq!(keys(database), all, "each once");
    assert_eq!(outboxd.stop().await, 0);
}

const WITHOUT_TABLE: [&str; 2] = ["DROP TABLE outbox", "ADD TABLE outbox"];
const WITHOUT_INSERTS: [&str; 2] = ["SET (publish = 'update')", "SET (publish = 'insert')"];

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_was_away_for_a_moment() {
    let (database, _setup, mut outboxd) = Setup::started_with_an_event().await;
    changed_for_a_moment(&database, WITHOUT_TABLE).await;
    are_told_and_sent(&database, &mut outboxd, "2 events").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inserts_that_were_not_published_while_outboxd_was_behind() {
    let (database, _setup, mut outboxd) = Setup::started_with_an_event().await;
    outboxd.order("pause").await;
    outboxd.says("Paused.").await;
    changed_for_a_moment(&database, WITHOUT_INSERTS).await;
    outboxd.order("resume").await;
    are_told_and_sent(&database, &mut outboxd, "2 events").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_while_outboxd_was_down() {
    let (database, setup, mut outboxd) = Setup::started_with_an_event().await;
    assert_eq!(outboxd.stop().await, 0);
    changed_for_a_moment(&database, WITHOUT_TABLE).await;
    // What an earlier process delivered cannot be told from what nobody did.
    let mut outboxd = setup.start().await;
    are_told_and_sent(&database, &mut outboxd, "up to ").await;
}

/// The events that nobody can have from the slot are passed over, and no other.
#[tokio::test(flavor = "multi_thread")]
async fn a_publication_that_was_made_anew() {
    let (database, _setup, mut outboxd) = Setup::started_with_an_event().await;
    outboxd.order("pause").await;
    outboxd.says("Paused.").await;
    let name = &database.name;
    database.execute(&format!("DROP PUBLICATION {name}")).await;
    database.event("CLM-1", "{}").await;
    database.event("CLM-2", "{}").await;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    database.event("CLM-3", "{}").await;
    outboxd.order("resume").await;
    outboxd.says("passes over these alone with: ").await;
    let log = outboxd.log();
    let (_, advance) = log.split_once("over these alone with: ").unwrap();
    let advance = advance.split_once(". A running").unwrap().0;
    eventually("the slot is free", async || {
        database.sql.batch_execute(advance).await.ok()
    })
    .await;
    outboxd.says("Events are missing").await;
    let log = outboxd.log();
    assert!(log.contains("by this process: 2 events"), "{log}");
    database.all_confirmed().await;
    assert_eq!(keys(&database), ["CLM-0", "CLM-3"]);
    send_as_told(&log);
    assert_eq!(outboxd.stop().await, 0);
}

/// A slot begins with what the oldest one keeps of the catalog, and not with what itself needs.
#[tokio::test(flavor = "multi_thread")]
async fn beside_an_older_slot_the_publication_is_not_taken_for_a_younger_one() {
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
    let said = Setup::of(&database).tell("check", &[]);
    assert!(!said.output.contains("made or changed after"), "{said}");
    assert_eq!(said.code, 0, "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_costs_no_event_is_no_alarm() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = Setup::of(&database).start().await;
    database.event("CLM-0", "{}").await;
    database
        .execute(&format!(
            "CREATE TABLE other (n int PRIMARY KEY); ALTER PUBLICATION {} ADD TABLE other",
            database.name
        ))
        .await;
    begin_anew(&mut outboxd).await;
    outboxd.says("No event is missing").await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!log.contains("ERROR"), "{log}");
}
