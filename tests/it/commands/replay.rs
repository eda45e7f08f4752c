//! `outboxd replay` sends again what is still in the table, as it was, and touches nothing else.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::service_bus::ServiceBus;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// All there is to a record but when it was sent and where it stands.
type Content = (
    i32,
    Option<Vec<u8>>,
    Option<Vec<u8>>,
    Vec<(String, Option<Vec<u8>>)>,
);

fn contents<'a>(records: impl IntoIterator<Item = &'a Record>) -> Vec<Content> {
    let content = |record: &Record| {
        (
            record.partition,
            record.key.clone(),
            record.value.clone(),
            record.headers.clone(),
        )
    };
    records.into_iter().map(content).collect()
}

/// Nine events of three aggregates are delivered, in five partitions.
async fn delivered() -> (TestDatabase, Setup, String) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let topic = format!("{}.claim.events", database.name);
    topic::create(&database.services.kafka, &topic, 5).await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.position.headers", "false");
    let mut outboxd = setup.start().await;
    for number in 0..9 {
        let payload = format!("{{\"n\": {number}, \"text\": \"Zoë\"}}");
        let key = format!("CLM-{}", number % 3);
        database.event(&key, &payload).await;
    }
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    (database, setup, topic)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_events_of_one_aggregate_come_again_as_they_were() {
    let (database, setup, topic) = delivered().await;
    let kafka = &database.services.kafka;
    let before = topic::read_all(kafka, &topic);
    let slot = database.slot("confirmed_flush_lsn").await;
    let of_one: Vec<&Record> = before
        .iter()
        .filter(|record| record.key_text() == "CLM-1")
        .collect();
    assert_eq!(of_one.len(), 3);

    let shown = setup.tell("replay", &["--aggregate", "CLM-1"]);
    shown.expect(
        0,
        &["3 events would be sent again", &topic, &of_one[2].id()],
    );
    assert_eq!(topic::count(kafka, &topic), 9, "{shown}");
    assert_eq!(database.slot("confirmed_flush_lsn").await, slot);
    setup
        .tell("replay", &["--aggregate", "CLM-1", "-n", "1"])
        .expect(0, &["3 events in all would be"]);

    // Also while the slot is read.
    let mut outboxd = setup.start().await;
    setup
        .tell("replay", &["--aggregate", "CLM-1", "--apply"])
        .expect(0, &["3 events sent again"]);
    assert_eq!(outboxd.stop().await, 0);
    let after = topic::read_all(kafka, &topic);
    let known = contents(&before);
    let again: Vec<&Record> = after
        .iter()
        .filter(|record| record.key_text() == "CLM-1")
        .skip(3)
        .collect();
    assert_eq!(contents(again), contents(of_one), "the same, in order");
    assert_eq!(after.len(), 12);
    assert!(contents(&after).iter().all(|record| known.contains(record)));
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_chosen_by_id_and_by_time_and_can_go_elsewhere() {
    let (database, setup, topic) = delivered().await;
    let kafka = &database.services.kafka;
    let ids: Vec<String> = topic::read_all(kafka, &topic)
        .iter()
        .map(Record::id)
        .collect();
    let elsewhere = format!("{}.again", database.name);
    topic::create(kafka, &elsewhere, 1).await;
    database
        .execute(&format!(
            "UPDATE outbox SET created_at = '2020-01-01T00:00:00Z' WHERE id <> '{}'",
            ids[4]
        ))
        .await;
    let slot = database.slot("confirmed_flush_lsn").await;
    for arguments in [
        ["--id", ids[4].as_str()].as_slice(),
        &["--since", "2021-01-01 00:00:00"],
        &["--since", "2021-01-01", "--time-column", "created_at"],
        &["--since", "2010-01-01", "--id", &ids[4]],
        // As Kafka's tools print a time.
        &["--since", "CreateTime:1609459200000"],
    ] {
        let to = ["--to-topic", &elsewhere, "--apply"];
        let said = setup.tell("replay", &[arguments, to.as_slice()].concat());
        said.expect(0, &["1 event sent again"]);
    }
    let records = topic::read_all(kafka, &elsewhere);
    let sent: Vec<String> = records.iter().map(Record::id).collect();
    assert_eq!(sent, vec![ids[4].clone(); 5]);
    assert_eq!(topic::count(kafka, &topic), 9);
    assert_eq!(database.slot("confirmed_flush_lsn").await, slot);

    setup
        .tell("replay", &["--until", "2020-06-01", "--except", &ids[0]])
        .expect(0, &["7 events would be sent again"]);

    let none = setup.tell("replay", &["--id", "no such id", "--apply"]);
    assert_eq!(none.code, 1, "{none}");
    assert!(none.error.contains("no row"), "{none}");
    let wrong = setup.tell("replay", &["--since", "the other day"]);
    assert_eq!(wrong.code, 1, "{wrong}");
    assert!(wrong.error.contains("the other day"), "{wrong}");
    assert_eq!(setup.tell("replay", &["--apply"]).code, 2, "nothing chosen");
}

/// Neither an event of which no record can be made, nor one that the broker refuses, keeps the others.
#[tokio::test(flavor = "multi_thread")]
async fn events_that_cannot_be_sent_are_named_and_the_others_go() {
    let (database, setup, topic) = delivered().await;
    let kafka = &database.services.kafka;
    topic::set(kafka, &topic, "max.message.bytes", "3000").await;
    let [unroutable, large] = ["0", "1"].map(|n| format!("00000000-0000-0000-0000-00000000000{n}"));
    database
        .execute(&format!(
            "INSERT INTO outbox VALUES ('{unroutable}', 'no topic', 'CLM-1', 't', '{{}}', '2020-01-01');
             INSERT INTO outbox VALUES ('{large}', 'claim', 'CLM-1', 't', jsonb_build_object('x', repeat('x', 5000)), '2020-01-02')",
        ))
        .await;
    let said = setup.tell("replay", &["--aggregate", "CLM-1", "--apply"]);
    assert_eq!(said.code, 1, "{said}");
    for words in [
        "3 of 5 events were sent again",
        "2 events cannot be sent",
        &unroutable,
        &large,
        "choose other events",
    ] {
        assert!(said.error.contains(words), "{words} is missing in {said}");
    }
    assert_eq!(topic::count(kafka, &topic), 12);
}

/// The application's inserts would wait behind a migration that waits.
#[tokio::test(flavor = "multi_thread")]
async fn the_table_can_be_changed_while_the_broker_is_waited_for() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut written = Vec::new();
    for _ in 0..200 {
        written.push(database.event("CLM-1", "{}").await.to_string());
    }
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut setup = Setup::of(&database);
    bus.receives_from(&mut setup);
    setup.set("outboxd.servicebus.entity", "claims");
    // Most rows are still to be read.
    setup.set("max.queue.size", "10");
    bus.fault("server-busy", 1_000_000, 0).await;
    let mut replay = setup.spawn_command("replay", &["--all", "--apply"]);
    bus.suffers("server-busy", 1).await;
    database
        .execute("BEGIN; LOCK outbox NOWAIT; TRUNCATE outbox; COMMIT")
        .await;
    bus.mend().await;
    assert_eq!(replay.exit_code().await, 0, "{}", replay.log());
    let sent: Vec<String> = bus.taken().into_iter().map(|it| it.id).collect();
    assert_eq!(sent, written);
}
