//! The status of a connector that reads change tables.

use super::preflight::CdcPreflight;
use crate::config::SqlServerSettings;
use crate::model::{Finding, Severity};
use crate::relay::error::Failure;
use crate::source::sqlserver::{CaptureInstance, CaptureProgress, ChangeLog, LogPosition};

/// The status of a connector that reads change tables, as reported by `outboxd status`.
pub struct ChangeTableStatus {
    /// The connector's capture instances.
    pub instances: Vec<CaptureInstance>,
    /// The position up to which everything is delivered; `None` before the first start.
    pub position: Option<LogPosition>,
    /// The capture job's progress; `None` until it has seen a transaction.
    pub captured: Option<CaptureProgress>,
    /// The number of captured but undelivered events, capped at [`ChangeLog::MAX_COUNT`].
    pub pending: u64,
    /// Seconds between the oldest pending commit and the newest captured commit.
    pub lag: u64,
    /// The cleanup job's retention period in seconds, if it can be read.
    pub retention: Option<u64>,
    /// Whether an instance holds the connector's lock.
    pub is_read: bool,
    /// The findings that affect delivery.
    pub problems: Vec<Finding>,
}

impl ChangeTableStatus {
    /// Queries the database without changing anything.
    ///
    /// # Errors
    /// Fails if the database cannot be queried.
    pub(crate) async fn read(config: &SqlServerSettings) -> Result<Self, Failure> {
        let log = ChangeLog::connect(&config.source).await?;
        let preflight = CdcPreflight::run(&log, config, "").await?;
        let captured = match log.is_enabled().await? {
            true => log.capture_progress().await?,
            false => None,
        };
        let position = preflight.stored_position();
        let (mut pending, mut lag) = (0, 0);
        // No position is stored before the first run, so `snapshot.mode` determines the start.
        let start = preflight.start_position(config, captured.map(|progress| progress.position));
        if let (Some(start), Some(captured)) = (start, captured) {
            lag = log.lag(start).await?;
            for range in preflight.tables.ranges(start, captured.position) {
                pending += log.count(range.instance, range.after, range.until).await?;
            }
        }
        let is_problem = |finding: &Finding| finding.severity > Severity::Ok;
        Ok(Self {
            position,
            captured,
            pending: pending.min(ChangeLog::MAX_COUNT),
            lag,
            retention: log.retention().await?,
            is_read: !log.is_free(&config.name).await?,
            problems: preflight.findings.into_iter().filter(is_problem).collect(),
            instances: preflight.tables.instances,
        })
    }
}
