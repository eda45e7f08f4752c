//! Faults of the outboxd processes. A run with exactly-once delivery has two replicas.

use std::time::Duration;

use super::Testbed;
use crate::support::WAIT_TIMEOUT;
use crate::support::chaos::supervisor::Supervisor;
use crate::support::chaos::{Effect, wait_for_effect, wait_until};

/// The reason for skipping a fault that would terminate outboxd.
const GAP_IN_PROGRESS: &str = "outboxd must keep running to detect a gap";
const STREAMING: &str = "Streaming ";
const STANDING_BY: &str = "waiting until the slot is free";

fn is_streaming(replica: &Supervisor) -> bool {
    let log = replica.current_log();
    log.rfind(STREAMING) > log.rfind(STANDING_BY)
}

impl Testbed {
    /// Returns the replica that is streaming or else the first one, and any other replica.
    pub(super) fn active_and_standby(&self) -> (&Supervisor, Option<&Supervisor>) {
        match &self.second_replica {
            Some(second) if is_streaming(second) => (second, Some(&self.supervisor)),
            second => (&self.supervisor, second.as_ref()),
        }
    }

    pub fn replicas(&self) -> impl Iterator<Item = &Supervisor> {
        std::iter::once(&self.supervisor).chain(&self.second_replica)
    }

    pub(super) async fn terminate_outboxd(&self, signal: &str, expected: &str) -> Effect {
        let _guard = self.restart_lock.try_lock().map_err(|_| GAP_IN_PROGRESS)?;
        let (active, _) = self.active_and_standby();
        active.terminate(signal, expected).await
    }

    pub(super) async fn crash_at(&self, failpoint: &str, passes: u32) -> Effect {
        let _guard = self.restart_lock.try_lock().map_err(|_| GAP_IN_PROGRESS)?;
        // The failpoint needs a new process, which must be the next one to stream.
        let (active, standby) = self.active_and_standby();
        let victim = standby.unwrap_or(active);
        victim.set_next_failpoint(&format!("{failpoint}={passes}*off->return"));
        victim.signal("TERM");
        wait_for_effect("outboxd did not exit", || victim.has_next_started()).await?;
        let before = victim.exit_count();
        let has_exited = || victim.exit_count() > before;
        if standby.is_some() {
            let is_ready = || has_exited() || victim.current_log().contains(STANDING_BY);
            if wait_for_effect("", is_ready).await.is_ok() {
                active.signal("KILL");
            }
        }
        let exited = wait_for_effect("outboxd did not reach the failpoint", has_exited).await;
        if let Err(reason) = exited {
            // Restart outboxd so that the failpoint does not trigger later.
            victim.signal("TERM");
            wait_for_effect("outboxd did not exit", has_exited).await?;
            return Err(reason);
        }
        match victim.last_exit_status().map(|status| status.to_string()) {
            Some(status) if status.starts_with("signal: 6") => Ok(format!("after {passes} passes")),
            status => Err(format!("unexpected exit status: {status:?}")),
        }
    }

    /// Freezes the active replica, and thaws it once the other has been streaming for `delay`.
    pub(super) async fn freeze_until_replaced(&self, delay: Duration) -> Effect {
        let is_settled = || self.replicas().filter(|it| is_streaming(it)).count() == 1;
        wait_for_effect("no replica is the only active one", is_settled).await?;
        let (active, standby) = self.active_and_standby();
        let standby = standby.expect("the run should have two replicas");
        active.signal("STOP");
        let message = "the standby did not take over";
        let replaced = wait_until(WAIT_TIMEOUT, message, || is_streaming(standby)).await;
        tokio::time::sleep(delay).await;
        active.signal("CONT");
        replaced?;
        // Until it has noticed the takeover, the next fault could mistake it for the active one.
        wait_for_effect("the thawed replica did not stand by", is_settled).await?;
        Ok(format!("thawed {delay:.1?} after the takeover"))
    }
}
