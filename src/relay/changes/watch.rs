//! Background measurement of capture latency and connector lag.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::config::SqlServerSettings;
use crate::model::{CaptureView, scale_interval};
use crate::ops::{CaptureMetrics, ConnectorStatus};
use crate::source::sqlserver::{ChangeLog, LogPosition, SqlServerError};

/// The poll interval. The capture job makes progress every few seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for one poll. The session is discarded when it expires.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// A task that measures the capture job's progress and the connector's lag in a separate session.
/// It keeps running while the broker is unavailable, the connector has failed, or another instance
/// is delivering. Dropping it stops the task.
pub(super) struct CaptureMonitor {
    _task: JoinSet<()>,
}

impl CaptureMonitor {
    pub(super) fn start(config: &SqlServerSettings, status: &ConnectorStatus) -> Self {
        let watcher = CaptureMonitorer {
            config: config.clone(),
            metrics: status.capture_metrics(),
            session: None,
            newest: None,
            latency: None,
        };
        let mut task = JoinSet::new();
        task.spawn(watcher.run());
        Self { _task: task }
    }
}

struct CaptureMonitorer {
    config: SqlServerSettings,
    metrics: CaptureMetrics,
    session: Option<ChangeLog>,
    /// The newest commit at the previous poll.
    newest: Option<LogPosition>,
    latency: Option<u64>,
}

impl CaptureMonitorer {
    async fn run(mut self) {
        loop {
            let view = match timeout(POLL_TIMEOUT, self.poll()).await {
                Ok(Ok(view)) => view,
                // The relay reports the same error.
                Ok(Err(_)) | Err(_) => {
                    self.session = None;
                    self.newest = None;
                    None
                }
            };
            self.metrics.record(view);
            sleep(scale_interval(POLL_INTERVAL)).await;
        }
    }

    async fn poll(&mut self) -> Result<Option<CaptureView>, SqlServerError> {
        let log = match self.session.take() {
            Some(log) => log,
            None => ChangeLog::connect(&self.config.source).await?,
        };
        let log = self.session.insert(log);
        let Some(capture_progress) = log.capture_progress().await? else {
            return Ok(None);
        };
        let age = u64::try_from(capture_progress.age).unwrap_or_default();
        let previous = self.newest.replace(capture_progress.position);
        if previous.is_some_and(|previous| previous != capture_progress.position) {
            self.latency = Some(age);
        }
        let (position_table, connector) = (&self.config.changes.kept_in, &self.config.name);
        let positions = log.positions(position_table, connector).await?;
        let position = positions
            .into_iter()
            .flatten()
            .map(|stored| stored.position)
            .max();
        let lag = match position {
            Some(position) => log.lag(position).await?,
            None => 0,
        };
        Ok(Some(CaptureView {
            latency: self.latency,
            age,
            lag,
            retention: log.retention().await?,
        }))
    }
}
