//! `outboxd replay` resends events that are still in the table, unchanged and without side effects.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// A record's contents, excluding its timestamp and offset.
type RecordContent = (
    i32,
    Option<Vec<u8>>,
    Option<Vec<u8>>,
    Vec<(String, Option<Vec<u8>>)>,
);

fn contents<'a>(records: impl IntoIterator<Item = &'a Record>) -> Vec<RecordContent> {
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

/// Delivers nine events of three aggregates to a topic with five partitions.
async fn deliver_events() -> (TestDatabase, Setup, String) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let topic = format!("{}.claim.events", database.name);
    topic::create(&database.services.kafka, &topic, 5).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.position.headers", "false");
    let mut outboxd = setup.start().await;
    for number in 0..9 {
        let payload = format!("{{\"n\": {number}, \"text\": \"Zoë\"}}");
        let key = format!("CLM-{}", number % 3);
        database.insert_event(&key, &payload).await;
    }
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    (database, setup, topic)
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_one_aggregate_are_resent_unchanged() {
    let (database, setup, topic) = deliver_events().await;
    let kafka = &database.services.kafka;
    let before = topic::read_all(kafka, &topic);
    let slot = database.slot_column("confirmed_flush_lsn").await;
    let aggregate_records: Vec<&Record> = before
        .iter()
        .filter(|record| record.key_text() == "CLM-1")
        .collect();
    assert_eq!(aggregate_records.len(), 3);

    let dry_run = setup.run_command("replay", &["--aggregate", "CLM-1"]);
    dry_run.assert_exit(
        0,
        &[
            "3 events would be sent again",
            &topic,
            &aggregate_records[2].id(),
        ],
    );
    assert_eq!(topic::count(kafka, &topic), 9, "{dry_run}");
    assert_eq!(database.slot_column("confirmed_flush_lsn").await, slot);
    setup
        .run_command("replay", &["--aggregate", "CLM-1", "-n", "1"])
        .assert_exit(0, &["3 events in total would be"]);

    // Replay also works while the slot is active.
    let mut outboxd = setup.start().await;
    setup
        .run_command("replay", &["--aggregate", "CLM-1", "--apply"])
        .assert_exit(0, &["3 events sent again"]);
    assert_eq!(outboxd.stop().await, 0);
    let after = topic::read_all(kafka, &topic);
    let originals = contents(&before);
    let replayed: Vec<&Record> = after
        .iter()
        .filter(|record| record.key_text() == "CLM-1")
        .skip(3)
        .collect();
    assert_eq!(
        contents(replayed),
        contents(aggregate_records),
        "replayed records are identical and in order"
    );
    assert_eq!(after.len(), 12);
    assert!(
        contents(&after)
            .iter()
            .all(|record| originals.contains(record))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_selected_by_id_or_time_and_redirected() {
    let (database, setup, topic) = deliver_events().await;
    let kafka = &database.services.kafka;
    let ids: Vec<String> = topic::read_all(kafka, &topic)
        .iter()
        .map(Record::id)
        .collect();
    let other_topic = format!("{}.again", database.name);
    topic::create(kafka, &other_topic, 1).await;
    database
        .execute(&format!(
            "UPDATE outbox SET created_at = '2020-01-01T00:00:00Z' WHERE id <> '{}'",
            ids[4]
        ))
        .await;
    let slot = database.slot_column("confirmed_flush_lsn").await;
    for arguments in [
        ["--id", ids[4].as_str()].as_slice(),
        &["--since", "2021-01-01 00:00:00"],
        &["--since", "2021-01-01", "--time-column", "created_at"],
        &["--since", "2010-01-01", "--id", &ids[4]],
        // The timestamp format that Kafka's tools print.
        &["--since", "CreateTime:1609459200000"],
    ] {
        let to = ["--to-topic", &other_topic, "--apply"];
        let output = setup.run_command("replay", &[arguments, to.as_slice()].concat());
        output.assert_exit(0, &["1 event sent again"]);
    }
    let records = topic::read_all(kafka, &other_topic);
    let sent: Vec<String> = records.iter().map(Record::id).collect();
    assert_eq!(sent, vec![ids[4].clone(); 5]);
    assert_eq!(topic::count(kafka, &topic), 9);
    assert_eq!(database.slot_column("confirmed_flush_lsn").await, slot);

    setup
        .run_command("replay", &["--until", "2020-06-01", "--except", &ids[0]])
        .assert_exit(0, &["7 events would be sent again"]);

    let no_match = setup.run_command("replay", &["--id", "no such id", "--apply"]);
    assert_eq!(no_match.code, 1, "{no_match}");
    assert!(
        no_match.stderr.contains("no matching outbox rows"),
        "{no_match}"
    );
    let find = ["--aggregate", "CLM-1"];
    for (command, filter) in [("replay", &[][..]), ("audit", &[][..]), ("find", &find[..])] {
        let run = |time| setup.run_command(command, &[filter, &["--since", time]].concat());
        let expected = [
            "--since is not a valid time",
            "the other day",
            "such as '2026-03-04 05:06:07'",
        ];
        run("the other day").assert_error(1, &expected);
        run("1M").assert_error(2, &["minutes or months", "'30 days ago'"]);
    }
    assert_eq!(
        setup.run_command("replay", &["--apply"]).code,
        2,
        "no events selected"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn period_that_begins_before_the_remaining_rows_fails() {
    let (database, mut setup, topic) = deliver_events().await;
    database
        .execute(
            "UPDATE outbox SET created_at = now() - (payload->>'n')::int * interval '1 day';
             DELETE FROM outbox WHERE created_at < now() - interval '60 hours'",
        )
        .await;
    let reasons = [
        "begins before the oldest row that remains in public.outbox",
        "events of the period may be missing",
        "rewind the consumer",
    ];
    for period in [["--since", "5 days ago"], ["--since-xid", "3"]] {
        setup
            .run_command("replay", &period)
            .assert_error(1, &reasons);
    }
    let output = setup.run_command("replay", &["--since", "5 days ago", "--apply"]);
    output.assert_exit(1, &["3 events sent again"]);
    output.assert_error(1, &reasons);
    assert_eq!(topic::count(&database.services.kafka, &topic), 12);

    // Cleanup keeps a row that has no record, however old it is.
    setup.set("outboxd.cleanup.after", "60 hours");
    database
        .execute(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'a', 't', '{}', '2020-01-01')",
        )
        .await;
    for period in [["--since", "5 days ago"], ["--until", "1h"]] {
        let output = setup.run_command("replay", &period);
        output.assert_error(1, &["within outboxd.cleanup.after"]);
    }
    let output = setup.run_command("replay", &["--since", "36h"]);
    output.assert_exit(0, &["2 events would be sent"]);

    // After a reset of the statistics, rollbacks can make up for the inserts that they have forgotten.
    let reset = "SELECT pg_stat_reset_single_table_counters('outbox'::regclass)";
    database.execute(reset).await;
    database
        .execute(
            "BEGIN;
             INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'a', 't', '{}' FROM generate_series(1, 50);
             ROLLBACK",
        )
        .await;
    let output = setup.run_command("replay", &["--since", "5 days ago"]);
    output.assert_error(1, &reasons);

    // The statistics do not count the rows that a table loses in this way.
    database.execute(&format!("TRUNCATE outbox; {reset}")).await;
    database.insert_unchecked_event("a", "{}").await;
    let output = setup.run_command("replay", &["--since", "36h"]);
    output.assert_error(1, &["begins before the oldest row"]);
}

/// Neither an unroutable event nor one that the broker rejects blocks the other events.
#[tokio::test(flavor = "multi_thread")]
async fn unsendable_events_are_reported_and_others_are_sent() {
    let (database, setup, topic) = deliver_events().await;
    let kafka = &database.services.kafka;
    topic::set_config(kafka, &topic, "max.message.bytes", "3000").await;
    let [unroutable, large] = ["0", "1"].map(|n| format!("00000000-0000-0000-0000-00000000000{n}"));
    database
        .execute(&format!(
            "INSERT INTO outbox VALUES ('{unroutable}', 'no topic', 'CLM-1', 't', '{{}}', '2020-01-01');
             INSERT INTO outbox VALUES ('{large}', 'claim', 'CLM-1', 't', jsonb_build_object('x', repeat('x', 5000)), '2020-01-02')",
        ))
        .await;
    let preview = setup.run_command("replay", &["--aggregate", "CLM-1"]);
    preview.assert_exit(0, &["5 events would be sent again, except 1 shown above"]);

    let output = setup.run_command("replay", &["--aggregate", "CLM-1", "--apply"]);
    assert_eq!(output.code, 1, "{output}");
    for expected in [
        "3 of 5 events were sent again",
        "2 events cannot be sent",
        &unroutable,
        &large,
        "select different events",
    ] {
        assert!(
            output.stderr.contains(expected),
            "{expected} is missing in {output}"
        );
    }
    assert_eq!(topic::count(kafka, &topic), 12);
}

/// A table lock held by replay would block a migration, which in turn would block inserts.
#[tokio::test(flavor = "multi_thread")]
async fn table_is_not_locked_while_waiting_for_broker() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut written = Vec::new();
    for _ in 0..200 {
        written.push(database.insert_event("CLM-1", "{}").await.to_string());
    }
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = Setup::new(&database);
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "claims");
    // With this small queue, most rows are still unread when the broker stalls.
    setup.set("max.queue.size", "10");
    bus.inject_fault("server-busy", 1_000_000, 0).await;
    let mut replay = setup.spawn_command("replay", &["--all", "--apply"]);
    bus.inject_persistent_fault("server-busy", 1).await;
    database
        .execute("BEGIN; LOCK outbox NOWAIT; TRUNCATE outbox; COMMIT")
        .await;
    bus.clear_faults().await;
    assert_eq!(replay.wait_for_exit().await, 0, "{}", replay.log());
    let sent: Vec<String> = bus
        .accepted()
        .into_iter()
        .map(|message| message.id)
        .collect();
    assert_eq!(sent, written);
}
