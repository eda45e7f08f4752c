//! Upgrades from the previous release's binary, with each kind of role.
//!
//! The tests hand over in both directions, because an old standby can take over from a new replica
//! until a rolling upgrade is complete.
//!
//! `OUTBOXD_TEST_PREVIOUS_BINARY` names that binary, which `.ci/scheduled upgrade` builds.

mod lost_slot;
mod snapshots;

use std::path::PathBuf;

use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::relay::{Gap, Verdict};
use crate::guarantee::source::{Loss, Publication, Wal};
use crate::support::missing_events::reports_gap;
use crate::support::outboxd::previous_binary;
use crate::support::role::Role;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Release {
    Previous,
    Current,
}

impl Release {
    fn program(self) -> PathBuf {
        let previous = previous_binary();
        match self {
            Self::Previous => previous,
            Self::Current => env!("CARGO_BIN_EXE_outboxd").into(),
        }
    }
}

/// Returns a deployment in which the previous release has sent a snapshot, and is streaming.
async fn install_previous(role: Role) -> Deployment {
    let program = Release::Previous.program();
    let source = Wal::with_role(Publication::OfOutboxes, role).await;
    let mut deployment = Deployment::new(Box::new(source)).await;
    deployment.relay.setup.program = program;

    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 5, Rows::Kept).await;
    deployment.start().await;
    deployment.wait_for_last_event().await;
    deployment
}

/// Starts a standby, and stops the active process while the application writes. Returns the log of
/// the stopped process.
async fn roll_to(deployment: &mut Deployment, release: Release, rows: Rows) -> String {
    println!("rolling to {release:?}");
    deployment.relay.setup.program = release.program();
    let standby = deployment.start_standby(&[]).await;
    deployment.write(OUTBOX, 5, rows).await;

    let mut former = std::mem::replace(&mut deployment.relay, standby);
    tokio::join!(former.stop(), deployment.write(OUTBOX, 20, rows));

    deployment.write(OUTBOX, 5, rows).await;
    deployment.wait_for_last_event().await;
    former.setup.combined_log()
}

async fn rollouts_deliver_each_event_once_without_a_page(role: Role) {
    let mut deployment = install_previous(role).await;

    for (release, rows) in [
        (Release::Current, Rows::Kept),
        (Release::Previous, Rows::Deleted),
        (Release::Current, Rows::Deleted),
        (Release::Previous, Rows::Kept),
    ] {
        let log = roll_to(&mut deployment, release, rows).await;
        assert!(!reports_gap(&log) && !log.contains(" ERROR "), "{log}");

        let is_quiet = |verdict: &Verdict| verdict.is_quiet().then_some(());
        deployment.relay.wait_until("nothing pages", is_quiet).await;
    }

    // Unlike a standby, this process has not seen who read the slot.
    deployment.write(OUTBOX, 5, Rows::Deleted).await;
    deployment.wait_for_last_event().await;
    deployment.stop().await;
    deployment.write(OUTBOX, 5, Rows::Deleted).await;
    deployment.relay.setup.program = Release::Current.program();
    deployment.start().await;

    deployment.assert_delivered_without_page().await;
    let log = deployment.relay.setup.combined_log();
    assert!(!reports_gap(&log), "{log}");
}

async fn open_gap_survives_rollouts(role: Role) {
    let ids = |gaps: Vec<Gap>| Vec::from_iter(gaps.iter().map(|gap| gap.id));
    let mut deployment = install_previous(role).await;

    deployment.stop().await;
    deployment
        .write_and_lose(OUTBOX, 3, Rows::Kept, Loss::Bypassed)
        .await;
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    let opened = ids(deployment.assert_gap_is_open().await);

    for release in [Release::Current, Release::Previous, Release::Current] {
        roll_to(&mut deployment, release, Rows::Kept).await;
        assert_eq!(ids(deployment.assert_gap_is_open().await), opened);
    }

    deployment.repair_gaps().await;
    deployment.assert_delivered().await;
}

macro_rules! with_each_role {
    ($($scenario:ident,)*) => {$(
        mod $scenario {
            with_each_role!(@test $scenario, owner, Owner);
            with_each_role!(@test $scenario, topic, WithTopic);
            with_each_role!(@test $scenario, publication, WithEmptyPublication);
        }
    )*};
    (@test $scenario:ident, $name:ident, $role:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            Box::pin(super::$scenario(super::Role::$role)).await;
        }
    };
}

with_each_role! {
    rollouts_deliver_each_event_once_without_a_page,
    open_gap_survives_rollouts,
}
