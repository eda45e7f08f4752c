//! Replicas that share a worker's connectors through a consumer group.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_postgres::Client;
use tokio_util::sync::CancellationToken;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{TIMER_SPEEDUP_VAR, previous_binary};
use crate::support::proxy::{Direction, Fault};
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services};
use crate::support::topic::Record;
use crate::support::worker::{Worker, WorkerSetup, example_connector};
use crate::support::workload::verify_delivery;
use crate::support::{eventually, topic};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const SHARING_VARIABLE: &str = "CONNECT_OUTBOXD_SHARING_TOPIC";
/// The connectors of a worker with two partitions.
const NAMES: [&str; 2] = ["a", "b"];

/// Returns a worker whose replicas divide an offsets topic like Kafka Connect's.
async fn sharing_worker(database: &TestDatabase, partitions: i32) -> WorkerSetup {
    let mut setup = WorkerSetup::new(database);
    let offsets = setup.environment["OFFSET_STORAGE_TOPIC"].clone();
    let kafka = &database.services.kafka;
    topic::create(kafka, &offsets, partitions).await;
    topic::set_config(kafka, &offsets, "cleanup.policy", "compact").await;
    setup.set("KEY_CONVERTER", STRING_CONVERTER);
    setup.set("VALUE_CONVERTER", STRING_CONVERTER);
    setup.set(SHARING_VARIABLE, &offsets);
    setup
}

/// Registers a connector with its own slot, which sends the outbox to the topic `DATABASE.NAME`.
async fn register(worker: &Worker, database: &TestDatabase, name: &str) {
    register_as(worker, database, name, "postgres").await;
}

/// Like [`register`], for a role whose password is its name.
async fn register_as(worker: &Worker, database: &TestDatabase, name: &str, role: &str) {
    let topic = format!("{}.{name}", database.name);
    topic::create(&database.services.kafka, &topic, 1).await;

    let mut config = example_connector(database);
    let slot = format!("{}_{name}", database.name);
    for (key, value) in [
        ("database.user", role),
        ("database.password", role),
        ("slot.name", &slot),
        ("publication.name", &slot),
        ("transforms.outbox.route.topic.replacement", &topic),
    ] {
        config.insert(key.to_owned(), value.into());
    }
    let (code, body) = worker.api.register(name, &config).await;
    assert_eq!(code, 201, "{body}");
}

/// Starts the first replica, and waits until it delivers the connectors in [`NAMES`].
async fn start_first(setup: &WorkerSetup, database: &TestDatabase) -> Vec<Worker> {
    let replicas = vec![setup.start().await];
    for name in NAMES {
        register(&replicas[0], database, name).await;
    }
    wait_for_balance(&replicas, NAMES.len()).await;
    replicas
}

/// Starts a further replica, and waits until it stands by for every connector.
async fn start_standby(setup: &WorkerSetup) -> Worker {
    let replica = setup.start().await;
    eventually("the new replica stands by", async || {
        (find_connectors(&replica, "standby").await.len() == NAMES.len()).then_some(())
    })
    .await;
    replica
}

/// Returns the connectors that have this state on a replica.
async fn find_connectors(worker: &Worker, state: &str) -> BTreeSet<String> {
    let overview = worker.api.get("/overview").await;
    let connectors = overview["connectors"].as_array().unwrap().iter();
    let matching = connectors.filter(|connector| connector["state"] == state);
    let name = |connector: &Value| connector["connector"].as_str().unwrap().to_owned();
    matching.map(name).collect()
}

/// Waits until every connector is being delivered, and each replica has about its part.
async fn wait_for_balance(replicas: &[Worker], connectors: usize) -> Vec<BTreeSet<String>> {
    let even = connectors / replicas.len();
    eventually("the replicas share the connectors", async || {
        let mut parts = Vec::new();
        for replica in replicas {
            parts.push(find_connectors(replica, "streaming").await);
        }

        let is_fair = |part: &BTreeSet<String>| part.len().abs_diff(even) <= even / 10;
        let is_complete = BTreeSet::from_iter(parts.iter().flatten()).len() == connectors;
        (is_complete && parts.iter().all(is_fair)).then_some(parts)
    })
    .await
}

