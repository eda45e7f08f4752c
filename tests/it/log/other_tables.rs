//! What Debezium's users have in `table.include.list` beside the outbox, or without that list.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

const ROUTER_ALONE: [(&str, &str); 4] = [
    ("predicates", "isOutbox"),
    (
        "predicates.isOutbox.type",
        "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
    ),
    ("predicates.isOutbox.pattern", r"golden\.public\.outbox"),
    ("transforms.outbox.predicate", "isOutbox"),
];

/// As Debezium's guide for a quiet outbox has it.
#[tokio::test(flavor = "multi_thread")]
async fn a_heartbeat_table_is_passed_over_everywhere() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!(
            "CREATE TABLE debezium_heartbeat (id int PRIMARY KEY, ts timestamptz);
             INSERT INTO debezium_heartbeat VALUES (1, now());
             CREATE PUBLICATION {name} FOR TABLE outbox, debezium_heartbeat"
        ))
        .await;
    database.event("CLM-1", "{}").await;
    let beat = "INSERT INTO debezium_heartbeat VALUES (1, now()) ON CONFLICT (id) DO UPDATE SET ts = now()";
    let mut setup = Setup::of(&database);
    for (key, value) in [
        (
            "table.include.list",
            "public.outbox,public.debezium_heartbeat",
        ),
        ("publication.autocreate.mode", "disabled"),
        ("snapshot.mode", "initial"),
        ("heartbeat.interval.ms", "200"),
        ("heartbeat.action.query", beat),
    ] {
        setup.set(key, value);
    }
    let passed_over = "Passed over: table public.debezium_heartbeat";
    for router_alone in [false, true] {
        if router_alone {
            ROUTER_ALONE
                .iter()
                .for_each(|(key, value)| setup.set(key, value));
        }
        setup.tell("check", &[]).expect(0, &[passed_over]);
        let mut outboxd = setup.start().await;
        let since = database
            .ask("SELECT ts::text FROM debezium_heartbeat")
            .await;
        eventually("heartbeats are written", async || {
            let now = database
                .ask("SELECT ts::text FROM debezium_heartbeat")
                .await;
            (now != since).then_some(())
        })
        .await;
        database.event("CLM-2", "{}").await;
        database.all_confirmed().await;
        assert!(outboxd.log().contains(passed_over), "{}", outboxd.log());
        assert_eq!(outboxd.stop().await, 0);
        database
            .execute("INSERT INTO debezium_heartbeat VALUES (2, now()); DELETE FROM debezium_heartbeat WHERE id = 2")
            .await;
    }
    let events = format!("{name}.claim.events");
    let records = topic::read_until(&database.services.kafka, &events, |all| all.len() >= 3);
    assert_eq!(records.len(), 3, "{records:?}");

    database.event("CLM-3", "{}").await;
    let peeked = setup.tell("peek", &["--json"]);
    assert_eq!(peeked.output.lines().count(), 1, "{peeked}");
    setup.tell("status", &[]).expect(0, &["1 event"]);
    setup
        .tell("replay", &["--since", "yesterday"])
        .expect(0, &["4 events"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_whose_changes_debezium_sends_are_refused_until_they_are_left_out() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE TABLE orders (id int PRIMARY KEY)")
        .await;
    let mut setup = Setup::of(&database);
    setup.set("table.include.list", "public.o.*");
    let check = |setup: &Setup, words: &[&str]| setup.tell("check", &[]).expect(3, words);
    check(&setup, &["No outbox, but captured: table public.orders"]);
    ROUTER_ALONE
        .iter()
        .for_each(|(key, value)| setup.set(key, value));
    check(
        &setup,
        &[
            "every change of table public.orders as it is",
            "outboxd.tables.passed.over=public.orders",
        ],
    );

    setup.set("outboxd.tables.passed.over", "public.orders");
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    // One that comes later, before anybody has looked at it.
    database
        .execute(&format!(
            "CREATE TABLE offers (id int PRIMARY KEY);
             ALTER PUBLICATION {} ADD TABLE offers, orders;
             INSERT INTO orders VALUES (1)",
            database.name
        ))
        .await;
    outboxd.says("every change of table public.offers").await;
    outboxd.ready_becomes(503).await;
    assert_eq!(outboxd.stop().await, 0);
    setup.set("outboxd.tables.passed.over", "public.orders,public.off.*");
    let mut outboxd = setup.start().await;
    database.event("CLM-2", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &events), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_list_outboxes_are_known_by_their_columns() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(
            "CREATE TABLE orders (id int PRIMARY KEY, payload text); INSERT INTO orders VALUES (1)",
        )
        .await;
    let mut setup = Setup::of(&database);
    setup.connector.remove("table.include.list");
    setup.connector.remove("publication.autocreate.mode");
    let mut outboxd = setup.start().await;
    let published = "SELECT string_agg(tablename, ',') FROM pg_publication_tables WHERE pubname = current_database()";
    assert_eq!(database.ask(published).await.as_deref(), Some("outbox"));
    database.event("CLM-1", "{}").await;
    // Others in the publication are chosen from likewise, also while it runs.
    database
        .execute(&format!(
            "CREATE TABLE further (LIKE outbox INCLUDING ALL);
             ALTER PUBLICATION {} ADD TABLE further, orders;
             INSERT INTO orders VALUES (2);
             INSERT INTO further SELECT * FROM outbox",
            database.name
        ))
        .await;
    let events = format!("{}.claim.events", database.name);
    let kafka = &database.services.kafka;
    topic::read_until(kafka, &events, |records| records.len() == 2);
    database.all_confirmed().await;
    assert_eq!(outboxd.complaints(), [""; 0]);
    assert_eq!(outboxd.stop().await, 0);
}
