//! Tests of graceful shutdown.
//!
//! SIGTERM drains in-flight events, an unavailable broker delays the exit only until the timeout,
//! and a second signal exits immediately.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn clean_shutdown_confirms_sent_events_and_releases_slot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    for number in 0..100 {
        database.insert_event(&format!("CLM-{number}"), "{}").await;
    }
    let end = database.wal_end().await;
    // Request shutdown while the last events may still be in flight.
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    eventually("the slot is inactive", async || {
        (database.slot_column("active").await? == "false").then_some(())
    })
    .await;

    let mut restarted = setup.start().await;
    eventually("everything is confirmed", async || {
        database.is_confirmed(&end).await.then_some(())
    })
    .await;
    assert_eq!(restarted.stop().await, 0);
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    assert_eq!(records.len(), 100);
}

/// A thread that uses OpenSSL, or merely ends, during its cleanup can crash the process.
#[tokio::test(flavor = "multi_thread")]
async fn openssl_is_not_cleaned_up_at_exit() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let dir = scratch_dir("exit");
    let (library, list) = (dir.join("handlers.so"), dir.join("handlers"));
    let mut compiler = Command::new("cc");
    compiler.args([
        "-shared",
        "-fPIC",
        "tests/it/operations/exit_handlers.c",
        "-o",
    ]);
    assert!(compiler.arg(&library).status().unwrap().success());
    for (name, path) in [("LD_PRELOAD", &library), ("EXIT_HANDLERS", &list)] {
        (setup.environment).push((name.into(), path.display().to_string()));
    }

    assert_eq!(setup.start().await.stop().await, 0);

    let handlers = std::fs::read_to_string(list).unwrap();
    assert!(!handlers.contains("OPENSSL_cleanup"), "{handlers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_broker_delays_shutdown_only_until_timeout() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.shutdown.timeout.ms", "500");
    setup.set("status.update.interval.ms", "50");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    kafka.suspend();
    let pending = database.insert_event("CLM-2", "{}").await;
    database.wait_until_read().await;
    let signalled_at = Instant::now();
    assert_eq!(outboxd.stop().await, 0);
    println!(
        "SIGTERM with a halted broker and a 500 ms timeout: exited after {:?}",
        signalled_at.elapsed()
    );
    assert!(
        outboxd.log().contains("will be sent again"),
        "{}",
        outboxd.log()
    );
    kafka.resume();

    let _restarted = setup.start().await;
    database.wait_until_confirmed().await;
    let records = topic::read_all(&kafka.address(), &format!("{}.claim.events", database.name));
    assert!(
        records
            .iter()
            .any(|record| record.id() == pending.to_string())
    );
}

/// The server neither receives requests nor responds.
#[tokio::test(flavor = "multi_thread")]
async fn half_open_postgres_connection_delays_shutdown_only_until_timeout() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    setup.set("outboxd.shutdown.timeout.ms", "500");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    proxy.set_fault(Fault::HalfOpen);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    proxy.set_fault(Fault::None);

    let _restarted = setup.start().await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_signal_exits_immediately() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set("status.update.interval.ms", "50");
    setup.set(
        "outboxd.shutdown.timeout.ms",
        &Duration::from_secs(3600).as_millis().to_string(),
    );
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    kafka.suspend();
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_read().await;
    outboxd.signal("TERM");
    outboxd
        .wait_for_log("Shutting down; waiting for in-flight events")
        .await;
    outboxd.signal("TERM");
    assert_eq!(outboxd.wait_for_exit().await, 1);
    kafka.resume();
}
