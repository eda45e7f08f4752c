//! Lets a request or a standby wait until the worker has read its config topic, so that it sees what has
//! been written through another replica.
//!
//! Neither reads the topic itself. It wakes the worker's loop, and shares the next read with all others
//! that are waiting.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

/// The time for which a read that does not end delays requests.
const MAX_WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Freshness {
    reads: watch::Sender<ConfigReads>,
    demand: Notify,
}

/// The progress of the reads, of which one runs at a time.
#[derive(Default)]
struct ConfigReads {
    begun: u64,
    ended: u64,
    /// The time from which requests are answered without waiting, until a read succeeds.
    deadline: Option<Instant>,
}

impl Freshness {
    /// Waits for the end of a read that begins after this call, unless reads are failing or overdue.
    pub(crate) async fn wait_for_read(&self) {
        let now = Instant::now();
        let mut next_read = 0;
        let mut deadline = now;
        self.reads.send_if_modified(|reads| {
            next_read = reads.begun + 1;
            deadline = *reads.deadline.get_or_insert(now + MAX_WAIT);
            false
        });
        if deadline <= now {
            return;
        }

        self.demand.notify_one();
        let mut reads = self.reads.subscribe();
        let _ = timeout_at(deadline, reads.wait_for(|reads| reads.ended >= next_read)).await;
    }

    /// Waits until a request needs a read.
    pub(crate) async fn wait_for_demand(&self) {
        self.demand.notified().await;
    }

    pub(crate) fn begin_read(&self) {
        self.reads.send_modify(|reads| reads.begun += 1);
    }

    /// Records that the read has failed, or that its records have been applied.
    pub(crate) fn end_read(&self, has_succeeded: bool) {
        self.reads.send_modify(|reads| {
            reads.ended = reads.begun;
            reads.deadline = (!has_succeeded).then(Instant::now);
        });
    }
}
