use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::config::SqlServerConfig;
use crate::model::{CaptureView, hurried};
use crate::ops::{CaptureMetrics, ConnectorStatus};
use crate::source::sqlserver::{ChangeLog, LogPosition, SqlServerError};

/// The capture job brings something new every few seconds.
const LOOK: Duration = Duration::from_secs(5);
/// A look that takes longer is given up, and its session with it.
const PATIENCE: Duration = Duration::from_secs(30);

/// Measures from a session of its own how far the capture job is, and the connector behind it: also while the broker
/// is away, the connector has failed, or another instance delivers. Ends when dropped.
pub(super) struct Watch {
    _watching: JoinSet<()>,
}

impl Watch {
    pub(super) fn start(config: &SqlServerConfig, status: &ConnectorStatus) -> Self {
        let watcher = Watcher {
            config: config.clone(),
            metrics: status.capture(),
            session: None,
            newest: None,
            latency: None,
        };
        let mut watching = JoinSet::new();
        watching.spawn(watcher.run());
        Self {
            _watching: watching,
        }
    }
}

struct Watcher {
    config: SqlServerConfig,
    metrics: CaptureMetrics,
    session: Option<ChangeLog>,
    /// The newest commit at the last look.
    newest: Option<LogPosition>,
    latency: Option<u64>,
}

impl Watcher {
    async fn run(mut self) {
        loop {
            let seen = match timeout(PATIENCE, self.look()).await {
                Ok(Ok(seen)) => seen,
                // The relay says it, too.
                Ok(Err(_)) | Err(_) => {
                    self.session = None;
                    self.newest = None;
                    None
                }
            };
            self.metrics.observed(seen);
            sleep(hurried(LOOK)).await;
        }
    }

    async fn look(&mut self) -> Result<Option<CaptureView>, SqlServerError> {
        let log = match self.session.take() {
            Some(log) => log,
            None => ChangeLog::connect(&self.config.source).await?,
        };
        let log = self.session.insert(log);
        let Some(captured) = log.captured().await? else {
            return Ok(None);
        };
        let age = u64::try_from(captured.age).unwrap_or_default();
        let before = self.newest.replace(captured.position);
        if before.is_some_and(|before| before != captured.position) {
            self.latency = Some(age);
        }
        let (kept_in, connector) = (&self.config.changes.kept_in, &self.config.name);
        let positions = log.positions(kept_in, connector).await?;
        let position = positions.into_iter().flatten().map(|it| it.position).max();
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
