//! Kills during rotations, migrations and a failover lose, reorder and alter no event.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::support::mysql::{Outbox, Server, Session};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::{Framing, Proxy};
use crate::support::topic::{self, Record};
use crate::support::{deduplicate, eventually, seed, size_from_env};

const WRITERS: u64 = 3;
const KEYS: u64 = 4 * WRITERS;
/// The maximum time between the start of a round and its kill.
const MAX_LIFETIME: Duration = Duration::from_millis(900);
/// The time for which writers go on after a kill, so that the next process has a backlog.
const DOWNTIME: Duration = Duration::from_millis(100);
/// Limits each writer's load in a round, whatever the machine's speed.
const MAX_TRANSACTIONS: usize = 150;

/// The binlog cannot tell `a` from `b` by type.
const TABLE: &str =
    "CREATE TABLE outbox (id bigint PRIMARY KEY, aggregatetype varchar(64) NOT NULL,
    aggregateid varchar(64) NOT NULL, payload json, a varchar(64), b varchar(64))";
/// A cycle of migrations, at whose end the table is as it was. Without the lock, MySQL's rebuild of
/// the table sometimes reports a duplicate key, although the writers insert each key once.
const MIGRATIONS: [&str; 6] = [
    "ALTER TABLE outbox ADD tenant varchar(64) AFTER id",
    "ALTER TABLE outbox MODIFY a varchar(64) AFTER b, LOCK=SHARED",
    "CREATE INDEX by_key ON outbox (aggregateid)",
    "CREATE TABLE _outbox_new LIKE outbox; ALTER TABLE _outbox_new MODIFY b varchar(64) AFTER a;
     RENAME TABLE outbox TO _outbox_old, _outbox_new TO outbox; DROP TABLE _outbox_old",
    "ALTER TABLE outbox DROP tenant",
    "DROP INDEX by_key ON outbox",
];

#[tokio::test(flavor = "multi_thread")]
async fn kills_with_rotations_migrations_and_failover_lose_and_reorder_no_event() {
    let (seed, kills) = (seed(), size_from_env("OUTBOXD_TEST_KILLS", 8));
    println!("OUTBOXD_TEST_SEED={seed} reproduces the kill times and transactions");
    let mut random = fastrand::Rng::with_seed(seed);
    let source = Server::dedicated().gtids().start();
    let replica = Server::dedicated().replica_of(&source).start();
    let endpoint = Proxy::with_target(&address(&source), Framing::MySql).await;
    let mut outbox = Outbox::with_table(&source, TABLE).await;
    (outbox.execute("CREATE TABLE orders (id bigint PRIMARY KEY)")).await;
    (outbox.setup).set("database.port", &endpoint.port().to_string());
    let placement = "transforms.outbox.table.fields.additional.placement";
    outbox.setup.set(placement, "a:header,b:header");
    assert_eq!(outbox.start().await.stop().await, 0);

    let mut writers = Vec::from_iter((0..WRITERS).map(|it| Writer::new(it, random.fork())));
    let mut migrations = MIGRATIONS.iter().cycle();
    for round in 0..kills {
        let is_failover = round == kills / 2;
        // Some kills fall within the startup.
        let mut outboxd = match is_failover || random.u8(..4) > 0 {
            true => outbox.start().await,
            false => outbox.setup.spawn(),
        };
        if is_failover {
            write(&mut writers, &outbox, DOWNTIME).await;
            fail_over(&mut outbox, &replica, &endpoint).await;
        }
        let lifetime = MAX_LIFETIME.mul_f64(random.f64());
        let [rotation, migration] = [(); 2].map(|()| (lifetime + DOWNTIME).mul_f64(random.f64()));
        let session = outbox.open_session().await;
        // The times are deliberately random.
        tokio::join!(
            write(&mut writers, &outbox, lifetime + DOWNTIME),
            after(rotation, session.rotate_binlog()),
            after(migration, outbox.execute(migrations.next().unwrap())),
            after(lifetime, async { kill(&mut outboxd) }),
        );
    }
    let mut outboxd = outbox.start().await;
    outbox.wait_until_stored().await;
    kill(&mut outboxd);

    let _outboxd = stop_at_unlogged_migration_and_resume(&mut outbox, &mut writers).await;
    write(&mut writers, &outbox, DOWNTIME).await;
    outbox.wait_until_stored().await;

    let committed = BTreeSet::from_iter(writers.iter().flat_map(|it| it.committed.clone()));
    let records = topic::read_all(&outbox.kafka, &outbox.topic);
    let faults = find_faults(&committed, &records);
    println!(
        "{kills} x kill -9, as many rotations and migrations, one failover and one stop: \
         {} events, {} duplicates, {faults:?}",
        committed.len(),
        records.len().saturating_sub(committed.len()),
    );
    assert_eq!(faults, Faults::default());
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port())
}

