//! Debezium configurations that capture non-outbox tables or omit `table.include.list`.

mod work_tables;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::wait_for_open_gap;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

const OUTBOX_PREDICATE: [(&str, &str); 4] = [
    ("predicates", "isOutbox"),
    (
        "predicates.isOutbox.type",
        "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
    ),
    ("predicates.isOutbox.pattern", r"golden\.public\.outbox"),
    ("transforms.outbox.predicate", "isOutbox"),
];

/// Uses the setup that Debezium's documentation recommends for a low-traffic outbox.
#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_table_is_ignored_by_all_commands() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!(
            "CREATE TABLE debezium_heartbeat (id int PRIMARY KEY, ts timestamptz);
             INSERT INTO debezium_heartbeat VALUES (1, now());
             CREATE PUBLICATION {name} FOR TABLE outbox, debezium_heartbeat"
        ))
        .await;
    database.insert_event("CLM-1", "{}").await;
    let heartbeat_sql = "INSERT INTO debezium_heartbeat VALUES (1, now()) ON CONFLICT (id) DO UPDATE SET ts = now()";
    let mut setup = Setup::new(&database);
    for (key, value) in [
        (
            "table.include.list",
            "public.outbox,public.debezium_heartbeat",
        ),
        ("publication.autocreate.mode", "disabled"),
        ("snapshot.mode", "initial"),
        ("heartbeat.interval.ms", "200"),
        ("heartbeat.action.query", heartbeat_sql),
    ] {
        setup.set(key, value);
    }
    let ignored_message = "Ignoring table public.debezium_heartbeat";
    for has_predicate in [false, true] {
        if has_predicate {
            OUTBOX_PREDICATE
                .iter()
                .for_each(|(key, value)| setup.set(key, value));
        }
        setup
            .run_command("check", &[])
            .assert_exit(0, &[ignored_message]);
        let mut outboxd = setup.start().await;
        let previous = database
            .query_text("SELECT ts::text FROM debezium_heartbeat")
            .await;
        eventually("heartbeats are written", async || {
            let now = database
                .query_text("SELECT ts::text FROM debezium_heartbeat")
                .await;
            (now != previous).then_some(())
        })
        .await;
        database.insert_event("CLM-2", "{}").await;
        database.wait_until_confirmed().await;
        assert!(outboxd.log().contains(ignored_message), "{}", outboxd.log());
        assert_eq!(outboxd.stop().await, 0);
        database
            .execute("INSERT INTO debezium_heartbeat VALUES (2, now()); DELETE FROM debezium_heartbeat WHERE id = 2")
            .await;
    }
    let events = format!("{name}.claim.events");
    let records = topic::read_until(&database.services.kafka, &events, |all| all.len() >= 3);
    assert_eq!(records.len(), 3, "{records:?}");

    database.insert_event("CLM-3", "{}").await;
    let peeked = setup.run_command("peek", &["--json"]);
    assert_eq!(peeked.stdout.lines().count(), 1, "{peeked}");
    setup
        .run_command("status", &[])
        .assert_exit(0, &["1 event"]);
    setup
        .run_command("replay", &["--all"])
        .assert_exit(0, &["4 events"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn captured_non_outbox_tables_are_rejected_unless_ignored() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE TABLE orders (id int PRIMARY KEY)")
        .await;
    let mut setup = Setup::new(&database);
    setup.set("table.include.list", "public.o.*");
    let check =
        |setup: &Setup, expected: &[&str]| setup.run_command("check", &[]).assert_exit(3, expected);
    check(
        &setup,
        &["Cannot read outbox events from captured table public.orders"],
    );
    OUTBOX_PREDICATE
        .iter()
        .for_each(|(key, value)| setup.set(key, value));
    setup.set("provide.transaction.metadata", "true");
    check(
        &setup,
        &[
            "every change to table public.orders unmodified",
            "this value of provide.transaction.metadata",
            r#""outboxd.tables.ignored": "public[.]orders""#,
        ],
    );

    setup.set("outboxd.tables.ignored", "public[.]orders");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    // Add a table at runtime, after the startup checks have run.
    database
        .execute(&format!(
            "CREATE TABLE offers (id int PRIMARY KEY);
             ALTER PUBLICATION {} ADD TABLE offers, orders;
             INSERT INTO orders VALUES (1)",
            database.name
        ))
        .await;
    outboxd
        .wait_for_problem("table_unusable", "every change to table public.offers")
        .await;
    outboxd.wait_for_ready_status(503).await;
    assert_eq!(outboxd.stop().await, 0);
    setup.set("outboxd.tables.ignored", "public.orders,public.off.*");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let events = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &events), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn outboxes_are_detected_by_columns_without_include_list() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(
            "CREATE TABLE orders (id int PRIMARY KEY, payload text); INSERT INTO orders VALUES (1)",
        )
        .await;
    let mut setup = Setup::new(&database);
    setup.connector.remove("table.include.list");
    setup.connector.remove("publication.autocreate.mode");
    let mut outboxd = setup.start().await;
    let published = "SELECT string_agg(tablename, ',') FROM pg_publication_tables WHERE pubname = current_database()";
    assert_eq!(
        database.query_text(published).await.as_deref(),
        Some("outbox")
    );
    database.insert_event("CLM-1", "{}").await;
    // Other published tables are classified in the same way, even if added at runtime.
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
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.warnings_except_timeouts(), [""; 0]);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn table_beside_the_router_opens_a_gap_when_it_leaves_the_publication() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE TABLE offcuts (id int PRIMARY KEY)")
        .await;
    let mut setup = Setup::new(&database);
    setup.connector.remove("publication.autocreate.mode");
    setup.set("table.include.list", "public.outbox,public.offcuts");
    for (key, value) in OUTBOX_PREDICATE {
        setup.set(key, value);
    }
    let mut outboxd = setup.start().await;

    let alter = format!("ALTER PUBLICATION {}", database.name);
    database
        .execute(&format!("{alter} DROP TABLE offcuts"))
        .await;
    database.execute("INSERT INTO offcuts VALUES (1)").await;
    eventually("the removal is reported", async || {
        let message = "no longer includes table public.offcuts";
        outboxd.log().contains(message).then_some(())
    })
    .await;

    database
        .execute(&format!("{alter} ADD TABLE offcuts"))
        .await;
    wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(outboxd.stop().await, 0);
}
