//! Makes a pause of a connector from a file apply to all of its replicas.
//!
//! The replica that gets a request stores it. The others find it in their periodic checks, and before they
//! deliver. A standby takes no notice until it could take over, so that it is paused only once delivery has
//! stopped. A registered connector has its target state in the config topic instead.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::control::PauseWriter;
use super::{ConnectorStatus, Registration};
use crate::model::{PauseReach, PauseRequest};

/// The time for which a standby waits for the active replica to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a request has not taken effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum PauseFailure {
    #[error(
        "nothing was paused: the connector has no store through which the pause could reach its other \
         replica, which would go on delivering; stop the other replicas first, or use worker mode"
    )]
    MissesReplica,
    #[error(
        "nothing was changed, because the request could not be passed on to other replicas: {0}"
    )]
    NotStored(String),
    #[error(
        "the pause is stored, but the active replica has not stopped yet; see its log, and upgrade it if \
         it is older than 0.2.0"
    )]
    NotStopped,
}

impl ConnectorStatus {
    /// Returns the writer, if the connector shares its pauses through its store.
    fn pause_writer(&self) -> Option<Arc<PauseWriter>> {
        match self.registration() {
            Some(Registration::Stored { .. }) => None,
            _ => self.control().pause_writer.get().cloned(),
        }
    }

    pub(crate) fn set_pause_writer(&self, writer: Arc<PauseWriter>) {
        // The writer is set only once per connector.
        let _ = self.control().pause_writer.set(writer);
    }

    /// Returns whether a stored pause applies. It does not to a command that sends events.
    pub(crate) fn follows_stored_pause(&self) -> bool {
        self.pause_writer().is_some()
    }

    /// Returns whether this process has found or stored a pause or a resume.
    pub(crate) fn has_stored_pause(&self) -> bool {
        self.control().has_applied_request()
    }

    /// Returns whether another replica of a WAL connector is likely to store a request, so that even a
    /// costly store is read at every check.
    pub(crate) fn expects_stored_pause(&self) -> bool {
        let has_standby = self
            .slot_watch()
            .view()
            .is_some_and(|slot| !slot.standbys.is_empty());
        self.follows_stored_pause()
            && (has_standby || self.has_stored_pause())
            && !self.is_on_standby()
    }

    /// Applies the stored request, before the connector delivers.
    pub(crate) fn apply_stored_pause(&self, stored: Option<PauseRequest>) {
        if let Some(request) = stored
            && self.follows_stored_pause()
        {
            self.control().apply(request);
        }
    }

    /// Applies the request that a periodic check has found.
    pub(crate) fn notice_stored_pause(&self, stored: Option<PauseRequest>) {
        if stored.is_some() && !self.is_on_standby() {
            self.apply_stored_pause(stored);
        }
    }

    /// Pauses or resumes every replica of the connector.
    pub(super) async fn pause_replicas(&self, is_paused: bool) -> Result<(), PauseFailure> {
        let Some(writer) = self.pause_writer() else {
            self.request_pause(is_paused);
            return Ok(());
        };
        let write = tokio::task::spawn_blocking(move || writer(is_paused)).await;
        let reach = write.unwrap_or_else(|error| Err(error.to_string()));

        let would_take_over = is_paused && self.is_on_standby();
        match reach.map_err(PauseFailure::NotStored)? {
            PauseReach::Stored(_) if would_take_over => {
                let wait = timeout(STOP_TIMEOUT, self.control().wait_for_pause());
                wait.await.map_err(|_| PauseFailure::NotStopped)?;
            }
            PauseReach::Stored(request) => self.control().apply(request),
            PauseReach::MissesReplica if is_paused => return Err(PauseFailure::MissesReplica),
            PauseReach::OnlyReplica if would_take_over => return Err(PauseFailure::MissesReplica),
            PauseReach::MissesReplica | PauseReach::OnlyReplica => self.request_pause(is_paused),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Cause, Problem};
    use crate::ops::{ConnectorInfo, Monitor};

    fn connector(reach: Result<PauseReach, String>) -> ConnectorStatus {
        let status = Monitor::new("2").connector(ConnectorInfo::named("claims"));
        status.set_pause_writer(Arc::new(move |_| reach.clone()));
        status.report_streaming(None);
        status
    }

    #[test]
    fn stale_read_of_the_store_undoes_no_request() {
        let status = connector(Ok(PauseReach::OnlyReplica));
        let pause = PauseRequest::after(None, true);
        status.notice_stored_pause(Some(pause));
        assert!(status.desired_state().paused);

        status.notice_stored_pause(Some(PauseRequest::after(Some(pause), false)));
        status.notice_stored_pause(Some(pause));

        assert!(!status.desired_state().paused);
    }

    #[tokio::test(start_paused = true)]
    async fn standby_is_not_paused_while_the_active_replica_delivers() {
        let pause = PauseRequest::after(None, true);
        let status = connector(Ok(PauseReach::Stored(pause)));
        status.report_standby(Problem::new(Cause::Standby, ""));

        let result = status.pause_replicas(true).await;
        status.notice_stored_pause(Some(pause));

        assert!(matches!(result, Err(PauseFailure::NotStopped)));
        assert!(!status.desired_state().paused);
    }

    #[tokio::test]
    async fn request_that_is_not_stored_changes_nothing() {
        let status = connector(Err("the database is down".to_owned()));

        let result = status.pause_replicas(true).await;

        assert!(matches!(result, Err(PauseFailure::NotStored(_))));
        assert!(!status.desired_state().paused);
    }
}
