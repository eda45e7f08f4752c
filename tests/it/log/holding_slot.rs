//! The slot that holds the first position while a snapshot is unfinished or a table is awaited.

use serde_json::{Map, Value};

use super::prerequisites::exceed_wal_keep_size;
use super::recovery_slot::assert_only_failover_slot;
use crate::support::database::{OUTBOX_DDL, TestDatabase, execute};
use crate::support::missing_events::{open_gaps, wait_for_open_gap};
use crate::support::outboxd::Setup;
use crate::support::proxy::Fault;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services, postgres_version};
use crate::support::worker::{WorkerSetup, example_connector};
use crate::support::{eventually, topic};

pub(crate) const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

/// Returns the name of this slot's holding slot, by the rule that the manual gives.
pub(crate) async fn holding_slot_of(database: &TestDatabase, slot: &str) -> String {
    let name = format!(
        "SELECT left('{slot}', 46) || '_holding_' || left(encode(sha256('{slot}'), 'hex'), 8)"
    );
    database.query_text(&name).await.unwrap()
}

pub(super) async fn slots(database: &TestDatabase) -> Option<String> {
    let names = "SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots
                 WHERE database = current_database()";
    database.query_text(names).await
}

/// Waits until a holding slot has passed everything that was written so far.
pub(super) async fn wait_for_advance(database: &TestDatabase, slot: &str) {
    let has_passed = format!(
        "SELECT max(1)::text FROM pg_replication_slots WHERE slot_name = '{}' AND confirmed_flush_lsn >= '{}'",
        holding_slot_of(database, slot).await,
        database.wal_end().await
    );
    eventually("the holding slot advances", async || {
        database.query_text(&has_passed).await
    })
    .await;
}

fn insert_sql(table: &str, key: &str) -> String {
    format!("INSERT INTO {table} VALUES (gen_random_uuid(), 'claim', '{key}', 'T', '{{}}');")
}

/// Returns the statements that write an event whose row no snapshot can see.
pub(crate) fn insert_and_delete_sql(table: &str, key: &str) -> String {
    let insert = insert_sql(table, key);
    format!("{insert} DELETE FROM {table} WHERE aggregate_id = '{key}';")
}

/// Waits for the event with this key, and returns the keys of all records.
pub(crate) async fn keys_until(database: &TestDatabase, last: &str) -> Vec<String> {
    let kafka = &database.services.kafka;
    let name = format!("{}.claim.events", database.name);
    let read_keys = || {
        let records = topic::read_all(kafka, &name);
        Vec::from_iter(records.iter().map(|record| record.key_text()))
    };

    eventually(&format!("event {last} is delivered"), async || {
        let keys = topic::exists(kafka, &name).then(read_keys)?;
        keys.iter().any(|key| key == last).then_some(keys)
    })
    .await
}

