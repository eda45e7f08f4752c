//! Cutover from the real Debezium to outboxd and back, under load and with the same configuration.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::task::JoinHandle;

use crate::support::connect::ConnectWorker;
use crate::support::eventually;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server, insert_sql};
use crate::support::outboxd::CommandOutput;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record};
use crate::support::worker::{RestApi, WorkerSetup};
use crate::support::workload::verify_delivery;

/// The minimum number of events that are delivered in each phase.
const EVENTS_PER_PHASE: u64 = 500;
const HISTORY_TOPIC: &str = "schema.history.internal.kafka.topic";

/// Transactions of one to five events with consecutive IDs, and one on another table after each.
struct Load {
    writer: JoinHandle<()>,
    written: Arc<AtomicU64>,
    /// The ID after which the writer slows down.
    limit: Arc<AtomicU64>,
    is_finished: Arc<AtomicBool>,
}

impl Load {
    async fn start(outbox: &Outbox) -> Self {
        let session = outbox.open_session().await;
        let (written, limit) = (Arc::<AtomicU64>::default(), Arc::<AtomicU64>::default());
        let is_finished = Arc::<AtomicBool>::default();
        let shared = (written.clone(), limit.clone(), is_finished.clone());
        let writer = tokio::spawn(async move {
            let (written, limit, is_finished) = shared;
            for size in (1..=5).cycle() {
                let first = written.load(Ordering::SeqCst) + 1;
                // A slow writer outlasts Debezium's start, and leaves it a core.
                let pause = if first > limit.load(Ordering::SeqCst) {
                    0.1
                } else {
                    0.002
                };
                let insert =
                    |id| insert_sql(id, &format!("k{}", id % 7), &format!("{{\"n\":{id}}}"));
                let inserts = Vec::from_iter((first..first + size).map(insert)).join("; ");
                let other = format!("INSERT INTO other VALUES (1); DO SLEEP({pause})");
                session
                    .execute(&format!("BEGIN; {inserts}; COMMIT; {other}"))
                    .await;
                written.fetch_add(size, Ordering::SeqCst);
                if is_finished.load(Ordering::SeqCst) {
                    return;
                }
            }
        });
        Self {
            writer,
            written,
            limit,
            is_finished,
        }
    }

    /// Writes a phase's worth of events at full speed, and waits until they are delivered.
    async fn run_phase(&self, outbox: &Outbox) {
        let last = self.written.load(Ordering::SeqCst) + EVENTS_PER_PHASE;
        self.limit.store(last, Ordering::SeqCst);
        wait_for_event(outbox, last).await;
    }

    /// Stops writing, and asserts that all events arrive in order. Returns the number of duplicates.
    async fn verify(self, outbox: &Outbox) -> usize {
        self.is_finished.store(true, Ordering::SeqCst);
        self.writer.await.unwrap();
        let last = self.written.load(Ordering::SeqCst);
        let records = wait_for_event(outbox, last).await;
        let written = HashSet::from_iter((1..=last).map(|id| id.to_string()));
        let verdict = verify_delivery(&written, &records);
        println!("{last} events; {verdict:?}");
        let faults = (verdict.missing, verdict.unexpected, verdict.out_of_order);
        assert_eq!(faults, (0, 0, 0));
        for record in &records {
            let id: u64 = record.id().parse().unwrap();
            assert_eq!(record.key_text(), format!("k{}", id % 7));
        }
        verdict.duplicates
    }
}

async fn wait_for_event(outbox: &Outbox, id: u64) -> Vec<Record> {
    eventually("the event is delivered", async || {
        let records = topic::read_all(&outbox.kafka, &outbox.topic);
        records
            .iter()
            .any(|it| it.id() == id.to_string())
            .then_some(records)
    })
    .await
}

/// Creates an outbox whose connector suits both Debezium and outboxd, and starts Debezium.
async fn start_debezium(server: &Server, kafka: &DedicatedKafka) -> (Outbox, ConnectWorker) {
    let connect = ConnectWorker::start_with_mysql(kafka);
    let services = Services::without_postgres().with_kafka(kafka);
    let mut outbox = Outbox::with_services(server, OUTBOX_DDL, services).await;
    outbox.execute("CREATE TABLE other (n int)").await;
    let connector = &mut outbox.setup.connector;
    connector.retain(|key, _| !key.starts_with("outboxd.") && key != "offset.storage.topic");
    let history = "schema.history.internal.kafka.bootstrap.servers";
    outbox.setup.set(history, &kafka.address());
    outbox.setup.set(HISTORY_TOPIC, "history");
    outbox.setup.set("snapshot.mode", "initial");
    connect.start_connector(&outbox.setup.connector).await;
    (outbox, connect)
}

