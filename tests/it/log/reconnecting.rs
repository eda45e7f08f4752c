//! A lost database connection causes neither lost events nor duplicates (rule R4).
//!
//! The same process resumes streaming and skips the events that the server resends.

use std::time::Duration;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::memory::is_full_size;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{DedicatedPostgres, Services, postgres_version};
use crate::support::topic;
use crate::support::workload::{Anomalies, Workload};

/// The interval at which sessions are counted. A leaked one stays for much longer.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// An external cause of a lost connection.
#[derive(Debug, Clone, Copy)]
enum Interruption {
    /// The connection is cut mid-message, after this many bytes.
    Cut(usize),
    /// An administrator terminates the walsender.
    Terminated,
    /// The server is stopped in this mode and restarted.
    Restarted(&'static str),
}

use Interruption::{Cut, Restarted, Terminated};

/// The interruptions at full size. The cuts are irregular so that they hit different message types.
const INTERRUPTIONS: [Interruption; 14] = [
    Cut(1),
    Terminated,
    Restarted("fast"),
    Cut(1_001),
    Cut(3_003),
    Terminated,
    Restarted("immediate"),
    Cut(10_007),
    Terminated,
    Restarted("fast"),
    Cut(31_013),
    Terminated,
    Restarted("kill"),
    Cut(70_001),
];

/// One interruption of each kind.
const EACH_KIND: [Interruption; 5] = [
    Cut(10_007),
    Terminated,
    Restarted("fast"),
    Restarted("immediate"),
    Restarted("kill"),
];

/// Applies the interruptions under load, with the given `outboxd.resume.transactions` value.
/// Returns the number of events and the verdict on the topic.
async fn interrupt_under_load(
    postgres: &DedicatedPostgres,
    history_size: &str,
    interruptions: &[Interruption],
) -> (usize, Anomalies) {
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(postgres)).await;
    let proxy = Proxy::with_postgres_target(postgres.port()).await;
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    setup.set("outboxd.resume.transactions", history_size);
    let mut outboxd = setup.start().await;
    let load = match is_full_size() {
        true => Workload::start(&database, 4).await,
        false => Workload::start_throttled(&database, 4).await,
    };
    for (round, &interruption) in interruptions.iter().enumerate() {
        let target = load.committed_events() + 500;
        eventually("the workload makes progress", async || {
            (load.committed_events() > target).then_some(())
        })
        .await;
        match interruption {
            Cut(after) => {
                // Cut only the existing connections.
                for link in proxy.links() {
                    link.set_fault(Fault::CutMidMessage(after));
                }
            }
            Terminated => terminate_walsender(&database).await,
            Restarted(mode) => {
                postgres.stop(mode);
                postgres.restart(&[]);
                database.reconnect().await;
            }
        }
        outboxd.wait_for_reconnects(round + 1).await;
    }
    let (events, verdict) = load.finish_and_verify(&database).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    (events, verdict)
}

/// Terminates the walsender that streams to outboxd.
async fn terminate_walsender(database: &TestDatabase) {
    database
        .execute(&format!(
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{}' AND active",
            database.name
        ))
        .await;
}

/// Runs the interruptions with and without the resume history. The duplicates in the second
/// run show that the history is needed and that the test can detect them.
#[tokio::test(flavor = "multi_thread")]
async fn disconnects_and_restarts_cause_no_loss_or_duplicates() {
    let postgres = DedicatedPostgres::start();
    let version = postgres_version();
    let interruptions: &[Interruption] = if is_full_size() {
        &INTERRUPTIONS
    } else {
        &EACH_KIND
    };
    for history_size in ["65536", "0"] {
        let (events, verdict) = interrupt_under_load(&postgres, history_size, interruptions).await;
        println!(
            "PostgreSQL {version}, {} restarts and disconnects under load, \
             resume history of {history_size} transactions: {events} events, {verdict:?}",
            interruptions.len()
        );
        let expected = Anomalies {
            duplicates: verdict.duplicates,
            ..Anomalies::default()
        };
        assert_eq!(verdict, expected);
        assert_eq!(verdict.duplicates > 0, history_size == "0", "{verdict:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_reconnects_do_not_leak_threads_descriptors_or_sessions() {
    let rounds: u16 = if is_full_size() { 500 } else { 60 };
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    // With these converters, every relation message triggers a catalog query.
    for converter in ["key.converter", "value.converter"] {
        setup.set(converter, "org.apache.kafka.connect.json.JsonConverter");
    }
    let mut outboxd = setup.start().await;
    let watcher = database.open_session().await;
    let (stop_tx, mut stop_rx) = tokio::sync::oneshot::channel::<()>();
    let name = database.name.clone();
    let watch_task = tokio::spawn(async move {
        let mut max_sessions = 0_i64;
        let mut ticker = tokio::time::interval(SAMPLE_INTERVAL);
        while stop_rx.try_recv() == Err(tokio::sync::oneshot::error::TryRecvError::Empty) {
            ticker.tick().await;
            let sessions = watcher
                .query_one(
                    "SELECT count(*) FROM pg_stat_activity WHERE datname = $1 AND application_name = 'outboxd'",
                    &[&name],
                )
                .await
                .expect("failed to count sessions");
            max_sessions = max_sessions.max(sessions.get(0));
        }
        max_sessions
    });
    let mut early = (0, 0);
    for round in 1..=rounds {
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        if round == 20 {
            early = outboxd.thread_and_fd_counts();
        }
        database
            .execute(&format!(
                "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{}' AND active",
                database.name
            ))
            .await;
    }
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let late = outboxd.thread_and_fd_counts();
    let _ = stop_tx.send(());
    let max_sessions = watch_task.await.unwrap();
    let reconnects = outboxd.metric("outboxd_reconnects_total").await;
    println!(
        "{reconnects:?} reconnects: threads and descriptors {early:?} after 20, {late:?} at the end; at most {max_sessions} sessions"
    );
    assert!(reconnects >= Some(rounds.into()));
    // Tokio starts and stops blocking threads on demand.
    assert!(late.0 <= early.0 + 2 && late.1 <= early.1 + 2);
    // A terminated or dropped session can remain visible briefly.
    assert!(max_sessions <= 3, "{max_sessions} sessions");
    assert_eq!(outboxd.stop().await, 0);
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(
        topic::count(&database.services.kafka, &topic),
        i64::from(rounds) + 1
    );
}
