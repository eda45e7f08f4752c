//! The `outboxd.message.*` options, in `run` and in the commands that build records from rows.

use serde_json::json;

use crate::sqlserver::cdc::CdcFixture;
use crate::support::cosmos::{self, MockCosmos};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{Services, skip_before_postgres};
use crate::support::{eventually, topic};

/// A table without a column for the topic or the key.
const CREATE_ENVELOPES: &str = "CREATE TABLE outbox (
    id bigserial PRIMARY KEY, event_id text NOT NULL, envelope text, processed_at timestamptz)";
const INSERT_ENVELOPES: &str = r#"INSERT INTO outbox (event_id, envelope) VALUES
    ('e1', '{"Value": {"order":"A",  "n": 1.50}, "Headers": {"z": "1", "id": "x", "a": [2]}}'),
    ('e2', '{"Value": {"order":17}, "Headers": [{"Key": "tenant", "Value": "north"}]}'),
    ('e3', '{"Value": {"order":"\u0041"}}'),
    ('e4', '{"Value": []}')"#;
const ENVELOPE_RECORDS: [&str; 4] = [
    r#"A|{"order":"A",  "n": 1.50}|id=e1,z=1,a=[2]"#,
    r#"17|{"order":17}|id=e2,tenant=north"#,
    r#"A|{"order":"\u0041"}|id=e3"#,
    "NULL|[]|id=e4",
];

/// Returns a connector without an event router, whose role has only what `setup` grants.
pub(super) fn connector(database: &TestDatabase, mode: &str, options: &[(&str, &str)]) -> Setup {
    let (port, name) = (database.services.pg_port, &database.name);
    let mut setup = Setup::minimal(database);
    if mode == "poll" {
        setup.use_polling();
    }
    setup.set("outboxd.source.mode", mode);
    setup.set("table.include.list", "public.outbox");
    setup.set("database.user", &format!("{name}_relay"));
    for (option, value) in options {
        setup.set(&format!("outboxd.message.{option}"), value);
    }
    let admin = format!("postgres://postgres:postgres@localhost:{port}/{name}");
    let output = setup.run_command("setup", &["--as", &admin, "--apply"]);
    output.assert_exit(0, &[]);
    setup
}

/// Creates the table of envelopes, and a topic that has the database's name.
async fn envelope_outbox(mode: &str) -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    database.execute(CREATE_ENVELOPES).await;
    topic::create(&database.services.kafka, &database.name, 1).await;
    let options = [
        ("topic", database.name.as_str()),
        ("key", "envelope->Value->order"),
        ("value", "envelope->Value"),
        ("headers", "envelope->Headers"),
    ];
    let setup = connector(&database, mode, &options);
    (database, setup)
}

/// Waits for `count` records, and returns each as `key|value|headers`.
pub(super) fn read_records(topic: &str, count: usize) -> Vec<String> {
    let text = |bytes: &Option<Vec<u8>>| {
        String::from_utf8(bytes.clone().unwrap_or(b"NULL".into())).unwrap()
    };
    let describe = |record: &topic::Record| {
        let headers = record.headers.iter();
        let headers = headers.filter(|(name, _)| !name.starts_with("__debezium."));
        let headers =
            Vec::from_iter(headers.map(|(name, value)| format!("{name}={}", text(value))));
        format!(
            "{}|{}|{}",
            text(&record.key),
            text(&record.value),
            headers.join(",")
        )
    };
    let kafka = Services::shared().kafka;
    let records = topic::read_until(&kafka, topic, |records| records.len() >= count);
    records.iter().map(describe).collect()
}

