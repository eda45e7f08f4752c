//! Service Bus message ids and duplicate detection, against the mock.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

const OPTION: &str = "outboxd.servicebus.message.id";

/// Creates two tables with the same five ids, keys and payloads, and a connector for both.
async fn two_tables(bus: &MockServiceBus) -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    for table in ["first_outbox", "second_outbox"] {
        let sql = format!(
            "CREATE TABLE {table} (id bigserial PRIMARY KEY, type text, aggregate_id text, payload text, processed_at timestamptz);
             INSERT INTO {table} (type, aggregate_id, payload) SELECT 'Paid', 'k', n FROM generate_series(1, 5) n"
        );
        database.execute(&sql).await;
    }
    let mut setup = Setup::minimal(&database);
    setup.use_polling();
    setup.set(
        "table.include.list",
        "public.first_outbox,public.second_outbox",
    );
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "events");
    setup.set(OPTION, "");
    (database, setup)
}

/// Returns the number of messages that duplicate detection let through.
fn stored_count(bus: &MockServiceBus) -> usize {
    let accepted = bus.accepted();
    accepted.iter().filter(|it| !it.is_duplicate).count()
}

async fn wait_for_accepted(bus: &MockServiceBus, count: usize) {
    let has_all = async || (bus.accepted_count() >= count).then_some(());
    eventually("the mock has accepted the events", has_all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn row_numbers_of_two_tables_do_not_collide() {
    let bus = MockServiceBus::start(&["--queue", "events,dedup"]);
    let (_database, setup) = two_tables(&bus).await;
    let note = "gets a digest as its message id";
    setup.run_command("check", &[]).assert_exit(0, &[note]);
    let output = setup.run_command("check", &["--set", "outboxd.source.mode=log"]);
    assert!(output.stdout.contains(note), "{output}");

    let mut outboxd = setup.spawn();
    wait_for_accepted(&bus, 10).await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(stored_count(&bus), 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_ids_are_reported_and_the_advice_delivers_the_dropped_events() {
    let bus = MockServiceBus::start(&["--queue", "events,dedup"]);
    let (_database, mut setup) = two_tables(&bus).await;
    setup.set(OPTION, "event");
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_log("Two different events for events have the message id")
        .await;
    wait_for_accepted(&bus, 10).await;
    assert_eq!(outboxd.stop().await, 0);
    let ids: HashSet<String> = bus.accepted().into_iter().map(|it| it.id).collect();
    assert_eq!(ids, (1..=5).map(|id| id.to_string()).collect());
    assert_eq!(stored_count(&bus), 5);

    setup.set(OPTION, "digest");
    let output = setup.run_command("replay", &["--all", "--apply"]);
    output.assert_exit(0, &["10 events sent again"]);
    assert_eq!(stored_count(&bus), 15);
}

#[tokio::test(flavor = "multi_thread")]
async fn digest_is_stable_unless_replay_asks_for_new_ids() {
    let bus = MockServiceBus::start(&["--queue", "events,dedup"]);
    let (_database, mut setup) = two_tables(&bus).await;
    setup.set(OPTION, "digest");
    setup.set("topic.prefix", "shop");
    let mut outboxd = setup.spawn();
    wait_for_accepted(&bus, 10).await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(stored_count(&bus), 10);
    // The definition in docs/sinks/servicebus.md, applied to the first row with another SHA-256 program.
    let messages = bus.receive("events", 10, &[]);
    let first = messages
        .iter()
        .find(|it| it["message_id"] == "aa84a4ca-f9ae-83ad-aa4a-9c0c474909eb");
    assert_eq!(
        first.expect("the digest")["application_properties"]["id"],
        "1"
    );

    let replay =
        |extra: &[&str]| setup.run_command("replay", &[&["--id", "1", "--apply"], extra].concat());
    replay(&[]).assert_exit(0, &["add --new-message-ids"]);
    assert_eq!(stored_count(&bus), 10);
    for expected in [12, 14] {
        replay(&["--new-message-ids"]).assert_exit(0, &["2 events sent again"]);
        assert_eq!(stored_count(&bus), expected);
    }

    setup.set("topic.prefix", "another-service");
    setup
        .run_command("replay", &["--id", "1", "--apply"])
        .assert_exit(0, &[]);
    assert_eq!(stored_count(&bus), 16);
    setup.set("outboxd.sink.type", "stdout");
    let output = setup.run_command("replay", &["--all", "--new-message-ids"]);
    output.assert_exit(2, &[]);
    assert!(output.stderr.contains("only to Service Bus"), "{output}");
}
