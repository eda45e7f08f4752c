//! Background measurement of capture latency and connector lag.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::model::{CaptureView, scale_interval};
use crate::ops::{CaptureMetrics, ConnectorStatus};
use crate::source::DatabaseError;
use crate::source::advisory::QueryError;
use crate::source::changes::{ChangeSession, ChangeSource, SourcePosition};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for one measurement. The session is discarded when it expires.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of measurements after which the session is replaced, in case the primary has moved.
const POLLS_PER_SESSION: u32 = 12;

type SharedPosition = Arc<Mutex<Option<SourcePosition>>>;

/// A task that measures the log's delay and the connector's lag in a separate session. It keeps
/// running while the broker is unavailable, the connector has failed, or another instance is
/// delivering. Dropping it stops the task.
pub(super) struct CaptureMonitor {
    _task: JoinSet<()>,
    stored: SharedPosition,
}

impl CaptureMonitor {
    pub(super) fn start(source: Arc<dyn ChangeSource>, status: &ConnectorStatus) -> Self {
        let (mut task, stored) = (JoinSet::new(), SharedPosition::default());
        task.spawn(run(
            source,
            Arc::clone(&stored),
            status.capture_metrics(),
            status.clone(),
        ));
        Self {
            _task: task,
            stored,
        }
    }

    /// Records the stored position, or that another instance stores it.
    pub(super) fn set_stored(&self, position: Option<&SourcePosition>) {
        *self.stored.lock() = position.cloned();
    }
}

async fn run(
    source: Arc<dyn ChangeSource>,
    stored: SharedPosition,
    metrics: CaptureMetrics,
    status: ConnectorStatus,
) {
    let (mut session, mut latency) = (None, None);
    let mut has_reported_refusal = false;
    for poll in (1..=POLLS_PER_SESSION).cycle() {
        let position = stored.lock().clone();
        let measurement = measure(&*source, position.as_ref(), &mut session, &status);
        let result = timeout(POLL_TIMEOUT, measurement).await;

        // The relay reports any other error.
        if let Ok(Err(error)) = &result
            && let Some(unknown) = error.to_unknown("the connector's lag")
            && position.is_some()
            && !std::mem::replace(&mut has_reported_refusal, true)
        {
            tracing::info!("{unknown}.");
        }

        let view = result.ok().and_then(Result::ok).flatten();
        // The latency is known only when a new commit has arrived.
        latency = view.and_then(|view| view.latency).or(latency);
        metrics.record(view.map(|view| CaptureView { latency, ..view }));

        // The next session begins at once, so that it sees the next commit arrive.
        if poll == POLLS_PER_SESSION {
            session = None;
        } else {
            sleep(scale_interval(POLL_INTERVAL)).await;
        }
    }
}

/// Measures once, and keeps the session only if that succeeds.
async fn measure(
    source: &dyn ChangeSource,
    stored: Option<&SourcePosition>,
    kept: &mut Option<Box<dyn ChangeSession>>,
    status: &ConnectorStatus,
) -> Result<Option<CaptureView>, DatabaseError> {
    let is_new = kept.is_none();
    let mut session = match kept.take() {
        Some(session) => session,
        None => source.connect().await?,
    };
    let view = session.measure(stored).await?;

    // A delay can also be the effect of a clock that has just been set.
    let is_behind = status.is_behind();
    let asked_at = clock::wall_time();
    if (is_new || is_behind)
        && let Some(time) = session.current_time().await?
    {
        status.record_database_time(time, asked_at);
    }

    let backlog = match stored.filter(|_| is_behind) {
        Some(position) => session.backlog_size(position).await?,
        None => None,
    };
    status.set_log_backlog(backlog);

    *kept = Some(session);
    Ok(view)
}
