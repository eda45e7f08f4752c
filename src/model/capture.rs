//! The status of SQL Server's capture job.

use serde::Serialize;

/// The progress of SQL Server's capture job and a connector's lag behind it. Commit ages are
/// measured with the server's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct CaptureView {
    /// The age of the newest commit when the job captured it; `None` until a new commit is
    /// observed.
    #[serde(rename = "latency_seconds")]
    pub latency: Option<u64>,
    /// The age of the newest commit that the job has seen.
    #[serde(rename = "age_seconds")]
    pub age: u64,
    /// The time between the oldest and newest commits that have been captured but not delivered.
    #[serde(rename = "lag_seconds")]
    pub lag: u64,
    /// The retention period of the cleanup job; `None` if its settings cannot be read.
    #[serde(rename = "retention_seconds")]
    pub retention: Option<u64>,
}

impl CaptureView {
    /// The age in seconds above which the job is known to be stopped or behind. It adds an entry
    /// every five minutes even if the database is idle.
    pub(crate) const MAX_IDLE_AGE: u32 = 6 * 60;

    /// Returns the time until the oldest undelivered change can expire, in seconds.
    pub(crate) fn headroom(self) -> Option<u64> {
        Some(self.retention?.saturating_sub(self.lag))
    }
}