/// Replaces each replica in turn, once its successor is ready.
async fn roll_out(setup: &WorkerSetup, replicas: &mut Vec<Worker>) {
    for _ in 0..replicas.len() {
        let successor = setup.start().await;
        eventually("the new replica is ready", async || {
            let path = "/health/ready?connectors=any";
            let (code, _) = successor.api.request("GET", path, &Value::Null).await;
            (code == 200).then_some(())
        })
        .await;
        replicas.push(successor);
        assert_eq!(replicas.remove(0).process.stop().await, 0);
    }
}

/// Writes numbered events, and returns their IDs. `Workload` is too fast to be sent thirty times.
async fn write_until(stop: CancellationToken, session: Client) -> HashSet<String> {
    let sql = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
               SELECT gen_random_uuid(), 'load', 'k' || key, 'Counted', jsonb_build_object('n', $1::int)
               FROM generate_series(1, 4) AS key RETURNING id::text";
    let mut rate = tokio::time::interval(Duration::from_millis(100));
    let mut written = HashSet::new();
    for number in (1_i32..).take_while(|_| !stop.is_cancelled()) {
        rate.tick().await;
        let rows = session.query(sql, &[&number]).await.unwrap();
        written.extend(rows.iter().map(|row| row.get::<_, String>(0)));
    }
    written
}

/// An application that writes events, which every connector must deliver.
struct Load<'d> {
    database: &'d TestDatabase,
    topics: Vec<String>,
    stop: CancellationToken,
    writer: JoinHandle<HashSet<String>>,
}

impl<'d> Load<'d> {
    async fn start(database: &'d TestDatabase, names: &[impl AsRef<str>]) -> Self {
        let names = names.iter().map(AsRef::<str>::as_ref);
        let topics = names.map(|name| format!("{}.{name}", database.name));
        let stop = CancellationToken::new();
        let session = database.open_session().await;
        Self {
            database,
            topics: topics.collect(),
            writer: tokio::spawn(write_until(stop.clone(), session)),
            stop,
        }
    }

    fn count_records(&self) -> Vec<i64> {
        let kafka = &self.database.services.kafka;
        Vec::from_iter(self.topics.iter().map(|name| topic::count(kafka, name)))
    }

    async fn wait_for_progress(&self) {
        let before = self.count_records();
        eventually("every connector delivers", async || {
            let mut counts = self.count_records().into_iter().zip(&before);
            counts.all(|(now, before)| now > *before).then_some(())
        })
        .await;
    }

    /// Stops writing, and returns the IDs of the events.
    async fn stop(self) -> HashSet<String> {
        self.stop.cancel();
        self.writer.await.unwrap()
    }

