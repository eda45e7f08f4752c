//! Cutover from a real Debezium to outboxd and back, under load and with the same configuration.

mod avro;
mod changes;
mod server;

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::commands::teardown::assert_slot_and_state_stay;
use crate::support::connect::ConnectWorker;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::{reports_loss, wait_until_gaps_close};
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record};
use crate::support::workload::{Workload, verify_delivery};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const OFFSETS_TOPIC: &str = "connect-offsets";
/// The number of rows in the workload's largest transaction.
const MAX_TRANSACTION_ROWS: usize = 50;
/// The minimum number of events delivered in each of the three phases.
const EVENTS_PER_PHASE: i64 = 1000;

struct Cutover {
    kafka: DedicatedKafka,
    database: TestDatabase,
    topic: String,
}

impl Cutover {
    fn delivered(&self) -> i64 {
        topic::count(&self.kafka.address(), &self.topic)
    }

    fn records(&self) -> Vec<Record> {
        topic::read_all(&self.kafka.address(), &self.topic)
    }

    /// Waits until a phase's worth of events has been delivered in addition to `delivered`.
    async fn wait_for_phase(&self, delivered: i64) {
        eventually("events are delivered", async || {
            (self.delivered() > delivered + EVENTS_PER_PHASE).then_some(())
        })
        .await;
    }

    /// Waits until the topic has all of these events, and returns its records.
    async fn wait_for_events(&self, written: &HashSet<String>) -> Vec<Record> {
        eventually("the remaining events are delivered", async || {
            let records = self.records();
            let ids: HashSet<String> = records.iter().map(Record::id).collect();
            written.is_subset(&ids).then_some(records)
        })
        .await
    }
}

/// Uses a role that owns nothing, so that outboxd stores its state beside Debezium's offset.
async fn use_debeziums_privileges(setup: &mut Setup, database: &TestDatabase) {
    let name = &database.name;
    let sql = format!(
        "CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'postgres';
         GRANT SELECT ON outbox TO {name};
         CREATE PUBLICATION {name} FOR TABLE outbox"
    );
    database.execute(&sql).await;

    setup.set("database.user", name);
    setup.set("publication.autocreate.mode", "disabled");
    setup.worker = Some(format!("offset.storage.topic={OFFSETS_TOPIC}"));
}

/// Checks that the offsets topic has outboxd's state, and that Connect ignores it without a warning.
async fn assert_state_is_ignored(cutover: &Cutover, connect: &ConnectWorker) {
    let records = topic::read_all(&cutover.kafka.address(), OFFSETS_TOPIC);
    let is_state = |record: &Record| record.key_text().contains("outboxd state of");
    assert!(records.iter().any(is_state));

    let offsets = connect.connector_request("GET", "offsets", "").await;
    assert_eq!(offsets.matches("\"partition\"").count(), 1, "{offsets}");
    assert!(!connect.log().contains("Ignoring offset partition key"));
}

/// Moves Debezium's offset to the slot as `adopt` advises, and resumes the connector.
async fn return_to_debezium(setup: &Setup, connect: &ConnectWorker) {
    let output = setup.run_command("adopt", &[]);
    output.assert_exit(0, &["the slot is past Debezium's offset"]);
    connect.roll_back(&output.stdout).await;
}

/// Asserts that `peek` output matches Debezium's records, partitions and order. Returns the count.
fn assert_peek_matches(output: &CommandOutput, records: &[Record]) -> usize {
    let sent: HashMap<String, &Record> =
        records.iter().map(|record| (record.id(), record)).collect();
    let text = |bytes: &Option<Vec<u8>>| {
        Value::from(bytes.clone().map(|bytes| String::from_utf8(bytes).unwrap()))
    };
    let mut last_offsets: HashMap<i32, i64> = HashMap::new();
    let mut count = 0;
    for line in output.stdout.lines() {
        let shown: Value = serde_json::from_str(line).expect("each line should be JSON");
        let headers = shown["headers"]
            .as_array()
            .expect("headers should be an array");
        let id = headers.iter().find(|header| header["name"] == "id");
        let record = sent[id.unwrap()["value"].as_str().unwrap()];
        assert_eq!(shown["partition"], record.partition);
        assert_eq!(shown["key"], text(&record.key));
        assert_eq!(shown["value"], text(&record.value));
        assert_eq!(headers.len(), record.headers.len());
        for (header, (name, value)) in headers.iter().zip(&record.headers) {
            assert_eq!(header["name"], name.as_str());
            assert_eq!(header["value"], text(value));
        }
        let offset = last_offsets.entry(record.partition).or_insert(-1);
        assert!(
            record.offset > *offset,
            "events should be in Debezium's order"
        );
        *offset = record.offset;
        count += 1;
    }
    count
}