/// Ends a snapshot at a row that cannot be sent, removes that row, and writes a deleted event.
async fn interrupt_snapshot(database: &TestDatabase) -> Setup {
    let session = database.open_session().await;
    let rejected = "INSERT INTO outbox VALUES (gen_random_uuid(), 'not a topic', 'k', 'T', '{}')";
    execute(&session, rejected).await;
    let mut setup = Setup::new(database);
    setup.set("snapshot.mode", "initial");
    setup.set("slot.failover", "true");

    setup.set("outboxd.on.fatal", "exit");
    let (code, output) = setup.run_until_exit();
    setup.connector.remove("outboxd.on.fatal");
    let holding_slot = holding_slot_of(database, &database.name).await;
    assert_eq!(code, 1, "{output}");
    assert!(output.contains(&holding_slot), "{output}");
    assert_only_failover_slot(database, &holding_slot).await;

    // An audit compares the rows with the statistics, which a session reports when it ends. In tests,
    // it does not wait long enough for those of an idle session.
    execute(&session, "DELETE FROM outbox").await;
    execute(&session, &insert_and_delete_sql("outbox", "deleted")).await;
    drop(session);
    eventually("the deletions are counted", async || {
        let counted = "SELECT max(1)::text FROM pg_stat_user_tables WHERE n_tup_del = 2";
        database.query_text(counted).await
    })
    .await;
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_table_is_awaited_only_if_the_publication_will_have_it() {
    let database = TestDatabase::empty(Services::shared()).await;
    let name = &database.name;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.connector.remove("publication.autocreate.mode");

    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    let publications = "SELECT max(pubname::text) FROM pg_publication";
    assert_eq!(database.query_text(publications).await, None);
    assert_eq!(slots(&database).await, None);

    // This role cannot write the publication's comment.
    let tables = if postgres_version() < 15 {
        "ALL TABLES"
    } else {
        "TABLES IN SCHEMA public"
    };
    database
        .execute(&format!(
            "CREATE PUBLICATION {name} FOR {tables} WITH (publish = 'insert');
             CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'secret';
             ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {name}"
        ))
        .await;
    setup.set("database.user", name);
    setup.set("database.password", "secret");
    setup.set("slot.drop.on.stop", "true");

    let mut outboxd = setup.spawn();
    outboxd.wait_for_cause("table_awaited").await;
    outboxd.wait_for_ready_status(200).await;
    let holding_slot = holding_slot_of(&database, name).await;
    for command in ["check", "status"] {
        let output = setup.run_command(command, &[]);
        output.assert_exit(0, &[&holding_slot]);
    }
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(slots(&database).await, None);

    // The stream no longer has the row of a table that gets the outbox's name only later.
    let outboxd = setup.spawn();
    outboxd.wait_for_cause("table_awaited").await;
    database
        .execute(OUTBOX_DDL.replace("outbox", "staged").as_str())
        .await;
    database.execute(&insert_sql("staged", "early")).await;
    wait_for_advance(&database, name).await;

    database
        .execute("ALTER TABLE staged RENAME TO outbox")
        .await;
    assert_eq!(keys_until(&database, "early").await, ["early"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_event_that_a_misspelt_name_has_let_the_slot_pass_opens_a_gap() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.set("publication.autocreate.mode", "all_tables");
    setup.set("table.include.list", "public.outbx");
    let mut outboxd = setup.spawn();
    outboxd.wait_for_cause("table_awaited").await;

    // An audit learns of deletions from the statistics, which a session reports when it ends.
    let statements = insert_sql("outbox", "kept") + &insert_and_delete_sql("outbox", "deleted");
    execute(&database.open_session().await, &statements).await;
    eventually("the deletion is counted", async || {
        let counted = "SELECT max(1)::text FROM pg_stat_user_tables WHERE n_tup_del = 1";
        database.query_text(counted).await
    })
    .await;
    wait_for_advance(&database, &database.name).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    setup.set("table.include.list", "public.outbox");
    let outboxd = setup.start().await;
    assert_eq!(keys_until(&database, "kept").await, ["kept"]);
    wait_for_open_gap(&outboxd, "unknown").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_connectors_wait_for_a_table_and_for_a_column() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let worker = WorkerSetup::new(&database).start().await;
    let connector = |table: &str, payload: &str| -> Map<String, Value> {
        let slot = format!("{}_{table}", database.name);
        let mut connector = example_connector(&database);
        connector.remove("publication.autocreate.mode");
        connector.remove("snapshot.mode");
        for (key, value) in [
            ("table.include.list", format!("public.{table}").as_str()),
            ("key.converter", STRING_CONVERTER),
            ("slot.name", &slot),
            ("publication.name", &slot),
            ("transforms.outbox.table.field.event.payload", payload),
        ] {
            connector.insert(key.to_owned(), value.into());
        }
        connector
    };

    for (table, payload) in [("late", "payload"), ("outbox", "misspelt")] {
        let response = worker.api.register(table, &connector(table, payload)).await;
        assert_eq!(response.0, 201, "{response:?}");
        worker.api.wait_for_state(table, "RUNNING").await;
        wait_for_advance(&database, &format!("{}_{table}", database.name)).await;
    }

    // A table without a key can still be changed, although all tables are published.
    database
        .execute(
            "CREATE TABLE keyless AS SELECT 1 AS n; UPDATE keyless SET n = 2; DELETE FROM keyless",
        )
        .await;

    // The other connector's slot shows that this one has had the time to pass the event.
    database
        .execute(&insert_and_delete_sql("outbox", "held"))
        .await;
    for _ in 0..2 {
        database.execute("INSERT INTO keyless VALUES (1)").await;
        wait_for_advance(&database, &format!("{}_late", database.name)).await;
    }
    let corrected = connector("outbox", "payload").into();
    let path = "/connectors/outbox/config";
    worker.api.expect("PUT", path, &corrected).await;
    keys_until(&database, "held").await;

    database
        .execute(&format!(
            "CREATE TABLE late (LIKE outbox INCLUDING ALL); {} {} {}",
            insert_sql("late", "A"),
            insert_and_delete_sql("late", "B"),
            insert_sql("late", "C")
        ))
        .await;
    keys_until(&database, "B").await;
    let mut keys = keys_until(&database, "C").await;
    keys.sort_unstable();
    assert_eq!(keys, ["A", "B", "C", "held"]);
}

/// An earlier release creates such a slot after a snapshot of its own.
#[tokio::test(flavor = "multi_thread")]
async fn holding_slot_behind_the_configured_one_is_kept_until_its_events_are_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let setup = interrupt_snapshot(&database).await;
    let holding_slot = holding_slot_of(&database, name).await;

    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    assert_eq!(database.slot_column("slot_name").await, None);

    let create = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    database.execute(&create).await;
    let mut outboxd = setup.start().await;
    outboxd
        .wait_for_problem("holding_slot_left", &holding_slot)
        .await;
    database.execute(&insert_sql("outbox", "later")).await;
    assert_eq!(keys_until(&database, "later").await, ["later"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database.wait_until_slot_is_free().await;

    let fix = setup.run_command("check", &[]).suggested_sql();
    let statements = fix
        .lines()
        .filter(|line| line.contains("_replication_slot('"));
    for statement in statements.take(2) {
        database.execute(statement).await;
    }
    let _outboxd = setup.start().await;
    keys_until(&database, "deleted").await;
    assert_eq!(slots(&database).await.as_ref(), Some(name));
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_holding_slot_or_publication_opens_a_gap() {
    #[derive(Clone, Copy)]
    enum Loss {
        Slot,
        Publication,
        Wal,
    }

    let postgres = DedicatedPostgres::start_with(&["max_slot_wal_keep_size=1MB"]);
    for loss in [Loss::Slot, Loss::Publication, Loss::Wal] {
        let services = match loss {
            Loss::Slot | Loss::Publication => Services::shared(),
            Loss::Wal => Services::shared().with_postgres(&postgres),
        };
        let database = TestDatabase::with_outbox(services).await;
        let name = &database.name;
        let setup = interrupt_snapshot(&database).await;
        let holding_slot = holding_slot_of(&database, name).await;

        match loss {
            Loss::Slot => {
                let drop = format!("SELECT pg_drop_replication_slot('{holding_slot}')");
                database.execute(&drop).await;
            }
            Loss::Publication => database.execute(&format!("DROP PUBLICATION {name}")).await,
            Loss::Wal => exceed_wal_keep_size(&database).await,
        }
        if matches!(loss, Loss::Slot) {
            setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
            assert_eq!(slots(&database).await, None);
        }
        database.execute(&insert_sql("outbox", "kept")).await;

        let outboxd = setup.start().await;
        assert_eq!(keys_until(&database, "kept").await, ["kept"]);
        // The snapshot's deleted row has a gap of its own.
        eventually("the slot's gap pages", async || {
            let mut gaps = open_gaps(&outboxd).await.into_iter();
            gaps.find(|gap| gap.description.contains(&holding_slot) && gap.state == "unknown")
        })
        .await;
        outboxd.wait_for_problem("gap_open", "").await;
        assert_eq!(slots(&database).await.as_ref(), Some(name));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holding_slot_that_is_dropped_during_the_snapshot_is_not_blamed_on_the_wal_limit() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(&insert_sql("outbox", "kept")).await;
    let (_kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.use_kafka_proxy(&proxy);

    proxy.set_fault(Fault::Cut);
    let mut outboxd = setup.spawn();
    outboxd.expect_exit();
    eventually("the snapshot has begun", async || {
        (outboxd.metric("outboxd_snapshot_running").await? > 0.0).then_some(())
    })
    .await;
    let holding_slot = holding_slot_of(&database, &database.name).await;
    database
        .execute(&format!(
            "SELECT pg_drop_replication_slot('{holding_slot}')"
        ))
        .await;
    proxy.set_fault(Fault::None);

    assert_eq!(outboxd.wait_for_exit().await, 3);
    let log = outboxd.log();
    assert!(
        log.contains("another client dropped") && !log.contains("raise max_slot"),
        "{log}"
    );
}

/// Before PostgreSQL 18, the stream also fails at the event, so that the gap is not audited.
#[tokio::test(flavor = "multi_thread")]
async fn publication_that_is_replaced_behind_the_holding_slot_opens_a_gap() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let setup = interrupt_snapshot(&database).await;
    database.execute(&format!("DROP PUBLICATION {name}")).await;
    let create = format!("CREATE PUBLICATION {name} FOR TABLE outbox");
    database.execute(&create).await;

    let _outboxd = setup.start().await;
    let output = setup.run_command("status", &[]);
    output.assert_exit(1, &[&format!("publication {name} was changed")]);
}