    /// Stops writing, and asserts that no topic lacks an event or has one out of order. Returns the
    /// IDs of the events, and the records of each topic.
    async fn finish(self) -> (HashSet<String>, Vec<Vec<Record>>) {
        self.stop.cancel();
        let written = self.writer.await.unwrap();
        let last = self.database.insert_unchecked_event("CLM-1", "{}").await;

        let mut delivered = Vec::new();
        for name in &self.topics {
            let mut records = topic::read_until(&self.database.services.kafka, name, |records| {
                let record = records.last();
                record.is_some_and(|record| record.id() == last.to_string())
            });
            records.pop();

            let all = verify_delivery(&written, &records);
            let anomalies = (all.missing, all.unexpected, all.out_of_order);
            assert_eq!(anomalies, (0, 0, 0), "{name}");
            delivered.push(records);
        }
        (written, delivered)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn second_replica_gets_a_connector_and_nothing_is_repeated() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let setup = sharing_worker(&database, 2).await;
    let mut replicas = start_first(&setup, &database).await;
    let first = database.insert_unchecked_event("CLM-1", "{}").await;

    replicas.push(setup.start().await);
    let parts = wait_for_balance(&replicas, 2).await;
    let second = database.insert_unchecked_event("CLM-1", "{}").await;

    let ids = [first, second].map(|id| id.to_string());
    for name in NAMES {
        let topic = format!("{}.{name}", database.name);
        let records = topic::read_until(kafka, &topic, |records| {
            records.last().is_some_and(|record| record.id() == ids[1])
        });
        assert_eq!(Vec::from_iter(records.iter().map(|it| it.id())), ids);
    }

    let moved = parts[1].first().unwrap();
    let runner = &replicas[1].api.address;
    let path = |resource| format!("/connectors/{moved}/{resource}");
    eventually("the replicas give the same answers", async || {
        let mut answers = Vec::new();
        for replica in &replicas {
            let status = replica.api.get(&path("status")).await;
            let topics = replica.api.get(&path("topics")).await;
            // The runner's position is live, and can be ahead of its last report.
            let offsets = replica.api.get(&path("offsets")).await;
            let has_lsn = offsets["offsets"][0]["offset"]["lsn"].is_u64();
            answers.push((status, topics, has_lsn));
        }

        let (status, topics, has_lsn) = &answers[0];
        let is_complete = status["tasks"][0]["worker_id"] == *runner
            && topics[moved]["topics"] == json!([format!("{}.{moved}", database.name)])
            && *has_lsn;
        (is_complete && answers[0] == answers[1]).then_some(())
    })
    .await;

    let skip = json!({"id": ids[0], "table": "public.outbox", "reason": "a test"});
    let (code, refusal) = replicas[0].api.request("POST", &path("skip"), &skip).await;
    assert_eq!(code, 409);
    assert!(refusal["message"].as_str().unwrap().contains(runner));

    let check = setup.run_command(&["check"]);
    assert!(check.stdout.contains("too few partitions"), "{check}");
}

#[tokio::test(flavor = "multi_thread")]
async fn thirty_connectors_survive_a_rolling_update_and_a_kill() {
    const CONNECTORS: usize = 30;
    let postgres = DedicatedPostgres::start_with(&[
        "max_replication_slots=100",
        "max_wal_senders=100",
        "max_connections=400",
    ]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = sharing_worker(&database, 25).await;
    // Thirty connectors with hurried timers would leave the load no CPU time.
    setup.set(TIMER_SPEEDUP_VAR, "1");
    let names = Vec::from_iter((0..CONNECTORS).map(|number| format!("c{number}")));

    let mut replicas = vec![setup.start().await];
    for name in &names {
        register(&replicas[0], &database, name).await;
    }
    wait_for_balance(&replicas, CONNECTORS).await;
    let load = Load::start(&database, &names).await;
    for _ in 0..2 {
        replicas.push(setup.start().await);
    }
    wait_for_balance(&replicas, CONNECTORS).await;

    roll_out(&setup, &mut replicas).await;
    let parts = wait_for_balance(&replicas, CONNECTORS).await;
    let counts = Vec::from_iter(parts.iter().map(BTreeSet::len));
    assert!(counts.iter().all(|count| *count <= 15), "{counts:?}");

    let before_kill = load.count_records();
    replicas.remove(0).process.kill();
    wait_for_balance(&replicas, CONNECTORS).await;

    let (written, delivered) = load.finish().await;
    let mut duplicates = 0;
    for (records, planned) in delivered.iter().zip(before_kill) {
        let before = verify_delivery(&written, &records[..planned as usize]);
        assert_eq!(before.duplicates, 0);
        duplicates += verify_delivery(&written, records).duplicates;
    }
    println!(
        "{counts:?} connectors, {} events each; {duplicates} duplicates after the kill",
        written.len()
    );
}

/// No audit can close a gap of this outbox, so any that opens is still open at the end.
#[tokio::test(flavor = "multi_thread")]
async fn rollouts_and_database_restarts_open_no_gap() {
    const ROUNDS: usize = 20;
    let names = ["a", "b", "c", "d", "e", "f"];
    let postgres = DedicatedPostgres::start_with(&["max_wal_senders=40"]);
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = sharing_worker(&database, 6).await;
    setup.set(TIMER_SPEEDUP_VAR, "1");
    database
        .execute(
            "CREATE ROLE relay LOGIN REPLICATION PASSWORD 'relay'; GRANT SELECT ON outbox TO relay;
             CREATE FUNCTION delete_row() RETURNS trigger LANGUAGE plpgsql
                 AS 'BEGIN DELETE FROM outbox WHERE id = NEW.id; RETURN NULL; END';
             CREATE TRIGGER delete_row AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION delete_row()",
        )
        .await;

    // Two connectors keep their state in the comment, and the others in the topic.
    let mut replicas = vec![setup.start().await];
    for (name, role) in names.iter().zip(["postgres", "relay", "relay"].repeat(2)) {
        let publish = format!(
            "CREATE PUBLICATION {}_{name} FOR TABLE outbox",
            database.name
        );
        database.execute(&publish).await;
        register_as(&replicas[0], &database, name, role).await;
    }
    wait_for_balance(&replicas, names.len()).await;
    for _ in 0..2 {
        replicas.push(setup.start().await);
    }

    let mut written = HashSet::new();
    for _ in 0..ROUNDS {
        let load = Load::start(&database, &names).await;
        load.wait_for_progress().await;
        roll_out(&setup, &mut replicas).await;
        load.wait_for_progress().await;
        written.extend(load.stop().await);

        postgres.stop("fast");
        postgres.restart(&[]);
        database.reconnect().await;
    }

    let last = database.insert_unchecked_event("CLM-1", "{}").await;
    let mut duplicates = 0;
    for name in names {
        let topic = format!("{}.{name}", database.name);
        let records = topic::read_until(&database.services.kafka, &topic, |records| {
            records
                .last()
                .is_some_and(|record| record.id() == last.to_string())
        });
        let delivered = HashSet::from_iter(records.iter().map(Record::id));
        assert_eq!(written.difference(&delivered).count(), 0, "{name}");
        duplicates += records.len() - delivered.len();

        let gaps = setup.run_command(&["gaps", "list", &format!("connector:{name}")]);
        gaps.assert_exit(0, &[]);
    }
    println!(
        "{} events for each connector; {duplicates} duplicates in all",
        written.len()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_is_cut_off_from_kafka_gives_its_connector_up() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = sharing_worker(&database, 2).await;
    let mut replicas = start_first(&setup, &database).await;
    let load = Load::start(&database, &NAMES).await;

    setup.set("BOOTSTRAP_SERVERS", &proxy.address());
    replicas.push(setup.start().await);
    wait_for_balance(&replicas, 2).await;
    load.wait_for_progress().await;

    // The second replica still reaches the database, so its slot is free only once it lets go.
    proxy.set_fault(Fault::Stalled(Direction::Both));
    replicas[1].api.wait_for_cause("broker_unavailable").await;
    wait_for_balance(&replicas[..1], 2).await;
    load.wait_for_progress().await;

    // The requests that were under way now reach the broker, after those of the new owner.
    proxy.set_fault(Fault::None);
    wait_for_balance(&replicas, 2).await;
    load.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_group_costs_only_the_balance_until_it_is_allowed() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let change_denial = |action: &str| {
        let group = format!("{}-outboxd", database.name);
        let rule = format!("{action} --deny-principal User:* --operation Read --group {group}");
        kafka.run_tool("acls", &Vec::from_iter(rule.split(' ')));
    };
    change_denial("--add");

    let setup = sharing_worker(&database, 2).await;
    let mut replicas = start_first(&setup, &database).await;
    let load = Load::start(&database, &NAMES).await;
    replicas[0].process.wait_for_log("may not read group").await;
    replicas.push(start_standby(&setup).await);
    load.wait_for_progress().await;

    replicas.remove(0).process.kill();
    wait_for_balance(&replicas, 2).await;
    load.wait_for_progress().await;

    replicas.push(start_standby(&setup).await);
    change_denial("--remove --force");
    wait_for_balance(&replicas, 2).await;
    load.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn previous_release_beside_sharing_replicas_repeats_nothing() {
    let program = previous_binary();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = sharing_worker(&database, 2).await;
    let mut previous = setup.clone();
    previous.program = program;

    let mut replicas = start_first(&previous, &database).await;
    let load = Load::start(&database, &NAMES).await;

    // Both releases have a connector for a while.
    replicas.push(setup.start().await);
    wait_for_balance(&replicas, 2).await;
    load.wait_for_progress().await;

    assert_eq!(replicas.remove(0).process.stop().await, 0);
    wait_for_balance(&replicas, 2).await;
    load.wait_for_progress().await;

    let (written, delivered) = load.finish().await;
    for records in delivered {
        assert_eq!(verify_delivery(&written, &records).duplicates, 0);
    }
}
