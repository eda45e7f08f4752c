//! Every way of sending PostgreSQL's stored rows keeps the order that their table records.

mod history;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::{eventually, seed, topic};
use history::{Id, Outbox};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    key: String,
    version: u64,
    transaction: String,
}

impl Event {
    fn new(key: &str, payload: &Value) -> Self {
        Self {
            key: key.to_owned(),
            version: payload["version"].as_u64().unwrap(),
            transaction: payload["transaction"].as_str().unwrap().to_owned(),
        }
    }
}

/// Returns the pairs of one key's events of which the later one comes first.
fn inversions(events: &[Event]) -> Vec<(&Event, &Event)> {
    let mut pairs = Vec::new();
    for (index, first) in events.iter().enumerate() {
        let overtaken = events[index..]
            .iter()
            .filter(|other| other.key == first.key && other.version < first.version);
        pairs.extend(overtaken.map(|other| (first, other)));
    }
    pairs
}

/// What a table's rows say about the order of its events.
struct Recorded {
    outbox: Outbox,
    /// The events as a plain `ORDER BY` returns them.
    sorted: Vec<Event>,
    /// The keys and transactions of which a row was updated.
    updated: BTreeSet<(String, String)>,
}

impl Recorded {
    async fn read(database: &TestDatabase, outbox: Outbox) -> Self {
        let sql = format!(
            "SELECT aggregate_id, payload::text, type = 'updated' FROM {}.outbox ORDER BY {}",
            outbox.schema,
            outbox.order_column()
        );
        let mut sorted = Vec::new();
        let mut updated = BTreeSet::new();
        for row in database.client.query(&sql, &[]).await.unwrap() {
            let event = Event::new(row.get(0), &serde_json::from_str(row.get(1)).unwrap());
            if row.get(2) {
                updated.insert((event.key.clone(), event.transaction.clone()));
            }
            sorted.push(event);
        }
        Self {
            outbox,
            sorted,
            updated,
        }
    }

    fn judge(&self, path: &str, sent: &[Event]) {
        let context = format!("{path}, seed {}, {:?}", seed(), self.outbox);
        assert_eq!(
            BTreeSet::from_iter(sent),
            BTreeSet::from_iter(&self.sorted),
            "{context}"
        );

        let reversed = inversions(sent);
        let limit = match self.outbox.id {
            Id::Example | Id::Serial => 0,
            _ => inversions(&self.sorted).len(),
        };
        let result = format!(
            "{context}: {} inversions of {limit} allowed",
            reversed.len()
        );
        println!("{result}");
        assert!(reversed.len() <= limit, "{result}");

        for (first, second) in reversed {
            let transaction = (first.key.clone(), first.transaction.clone());
            assert!(
                first.transaction != second.transaction || self.updated.contains(&transaction),
                "{context}: {first:?} precedes {second:?}"
            );
        }
    }
}

/// Judges the records of the one topic, and then empties it.
async fn judge_topic(database: &TestDatabase, tables: &[Recorded], path: &str) {
    let (kafka, name) = (&database.services.kafka, &database.name);
    let total: usize = tables.iter().map(|table| table.sorted.len()).sum();
    eventually(path, async || {
        (topic::count(kafka, name) >= total as i64).then_some(())
    })
    .await;

    let mut by_schema: BTreeMap<String, Vec<Event>> = BTreeMap::new();
    for record in topic::read_all(kafka, name) {
        let key = record.key_text();
        let event = Event::new(&key, &serde_json::from_str(&record.value_text()).unwrap());
        let (schema, _) = key.split_once('-').unwrap();
        by_schema.entry(schema.to_owned()).or_default().push(event);
    }
    for table in tables {
        table.judge(path, &by_schema[&table.outbox.schema]);
    }
    topic::recreate(kafka, name, 1).await;
}

fn list(tables: &[Recorded]) -> String {
    let names = tables
        .iter()
        .map(|table| format!("{}.outbox", table.outbox.schema));
    Vec::from_iter(names).join(",")
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_histories_keep_their_order_on_every_path() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut random = fastrand::Rng::with_seed(seed());
    let mut tables = Vec::new();
    for (number, id) in [Id::ALL, Id::ALL].concat().into_iter().enumerate() {
        let outbox = Outbox::generate(&mut random, number, id);
        outbox.fill(&database, &mut random).await;
        tables.push(Recorded::read(&database, outbox).await);
    }
    topic::create(&database.services.kafka, &database.name, 1).await;

    let mut setup = Setup::minimal(&database);
    setup.set("outboxd.message.topic", &database.name);
    setup.set("outboxd.message.key", "aggregate_id");
    setup.set("outboxd.message.value", "payload");
    setup.set("key.converter", STRING_CONVERTER);
    setup.set("value.converter", STRING_CONVERTER);

    let (first, added) = tables.split_at(Id::ALL.len());
    setup.set("table.include.list", &list(first));
    let mut outboxd = setup.start().await;
    judge_topic(&database, first, "snapshot").await;
    database.wait_for_confirmed_lsn().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let audit = setup.run_command("audit", &["--all", "--send", "--send-unmatched"]);
    audit.assert_exit(0, &["acknowledged"]);
    judge_topic(&database, first, "audit --send").await;

    // With these limits, the new outboxes are too large for a copy on the server.
    setup.set("table.include.list", &list(&tables));
    let divisor = ("OUTBOXD_TEST_LIMIT_DIVISOR".to_owned(), "10000".to_owned());
    setup.environment.push(divisor);
    let mut outboxd = setup.start().await;
    judge_topic(&database, added, "new outboxes").await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let log = outboxd.log();
    assert!(log.contains("in one transaction"), "{log}");
    setup.environment.clear();

    let replay = setup.run_command("replay", &["--all", "--apply"]);
    replay.assert_exit(0, &[]);
    judge_topic(&database, &tables, "replay").await;

    setup.use_polling();
    setup.set("outboxd.poll.keep.days", "0");
    let replay = setup.run_command("replay", &["--all", "--apply"]);
    replay.assert_exit(0, &[]);
    judge_topic(&database, &tables, "replay of polled tables").await;

    let _outboxd = setup.start().await;
    judge_topic(&database, &tables, "polling").await;
}
