//! A connector spreads its partitions over several Kafka clients while requests queue for a broker.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use outboxd::internals::model::partition_of;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic::{self, Record};
use crate::support::workload::{Anomalies, Workload, mixed, verify_delivery};

/// The limit in these tests. Each client has one connection to the one broker.
const CLIENTS: usize = 8;
const CLIENTS_ADDED: &str = "partitions are now spread over";
const PARTITIONS: i32 = 24;
/// Long enough for the broker to be the bottleneck also of a busy machine.
const ROUND_TRIP: Duration = Duration::from_millis(80);

/// A connector whose broker is behind a proxy, and the topic of its workload.
struct Site {
    database: TestDatabase,
    setup: Setup,
    topic: String,
    proxy: Proxy,
    _kafka: DedicatedKafka,
}

impl Site {
    async fn new() -> Self {
        let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
        let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
        let topic = format!("{}.load.events", database.name);
        topic::create(&kafka.address(), &topic, PARTITIONS).await;

        let mut setup = Setup::new(&database);
        setup.use_kafka_proxy(&proxy);
        setup.set("outboxd.kafka.max.clients", &CLIENTS.to_string());
        setup.set("producer.override.statistics.interval.ms", "500");
        Self {
            database,
            setup,
            topic,
            proxy,
            _kafka: kafka,
        }
    }

    fn kafka(&self) -> &str {
        &self.database.services.kafka
    }

    /// Starts a connector that has all its clients, and a workload.
    async fn start_with_all_clients(&mut self) -> (Outboxd, Workload) {
        self.setup.use_several_kafka_clients();
        let outboxd = self.setup.start().await;
        let load = Workload::start_throttled(&self.database, 1).await;
        self.wait_for_clients(&outboxd).await;
        (outboxd, load)
    }

    /// Waits until the extra clients have had records to send.
    async fn wait_for_clients(&self, outboxd: &Outboxd) {
        outboxd.wait_for_log(CLIENTS_ADDED).await;
        self.wait_for_more_records().await;
    }

    async fn wait_for_more_records(&self) {
        let target = topic::count(self.kafka(), &self.topic) + 500;
        let has_more = async || (topic::count(self.kafka(), &self.topic) >= target).then_some(());
        eventually("further records arrive", has_more).await;
    }

    /// Waits until a new event of `key` is in the partition that it has among `count`.
    async fn wait_until_placed(&self, key: &str, count: u32) {
        let is_placed = async || {
            let id = insert(&self.database, key).await;
            self.database.wait_until_confirmed().await;
            let records = topic::read_all(self.kafka(), &self.topic);
            let record = records.iter().rfind(|record| record.id() == id)?;
            (Some(record.partition.unsigned_abs()) == partition_of(key.as_bytes(), count))
                .then_some(())
        };
        eventually("the key has its new partition", is_placed).await;
    }
}

/// Inserts an event into the workload's topic, and returns its ID.
async fn insert(database: &TestDatabase, key: &str) -> String {
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES (gen_random_uuid(), 'load', '{key}', 'Placed', '{{}}') RETURNING id::text"
    );
    database.query_text(&sql).await.unwrap()
}

/// Waits until the process has this many librdkafka clients, each of which has one main thread.
async fn wait_for_client_count(outboxd: &Outboxd, expected: usize) {
    let has_count = async || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", outboxd.pid())).unwrap();
        let names =
            threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("comm")).ok());
        (names.filter(|name| name.trim() == "rdk:main").count() == expected).then_some(())
    };
    eventually(&format!("there are {expected} clients"), has_count).await;
}