async fn after(delay: Duration, action: impl Future<Output = ()>) {
    tokio::time::sleep(delay).await;
    action.await;
}

fn kill(outboxd: &mut Outboxd) {
    let has_failed = outboxd.exit_status().is_some() || outboxd.log().contains("Connector failed.");
    assert!(!has_failed, "outboxd failed before its kill");
    outboxd.kill();
}

/// Kills the source once the replica has everything, and moves the endpoint there.
async fn fail_over(outbox: &mut Outbox, replica: &Server, endpoint: &Proxy) {
    let session = replica.root().await;
    session.wait_for_gtids(&outbox.executed_gtids().await).await;
    outbox.server.kill();
    session.promote().await;
    endpoint.set_target(&address(replica));
    outbox.move_to(replica).await;
}

/// Swaps two columns without logging it, and completes the setting that the error message prints.
async fn stop_at_unlogged_migration_and_resume(
    outbox: &mut Outbox,
    writers: &mut [Writer],
) -> Outboxd {
    let list_columns = "SELECT GROUP_CONCAT(column_name ORDER BY ordinal_position)
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'outbox'";
    let swap = match outbox
        .query_text(list_columns)
        .await
        .unwrap()
        .ends_with("a,b")
    {
        true => "a varchar(64) AFTER b",
        false => "b varchar(64) AFTER a",
    };
    let unlogged = format!("SET sql_log_bin = 0; ALTER TABLE outbox MODIFY {swap}");
    outbox.open_session().await.execute(&unlogged).await;
    let delivered = topic::count(&outbox.kafka, &outbox.topic);
    write(writers, outbox, DOWNTIME).await;

    let outboxd = outbox.setup.spawn();
    outboxd.expect_exit();
    let has_stopped = async || outboxd.has_failed().await.then_some(());
    eventually("outboxd stops at the unknown columns", has_stopped).await;
    assert_eq!(topic::count(&outbox.kafka, &outbox.topic), delivered);
    let (option, log) = ("outboxd.binlog.column.names", outboxd.log());
    let (_, template) = log.split_once(&format!("{option}=")).expect("the setting");
    let (transaction, _) = template.split_once('(').expect("a list of columns");
    let columns = outbox.query_text(list_columns).await.unwrap();
    (outbox.setup).set(option, &format!("{transaction}({columns})"));
    drop(outboxd);
    outbox.start().await
}

/// Runs all writers for a time, and at least for one commit each.
async fn write(writers: &mut [Writer], outbox: &Outbox, duration: Duration) {
    let end = Instant::now() + duration;
    let runs = writers.iter_mut().map(async |writer| {
        let (session, before) = (outbox.open_session().await, writer.committed.len());
        for _ in 0..MAX_TRANSACTIONS {
            writer.run_transaction(&session).await;
            if Instant::now() > end && writer.committed.len() > before {
                break;
            }
            // Spreads the load over the round.
            tokio::time::sleep(MAX_LIFETIME / MAX_TRANSACTIONS as u32).await;
        }
    });
    futures_util::future::join_all(runs).await;
}

