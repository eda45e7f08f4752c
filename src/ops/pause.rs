//! Makes a pause of a connector from a file apply to all of its replicas.
//!
//! The replica that gets a request stores it. The others find it in their periodic checks, and before they
//! deliver. A registered connector has its target state in the config topic instead.

use std::sync::Arc;

use super::control::PauseWriter;
use super::{ConnectorStatus, Involvement, Registration};
use crate::model::{PauseOrder, PauseReach, PauseRequest};

/// The reason why a request may not have taken effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum PauseFailure {
    #[error(
        "nothing was paused: the connector has no store through which the pause could reach its other \
         replica, which would go on delivering; stop the other replicas first, or use worker mode"
    )]
    MissesReplica,
    #[error("the request may not have been stored, so repeat it: {0}")]
    NotStored(String),
    #[error(
        "the pause is stored, but the active replica has not stopped yet; see its log, and upgrade it if \
         it is older than 0.2.0"
    )]
    NotObeyed,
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

    /// Returns whether another replica of a WAL connector may store a request, so that even a costly store
    /// is read at every check. A replica that waits for a pause shows itself as a standby, but only a slot
    /// has standbys.
    pub(crate) fn expects_stored_pause(&self) -> bool {
        if !self.follows_stored_pause() || self.is_on_standby() {
            return false;
        }

        let watch = self.slot_watch();
        watch.view().is_some_and(|slot| !slot.standbys.is_empty())
            || self.counters().is_snapshot_running()
            || self.desired_state().paused
    }

    /// Applies the request that a read of the store has found.
    pub(crate) fn apply_stored_pause(&self, stored: Option<PauseRequest>) {
        if let Some(request) = stored
            && self.follows_stored_pause()
        {
            self.control().apply(request);
        }
    }

    /// Pauses or resumes every replica of the connector.
    pub(super) async fn pause_replicas(&self, is_paused: bool) -> Result<(), PauseFailure> {
        let Some(writer) = self.pause_writer() else {
            self.request_pause(is_paused);
            return Ok(());
        };

        let order = if !is_paused {
            PauseOrder::Resume
        } else if self.involvement() == Involvement::Reading {
            PauseOrder::PauseActive
        } else {
            PauseOrder::PauseInactive
        };
        let write = tokio::task::spawn_blocking(move || writer(order)).await;
        let reach = write.unwrap_or_else(|error| Err(error.to_string()));

        match reach.map_err(PauseFailure::NotStored)? {
            PauseReach::Stored(request) => self.control().apply(request),
            PauseReach::OnlyReplica => self.request_pause(is_paused),
            PauseReach::NotObeyed(request) => {
                self.control().apply(request);
                return Err(PauseFailure::NotObeyed);
            }
            PauseReach::MissesReplica => return Err(PauseFailure::MissesReplica),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{ConnectorInfo, Monitor};

    fn connector(reach: Result<PauseReach, String>) -> ConnectorStatus {
        let status = Monitor::new("2").connector(ConnectorInfo::named("claims"));
        status.set_pause_writer(Arc::new(move |_| reach.clone()));
        status
    }

    #[test]
    fn stale_read_of_the_store_undoes_no_request() {
        let status = connector(Ok(PauseReach::OnlyReplica));
        let pause = PauseRequest::after(None, true);
        status.apply_stored_pause(Some(pause));
        assert!(status.desired_state().paused);

        status.apply_stored_pause(Some(PauseRequest::after(Some(pause), false)));
        status.apply_stored_pause(Some(pause));

        assert!(!status.desired_state().paused);
    }

    #[tokio::test]
    async fn pause_that_the_active_replica_ignores_is_no_success() {
        let pause = PauseRequest::after(None, true);
        let status = connector(Ok(PauseReach::NotObeyed(pause)));

        let result = status.pause_replicas(true).await;

        assert!(matches!(result, Err(PauseFailure::NotObeyed)));
    }

    #[tokio::test]
    async fn request_that_is_not_stored_changes_nothing() {
        let status = connector(Err("the database is down".to_owned()));

        let result = status.pause_replicas(true).await;

        assert!(matches!(result, Err(PauseFailure::NotStored(_))));
        assert!(!status.desired_state().paused);
    }
}
