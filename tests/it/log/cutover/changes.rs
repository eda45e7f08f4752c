//! Cutover from Debezium to outboxd and back without the router, while rows are updated and deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::MissedTickBehavior;
use tokio_postgres::Client;

use super::*;
use crate::support::backlog::BacklogLimit;
use crate::support::database::execute;

const WRITERS: i64 = 2;
const KEYS_PER_WRITER: i64 = 200;
const TRANSACTION_INTERVAL: Duration = Duration::from_millis(10);

/// What a record says about its key. The number is the row's revision, which is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Change {
    Create(i64),
    Update(i64),
    Delete(i64),
    /// The tombstone that follows the delete of this revision.
    Tombstone(i64),
}

/// The changes of each key, in order.
type Histories = BTreeMap<i64, Vec<Change>>;

/// An application that changes its own range of keys.
struct Writer {
    first_key: i64,
    revision: i64,
    random: fastrand::Rng,
    histories: Histories,
}

impl Writer {
    async fn run(number: i64, session: Client, is_done: Arc<AtomicBool>) -> Histories {
        let mut writer = Self {
            first_key: number * KEYS_PER_WRITER,
            revision: 0,
            random: fastrand::Rng::with_seed(number.cast_unsigned()),
            histories: Histories::new(),
        };
        let mut limit = BacklogLimit::default();
        let mut pace = tokio::time::interval(TRANSACTION_INTERVAL);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while !is_done.load(Ordering::Relaxed) {
            pace.tick().await;
            if limit.has_room(&session).await {
                let count = writer.random.usize(1..=8);
                let transaction: String = (0..count).map(|_| writer.plan_statement()).collect();
                execute(&session, &transaction).await;
            }
        }
        writer.histories
    }

    /// Returns a random key, and its row's revision if the row exists.
    fn pick_key(&mut self) -> (i64, Option<i64>) {
        let key = self.first_key + self.random.i64(0..KEYS_PER_WRITER);
        match self.histories.get(&key).and_then(|history| history.last()) {
            Some(Change::Create(revision) | Change::Update(revision)) => (key, Some(*revision)),
            _ => (key, None),
        }
    }

    fn expect(&mut self, key: i64, changes: &[Change]) {
        self.histories.entry(key).or_default().extend(changes);
    }

    /// Returns an insert, update, key change or delete, and notes the records that it must give.
    fn plan_statement(&mut self) -> String {
        self.revision += 1;
        let revision = self.revision;
        let (key, old) = self.pick_key();

        let Some(old) = old else {
            self.expect(key, &[Change::Create(revision)]);
            return format!("INSERT INTO outbox VALUES ({key}, {revision});");
        };
        if self.random.bool() {
            self.expect(key, &[Change::Update(revision)]);
            return format!("UPDATE outbox SET revision = {revision} WHERE id = {key};");
        }

        let (new_key, occupant) = self.pick_key();
        self.expect(key, &[Change::Delete(old), Change::Tombstone(old)]);
        if occupant.is_some() {
            return format!("DELETE FROM outbox WHERE id = {key};");
        }
        self.expect(new_key, &[Change::Create(revision)]);
        format!("UPDATE outbox SET id = {new_key}, revision = {revision} WHERE id = {key};")
    }
}

/// Returns what a consumer sees, with duplicates, and asserts that each key has one partition.
fn read_histories(records: &[Record]) -> Histories {
    let mut histories = Histories::new();
    let mut partitions = HashMap::new();
    for record in records {
        let key: Value = serde_json::from_str(&record.key_text()).unwrap();
        let key = key["payload"]["id"].as_i64().unwrap();
        let partition = *partitions.entry(key).or_insert(record.partition);
        assert_eq!(record.partition, partition, "key {key}");

        let history = histories.entry(key).or_default();
        let change = match (&record.value, history.last()) {
            (Some(envelope), _) => parse_envelope(envelope),
            (None, Some(Change::Delete(revision))) => Change::Tombstone(*revision),
            (None, last) => panic!("a tombstone of key {key} follows {last:?}"),
        };
        history.push(change);
    }
    histories
}

