//! Switching between a real Debezium and outboxd while both deliver exactly once.

use std::collections::HashSet;
use std::fmt::Write;

use bytes::Bytes;
use futures_util::SinkExt;

use crate::support::connect::ConnectWorker;
use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::exactly_once::find_fallback;
use crate::support::missing_events::wait_until_gaps_close;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record, isolation};

/// A COPY of this size takes several WAL records, and several Kafka transactions.
const COPY_ROWS: usize = 1000;

struct Switch {
    connect: ConnectWorker,
    kafka: DedicatedKafka,
    database: TestDatabase,
    setup: Setup,
    /// The duplicates so far.
    duplicates: usize,
}

/// Returns the number that follows `marker` in the output of `adopt`, or 0 if `none` appears.
fn predicted(output: &str, marker: &str, none: &str) -> usize {
    if output.contains(none) {
        return 0;
    }
    let (_, rest) = output.split_once(marker).expect(output);
    rest.split(' ').next().unwrap().parse().expect(output)
}

impl Switch {
    async fn copy(&self) {
        let mut rows = String::new();
        for n in 0..COPY_ROWS {
            writeln!(rows, "{}\tclaim\tk{n}\tT\t{{}}", uuid::Uuid::new_v4()).unwrap();
        }
        let sql = "COPY outbox (id, aggregate_type, aggregate_id, type, payload) FROM STDIN";
        let mut sink = std::pin::pin!(self.database.client.copy_in(sql).await.unwrap());
        sink.send(Bytes::from(rows)).await.unwrap();
        sink.finish().await.unwrap();
    }

    /// Writes two transactions, of which the one that starts first commits last.
    async fn insert_interleaved(&self) {
        let session = self.database.open_session().await;
        let insert = "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'slow', 'T', '{}')";
        execute(&session, &format!("BEGIN; {insert}")).await;
        self.database.insert_event("fast", "{}").await;
        execute(&session, "COMMIT").await;
    }

    /// Waits until every row has a committed record. Returns the number of new duplicates.
    async fn wait_for_all(&mut self) -> usize {
        let rows = self
            .database
            .client
            .query("SELECT id::text FROM outbox", &[]);
        let written: HashSet<String> = rows.await.unwrap().iter().map(|row| row.get(0)).collect();
        let topic = format!("{}.claim.events", self.database.name);
        let total = eventually("every event is delivered", async || {
            let records = isolation::read_committed(&self.kafka.address(), &topic);
            let ids: HashSet<String> = records.iter().map(Record::id).collect();
            (ids == written).then_some(records.len() - ids.len())
        })
        .await;
        total - std::mem::replace(&mut self.duplicates, total)
    }

    async fn adopt(&self) -> String {
        self.database.wait_until_slot_is_free().await;
        let output = self.setup.run_command("adopt", &[]);
        output.assert_exit(0, &["Taking over is safe"]);
        output.stdout
    }

    /// Replaces Debezium, which has delivered everything. Returns the number of duplicates, which
    /// `adopt` must have predicted.
    async fn take_over(&mut self) -> (Outboxd, usize) {
        self.connect.stop_connector().await;
        let output = self.adopt().await;
        assert!(
            output.contains("delivery           exactly once"),
            "{output}"
        );
        self.insert_interleaved().await;
        let outboxd = self.setup.start().await;
        let duplicates = self.wait_for_all().await;
        let expected = predicted(&output, "at most ", "duplicates         none");
        assert_eq!(duplicates, expected, "{output}");
        assert_eq!(find_fallback(&outboxd.log()), None);
        wait_until_gaps_close(&outboxd).await;
        (outboxd, duplicates)
    }

    /// Returns to Debezium. Returns the number of duplicates, which `adopt` must have predicted.
    async fn roll_back(&mut self) -> usize {
        let output = self.adopt().await;
        // Only Debezium's offset can later show that this event was delivered.
        let sql = "INSERT INTO outbox VALUES (gen_random_uuid(), 'deleted', 'key', 'T', '{}');
                   DELETE FROM outbox WHERE aggregate_type = 'deleted'";
        self.database.execute(sql).await;
        self.insert_interleaved().await;
        self.connect.roll_back(&output).await;
        let duplicates = self.wait_for_all().await;
        let expected = predicted(&output, "then send at most ", "send no event again");
        assert_eq!(duplicates, expected, "{output}");
        duplicates
    }

    /// Has outboxd crash at a failpoint while it sends a COPY.
    async fn crash_in_copy(&mut self, failpoint: &str) {
        self.insert_interleaved().await;
        self.copy().await;
        let failpoint = format!("{failpoint}=12*off->return");
        self.setup.environment = vec![("FAILPOINTS".to_owned(), failpoint)];
        self.setup.spawn().wait_for_crash().await;
        self.setup.environment.clear();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn switching_loses_nothing_and_duplicates_only_what_adopt_predicts() {
    let kafka = DedicatedKafka::start();
    let connect = ConnectWorker::start_exactly_once(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    topic::create(
        &kafka.address(),
        &format!("{}.claim.events", database.name),
        3,
    )
    .await;
    let mut setup = Setup::new(&database);
    setup.set("max.batch.size", "20");
    connect.start_connector(&setup.connector).await;
    eventually("Debezium streams", async || {
        database.slot_column("active_pid").await
    })
    .await;
    for setting in ["max.queue.size=50", "producer.transaction.timeout.ms=10000"] {
        setup
            .arguments
            .extend(["--set".to_owned(), setting.to_owned()]);
    }
    let worker = std::fs::read_to_string(connect.worker_file()).unwrap();
    let mut switch = Switch {
        connect,
        kafka,
        database,
        setup,
        duplicates: 0,
    };
    switch.insert_interleaved().await;
    switch.copy().await;
    assert_eq!(switch.wait_for_all().await, 0);
    assert_eq!(switch.setup.run_command("adopt", &[]).code, 3);
    switch.connect.stop_connector().await;
    let output = switch.adopt().await;
    assert!(output.contains("that guarantee ends"), "{output}");

    // The worker's file alone enables exactly-once delivery.
    switch.setup.worker = Some(worker);
    let (mut outboxd, duplicates) = switch.take_over().await;
    println!("takeover after a COPY: {duplicates} duplicates");
    assert!((1..COPY_ROWS / 4).contains(&duplicates));
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(switch.roll_back().await, 0);

    let (mut outboxd, duplicates) = switch.take_over().await;
    assert_eq!(duplicates, 0);
    switch.database.wait_for_wal_release().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(switch.roll_back().await, 0);

    for failpoint in ["after-commit", "before-commit"] {
        let (mut outboxd, duplicates) = switch.take_over().await;
        assert_eq!((duplicates, outboxd.stop().await), (0, 0));
        switch.crash_in_copy(failpoint).await;
        let duplicates = switch.roll_back().await;
        println!("rollback after a crash at {failpoint} in a COPY: {duplicates} duplicates");
        assert!(duplicates < COPY_ROWS / 4);
    }
    switch.connect.stop_connector().await;
}
