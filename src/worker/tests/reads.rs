//! How a request waits for the other replicas' changes. All times are those of the virtual clock.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::peers::{Fault, LATENCY};
use super::replica::Replica;
use super::scripts::start_with;

/// Longer than the interval between the worker's own reads.
const MOMENT: Duration = Duration::from_secs(2);

impl Replica {
    /// Has a hundred requests catch up at once. Returns their delay, and the reads that began in it.
    async fn catch_up(&self) -> (Duration, usize) {
        let started_at = Instant::now();
        let reads = *self.peers.reads.lock();
        join_all((0..100).map(|_| self.registrar.catch_up())).await;
        (started_at.elapsed(), *self.peers.reads.lock() - reads)
    }
}

#[tokio::test(start_paused = true)]
async fn requests_share_a_read_that_begins_after_them() {
    let replica = start_with(&["a"]).await;
    for calls in 0..5 {
        // An earlier read is at each of its steps when the next record is stored.
        replica.store(&format!("early{calls}"));
        let registrar = replica.registrar.clone();
        tokio::spawn(async move { registrar.catch_up().await });
        sleep(LATENCY * calls + LATENCY / 2).await;

        let name = format!("late{calls}");
        replica.store(&name);
        let (delay, reads) = replica.catch_up().await;
        assert!(replica.peers.monitor.find(&name).is_some(), "{name}");
        assert!(delay < LATENCY * 10 && reads <= 2, "{delay:?}, {reads}");
        sleep(MOMENT).await;
    }
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn requests_neither_wait_nor_read_while_reads_fail() {
    let replica = start_with(&["a"]).await;
    replica.set_fault(Some(Fault::Unreadable));
    sleep(MOMENT).await;
    assert_eq!(replica.catch_up().await, (Duration::ZERO, 0));

    replica.set_fault(None);
    sleep(MOMENT).await;
    replica.store("b");
    replica.catch_up().await;
    assert!(replica.peers.monitor.find("b").is_some());
    replica.finish().await;
}

#[tokio::test(start_paused = true)]
async fn read_that_does_not_end_delays_only_the_first_requests() {
    let replica = start_with(&["a"]).await;
    replica.set_fault(Some(Fault::SlowRead));
    assert_eq!(replica.catch_up().await, (Duration::from_secs(3), 1));
    assert_eq!(replica.catch_up().await, (Duration::ZERO, 0));
    replica.finish().await;
}
