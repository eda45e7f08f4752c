//! Kills the reader of the change tables while it delivers a backlog and the application writes.

use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::source::{ChangeTables, PositionStore};
use crate::support::{deduplicate, eventually, seed, topic};

const CRASH_POINTS: [&str; 2] = ["after-enqueue", "after-acknowledgement"];
const KILLS: usize = 4;
/// The number of events that are written before each start.
const BACKLOG: usize = 20;

/// Starts a process, and writes events until the failpoint has killed it.
async fn write_until_crash(deployment: &mut Deployment, failpoint: String) {
    let setup = &mut deployment.relay.setup;
    setup.environment.push(("FAILPOINTS".to_owned(), failpoint));
    let mut outboxd = setup.spawn();
    setup.environment.pop();

    eventually("outboxd reaches the failpoint", async || {
        deployment.write(OUTBOX, 1, Rows::Deleted).await;
        outboxd.exit_status()
    })
    .await;
    outboxd.wait_for_crash().await;
}

/// The rows are deleted at once, so that only the change table has their events.
async fn kill_under_load(store: PositionStore, random: &mut fastrand::Rng) {
    let mut deployment = Deployment::delivering(Box::new(ChangeTables::new(store).await)).await;
    deployment.stop().await;
    deployment.allow_duplicates();

    for point in CRASH_POINTS.iter().cycle().take(KILLS) {
        deployment.write(OUTBOX, BACKLOG, Rows::Deleted).await;
        let passes = random.usize(1..2 * BACKLOG);
        write_until_crash(&mut deployment, format!("{point}={passes}*off->return")).await;
    }

    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.assert_delivered().await;

    // The oracle has checked only the order of the last copies.
    let name = format!("{}.order", deployment.source.name());
    let records = topic::read_all(&deployment.kafka, &name);
    let ids = records
        .iter()
        .map(|record| record.id().parse::<usize>().expect("a numeric ID"));
    let first_copies = deduplicate(ids);
    assert!(first_copies.is_sorted(), "out of order: {first_copies:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_lose_and_reorder_no_event_with_either_store() {
    let seed = seed();
    println!("OUTBOXD_TEST_SEED={seed} reproduces the points of the kills");
    let mut random = fastrand::Rng::with_seed(seed);

    for store in [PositionStore::Table, PositionStore::Topic] {
        Box::pin(kill_under_load(store, &mut random)).await;
    }
}