fn parse_envelope(bytes: &[u8]) -> Change {
    let envelope: Value = serde_json::from_slice(bytes).unwrap();
    let revision = |row: &str| envelope[row]["revision"].as_i64().unwrap();
    match envelope["op"].as_str() {
        Some("c") => Change::Create(revision("after")),
        Some("u") => Change::Update(revision("after")),
        Some("d") => Change::Delete(revision("before")),
        _ => panic!("unexpected operation: {envelope}"),
    }
}

async fn configure(database: &TestDatabase) -> Setup {
    // With the full identity, a delete names its revision, so that none can stand in for another.
    let sql = "CREATE TABLE outbox (id bigint PRIMARY KEY, revision bigint NOT NULL);
               ALTER TABLE outbox REPLICA IDENTITY FULL";
    database.execute(sql).await;

    let json = "org.apache.kafka.connect.json.JsonConverter";
    let mut setup = Setup::minimal(database);
    setup.set("topic.prefix", &database.name);
    setup.set("table.include.list", "public.outbox");
    setup.set("snapshot.mode", "no_data");
    setup.set("key.converter", json);
    setup.set("value.converter", json);
    setup.set("value.converter.schemas.enable", "false");
    use_debeziums_privileges(&mut setup, database).await;
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn cutover_and_rollback_keep_every_change_of_each_key() {
    let kafka = DedicatedKafka::start_with(&["--prop", "num.partitions=3"]);
    let connect = ConnectWorker::start(&kafka);
    let database = TestDatabase::empty(Services::shared().with_kafka(&kafka)).await;
    let cutover = Cutover {
        topic: format!("{}.public.outbox", database.name),
        kafka,
        database,
    };
    let database = &cutover.database;
    let setup = configure(database).await;

    connect.start_connector(&setup.connector).await;
    eventually("Debezium streams", async || {
        database.slot_column("confirmed_flush_lsn").await?;
        database.slot_column("active_pid").await
    })
    .await;
    let is_done = Arc::new(AtomicBool::new(false));
    let mut writers = tokio::task::JoinSet::new();
    for number in 0..WRITERS {
        let session = database.open_session().await;
        writers.spawn(Writer::run(number, session, Arc::clone(&is_done)));
    }
    cutover.wait_for_phase(0).await;
    connect.stop_connector().await;
    database.wait_until_slot_is_free().await;
    let after_debezium = cutover.delivered();

    let output = setup.run_command("adopt", &[]);
    output.assert_exit(0, &["Taking over is safe"]);
    let mut outboxd = setup.start().await;
    cutover.wait_for_phase(after_debezium).await;
    database.wait_for_wal_release().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert!(!reports_loss(&outboxd.log()), "{}", outboxd.log());
    database.wait_until_slot_is_free().await;
    let after_outboxd = cutover.delivered();

    return_to_debezium(&setup, &connect).await;
    cutover.wait_for_phase(after_outboxd).await;
    is_done.store(true, Ordering::Relaxed);
    let written: Histories = writers.join_all().await.into_iter().flatten().collect();
    let seen = eventually("each key ends on its last change", async || {
        let seen = read_histories(&cutover.records());
        let last_seen = |key: &i64| seen.get(key)?.last().copied();
        let is_complete = (written.iter()).all(|(key, all)| all.last().copied() == last_seen(key));
        is_complete.then_some(seen)
    })
    .await;

    println!(
        "cutover with updates and deletes: {} records are due; Debezium sent {after_debezium}, outboxd {}, then Debezium {}",
        written.values().map(Vec::len).sum::<usize>(),
        after_outboxd - after_debezium,
        cutover.delivered() - after_outboxd,
    );
    for (key, mut history) in seen {
        let mut earlier = HashSet::new();
        history.retain(|change| earlier.insert(*change));
        assert_eq!(Some(&history), written.get(&key), "key {key}");
    }
}
