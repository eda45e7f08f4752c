//! From the real Debezium to outboxd and back, under load, with one configuration.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::support::connect::Connect;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Said, Setup};
use crate::support::services::{OwnKafka, Services};
use crate::support::topic::{self, Record};
use crate::support::workload::{Workload, judge};

const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";
/// Rows of the workload's largest transaction.
const MOST_ROWS: usize = 50;
/// How many events each of the three delivers at least.
const TURN: i64 = 1000;

struct CutOver {
    kafka: OwnKafka,
    database: TestDatabase,
    topic: String,
}

impl CutOver {
    fn delivered(&self) -> i64 {
        topic::count(&self.kafka.address(), &self.topic)
    }

    fn records(&self) -> Vec<Record> {
        topic::read_all(&self.kafka.address(), &self.topic)
    }

    /// Waits until a turn's events came after these.
    async fn a_turn_after(&self, delivered: i64) {
        eventually("events are delivered", async || {
            (self.delivered() > delivered + TURN).then_some(())
        })
        .await;
    }

    /// Waits until the server has no log any more from before now.
    async fn old_log_is_let_go(&self) {
        let now = self.database.wal_end().await;
        eventually("the server lets go of its log", async || {
            self.database.execute("CHECKPOINT").await;
            let past = self.database.slot("restart_lsn").await.unwrap();
            let is_past = format!("SELECT ('{past}'::pg_lsn > '{now}'::pg_lsn)::text");
            (self.database.ask(&is_past).await.as_deref() == Some("true")).then_some(())
        })
        .await;
    }
}

/// What is shown is what Debezium sends, in the same partitions and in the order it has there.
fn shown_as_sent(said: &Said, records: &[Record]) -> usize {
    let sent: HashMap<String, &Record> = records.iter().map(|it| (it.id(), it)).collect();
    let text = |bytes: &Option<Vec<u8>>| {
        Value::from(bytes.clone().map(|bytes| String::from_utf8(bytes).unwrap()))
    };
    let mut last: HashMap<i32, i64> = HashMap::new();
    let mut count = 0;
    for line in said.output.lines() {
        let shown: Value = serde_json::from_str(line).expect("JSON");
        let headers = shown["headers"].as_array().expect("headers");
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
        let offset = last.entry(record.partition).or_insert(-1);
        assert!(record.offset > *offset, "in Debezium's order");
        *offset = record.offset;
        count += 1;
    }
    count
}

/// The number before these words.
fn number_before(text: &str, words: &str) -> usize {
    let (before, _) = text.split_once(words).unwrap_or_else(|| panic!("{text}"));
    let number = before.split_whitespace().next_back();
    number.and_then(|it| it.parse().ok()).expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn from_debezium_to_outboxd_and_back_nothing_is_missing_and_keys_keep_order_and_partition() {
    let kafka = OwnKafka::start_with(&["--prop", "num.partitions=3"]);
    let connect = Connect::start(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let over = CutOver {
        topic: format!("{}.load.events", database.name),
        kafka,
        database,
    };
    let database = &over.database;
    let mut setup = Setup::of(database);
    setup.set("key.converter", STRING);
    setup.set("value.converter", STRING);

    connect.run(&setup.connector).await;
    let load = Workload::start_calm(database, 2).await;
    over.a_turn_after(0).await;
    let reader = database.slot("active_pid").await;
    let shown = setup.tell("peek", &["--json", "-n", "300"]);
    assert_eq!(shown.code, 0, "{shown}");
    let said = setup.tell("adopt", &[]);
    assert_eq!(said.code, 3, "{said}");
    assert!(said.error.contains("/connectors/test/stop"), "{said}");
    let delivered = over.delivered();
    over.a_turn_after(delivered).await;
    assert_eq!(database.slot("active_pid").await, reader, "not disturbed");
    connect.stop_connector().await;
    let by_debezium = over.records();
    let peeked = shown_as_sent(&shown, &by_debezium);
    assert!(peeked > 0);

    let said = setup.tell("adopt", &[]);
    said.expect(0, &["Taking over is safe", "topic connect-offsets"]);
    let repeats = match said.output.contains("repeats            none") {
        true => 0,
        false => number_before(&said.output, " event"),
    };
    let mut outboxd = setup.start().await;
    over.a_turn_after(i64::try_from(by_debezium.len()).unwrap())
        .await;
    // Debezium's own offset is of no use any more then.
    over.old_log_is_let_go().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let by_outboxd = over.records();
    let ids: HashSet<String> = by_outboxd.iter().map(Record::id).collect();
    // Of rows that share a position, as those of one COPY do, some may have been delivered.
    let came_again = by_outboxd.len() - ids.len();
    assert!(
        came_again <= repeats && repeats < came_again + MOST_ROWS,
        "{came_again} came again: {said}"
    );

    let said = setup.tell("adopt", &[]);
    said.expect(0, &["the slot is past Debezium's offset"]);
    let (_, body) = said.output.split_once("-d '").expect("a request");
    let (body, _) = body.split_once('\'').expect("its end");
    connect.tell("PATCH", "offsets", body).await;
    connect.tell("PUT", "resume", "").await;
    connect.is_running().await;
    over.a_turn_after(i64::try_from(by_outboxd.len()).unwrap())
        .await;
    let written = load.end(database).await;
    let records = eventually("Debezium delivers the rest", async || {
        let records = over.records();
        let ids: HashSet<String> = records.iter().map(Record::id).collect();
        written.is_subset(&ids).then_some(records)
    })
    .await;
    connect.stop_connector().await;

    let verdict = judge(&written, &records);
    println!(
        "cut-over under load: {} events; Debezium sent {}, outboxd {} ({came_again} a second time, at most {repeats} adopt said), Debezium {}; {verdict:?}; {peeked} events shown beside Debezium are what it sent",
        written.len(),
        by_debezium.len(),
        by_outboxd.len() - by_debezium.len(),
        records.len() - by_outboxd.len(),
    );
    assert_eq!(
        (verdict.missing, verdict.invented, verdict.out_of_order),
        (0, 0, 0)
    );
    let mut partitions: HashMap<String, HashSet<i32>> = HashMap::new();
    for record in &records {
        let of_key = partitions.entry(record.key_text()).or_default();
        of_key.insert(record.partition);
    }
    assert!(partitions.values().all(|of_key| of_key.len() == 1));
}
