//! Replicas that share their connectors, judged by who holds the slots.

mod answers;
mod deployment;
mod offsets;
mod world;

use std::time::Duration;

use tokio::time::sleep;

use crate::worker::records::Update;
use deployment::Deployment;
use world::Fault;

/// Longer than the probation of a replica that has taken a connector over.
const LONG_TIME: Duration = Duration::from_secs(400);

#[tokio::test(start_paused = true)]
async fn rolling_update_keeps_the_balance_and_repeats_nothing() {
    let mut deployment = Deployment::start(30, 3).await;
    deployment.assert_balanced();

    for is_surge in [true, false, true] {
        if is_surge {
            deployment.add(None).await;
        }
        deployment.replicas.remove(0).stop().await;
        if !is_surge {
            deployment.add(None).await;
        }
    }

    deployment.settle().await;
    deployment.assert_balanced();
    assert_eq!(deployment.worst(|slot| slot.repetitions), 0);
    assert!(deployment.worst(|slot| slot.longest_pause) < Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn killed_replicas_connectors_move_and_get_their_memory() {
    let mut deployment = Deployment::start(12, 3).await;
    let queue_bytes = |deployment: &Deployment| {
        let relays = deployment.replicas[0].link.relays.lock();
        let limits = relays.values().filter_map(|relay| relay.assigned_limits());
        Vec::from_iter(limits.map(|(_, bytes)| bytes >> 20))
    };
    assert_eq!(queue_bytes(&deployment), [16; 4]);

    deployment.replicas.remove(2).kill();
    deployment.settle().await;
    deployment.assert_balanced();
    assert_eq!(deployment.worst(|slot| slot.takeovers), 1);

    deployment.replicas.remove(1).kill();
    deployment.settle().await;
    assert_eq!(queue_bytes(&deployment), [4; 12]);
    assert!(deployment.worst(|slot| slot.longest_pause) < Duration::from_secs(13));
}

#[tokio::test(start_paused = true)]
async fn replica_that_is_cut_off_leaves_its_connectors_to_the_others() {
    let deployment = Deployment::start(6, 3).await;
    deployment.replicas[0].set_fault(Some(Fault::CutOff));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(deployment.distribution()[0], 2);

    deployment.settle().await;
    assert_eq!(deployment.distribution()[0], 0);
    assert!(!deployment.replicas[0].monitor.ready_or_standby().ok);

    deployment.replicas[0].set_fault(None);
    deployment.settle().await;
    deployment.assert_balanced();
    assert_eq!(deployment.worst(|slot| slot.repetitions), 1);
}

#[tokio::test(start_paused = true)]
async fn only_replica_keeps_its_connectors_while_it_is_cut_off() {
    let deployment = Deployment::start(2, 1).await;
    deployment.replicas[0].set_fault(Some(Fault::CutOff));
    sleep(LONG_TIME).await;
    assert_eq!(deployment.distribution(), [2]);
}

#[tokio::test(start_paused = true)]
async fn stalled_connector_holds_up_only_its_own_changes() {
    let deployment = Deployment::start(2, 1).await;
    let replica = &deployment.replicas[0];
    replica.set_fault(Some(Fault::Stalled));
    deployment.register("c0");
    deployment.write("c1", &Update::Config(None));
    deployment.register("new");
    deployment.settle().await;
    assert_eq!(deployment.distribution(), [3]);
    assert_eq!(replica.answer("c0").version, Some(0));
    assert!(replica.monitor.find("c1").is_some());

    replica.set_fault(None);
    deployment.settle().await;
    assert_eq!(replica.answer("c0").version, Some(2));
    assert!(replica.monitor.find("c1").is_none());
}

#[tokio::test(start_paused = true)]
async fn replicas_stand_by_for_everything_while_the_group_is_denied() {
    let mut deployment = Deployment::start(6, 2).await;
    for replica in &deployment.replicas {
        replica.set_fault(Some(Fault::DeniedGroup));
    }
    deployment.add(Some(Fault::DeniedGroup)).await;
    deployment.settle().await;
    assert_eq!(deployment.distribution(), [3, 3, 0]);
    for replica in &deployment.replicas {
        assert_eq!(replica.link.relays.lock().len(), 6);
    }

    deployment.replicas.remove(0).kill();
    deployment.settle().await;
    assert!(deployment.worst(|slot| slot.longest_pause) < Duration::from_secs(1));

    for replica in &deployment.replicas {
        replica.set_fault(None);
    }
    deployment.settle().await;
    deployment.assert_balanced();
}

#[tokio::test(start_paused = true)]
async fn replica_outside_the_group_causes_no_repeated_handovers() {
    let mut deployment = Deployment::start(6, 1).await;
    deployment.add_outside_group().await;
    deployment.add(None).await;
    sleep(LONG_TIME).await;
    assert_eq!(deployment.distribution()[0], 3);
    assert_eq!(deployment.worst(|slot| slot.takeovers), 1);

    deployment.replicas.remove(1).stop().await;
    deployment.settle().await;
    deployment.assert_balanced();
}

#[tokio::test(start_paused = true)]
async fn replica_without_its_database_gets_nothing_until_it_recovers() {
    let mut deployment = Deployment::start(6, 1).await;
    deployment.add(Some(Fault::NoDatabase)).await;
    deployment.settle().await;
    assert_eq!(deployment.worst(|slot| slot.takeovers), 0);
    // It has tried each connector, so a rolling update does not go on.
    assert_eq!(deployment.replicas[1].link.relays.lock().len(), 6);

    deployment.replicas[1].set_fault(None);
    deployment.settle().await;
    deployment.assert_balanced();
}

#[tokio::test(start_paused = true)]
async fn failed_takeover_is_repeated_only_after_a_restart() {
    let mut deployment = Deployment::start(6, 1).await;
    deployment.add(Some(Fault::FailsOnTakeover)).await;
    sleep(LONG_TIME).await;
    assert_eq!(deployment.distribution(), [6, 0]);
    assert_eq!(deployment.worst(|slot| slot.takeovers), 2);

    deployment.replicas[1].set_fault(None);
    for number in 0..6 {
        let restart = Update::Restart { only_failed: false };
        deployment.write(&format!("c{number}"), &restart);
    }
    deployment.settle().await;
    deployment.assert_balanced();
}

#[tokio::test(start_paused = true)]
async fn database_outage_after_a_takeover_is_no_failure() {
    let deployment = Deployment::start(6, 3).await;
    for replica in &deployment.replicas {
        replica.set_fault(Some(Fault::NoDatabase));
    }
    sleep(Duration::from_secs(25)).await;

    for replica in &deployment.replicas {
        replica.set_fault(None);
    }
    deployment.settle().await;
    deployment.assert_balanced();
}

#[tokio::test(start_paused = true)]
async fn takeover_that_never_reaches_the_database_is_not_repeated() {
    let mut deployment = Deployment::start(6, 1).await;
    deployment.add(Some(Fault::DisconnectsOnTakeover)).await;
    sleep(LONG_TIME).await;
    assert_eq!(deployment.distribution(), [6, 0]);
    assert_eq!(deployment.worst(|slot| slot.takeovers), 2);
}

#[tokio::test(start_paused = true)]
async fn takeover_that_fails_after_it_has_delivered_is_not_repeated() {
    let deployment = Deployment::start(6, 2).await;
    deployment.replicas[1].set_fault(Some(Fault::FailsOnTakeover));
    sleep(LONG_TIME).await;
    assert_eq!(deployment.distribution(), [6, 0]);
    assert_eq!(deployment.worst(|slot| slot.takeovers), 1);
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_finished_before_a_handover() {
    let mut deployment = Deployment::start(6, 0).await;
    deployment.add(Some(Fault::Snapshot)).await;
    deployment.add(None).await;
    deployment.settle().await;
    assert_eq!(deployment.distribution(), [6, 0]);

    deployment.replicas[0].set_fault(None);
    deployment.settle().await;
    deployment.assert_balanced();
    assert_eq!(deployment.worst(|slot| slot.repetitions), 0);
}

#[tokio::test(start_paused = true)]
async fn new_updated_or_interrupted_connector_is_left_to_its_replica() {
    let deployment = Deployment::start(6, 3).await;
    deployment.register("c0");
    deployment.settle().await;
    assert_eq!(deployment.worst(|slot| slot.takeovers), 1);

    deployment.forget_history();
    deployment.replicas[0].set_fault(Some(Fault::NoDatabase));
    sleep(Duration::from_secs(10)).await;
    deployment.replicas[0].set_fault(None);
    deployment.settle().await;
    assert_eq!(deployment.worst(|slot| slot.takeovers), 1);

    deployment.register("new");
    deployment.settle().await;
    deployment.assert_balanced();
    assert_eq!(deployment.world.lock().slots["new"].takeovers, 1);
}
