//! Detects commits that wait for the stream (rule R11), and standbys that block it.

use tokio::sync::watch;

use crate::clock;
use crate::model::{Cause, Problem, SlotName};
use crate::relay::error::PreflightError;
use crate::relay::wal::disconnect::{DisconnectReason, DisconnectSender};
use crate::relay::wal::findings;
use crate::relay::wal::standby_lag::LaggingStandbys;
use crate::source::postgres::{SlotSession, SourceError};

/// The monitor's frequent check of synchronous replication.
pub(super) struct StandbyPoll {
    lagging: LaggingStandbys,
    /// The reason the server is sending nothing on a healthy stream, if any.
    stall_reason: watch::Sender<Option<Problem>>,
}

impl StandbyPoll {
    pub(super) fn new(stall_reason: watch::Sender<Option<Problem>>) -> Self {
        Self {
            lagging: LaggingStandbys::default(),
            stall_reason,
        }
    }

    /// Updates the stall reason, and asks the stream to disconnect if commits would wait for it.
    pub(super) async fn poll(
        &mut self,
        session: Option<&dyn SlotSession>,
        slot: &SlotName,
        stream: u64,
        disconnect: &DisconnectSender,
    ) -> Result<(), SourceError> {
        let (Some(database), 1..) = (session, stream) else {
            // The state is unknown without a session and a stream.
            self.stall_reason.send_replace(None);
            return Ok(());
        };
        let standbys = database.standbys(slot).await?;

        let stalled_slots = self.lagging.update(&standbys, clock::now());
        let stall_reason = findings::check_standbys(&standbys, &stalled_slots)
            .map(|finding| Problem::new(Cause::ReplicaLagging, finding.to_string()));
        self.stall_reason.send_replace(stall_reason);

        let finding = findings::check_synchronous_standby_names(&standbys.synchronous);
        if let Some(error) = PreflightError::from_findings(finding.as_slice()) {
            disconnect.request(stream, DisconnectReason::BlockingCommits(error));
            // Commits that waited for this stream resume on the standbys' next reply.
            database.request_standby_feedback().await?;
        }
        Ok(())
    }
}