/// Returns a key whose partition among `more` does not exist among `fewer`.
fn key_beyond(fewer: u32, more: u32) -> String {
    let is_beyond = |key: &String| partition_of(key.as_bytes(), more) >= Some(fewer);
    let mut keys = (0..1000).map(|number| format!("moved-{number}"));
    keys.find(is_beyond).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn distant_broker_gets_more_clients_only_under_load_and_no_duplicates() {
    let site = Site::new().await;
    site.proxy.set_fault(Fault::Delayed(ROUND_TRIP));
    let mut outboxd = site.setup.start().await;
    for number in 0..20 {
        site.database.insert_event(&number.to_string(), "{}").await;
        site.database.wait_until_confirmed().await;
    }
    assert!(!outboxd.log().contains(CLIENTS_ADDED));

    let load = Workload::start_throttled(&site.database, 1).await;
    site.wait_for_clients(&outboxd).await;
    let (_, anomalies) = load.finish_and_verify(&site.database).await;
    assert_eq!(anomalies, Anomalies::default());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_backlog_gets_more_clients() {
    let mut site = Site::new().await;
    site.setup.use_polling();
    site.setup.set("outboxd.poll.keep.days", "0");
    site.proxy.set_fault(Fault::Delayed(ROUND_TRIP));
    let outboxd = site.setup.start().await;

    let written = std::cell::Cell::new(0);
    let has_all = async || {
        if written.get() < topic::count(site.kafka(), &site.topic) + 3000 {
            let sql = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
                       SELECT gen_random_uuid(), 'load', n::text, 'Polled', '{}' FROM generate_series(1, 1000) n";
            site.database.execute(sql).await;
            written.set(written.get() + 1000);
        }
        outboxd.log().contains(CLIENTS_ADDED).then_some(())
    };
    eventually("the clients are added", has_all).await;

    let is_empty = async || {
        let count = site
            .database
            .query_text("SELECT count(*)::text FROM outbox")
            .await;
        count.filter(|count| count == "0")
    };
    eventually("every row is delivered", is_empty).await;
    assert_eq!(topic::count(site.kafka(), &site.topic), written.get());
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_gets_more_clients() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let services = Services::without_postgres().with_kafka(&kafka);
    let mut outbox = Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await;
    topic::set_partitions(&outbox.kafka, &outbox.topic, PARTITIONS).await;
    outbox.setup.use_kafka_proxy(&proxy);
    outbox
        .setup
        .set("outboxd.kafka.max.clients", &CLIENTS.to_string());
    proxy.set_fault(Fault::Delayed(ROUND_TRIP));
    let outboxd = outbox.start().await;

    let written = std::cell::Cell::new(0);
    let has_all = async || {
        let sql = "INSERT INTO outbox (aggregatetype, aggregateid, payload)
                   WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)
                   SELECT 'order', i, '{}' FROM n";
        outbox.execute(sql).await;
        written.set(written.get() + 200);
        outboxd.log().contains(CLIENTS_ADDED).then_some(())
    };
    eventually("the clients are added", has_all).await;

    outbox.wait_until_stored().await;
    assert_eq!(topic::count(&outbox.kafka, &outbox.topic), written.get());
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_in_one_client_stops_all_and_reorders_nothing() {
    const LIMIT: &str = "max.message.bytes";
    let mut site = Site::new().await;
    let (outboxd, load) = site.start_with_all_clients().await;

    topic::set_config(site.kafka(), &site.topic, LIMIT, "100000").await;
    let mut session = site.database.open_session().await;
    let mut random = fastrand::Rng::with_seed(1);
    mixed::insert_large_event(&mut session, &mut random)
        .await
        .unwrap();
    outboxd.wait_for_cause("event_rejected").await;
    let committed = load.finish(&site.database).await;

    topic::set_config(site.kafka(), &site.topic, LIMIT, "1000000").await;
    site.database.wait_until_confirmed().await;
    let anomalies = verify_delivery(&committed, &topic::read_all(site.kafka(), &site.topic));
    assert_eq!((anomalies.missing, anomalies.out_of_order), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_reach_added_partitions_after_their_earlier_events() {
    const MORE: i32 = 31;
    let mut site = Site::new().await;
    let refresh = "producer.override.topic.metadata.refresh.interval.ms";
    site.setup.set(refresh, "2000");
    let (outboxd, load) = site.start_with_all_clients().await;

    topic::set_partitions(site.kafka(), &site.topic, MORE).await;
    let has_reached_all = async || {
        let records = topic::read_all(site.kafka(), &site.topic);
        let used: HashSet<i32> = records.iter().map(|record| record.partition).collect();
        (used.len() == MORE as usize).then_some(())
    };
    eventually("every partition has records", has_reached_all).await;
    site.wait_for_more_records().await;
    let (committed, mut records) = load.finish_and_read(&site.database).await;

    // Each key's former partition comes first, so a key that returned to it would be out of order.
    let is_moved = |record: &Record| {
        let former = partition_of(record.key_text().as_bytes(), PARTITIONS.unsigned_abs());
        former != Some(record.partition.unsigned_abs())
    };
    records.sort_by_key(is_moved);
    assert_eq!(verify_delivery(&committed, &records), Anomalies::default());

    let moved = records.iter().filter(|record| is_moved(record));
    let moved: BTreeMap<_, _> = moved.map(|it| (it.key_text(), it.partition)).collect();
    for (key, partition) in moved {
        let expected = partition_of(key.as_bytes(), MORE.unsigned_abs());
        assert_eq!(Some(partition.unsigned_abs()), expected, "{key}");
    }
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_follow_a_topic_that_is_recreated_with_fewer_partitions() {
    const FEWER: i32 = 5;
    let mut site = Site::new().await;
    let refresh = "producer.override.topic.metadata.refresh.interval.ms";
    site.setup.set(refresh, "1000");
    let (outboxd, load) = site.start_with_all_clients().await;
    load.finish(&site.database).await;
    site.database.wait_until_confirmed().await;

    topic::recreate(site.kafka(), &site.topic, FEWER).await;
    let key = key_beyond(FEWER.unsigned_abs(), PARTITIONS.unsigned_abs());
    site.wait_until_placed(&key, FEWER.unsigned_abs()).await;
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_that_limits_connections_gets_every_event() {
    let mut site = Site::new().await;
    let (outboxd, load) = site.start_with_all_clients().await;

    // Half of the clients cannot come back, and the others leave no room for a new one.
    site.proxy.set_connection_limit(CLIENTS / 2);
    site.proxy.cut();
    wait_for_client_count(&outboxd, 1).await;

    // The new producer tries further clients too.
    let refusals = site.proxy.refused_count();
    let has_tried = async || (site.proxy.refused_count() > refusals).then_some(());
    eventually("further clients are refused", has_tried).await;
    site.wait_for_more_records().await;

    let (_, anomalies) = load.finish_and_verify(&site.database).await;
    assert_eq!((anomalies.missing, anomalies.out_of_order), (0, 0));
}
