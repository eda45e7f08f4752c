//! The snapshot of a slot that has no reader on record.

use crate::support::database::TestDatabase;
use crate::support::missing_events::reports_gap;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services};
use crate::support::topic;

const ROWS: i64 = 3;

async fn insert_rows(database: &TestDatabase) {
    for _ in 0..ROWS {
        database.insert_unchecked_event("CLM-1", "{}").await;
    }
}

async fn create_slot(database: &TestDatabase) {
    let sql = "SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')";
    database.execute(sql).await;
}

/// Creates the publication, and returns a connector whose role owns it only if it `has_store`.
async fn connector(database: &TestDatabase, has_store: bool) -> Setup {
    let name = &database.name;
    let sql = format!(
        "CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'postgres';
         GRANT SELECT ON outbox TO {name};
         CREATE PUBLICATION {name} FOR TABLE outbox"
    );
    database.execute(&sql).await;
    if has_store {
        let sql = format!("ALTER PUBLICATION {name} OWNER TO {name}");
        database.execute(&sql).await;
    }

    let mut setup = Setup::new(database);
    setup.set("database.user", name);
    setup.set("topic.prefix", name);
    setup.set("snapshot.mode", "initial");
    setup
}

fn events_topic(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// Streams to the end of the WAL without writing to it, and returns the number of records and the log.
async fn catch_up(setup: &Setup, database: &TestDatabase) -> (i64, String) {
    let mut outboxd = setup.start().await;
    database.wait_until_slot_is_streamed().await;
    database.wait_for_confirmed_lsn().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database.wait_until_slot_is_free().await;

    let count = topic::count(&database.services.kafka, &events_topic(database));
    (count, outboxd.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_from_a_script_gets_its_snapshot_once() {
    for has_store in [true, false] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let setup = connector(&database, has_store).await;
        insert_rows(&database).await;
        create_slot(&database).await;
        let check = setup.run_command("check", &[]);
        check.assert_exit(0, &["are sent first"]);

        for _ in 0..2 {
            let (count, log) = catch_up(&setup, &database).await;
            assert_eq!(count, ROWS, "{log}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_the_slot_has_need_no_snapshot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = connector(&database, true).await;
    // The topics must not be what tells.
    setup.set("outboxd.gaps.audit.max.bytes", "0");
    create_slot(&database).await;
    insert_rows(&database).await;

    let (count, log) = catch_up(&setup, &database).await;
    assert_eq!(count, ROWS, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_snapshot_is_repeated_and_the_slot_keeps_its_events() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    for has_store in [true, false] {
        let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
        let mut setup = connector(&database, has_store).await;
        setup.set("producer.override.topic.metadata.propagation.max.ms", "300");
        topic::create(&kafka.address(), &events_topic(&database), 1).await;

        // The last row has no topic yet.
        insert_rows(&database).await;
        let blocked = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
                       VALUES (gen_random_uuid(), 'invoice', 'INV-1', 'Sent', '{}')";
        database.execute(blocked).await;
        create_slot(&database).await;
        let deleted = database.insert_unchecked_event("CLM-2", "{}").await;
        let deletion = format!("DELETE FROM outbox WHERE id = '{deleted}'");
        database.execute(&deletion).await;

        let mut outboxd = setup.spawn();
        outboxd.wait_for_cause("destination_unavailable").await;
        outboxd.kill();
        let upgrade = setup.run_command("status", &["--for-upgrade"]);
        assert!(!upgrade.stdout.contains("Safe to upgrade"), "{upgrade}");

        let invoices = format!("{}.invoice.events", database.name);
        topic::create(&kafka.address(), &invoices, 1).await;
        let (_, log) = catch_up(&setup, &database).await;
        assert_eq!(topic::count(&kafka.address(), &invoices), 1, "{log}");
        let ids = vec![deleted.to_string()];
        let missing = topic::find_missing_ids(&kafka.address(), &database.name, ids);
        assert!(missing.is_empty() && !reports_gap(&log), "{log}");
    }
}

/// The earlier reader is the previous release, if its binary is given.
#[tokio::test(flavor = "multi_thread")]
async fn connector_without_a_store_resends_nothing_after_a_failover() {
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = connector(&database, false).await;
    let current = setup.program.clone();
    if let Some(previous) = std::env::var_os("OUTBOXD_TEST_PREVIOUS_BINARY") {
        setup.program = previous.into();
    }
    insert_rows(&database).await;
    assert_eq!(catch_up(&setup, &database).await.0, ROWS);

    postgres.fail_over_to_standby(&[&database.name], &[]).await;
    database.reconnect().await;
    // The slot moves past the promotion without a read, and the topic no longer shows the rows.
    catch_up(&setup, &database).await;
    topic::recreate(&database.services.kafka, &events_topic(&database), 1).await;

    setup.program = current;
    let (count, log) = catch_up(&setup, &database).await;
    assert_eq!(count, 0, "{log}");
}