/// An application that writes events with ascending IDs, for keys that no other writer has.
struct Writer {
    last_id: u64,
    committed: Vec<u64>,
    random: fastrand::Rng,
}

impl Writer {
    fn new(number: u64, random: fastrand::Rng) -> Self {
        Self {
            last_id: number,
            committed: Vec::new(),
            random,
        }
    }

    async fn run_transaction(&mut self, session: &Session) {
        // A large transaction has several row events, between which a kill can fall.
        let count = match self.random.u8(..50) {
            0 => 400,
            _ => self.random.u64(1..6),
        };
        let ids = Vec::from_iter((1..=count).map(|it| self.last_id + it * WRITERS));
        self.last_id += count * WRITERS;
        let rows = ids.iter().map(|&id| {
            let [key, payload, a, b] = contents(id);
            format!("({id}, 'order', '{key}', '{payload}', '{a}', '{b}')")
        });
        let is_committed = self.random.u8(..10) > 0;
        let sql = format!(
            "SET binlog_transaction_compression = {}; BEGIN; INSERT INTO orders VALUES ({});
             INSERT INTO outbox (id, aggregatetype, aggregateid, payload, a, b) VALUES {}; {}",
            self.random.u8(..10) == 0,
            self.last_id,
            Vec::from_iter(rows).join(", "),
            if is_committed { "COMMIT" } else { "ROLLBACK" },
        );
        session.execute(&sql).await;
        if is_committed {
            self.committed.extend(ids);
        }
    }
}

/// Returns the key, the payload and the headers `a` and `b` of an event.
fn contents(id: u64) -> [String; 4] {
    let key = format!("k{}", id % KEYS);
    [key, format!("[{id}]"), format!("a{id}"), format!("b{id}")]
}

/// The numbers of events with each kind of fault.
#[derive(Debug, Default, PartialEq, Eq)]
struct Faults {
    missing: usize,
    uncommitted: usize,
    out_of_order: usize,
    altered: usize,
}

fn find_faults(committed: &BTreeSet<u64>, records: &[Record]) -> Faults {
    let id = |record: &Record| record.id().parse::<u64>().expect("a numeric ID");
    let is_altered = |record: &&Record| {
        let [a, b] = ["a", "b"].map(|name| record.header(name).unwrap_or_default());
        [record.key_text(), record.value_text(), a, b] != contents(id(record))
    };
    let first_deliveries = deduplicate(records.iter().map(id));
    let delivered = BTreeSet::from_iter(first_deliveries.iter().copied());
    let mut last_by_key = BTreeMap::new();
    let is_late = |id: &u64| last_by_key.insert(id % KEYS, *id) > Some(*id);
    Faults {
        missing: committed.difference(&delivered).count(),
        uncommitted: delivered.difference(committed).count(),
        out_of_order: first_deliveries.into_iter().filter(is_late).count(),
        altered: records.iter().filter(is_altered).count(),
    }
}

#[test]
fn oracle_detects_each_kind_of_fault() {
    let record = |id: u64, contents_of: u64| {
        let [key, payload, a, b] = contents(contents_of).map(|it| Some(it.into_bytes()));
        let headers = [("id", Some(id.to_string().into())), ("a", a), ("b", b)];
        Record {
            topic: String::new(),
            partition: 0,
            offset: 0,
            key,
            value: payload,
            headers: headers.map(|(name, it)| (name.to_owned(), it)).into(),
            timestamp: None,
        }
    };
    let later = 1 + KEYS;
    let records = [
        record(later, later),
        record(1, 1),
        record(2, 3),
        record(4, 4),
    ];
    let expected = Faults {
        missing: 1,
        uncommitted: 1,
        out_of_order: 1,
        altered: 1,
    };
    assert_eq!(find_faults(&[1, 2, 3, later].into(), &records), expected);
}
