//! Ordinary operational events under load open no gap, warn of none, log no error and lose no event.
//!
//! Each kind of event happens once. `OUTBOXD_TEST_EVENTS=50` runs 50 on each kind of table.

mod deployment;
mod failover;
mod load;

use std::collections::HashSet;

use super::gap_matrix::{comment, read_number};
use crate::support::services::postgres_version;
use crate::support::{eventually, topic};
use deployment::Deployment;
use load::Load;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    KillAndRestart,
    UnrelatedDdl,
    TakeoverAfterKill,
    TerminatedWalSender,
    VacuumFull,
    RollingDeployment,
    ServerRestart,
    PauseAndResume,
    ServerCrash,
    Failover,
}

/// Returns each kind of event once, followed by as many random ones as were requested.
fn plan_events() -> Vec<Event> {
    let mut kinds = vec![
        Event::KillAndRestart,
        Event::UnrelatedDdl,
        Event::TakeoverAfterKill,
        Event::TerminatedWalSender,
        Event::VacuumFull,
        Event::RollingDeployment,
        Event::ServerRestart,
        Event::PauseAndResume,
        Event::ServerCrash,
    ];
    // Slot synchronisation requires PostgreSQL 17.
    kinds.extend((postgres_version() >= 17).then_some(Event::Failover));
    let count = read_number("EVENTS").map_or(kinds.len(), |count| count.try_into().unwrap());
    let mut random = fastrand::Rng::with_seed(read_number("SEED").unwrap_or(0));
    let others = std::iter::repeat_with(|| kinds[random.usize(..kinds.len())]);
    kinds.iter().copied().chain(others).take(count).collect()
}

/// Waits until delivery has caught up and any audit after a crash has ended.
async fn assert_quiet(deployment: &Deployment) {
    let database = &deployment.database;
    load::write_event(&database.client, deployment.keeps_rows)
        .await
        .expect("write an event");
    database.wait_until_confirmed().await;
    eventually("no gap is stored", async || {
        let is_empty = comment::read(database).await?["open"]
            .as_array()?
            .is_empty();
        let log = deployment.log();
        let is_alarm = |line: &&str| {
            line.split_whitespace().nth(1) == Some("ERROR")
                || line.contains("Gap ") && line.contains(" opened")
                || line.contains("gap_unverified")
        };
        let alarms: Vec<&str> = log.lines().filter(is_alarm).collect();
        assert!(alarms.is_empty(), "{}", alarms.join("\n"));
        is_empty.then_some(())
    })
    .await;
}

async fn run_events(keeps_rows: bool) {
    let mut deployment = Box::pin(Deployment::start(keeps_rows)).await;
    let load = Load::start(deployment.port(), &deployment.database.name, keeps_rows);
    assert_quiet(&deployment).await;
    for (number, event) in plan_events().into_iter().enumerate() {
        println!("event {number}: {event:?}");
        Box::pin(deployment.undergo(event)).await;
        assert_quiet(&deployment).await;
    }
    load.finish().await;
    // A start always checks for gaps, so the last event cannot pass unexamined.
    deployment.restart().await;
    assert_quiet(&deployment).await;

    let database = &deployment.database;
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    let delivered: HashSet<String> = records.iter().map(topic::Record::id).collect();
    let written = load::committed_ids(database).await;
    let missing: Vec<&String> = written.difference(&delivered).collect();
    assert!(missing.is_empty(), "not delivered: {missing:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_gap_opens_when_rows_are_kept() {
    Box::pin(run_events(true)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_gap_opens_when_rows_are_deleted_at_once() {
    Box::pin(run_events(false)).await;
}