async fn commands_use_selected_fields(mode: &str) {
    let (database, mut setup) = envelope_outbox(mode).await;
    let name = &database.name;
    // The table is empty, so no row can reveal the topic.
    setup
        .run_command("check", &[])
        .assert_exit(0, &[&format!("Existing topics: {name}.")]);
    database.execute(INSERT_ENVELOPES).await;
    setup
        .run_command("peek", &[])
        .assert_exit(0, &["key     17\n", "id=e2, tenant=north"]);

    database
        .execute("INSERT INTO outbox (event_id, envelope) VALUES ('e5', 'secret')")
        .await;
    let dead_letters = format!("{name}.dead");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letters);
    let mut outboxd = setup.spawn();
    assert_eq!(read_records(name, 4), ENVELOPE_RECORDS);
    let reason = "outboxd.message.key=envelope->Value->order cannot be applied, because column \
                  'envelope' is not valid JSON";
    let dead_letter = read_records(&dead_letters, 1).remove(0);
    assert!(
        dead_letter.starts_with("NULL|secret|") && dead_letter.contains(reason),
        "{dead_letter}"
    );
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(log.contains(reason) && !log.contains("secret"), "{log}");

    let audit = setup.run_command("audit", &["--all"]);
    audit.assert_exit(0, &["delivered      4\n", "dead letters   1"]);
    let audit = setup.run_command("audit", &["--aggregate", "17"]);
    audit.assert_exit(0, &["delivered      1\n"]);
    let found = setup.run_command("find", &["--aggregate", "A"]);
    found.assert_exit(0, &["e1 in", "offset 0", "e3 in", "offset 2"]);
    assert!(!found.stdout.contains("e2 in"), "{found}");
    let found = setup.run_command("find", &["--aggregate", "B"]);
    assert!(found.stderr.contains("no matching row"), "{found}");
    let replay = setup.run_command("replay", &["--aggregate", "A", "--apply"]);
    replay.assert_exit(0, &["2 events sent again"]);
    assert_eq!(
        read_records(name, 6)[4..],
        [ENVELOPE_RECORDS[0], ENVELOPE_RECORDS[2]]
    );

    // The id e1 now also selects a row of another key.
    database
        .execute("UPDATE outbox SET event_id = 'e1' WHERE event_id = 'e2'")
        .await;
    let replay = setup.run_command("replay", &["--aggregate", "A", "--apply"]);
    assert!(
        replay.code != 0 && replay.stderr.contains("shares its id"),
        "{replay}"
    );
    assert_eq!(topic::count(&database.services.kafka, name), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_use_selected_fields_when_polling() {
    commands_use_selected_fields("poll").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_use_selected_fields_with_the_wal() {
    commands_use_selected_fields("log").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_row_blocks_only_its_selected_key() {
    let (database, setup) = envelope_outbox("poll").await;
    let insert = r#"INSERT INTO outbox (event_id, envelope) VALUES
        ('e1', '{"Value": {"order": "A"}, "Headers": "not an object"}'),
        ('e2', '{"Value": {"order": "\u0041"}}'),
        ('e3', '{"Value": {"order": "B"}}')"#;
    database.execute(insert).await;
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_log("outboxd.message.headers=envelope->Headers")
        .await;
    let ids = |count| {
        let records = read_records(&database.name, count).into_iter();
        Vec::from_iter(records.map(|it| it.rsplit('=').next().unwrap().to_owned()))
    };
    assert_eq!(ids(1), ["e3"]);
    let fix = r#"UPDATE outbox SET envelope = '{"Value": {"order": "A"}}' WHERE event_id = 'e1'"#;
    database.execute(fix).await;
    assert_eq!(ids(3), ["e3", "e1", "e2"]);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_and_cleanup_need_no_route_column() {
    let (database, mut setup) = envelope_outbox("log").await;
    // Without the slot that `setup` created, the first start takes a snapshot.
    let name = &database.name;
    let drop_slot =
        format!("SELECT pg_drop_replication_slot('{name}'); COMMENT ON PUBLICATION {name} IS NULL");
    database.execute(&drop_slot).await;
    database.execute(INSERT_ENVELOPES).await;
    database
        .execute(&format!(
            "GRANT DELETE ON outbox TO {}_relay",
            database.name
        ))
        .await;
    setup.set("outboxd.cleanup.after", "1 second");
    let mut outboxd = setup.start().await;
    assert_eq!(read_records(&database.name, 4), ENVELOPE_RECORDS);
    eventually("the delivered rows are deleted", async || {
        let sql = "SELECT count(*)::text FROM outbox";
        database.query_text(sql).await.filter(|count| count == "0")
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn enum_names_the_topic_of_keyless_records() {
    for mode in ["poll", "log"] {
        let database = TestDatabase::empty(Services::shared()).await;
        let name = &database.name;
        let create = format!(
            "CREATE TYPE destination AS ENUM ('{name}');
             CREATE DOMAIN bag AS jsonb;
             CREATE TABLE outbox (id serial PRIMARY KEY, topic destination, payload text, bag bag, sent_at timestamptz)"
        );
        database.execute(&create).await;
        topic::create(&database.services.kafka, name, 3).await;
        let options = [("topic", "{topic}"), ("key", "none"), ("headers", "bag")];
        let setup = connector(&database, mode, &options);
        let insert = format!(
            "INSERT INTO outbox (topic, payload, bag)
             SELECT '{name}', 'text', jsonb_build_object('n', n) FROM generate_series(1, 50) n"
        );
        database.execute(&insert).await;
        setup
            .run_command("check", &[])
            .assert_exit(0, &[&format!("Existing topics: {name}.")]);
        let mut outboxd = setup.spawn();
        let mut records = read_records(name, 50);
        assert_eq!(outboxd.stop().await, 0);
        let mut expected = Vec::from_iter((1..=50).map(|n| format!("NULL|text|id={n},n={n}")));
        records.sort();
        expected.sort();
        assert_eq!(records, expected);
        setup
            .run_command("audit", &["--all"])
            .assert_exit(0, &["delivered      50\n"]);
        setup
            .run_command("find", &["7"])
            .assert_exit(0, &["7 in public.outbox", "offset"]);
        // Without a key, the id column must not be mistaken for it.
        let replay = setup.run_command("replay", &["--aggregate", "7"]);
        assert!(
            replay.code != 0 && replay.stderr.contains("outboxd.message.key is none"),
            "{replay}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_creates_the_selected_columns_and_check_requires_their_publication() {
    let database = TestDatabase::empty(Services::shared()).await;
    let options = [
        ("topic", "orders"),
        ("key", "payload->id"),
        ("headers", "meta"),
    ];
    let setup = connector(&database, "log", &options);
    let sql = "SELECT string_agg(column_name || ' ' || udt_name, ', ' ORDER BY ordinal_position)
               FROM information_schema.columns WHERE table_name = 'outbox'";
    assert_eq!(
        database.query_text(sql).await.unwrap(),
        "id uuid, type text, payload jsonb, created_at timestamptz, meta jsonb, position int8"
    );
    if skip_before_postgres(15) {
        return;
    }
    let name = &database.name;
    database
        .execute(&format!(
            "ALTER PUBLICATION {name} SET TABLE outbox (id, payload)"
        ))
        .await;
    let check = setup.run_command("check", &[]);
    check.assert_exit(
        3,
        &["specified by outboxd.message.headers, is not in the column list"],
    );
    database.execute(&check.suggested_sql()).await;
    setup.run_command("check", &[]).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn document_headers_become_service_bus_properties() {
    let bus = MockServiceBus::start(&["--queue", "north"]);
    let cosmos = MockCosmos::start(1, &[]);
    let mut document = cosmos::event_document("ORD-1", "Placed", r#"{"customer":"C-1"}"#);
    document["Region"] = "north".into();
    document["Meta"] = json!({"ID": "x", "Type": "x", "attempt": 2, "Content-Type": "text/plain",
        "correlationId": "c1"});
    cosmos
        .insert_documents(std::slice::from_ref(&document))
        .await;
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.message.topic", "{Region}");
    setup.set("outboxd.message.key", "Payload->customer");
    setup.set("outboxd.message.headers", "Meta");
    let mut outboxd = setup.spawn();
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0);
    let message = bus.receive("north", 1, &[]).remove(0);
    for (property, expected) in [
        ("message_id", document["id"].clone()),
        ("subject", json!("Placed")),
        ("session_id", json!("C-1")),
        ("content_type", json!("text/plain")),
        ("correlation_id", json!("ORD-1")),
        (
            "application_properties",
            json!({"ID": "x", "Type": "x", "attempt": "2", "correlationId": "c1"}),
        ),
    ] {
        assert_eq!(message[property], expected, "{property}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn change_tables_use_the_message_options() {
    let mut captured = CdcFixture::with_changes();
    captured.submit(0..2);
    let name = format!("{}.ClaimSubmitted", captured.topic);
    let setup = &mut captured.setup;
    setup.set("outboxd.topic.map", "");
    setup.set(
        "outboxd.message.topic",
        &format!("{}.{{Type}}", captured.topic),
    );
    setup.set("outboxd.message.key", "none");
    setup.set("outboxd.message.value", "Payload->claimId");
    let mut outboxd = setup.spawn();
    let mut records = read_records(&name, 2);
    assert_eq!(outboxd.stop().await, 0);
    records.sort();
    let expected = [0, 1].map(|n| format!("NULL|\"CLM-{n}\"|id={}", captured.written[n]));
    assert_eq!(records, expected);
}
