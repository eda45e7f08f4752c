//! Column defaults have the same effect in every reader, and `check` reports those that differ from
//! Debezium's. The recordings named `defaults-*` cover the stream and the snapshot.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic;

const ADD_DEFAULTS: &str = "ALTER TABLE outbox ALTER id SET DEFAULT gen_random_uuid(),
    ALTER aggregate_id DROP NOT NULL, ALTER aggregate_id SET DEFAULT 'k',
    ALTER type DROP NOT NULL, ALTER type SET DEFAULT lower('T'), ALTER payload SET DEFAULT '{}'";
const INSERT_NULLS: &str = "INSERT INTO outbox VALUES (DEFAULT, 'claim', NULL, NULL, NULL)";

/// Returns the key, value and `eventType` header of each record.
fn records(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic).into_iter();
    let format = |record: topic::Record| {
        let header = record.header("eventType");
        format!("{} {} {header:?}", record.key_text(), record.value_text())
    };
    records.map(format).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_peek_replay_audit_and_polling_apply_the_same_defaults() {
    for (converter, key) in [
        ("org.apache.kafka.connect.storage.StringConverter", "k"),
        (
            "org.apache.kafka.connect.json.JsonConverter",
            r#"{"schema":{"type":"string","optional":true,"default":"k"},"payload":"k"}"#,
        ),
    ] {
        let polled = PolledOutbox::with_outbox(Services::shared()).await;
        let database = &polled.database;
        database.execute(ADD_DEFAULTS).await;
        let mut setup = Setup::new(database);
        setup.set("key.converter", converter);
        assert_eq!(setup.start().await.stop().await, 0);
        database.execute(INSERT_NULLS).await;
        let peeked = setup.run_command("peek", &["--json"]);
        peeked.assert_exit(0, &[&serde_json::to_string(key).unwrap()]);

        let mut outboxd = setup.start().await;
        database.wait_until_confirmed().await;
        assert_eq!(outboxd.stop().await, 0);
        let audit = setup.run_command("audit", &["--all"]);
        audit.assert_exit(0, &["delivered      1\n"]);
        let replay = setup.run_command("replay", &["--all", "--apply"]);
        replay.assert_exit(0, &["1 event sent again"]);
        database
            .execute("SELECT pg_drop_replication_slot(current_database())")
            .await;
        setup.use_polling();
        let _outboxd = setup.spawn();
        polled.wait_until_processed().await;
        let expected = format!(r#"{key} {{}} Some("")"#);
        assert_eq!(records(database), [expected.as_str(); 3]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_default_applies_to_later_events() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(ADD_DEFAULTS).await;
    let _outboxd = Setup::new(&database).start().await;
    for change in ["SET DEFAULT 'a'", "SET DEFAULT 'b'"] {
        let sql = format!("ALTER TABLE outbox ALTER aggregate_id {change}; {INSERT_NULLS}");
        database.execute(&sql).await;
        database.wait_until_confirmed().await;
    }
    assert_eq!(records(&database), [r#"a {} Some("")"#, r#"b {} Some("")"#]);
}

/// A missing synchronous standby prolongs the moment in which a commit is streamed but invisible.
#[tokio::test(flavor = "multi_thread")]
async fn changed_default_applies_before_its_commit_is_visible() {
    let settings = [
        "synchronous_standby_names=absent",
        "synchronous_commit=local",
    ];
    let postgres = DedicatedPostgres::start_with(&settings);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    database.execute(ADD_DEFAULTS).await;
    let outboxd = Setup::new(&database).start().await;
    let topic = format!("{}.claim.events", database.name);
    let kafka = &database.services.kafka;
    topic::create(kafka, &topic, 1).await;
    let commit_until = async |statements: &str, is_done: &dyn Fn() -> bool| {
        let session = database.open_session().await;
        let sql = format!("SET synchronous_commit = on; {statements}");
        let release = async {
            eventually("outboxd has read the commit", async || {
                is_done().then_some(())
            })
            .await;
            let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity
                WHERE wait_event = 'SyncRep' AND datname = current_database()";
            database.execute(cancel).await;
        };
        let (committed, ()) = tokio::join!(session.batch_execute(&sql), release);
        committed.expect("commit");
    };

    // A transaction that changes no table is not waited for.
    let insert = format!("{INSERT_NULLS}; NOTIFY events");
    commit_until(&insert, &|| topic::count(kafka, &topic) == 1).await;
    let migration =
        format!("ALTER TABLE outbox ALTER aggregate_id SET DEFAULT 'a'; {INSERT_NULLS}");
    let is_read = || topic::count(kafka, &topic) == 2 || outboxd.log().contains("not yet visible");
    commit_until(&migration, &is_read).await;
    database.wait_until_confirmed().await;
    assert_eq!(records(&database), [r#"k {} Some("")"#, r#"a {} Some("")"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_about_default_that_differs_from_debezium() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox ADD expires timestamp DEFAULT 'infinity', ADD unused date DEFAULT 'infinity'")
        .await;
    let mut setup = Setup::new(&database);
    setup.set(
        "transforms.outbox.table.fields.additional.placement",
        "expires:header",
    );
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["default of column 'expires'", "records differ"]);
    assert!(!output.stdout.contains("'unused'"), "{output}");
    database
        .execute("ALTER TABLE outbox ALTER expires DROP DEFAULT")
        .await;
    let output = setup.run_command("check", &[]);
    assert!(!output.stdout.contains("'expires'"), "{output}");
}
