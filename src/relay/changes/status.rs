//! The status of a connector that reads a change log.

use super::ChangeConfig;
use super::preflight::ChangePreflight;
use crate::model::finding::{Finding, Severity};
use crate::relay::error::Failure;
use crate::source::changes::{ChangeSession, SourcePosition};

/// What `outboxd status` can report about any change log.
pub(crate) struct ChangeStatus {
    /// The position up to which everything is delivered; `None` before the first start.
    pub(crate) position: Option<SourcePosition>,
    /// The number of undelivered events, if the source can count them.
    pub(crate) pending: Option<u64>,
    /// Whether the rows in the tables are still to be sent. `pending` does not count them.
    pub(crate) is_snapshot_due: bool,
    /// Whether an instance is the connector's reader.
    pub(crate) is_claimed: bool,
    /// The findings that affect delivery.
    pub(crate) problems: Vec<Finding>,
}

impl ChangeStatus {
    /// Queries the database without changing anything.
    pub(crate) async fn read(config: &dyn ChangeConfig) -> Result<Self, Failure> {
        let (session, preflight) = ChangePreflight::connect(config).await?;
        Self::of_session(&*session, preflight).await
    }

    /// Completes the result of a session's checks, without changing anything.
    pub(in crate::relay) async fn of_session(
        session: &dyn ChangeSession,
        preflight: ChangePreflight<'_>,
    ) -> Result<Self, Failure> {
        let pending = match preflight.log_start().filter(|_| preflight.gap.is_none()) {
            Some(start) => session.count_pending(&start).await?,
            None => None,
        };
        let is_snapshot_due = preflight.is_snapshot_due();
        let mut problems = preflight.findings;
        problems.retain(|finding| finding.severity > Severity::Ok);
        Ok(Self {
            position: preflight.stored,
            pending,
            is_snapshot_due,
            is_claimed: session.is_claimed().await?,
            problems,
        })
    }
}