/// Parses the number that precedes `words` in `text`.
fn number_before(text: &str, marker: &str) -> usize {
    let (before, _) = text.split_once(marker).unwrap_or_else(|| panic!("{text}"));
    let number = before.split_whitespace().next_back();
    number
        .and_then(|digits| digits.parse().ok())
        .expect("expected a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn cutover_and_rollback_preserve_events_order_and_partitions() {
    let kafka = DedicatedKafka::start_with(&["--prop", "num.partitions=3"]);
    let connect = ConnectWorker::start(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let cutover = Cutover {
        topic: format!("{}.load.events", database.name),
        kafka,
        database,
    };
    let database = &cutover.database;
    let mut setup = Setup::new(database);
    setup.set("key.converter", STRING_CONVERTER);
    setup.set("value.converter", STRING_CONVERTER);
    use_debeziums_privileges(&mut setup, database).await;

    connect.start_connector(&setup.connector).await;
    let load = Workload::start_throttled(database, 2).await;
    cutover.wait_for_phase(0).await;
    let reader = database.slot_column("active_pid").await;
    let shown = setup.run_command("peek", &["--json", "-n", "300"]);
    assert_eq!(shown.code, 0, "{shown}");
    let output = setup.run_command("adopt", &[]);
    assert_eq!(output.code, 3, "{output}");
    assert!(output.stderr.contains("/connectors/test/stop"), "{output}");
    let delivered = cutover.delivered();
    cutover.wait_for_phase(delivered).await;
    assert_eq!(
        database.slot_column("active_pid").await,
        reader,
        "Debezium should not be interrupted"
    );
    connect.stop_connector().await;
    let after_debezium = cutover.records();
    let peeked = assert_peek_matches(&shown, &after_debezium);
    assert!(peeked > 0);

    let output = setup.run_command("adopt", &[]);
    output.assert_exit(0, &["Taking over is safe", "topic connect-offsets"]);
    let predicted_duplicates = match output.stdout.contains("duplicates         none") {
        true => 0,
        false => number_before(&output.stdout, " event"),
    };
    let mut outboxd = setup.start().await;
    cutover
        .wait_for_phase(i64::try_from(after_debezium.len()).unwrap())
        .await;
    let too_early = setup.run_command("adopt", &[]);
    assert_eq!(too_early.code, 3, "{too_early}");
    let advice = "stop every outboxd replica";
    assert!(too_early.stderr.contains(advice), "{too_early}");
    // This makes Debezium's stored offset unusable.
    database.wait_for_wal_release().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let after_outboxd = cutover.records();
    let ids: HashSet<String> = after_outboxd.iter().map(Record::id).collect();
    // Some rows that share an LSN, such as those of one COPY, may already have been delivered.
    let duplicates = after_outboxd.len() - ids.len();
    assert!(
        duplicates <= predicted_duplicates
            && predicted_duplicates < duplicates + MAX_TRANSACTION_ROWS,
        "{duplicates} duplicates: {output}"
    );

    return_to_debezium(&setup, &connect).await;
    cutover
        .wait_for_phase(i64::try_from(after_outboxd.len()).unwrap())
        .await;
    let written = load.finish(database).await;
    let records = cutover.wait_for_events(&written).await;
    connect.stop_connector().await;
    database.wait_until_slot_is_free().await;
    assert_slot_and_state_stay(&setup, database).await;
    assert_state_is_ignored(&cutover, &connect).await;

    // The slot is now far beyond outboxd's state, but Debezium has delivered that stretch.
    let mut outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    wait_until_gaps_close(&outboxd).await;
    assert!(!reports_loss(&outboxd.log()), "{}", outboxd.log());

    // After a kill, only Debezium's offset shows the return.
    outboxd.kill();
    database.wait_until_slot_is_free().await;
    connect
        .roll_back(&setup.run_command("adopt", &[]).stdout)
        .await;
    database.wait_until_slot_is_streamed().await;
    connect.stop_connector().await;
    database.wait_until_slot_is_free().await;
    assert_slot_and_state_stay(&setup, database).await;

    let verdict = verify_delivery(&written, &records);
    println!(
        "cutover under load: {} events; Debezium sent {}, outboxd {} ({duplicates} duplicates, adopt \
         predicted at most {predicted_duplicates}), then Debezium {}; {verdict:?}; {peeked} peeked events match \
         Debezium's records",
        written.len(),
        after_debezium.len(),
        after_outboxd.len() - after_debezium.len(),
        records.len() - after_outboxd.len(),
    );
    assert_eq!(
        (verdict.missing, verdict.unexpected, verdict.out_of_order),
        (0, 0, 0)
    );
    let mut partitions: HashMap<String, HashSet<i32>> = HashMap::new();
    for record in &records {
        let key_partitions = partitions.entry(record.key_text()).or_default();
        key_partitions.insert(record.partition);
    }
    assert!(
        partitions
            .values()
            .all(|key_partitions| key_partitions.len() == 1)
    );
}
