//! When one replica writes Debezium's offsets. The oracle judges what it writes.

use std::time::Duration;

use tokio::time::sleep;

use super::peers::Fault;
use super::replica::Replica;
use super::scripts::start_with;
use crate::model::TargetState;
use crate::ops::ConnectorChange;

/// Longer than a pass of the worker's loop.
const MOMENT: Duration = Duration::from_secs(2);
/// Longer than the interval between writes.
const LONG_TIME: Duration = Duration::from_secs(75);

impl Replica {
    async fn confirm(&self, name: &str) {
        self.peers.oracle.lock().confirm(name);
        sleep(MOMENT).await;
    }

    fn count_offsets(&self) -> usize {
        self.peers.oracle.lock().offset_writes
    }
}

#[tokio::test(start_paused = true)]
async fn offset_is_written_at_first_and_then_once_a_minute() {
    let replica = start_with(&["a", "b"]).await;
    replica.confirm("a").await;
    replica.confirm("a").await;
    replica.confirm("b").await;
    assert_eq!(replica.count_offsets(), 2);

    for _ in 0..150 {
        replica.confirm("a").await;
    }
    assert_eq!(replica.count_offsets(), 2 + 5);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn offset_is_written_once_the_connector_has_paused() {
    let replica = start_with(&["a"]).await;
    replica.confirm("a").await;
    let pause = ConnectorChange::SetTarget(TargetState::Paused);
    replica.request("a", pause).await.unwrap();

    // The relay confirms its events in flight first.
    replica.peers.oracle.lock().confirm("a");
    replica.peers.monitor.find("a").unwrap().set_paused();
    sleep(MOMENT).await;
    assert_eq!(replica.count_offsets(), 2);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn offset_is_written_once_the_connector_has_failed() {
    let replica = start_with(&["a"]).await;
    replica.confirm("a").await;
    replica.confirm("a").await;
    replica.fail("a");
    sleep(MOMENT).await;
    assert_eq!(replica.count_offsets(), 2);
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn offset_is_written_before_a_stop_or_a_deletion_is_answered() {
    let stop = ConnectorChange::SetTarget(TargetState::Stopped);
    for change in [stop, ConnectorChange::Delete] {
        let replica = start_with(&["a"]).await;
        replica.confirm("a").await;
        replica.send("a", change).await.unwrap().unwrap();
        assert_eq!(replica.count_offsets(), 2);

        sleep(LONG_TIME).await;
        assert_eq!(replica.count_offsets(), 2);
        replica.finish().await;
    }
}

#[tokio::test(start_paused = true)]
async fn failed_write_is_repeated_unless_the_connector_is_deleted() {
    let replica = start_with(&["a", "b"]).await;
    replica.set_fault(Some(Fault::RefusedWrite));
    replica.confirm("a").await;
    replica.confirm("b").await;

    replica.set_fault(None);
    replica.request("a", ConnectorChange::Delete).await.unwrap();
    sleep(LONG_TIME).await;
    assert_eq!(replica.count_offsets(), 1);
    replica.finish().await;
}
