//! A lost slot: the position that is held at once, and the ways to resume from it.

use super::{administer, deployment_after};
use crate::guarantee::advice::Step;
use crate::guarantee::deployment::{Deployment, OUTBOX, Rows, find_between};
use crate::guarantee::relay::Verdict;
use crate::support::missing_events::run_as_printed;

/// Loses the slot and one event of an outbox that deletes its rows, and returns the log of the start that is
/// then refused.
async fn lose_slot(deployment: &mut Deployment) -> String {
    deployment.start().await;
    deployment.write(OUTBOX, 2, Rows::Deleted).await;
    deployment.wait_for_last_event().await;
    deployment.stop().await;

    administer(deployment, "SELECT pg_drop_replication_slot('$N')").await;
    let lost = deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.give_up(&lost);

    let (code, log) = deployment.relay.setup.run_until_exit();
    assert_eq!(code, 3, "{log}");
    log
}

/// Closes the only gap, after which no other event may be missing.
async fn assert_only_the_gap_is_lost(deployment: &mut Deployment) {
    let find_gaps = |verdict: &Verdict| verdict.has_audited_gaps().then(|| verdict.gaps.clone());
    let gaps = deployment
        .relay
        .wait_until("the gap is audited", find_gaps)
        .await;
    assert_eq!(gaps.len(), 1, "{gaps:?}");

    let arguments = ["--gap", &gaps[0].id.to_string(), "--reason", "accepted"];
    let setup = &deployment.relay.setup;
    setup
        .run_subcommand(&["gaps", "close"], &arguments)
        .assert_exit(0, &[]);
    deployment.assert_delivered().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_command_delivers_the_held_events_exactly_once() {
    let mut deployment = deployment_after("").await;
    deployment.require_exactly_once();
    let log = lose_slot(&mut deployment).await;
    deployment
        .relay
        .list_gaps()
        .assert_exit(1, &["was lost between"]);

    let resume = || Step::command(&log, "setup");
    deployment
        .follow_while_writing(
            &[Rows::Deleted],
            [resume(), resume(), Step::Start, resume()],
        )
        .await;
    assert_only_the_gap_is_lost(&mut deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_that_status_prints_for_a_stopped_relay_sends_the_missing_event() {
    let mut deployment = deployment_after("").await;
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;
    deployment.stop().await;
    administer(&deployment, "SELECT pg_drop_replication_slot('$N')").await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    let status = deployment.relay.setup.run_command("status", &[]);
    status.assert_exit(1, &["0, and 1 at the next start"]);
    assert!(!status.stdout.contains("will open a gap"), "{status}");

    deployment.allow_duplicates();
    let command = |name| find_between(&status.stdout, name, "`").expect(&status.stdout);
    run_as_printed(&format!("setup {}", command("`outboxd setup "))).assert_exit(0, &[]);
    deployment.start().await;

    deployment.assert_delivered_without_page().await;
}

/// Releases up to 0.1.4 print this statement, and Patroni creates a permanent slot in the same way.
#[tokio::test(flavor = "multi_thread")]
async fn slot_that_is_created_by_hand_delivers_the_held_events() {
    let mut deployment = deployment_after("").await;
    deployment.set("snapshot.mode", "no_data");
    lose_slot(&mut deployment).await;

    let name = deployment.source.name();
    let create = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    deployment.follow([Step::Sql(create), Step::Start]).await;
    assert_only_the_gap_is_lost(&mut deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_when_needed_continues_from_the_held_position() {
    let mut deployment = deployment_after("").await;
    lose_slot(&mut deployment).await;

    deployment.allow_duplicates();
    let steps = [
        Step::Set("snapshot.mode=when_needed".to_owned()),
        Step::Start,
    ];
    deployment
        .follow_while_writing(&[Rows::Deleted], steps)
        .await;
    assert_only_the_gap_is_lost(&mut deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_slot_name_continues_from_the_held_position() {
    let mut deployment = deployment_after("").await;
    lose_slot(&mut deployment).await;

    let rename = format!("slot.name={}_new", deployment.source.name());
    deployment.follow([Step::Set(rename), Step::Start]).await;
    let drop_former = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^$N_recovery'";
    administer(&deployment, drop_former).await;
    assert_only_the_gap_is_lost(&mut deployment).await;
}
