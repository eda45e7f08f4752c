//! The safeguards of the test fixtures take effect.

use crate::support::backlog::{BacklogLimit, MAX_PENDING_ROWS, MAX_WAL_BYTES};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::services::{DedicatedPostgres, Services};

#[tokio::test(flavor = "multi_thread")]
#[should_panic(expected = "confirmed but not delivered")]
async fn event_that_is_confirmed_and_dropped_fails_the_test() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let drop_second = "withhold-event=1*off->return".to_owned();
    setup
        .environment
        .push(("FAILPOINTS".to_owned(), drop_second));
    let _outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_pause_at_the_backlog_limit_of_each_source() {
    let database = PolledOutbox::with_outbox(Services::shared()).await.database;
    let has_room = async || BacklogLimit::default().has_room(&database.client).await;
    assert!(has_room().await);
    let rows = format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't' FROM generate_series(0, {MAX_PENDING_ROWS})"
    );
    database.execute(&rows).await;
    assert!(!has_room().await);

    let slot = "SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')";
    database.execute(slot).await;
    assert!(has_room().await);
    let wal = format!("SELECT pg_logical_emit_message(true, 'x', repeat('x', {MAX_WAL_BYTES}))");
    database.execute(&wal).await;
    assert!(!has_room().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_one_test_have_different_system_identifiers() {
    let identify = async || {
        let postgres = DedicatedPostgres::start();
        let database = TestDatabase::empty(Services::shared().with_postgres(&postgres)).await;
        let sql = "SELECT system_identifier::text FROM pg_control_system()";
        database.query_text(sql).await
    };
    assert_ne!(identify().await, identify().await);
}

#[tokio::test(flavor = "multi_thread")]
#[should_panic(expected = "outboxd exited with code 2")]
async fn relay_that_exits_with_an_error_fails_any_wait() {
    let setup = Setup::from_connector(Default::default(), Services::without_postgres());
    let _outboxd = setup.spawn();
    eventually("something unrelated happens", async || None::<()>).await;
}