/// Stops Debezium, and returns the verdict that taking over is safe.
async fn stop_debezium(outbox: &Outbox, connect: &ConnectWorker) -> CommandOutput {
    connect.stop_connector().await;
    eventually("the server notices that Debezium has stopped", async || {
        Some(outbox.setup.run_command("adopt", &[])).filter(|it| it.code == 0)
    })
    .await
}

/// Returns the upper limit of duplicates in `adopt`'s output.
fn predicted_duplicates(output: &CommandOutput) -> usize {
    let Some((_, rest)) = output.stdout.split_once("at most ") else {
        output.assert_exit(0, &["duplicates          none"]);
        return 0;
    };
    rest.split(' ').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn cutover_and_rollback_preserve_events_also_across_a_migration() {
    let (server, kafka) = (Server::dedicated().start(), DedicatedKafka::start_with(&[]));
    let (mut outbox, connect) = start_debezium(&server, &kafka).await;
    outbox
        .setup
        .arguments
        .extend(["--set", "outboxd.http.port=0"].map(String::from));
    let load = Load::start(&outbox).await;
    load.run_phase(&outbox).await;
    let readers = "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%' AND db IS NULL";
    let reader = outbox.query_text(readers).await;
    (outbox.setup.run_command("adopt", &[])).assert_exit(1, &["Debezium seems to be running"]);
    load.run_phase(&outbox).await;
    assert_eq!(outbox.query_text(readers).await, reader);

    let mut predicted = predicted_duplicates(&stop_debezium(&outbox, &connect).await);
    let mut outboxd = outbox.start().await;
    load.run_phase(&outbox).await;
    outbox.rotate_binlog().await;
    load.run_phase(&outbox).await;
    assert_eq!(outboxd.stop().await, 0);
    connect.resume_connector(&outbox.setup.connector).await;
    load.run_phase(&outbox).await;

    // Debezium's history will lack this migration.
    predicted += predicted_duplicates(&stop_debezium(&outbox, &connect).await);
    let mut outboxd = outbox.start().await;
    load.run_phase(&outbox).await;
    let migration =
        "ALTER TABLE outbox ADD COLUMN tenant varchar(64) DEFAULT 't' AFTER aggregatetype";
    outbox.execute(migration).await;
    load.run_phase(&outbox).await;
    assert_eq!(outboxd.stop().await, 0);
    (outbox.setup.run_command("adopt", &[])).assert_exit(0, &["snapshot.mode=recovery"]);
    outbox.setup.set("snapshot.mode", "recovery");
    outbox.setup.set(HISTORY_TOPIC, "new-history");
    connect.resume_connector(&outbox.setup.connector).await;
    load.run_phase(&outbox).await;

    let duplicates = load.verify(&outbox).await;
    assert!(duplicates <= predicted, "{duplicates} > {predicted}");
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_swap_and_position_table_preserve_events_with_gtids() {
    let server = Server::dedicated().gtids().start();
    let kafka = DedicatedKafka::start_with(&[]);
    let (mut outbox, connect) = start_debezium(&server, &kafka).await;
    let load = Load::start(&outbox).await;
    load.run_phase(&outbox).await;

    // Nothing but the worker is replaced, in either direction.
    let mut worker = WorkerSetup::in_group(&outbox.kafka, "connect")
        .start()
        .await;
    drop(connect);
    load.run_phase(&outbox).await;
    assert_eq!(worker.process.stop().await, 0);
    let connect = ConnectWorker::start_with_mysql(&kafka);
    RestApi::at(connect.address()).wait_until_ready().await;
    load.run_phase(&outbox).await;

    let (name, setup) = (outbox.name.clone(), &mut outbox.setup);
    setup.set("outboxd.http.port", "0");
    setup.set(
        "outboxd.position.table",
        &format!("{name}.outboxd_position"),
    );
    let script = setup.run_command("setup", &[]).stdout;
    outbox.execute(&script).await;
    stop_debezium(&outbox, &connect).await;
    let mut outboxd = outbox.start().await;
    load.run_phase(&outbox).await;
    outbox.purge_binlogs().await;
    load.run_phase(&outbox).await;
    assert_eq!(outboxd.stop().await, 0);
    connect
        .roll_back(&outbox.setup.run_command("adopt", &[]).stdout)
        .await;
    load.run_phase(&outbox).await;

    let duplicates = load.verify(&outbox).await;
    assert!(duplicates < EVENTS_PER_PHASE as usize, "{duplicates}");
}
