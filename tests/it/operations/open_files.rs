//! Many connectors in one process, under a limit of open files.
#![cfg(target_os = "linux")]

use procfs::process::{FDTarget, Process};

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::{eventually, topic};

/// Creates an outbox for each of `count` connectors, and returns a process that runs them all.
async fn set_up(database: &TestDatabase, count: usize, ulimit: &'static str) -> Setup {
    let mut setup = Setup::new(database);
    setup.ulimit = Some(ulimit);

    for number in 1..count {
        let table = format!("outbox_{number}");
        let sql = format!("CREATE TABLE IF NOT EXISTS {table} (LIKE outbox INCLUDING ALL)");
        database.execute(&sql).await;

        let mut connector = setup.connector.clone();
        let slot = format!("{}_{number}", database.name);
        connector["table.include.list"] = format!("public.{table}").into();
        connector["publication.name"] = slot.clone().into();
        connector["slot.name"] = slot.into();
        setup.other_connectors.push((table, connector));
    }
    setup
}

/// Starts the process, and waits until each connector has delivered an event.
async fn start_and_deliver(database: &TestDatabase, setup: &Setup) -> Outboxd {
    let outboxd = setup.spawn();
    let others = setup.other_connectors.iter();
    let others = others.map(|(name, _)| (name.as_str(), name.as_str()));

    let mut ids = Vec::new();
    for (connector, table) in others.chain([("test", "outbox")]) {
        outboxd
            .wait_for_connector_state(connector, State::Streaming)
            .await;
        let sql = format!(
            "INSERT INTO {table} (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimSubmitted', '{{}}') RETURNING id::text"
        );
        ids.extend(database.query_text(&sql).await);
    }

    eventually("every connector has delivered", async || {
        let kafka = &database.services.kafka;
        let missing = topic::find_missing_ids(kafka, &database.name, ids.clone());
        missing.is_empty().then_some(())
    })
    .await;
    outboxd
}

/// Returns what the process uses now.
fn measure(outboxd: &Outboxd, services: &Services) -> [(&'static str, f64); 5] {
    let process = Process::new(outboxd.pid().try_into().unwrap()).unwrap();
    let files = Vec::from_iter(process.fd().unwrap().flatten());
    let mut sockets = process.tcp().unwrap();
    sockets.extend(process.tcp6().unwrap_or_default());
    sockets.retain(|socket| {
        let mut targets = files.iter().map(|file| &file.target);
        targets.any(|target| matches!(target, FDTarget::Socket(inode) if *inode == socket.inode))
    });

    let connections_to = |port: u16| {
        let ports = sockets.iter().map(|socket| socket.remote_address.port());
        ports.filter(|remote| *remote == port).count() as f64
    };
    let (_, kafka_port) = services.kafka.rsplit_once(':').unwrap();
    let kafka_port = kafka_port.parse().unwrap();
    let status = process.status().unwrap();
    [
        ("descriptors", files.len() as f64),
        ("threads", status.threads as f64),
        ("anonymous MiB", status.rssanon.unwrap() as f64 / 1024.0),
        ("database connections", connections_to(services.pg_port)),
        ("broker connections", connections_to(kafka_port)),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn soft_limit_is_raised_and_hard_limit_is_named() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = set_up(&database, 4, "-Sn 32").await;
    let mut outboxd = start_and_deliver(&database, &setup).await;
    assert!(outboxd.thread_and_fd_counts().1 > 32);
    assert_eq!(outboxd.stop().await, 0);

    setup.ulimit = Some("-n 32");
    let outboxd = setup.spawn();
    outboxd.wait_for_cause("open_files_exhausted").await;
    assert_eq!(outboxd.get("/health/live").await.0, 200);
}

/// Prints the figures for docs/operate/sizing.md; run it with `--show-output`.
#[tokio::test(flavor = "multi_thread")]
async fn sixty_connectors_deliver_with_a_soft_limit_of_1024() {
    const CONNECTORS: usize = 60;
    let postgres = DedicatedPostgres::start_with(&[
        "max_replication_slots=130",
        "max_wal_senders=130",
        "max_connections=300",
    ]);
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;

    let mut usage = Vec::new();
    for count in [1, CONNECTORS] {
        let mut setup = set_up(&database, count, "-Sn 1024").await;
        setup.use_real_timers();
        let mut outboxd = start_and_deliver(&database, &setup).await;
        outboxd.wait_for_ready_status(200).await;
        usage.push(measure(&outboxd, &database.services));
        assert_eq!(outboxd.stop().await, 0);
    }

    for ((resource, one), (_, all)) in usage[0].into_iter().zip(usage[1]) {
        let each = (all - one) / (CONNECTORS - 1) as f64;
        println!("{resource}: {one:.0} for one, {all:.0} for all, {each:.1} for each further one");
    }
}
