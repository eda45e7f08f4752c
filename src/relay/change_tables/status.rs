//! The status of a connector that reads change tables.

use super::inspect;
use crate::config::SqlServerSettings;
use crate::model::OldestEvent;
use crate::model::finding::Finding;
use crate::relay::changes::ChangeStatus;
use crate::relay::error::Failure;
use crate::source::advisory::Advisory;
use crate::source::changes::SourcePosition;
use crate::source::sqlserver::{CaptureInstance, CaptureProgress, LogPosition, ResumePoint};

/// The status of a connector that reads change tables, as reported by `outboxd status`.
/// A value that the server refuses is `None`, and has a finding.
pub(crate) struct ChangeTableStatus {
    /// The connector's capture instances.
    pub(crate) instances: Vec<CaptureInstance>,
    /// The position up to which everything is delivered; `None` before the first start.
    pub(crate) position: Option<LogPosition>,
    /// The capture job's progress; `None` until it has seen a transaction.
    pub(crate) captured: Option<CaptureProgress>,
    /// The number of captured but undelivered events, capped at
    /// [`ChangeLog::MAX_COUNT`](crate::source::sqlserver::ChangeLog::MAX_COUNT).
    pub(crate) pending: Option<u64>,
    pub(crate) oldest: OldestEvent,
    /// Seconds between the oldest pending commit and the newest captured commit.
    pub(crate) lag: Option<u64>,
    /// The cleanup job's retention period in seconds, if it can be read.
    pub(crate) retention: Option<u64>,
    /// Whether an instance holds the connector's lock.
    pub(crate) is_read: Option<bool>,
    /// The findings that affect delivery.
    pub(crate) problems: Vec<Finding>,
}

impl ChangeTableStatus {
    /// Queries the database without changing anything.
    ///
    /// # Errors
    /// Fails if the database cannot be queried.
    pub(crate) async fn read(config: &SqlServerSettings) -> Result<Self, Failure> {
        let (mut session, mut preflight) = inspect(config).await?;
        let log = session.log();
        let captured = if preflight.is_disabled {
            None
        } else {
            log.capture_progress().await?
        };

        let findings = &mut preflight.findings;
        let lag = match (&preflight.start, captured) {
            (Some(start), Some(_)) => log.lag(start.get::<ResumePoint>()?.lsn).await,
            _ => Ok(0),
        };
        let lag = lag.or_unknown("the connector's lag", findings)?;
        let retention = log.retention().await;
        let retention = retention
            .or_unknown("the retention of the change tables", findings)?
            .flatten();
        let has_start = preflight.start.is_some();

        let mut status = ChangeStatus::of_session(&mut session, preflight).await?;
        if captured.is_some_and(CaptureProgress::is_stale) {
            status.oldest = status.oldest.max(OldestEvent::Unknown);
        }

        let position = status
            .position
            .as_ref()
            .map(SourcePosition::get::<ResumePoint>)
            .transpose()?;
        Ok(Self {
            instances: session.instances().to_vec(),
            position: position.map(|point| point.lsn),
            captured,
            pending: if has_start { status.pending } else { Some(0) },
            oldest: status.oldest,
            lag,
            retention,
            is_read: status.is_claimed,
            problems: status.problems,
        })
    }
}
