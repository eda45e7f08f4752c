//! Debezium's offsets of connectors that move between replicas.

use std::time::Duration;

use tokio::time::sleep;

use super::LONG_TIME;
use super::deployment::Deployment;
use super::world::Fault;

impl Deployment {
    fn assert_offsets_only_advance(&self) {
        for (name, slot) in &self.world.lock().slots {
            let is_sorted = slot.offsets.is_sorted_by_key(|(_, position)| position);
            assert!(is_sorted, "{name}: {:?}", slot.offsets);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handover_stores_the_last_position_before_the_successors_first() {
    let mut deployment = Deployment::start(6, 1).await;
    deployment.add(None).await;
    sleep(LONG_TIME).await;
    deployment.assert_balanced();
    deployment.assert_offsets_only_advance();

    let first = deployment.replicas[0].link.id;
    let world = deployment.world.lock();
    for slot in world.slots.values().filter(|it| it.holder != Some(first)) {
        assert!(slot.offsets.contains(&(first, slot.confirmed[&first])));
    }
}

#[tokio::test(start_paused = true)]
async fn replica_that_was_cut_off_stores_no_outdated_offset() {
    let deployment = Deployment::start(6, 3).await;
    deployment.replicas[0].set_fault(Some(Fault::CutOff));
    sleep(LONG_TIME).await;

    deployment.replicas[0].set_fault(None);
    sleep(LONG_TIME).await;
    deployment.assert_offsets_only_advance();
}

#[tokio::test(start_paused = true)]
async fn replica_that_has_lost_its_slot_stores_no_outdated_offset() {
    let mut deployment = Deployment::start(1, 0).await;
    for _ in 0..2 {
        deployment.add_outside_group().await;
    }

    // It cannot store its offset before the other replica has taken over.
    let first = &deployment.replicas[0];
    first.set_fault(Some(Fault::CutOff));
    sleep(Duration::from_secs(2)).await;
    let successor = deployment.replicas[1].link.id;
    deployment.world.lock().slots.get_mut("c0").unwrap().holder = Some(successor);
    sleep(Duration::from_secs(2)).await;

    first.set_fault(None);
    sleep(LONG_TIME).await;
    deployment.assert_offsets_only_advance();
}

#[tokio::test(start_paused = true)]
async fn replica_that_reaches_the_brokers_before_the_database_stores_no_outdated_offset() {
    let mut deployment = Deployment::start(1, 0).await;
    for _ in 0..2 {
        deployment.add_outside_group().await;
    }

    for fault in [Fault::Isolated, Fault::NoDatabase] {
        deployment.replicas[0].set_fault(Some(fault));
        sleep(LONG_TIME).await;
    }
    deployment.assert_offsets_only_advance();
}
