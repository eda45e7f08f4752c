//! An unavailable broker never blocks PostgreSQL shutdown or causes lost events (rule R11).

use std::time::Instant;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::services::{
    DedicatedKafka, DedicatedPostgres, Services, postgres_version, send_signal,
};
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn fast_shutdown_completes_with_unavailable_broker() {
    let kafka = DedicatedKafka::borrow();
    let postgres = DedicatedPostgres::start();
    let services = Services::shared()
        .with_kafka(&kafka)
        .with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services).await;
    // The session that detects the shutdown is idle for much longer than this timeout.
    database
        .execute(&format!(
            "ALTER DATABASE {} SET idle_session_timeout = '300ms'",
            database.name
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("status.update.interval.ms", "50");
    setup.set("outboxd.server.shutdown.grace.ms", "200");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    kafka.suspend();
    let pending = database.insert_event("CLM-2", "{}").await;
    database.wait_until_read().await;

    let started = Instant::now();
    // Blocks until the server has exited, and fails after a minute.
    postgres.stop("fast");
    println!(
        "PostgreSQL {} fast shutdown with an unavailable broker and a pending event: {:?}",
        postgres_version(),
        started.elapsed()
    );
    kafka.resume();
    postgres.restart(&[]);
    database.reconnect().await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(&kafka.address(), &format!("{}.claim.events", database.name));
    let ids: Vec<String> = records.iter().map(|record| record.id()).collect();
    assert_eq!(ids.len(), 2, "each event should be delivered once: {ids:?}");
    assert_eq!(ids[1], pending.to_string());
    // The restarted server is not mistaken for one that is shutting down.
    assert_eq!(outboxd.reconnects().await, 1);
    assert_eq!(outboxd.stop().await, 0);
}

/// `pg_ctl stop -m smart` waits for all ordinary sessions, so outboxd must close its own.
#[tokio::test(flavor = "multi_thread")]
async fn smart_shutdown_does_not_wait_for_outboxd() {
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    send_signal(&postgres.pid(), "TERM");
    outboxd.wait_for_log("no longer accepts connections").await;
    // Existing clients keep working, and so does the stream.
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let terminate_self = "SELECT pg_terminate_backend(pg_backend_pid())";
    database
        .client
        .batch_execute(terminate_self)
        .await
        .expect_err("the session should be terminated");
    eventually("the server stops", async || {
        let has_stopped = !postgres.data_dir().join("postmaster.pid").exists();
        has_stopped.then_some(())
    })
    .await;
    postgres.restart(&[]);
    database.reconnect().await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 2);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Another stream delays the shutdown while outboxd keeps trying to reconnect.
#[tokio::test(flavor = "multi_thread")]
async fn reconnect_attempts_do_not_block_server_shutdown() {
    let postgres = DedicatedPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services.clone()).await;
    let other_database = TestDatabase::with_outbox(services).await;
    let mut outboxd = Setup::new(&database).start().await;
    let other_instance = Setup::new(&other_database).start().await;
    other_instance.signal("STOP");
    other_database.insert_event("CLM-1", "{}").await;
    let retries = async || {
        let count = outboxd.metric("outboxd_errors_total,class=\"retry\"").await;
        count.unwrap_or_default()
    };
    let before = retries().await;
    let postgres = std::thread::scope(|scope| {
        let stop_thread = scope.spawn(|| postgres.stop("fast"));
        tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(async {
                eventually("outboxd retries the connection", async || {
                    (retries().await >= before + 4.0).then_some(())
                })
                .await;
            });
        });
        other_instance.signal("CONT");
        stop_thread.join().expect("the server should stop");
        &postgres
    });
    postgres.restart(&[]);
    database.reconnect().await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Once all events are acknowledged, the shutdown does not wait for outboxd, not even for
/// feedback on recent unrelated WAL. outboxd then reconnects automatically.
#[tokio::test(flavor = "multi_thread")]
async fn fast_shutdown_completes_with_idle_outbox() {
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    database
        .execute("CREATE TABLE other AS SELECT repeat('x', 1000) FROM generate_series(1, 50000)")
        .await;
    let started = Instant::now();
    postgres.stop("fast");
    println!(
        "PostgreSQL {} fast shutdown with an idle outbox: {:?}",
        postgres_version(),
        started.elapsed()
    );
    // The number of rejected connection attempts.
    let attempts = outboxd.metric("outboxd_errors_total,class=\"retry\"").await;
    postgres.restart(&[]);
    database.reconnect().await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 2);
    println!("connection attempts during shutdown: {attempts:?}");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Starts an active and a standby instance, and asserts that a smart shutdown completes.
async fn assert_smart_shutdown_completes(
    postgres: &DedicatedPostgres,
    database: &TestDatabase,
    setups: [Setup; 2],
) {
    let mut instances = setups.each_ref().map(Setup::spawn);
    eventually("one instance stands by", async || {
        for instance in &instances {
            if instance.find_problem("standby").await.is_some() {
                return Some(());
            }
        }
        None
    })
    .await;
    send_signal(&postgres.pid(), "TERM");
    let terminate_self = "SELECT pg_terminate_backend(pg_backend_pid())";
    let outcome = database.client.batch_execute(terminate_self).await;
    outcome.expect_err("the session should be terminated");
    eventually("the server stops", async || {
        let has_stopped = !postgres.data_dir().join("postmaster.pid").exists();
        has_stopped.then_some(())
    })
    .await;
    for instance in &mut instances {
        assert_eq!(instance.exit_status(), None, "{}", instance.log());
    }
    postgres.restart(&[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn smart_shutdown_does_not_wait_for_standby_instance() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setups = [Setup::new(&database), Setup::new(&database)];
    assert_smart_shutdown_completes(&postgres, &database, setups).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn smart_shutdown_does_not_wait_for_polling_instances() {
    let postgres = DedicatedPostgres::start();
    let polled = PolledOutbox::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setups = [
        polled.instance_setup("single"),
        polled.instance_setup("single"),
    ];
    assert_smart_shutdown_completes(&postgres, &polled.database, setups).await;
}
