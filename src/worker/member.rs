//! One connector of a worker: its configuration, and the thread or the status that stands for it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::host::{CallError, WorkerHost};
use super::offsets::OffsetKey;
use super::plan::Mode;
use super::store::Restarts;
use crate::config::{ConfigErrors, Connector, WorkerConfig, mask_secrets, reduce_to_slot};
use crate::driver;
use crate::model::{Cause, Lsn, Problem, SubmittedConfig, TargetState};
use crate::ops::{
    ConnectorInfo, ConnectorStatus, Freshness, IdleState, Involvement, Monitor, Registration,
    Standing,
};
use crate::relay::RunFailure;

/// A callback that adds a connector to the monitor.
pub(crate) type StatusFactory = Box<dyn Fn(&Connector) -> ConnectorStatus + Send + Sync>;

pub(super) struct Launcher {
    pub(super) freshness: Arc<Freshness>,
    pub(super) config: Arc<WorkerConfig>,
    pub(super) host: Arc<dyn WorkerHost>,
    pub(super) monitor: Monitor,
    pub(super) new_status: StatusFactory,
    pub(super) exits: mpsc::Sender<RunFailure>,
    pub(super) shutdown: CancellationToken,
}

pub(super) struct Member {
    /// The offset of the configuration, or `None` for a file.
    pub(super) version: Option<i64>,
    pub(super) target: TargetState,
    pub(super) restarts: Restarts,
    pub(super) submitted: SubmittedConfig,
    pub(super) loaded: Result<Connector, LoadFailure>,
    pub(super) task: Option<Task>,
}

/// A configuration that cannot be loaded.
pub(super) struct LoadFailure {
    pub(super) reason: String,
    /// A connector that suffices to watch the slot that Debezium may have left.
    slot_access: Option<Box<Connector>>,
}

/// A running connector, or the status of one that does not run.
pub(super) struct Task {
    pub(super) mode: Mode,
    pub(super) status: ConnectorStatus,
    /// Whether the member has been loaded again since the task started, or its stop is overdue.
    pub(super) is_outdated: bool,
    pub(super) is_watching_slot: bool,
    /// The time for which the worker waits for a stop.
    pub(super) stop_timeout: Duration,
    /// Whether that time has passed in vain, so that the worker does not wait again.
    pub(super) is_stop_overdue: bool,
    /// The key of Debezium's offset, and the position that was last passed on for it.
    pub(super) offset: Option<(OffsetKey, Option<Lsn>)>,
    pub(super) stop: CancellationToken,
    pub(super) finished: CancellationToken,
}

impl Task {
    /// Returns whether the task can go on in this mode, which is `None` after a deletion.
    pub(super) fn fits(&self, mode: Option<&Mode>, obstacle: Option<&Problem>) -> bool {
        !self.is_outdated
            && mode == Some(&self.mode)
            && self.is_watching_slot == needs_slot_watch(&self.mode, obstacle)
    }

    /// Waits for a stopped task, but not for a stalled one, which would hold up all other changes.
    pub(super) async fn wait_for_end(&mut self, stopped_at: Instant) {
        if self.is_stop_overdue {
            return;
        }

        let deadline = stopped_at + self.stop_timeout;
        let has_ended = timeout_at(deadline, self.finished.cancelled())
            .await
            .is_ok();
        if !has_ended {
            tracing::warn!(
                connector = self.status.name(),
                "The connector has not stopped within {} s, and changes to it wait until it has. If \
                 it does not, restart the process.",
                self.stop_timeout.as_secs()
            );
            self.is_stop_overdue = true;
            self.is_outdated = true;
        }
    }
}

impl Member {
    /// Returns a connector with which the member's slot, if any, can be watched.
    pub(super) fn slot_access(&self) -> Option<&Connector> {
        match &self.loaded {
            Ok(config) => Some(config),
            Err(failure) => failure.slot_access.as_deref(),
        }
    }

    fn running_task(&self) -> Option<&Task> {
        let task = self.task.as_ref();
        task.filter(|task| task.mode == Mode::Run && !task.is_outdated)
    }

    pub(super) fn is_running(&self) -> bool {
        self.running_task().is_some()
    }

    /// Returns whether the task has been told to stop, and may still have its thread.
    pub(super) fn is_stopping(&self) -> bool {
        let task = self.task.as_ref();
        task.is_some_and(|task| task.stop.is_cancelled() && !task.finished.is_cancelled())
    }

    pub(super) fn standing(&self) -> Standing {
        self.running_task()
            .map_or(Standing::Unable, |task| task.status.standing())
    }

    /// Returns whether the connector should be reading here, but is not.
    pub(super) fn is_interrupted(&self) -> bool {
        self.running_task().is_some_and(|Task { status, .. }| {
            status.involvement() == Involvement::Halted && !status.desired_state().paused
        })
    }

    pub(super) fn is_awaiting_database(&self) -> bool {
        self.running_task()
            .is_some_and(|task| task.status.is_awaiting_database())
    }

    pub(super) fn is_restart_requested(&self, restarts: Restarts) -> bool {
        let has_failed = |task: &Task| task.status.task_failure().is_some();
        restarts.always != self.restarts.always
            || restarts.if_failed != self.restarts.if_failed && self.task.iter().any(has_failed)
    }
}

impl Launcher {
    /// Loads a registered connector, and logs its warnings.
    pub(super) async fn load(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
    ) -> Result<Connector, LoadFailure> {
        let loaded = match self.host.load(name, submitted).await {
            Ok(loaded) => loaded,
            Err(CallError::Returned(errors)) => {
                return Err(self.refuse(name, submitted, &errors).await);
            }
            Err(CallError::Thread(reason)) => {
                return Err(LoadFailure {
                    reason,
                    slot_access: None,
                });
            }
        };

        for warning in loaded.warnings {
            tracing::warn!(connector = name, "{warning}");
        }
        Ok(loaded.config)
    }

    async fn refuse(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
        errors: &ConfigErrors,
    ) -> LoadFailure {
        let mut failure = LoadFailure {
            reason: format!(
                "{errors}\nThe other connectors are not affected. Replace its configuration, stop or \
                 delete it, or run it in Kafka Connect with another group."
            ),
            slot_access: None,
        };

        if let Some(reduced) = reduce_to_slot(submitted)
            && let Ok(loaded) = self.host.load(name, &reduced).await
            && let Some(slot) = slot_name(&loaded.config)
        {
            failure.reason +=
                &format!(" If its replication slot {slot} exists, that retains WAL meanwhile.");
            failure.slot_access = Some(Box::new(loaded.config));
        }
        failure
    }

    /// Replaces the member's task if that has been stopped, and passes the target state on.
    pub(super) fn apply(
        &self,
        name: &str,
        member: &mut Member,
        (mode, shares): (Mode, usize),
        obstacle: Option<&Problem>,
    ) {
        let is_paused = match &member.task {
            // A file's connector has no target state in the config topic.
            Some(task) if member.version.is_none() => task.status.desired_state().paused,
            Some(task) if obstacle.is_some() && task.status.desired_state().paused => true,
            _ => member.target == TargetState::Paused,
        };
        if member.task.as_ref().is_none_or(|it| it.stop.is_cancelled()) {
            let task = self.launch(name, member, (mode, shares), is_paused, obstacle);
            self.remove(member.task.replace(task));
        }
        let Some(task) = &member.task else { return };
        match (&task.mode, obstacle) {
            // Its relay may have applied a stored request since the state was read.
            (Mode::Run, _) if member.version.is_none() => {}
            (Mode::Run, _) => task.status.request_pause(is_paused),
            (Mode::Elsewhere | Mode::Reserved, _) if member.target == TargetState::Paused => {
                task.status.set_paused();
            }
            (Mode::Elsewhere, _) => {
                let detail = "another replica of the worker runs the connector";
                task.status
                    .report_standby(Problem::new(Cause::Standby, detail));
            }
            (Mode::Reserved, _) => task.status.set_starting(),
            (Mode::Held, Some(obstacle)) if obstacle.cause == Cause::SourceInUse => {
                task.status
                    .report_standby(Problem::new(Cause::Standby, &obstacle.detail));
            }
            (Mode::Held, Some(obstacle)) => task.status.report_waiting(obstacle.clone()),
            _ => {}
        }
    }

    /// Gives a running connector one of `shares` shares of the memory budget, without stopping it.
    pub(super) fn resize(&self, member: &Member, shares: usize) {
        if let (Ok(config), Some(task)) = (&member.loaded, &member.task)
            && member.is_running()
        {
            let limits = self.config.limits(config, shares);
            task.status
                .assign_limits(limits.max_queue_size, limits.max_queue_bytes);
        }
    }

    pub(super) fn remove(&self, task: Option<Task>) {
        if let Some(task) = task {
            self.monitor.remove(&task.status);
        }
    }

    fn launch(
        &self,
        name: &str,
        member: &Member,
        (mode, shares): (Mode, usize),
        is_paused: bool,
        obstacle: Option<&Problem>,
    ) -> Task {
        let config = member.loaded.as_ref().ok();
        let config = config.map(|config| self.config.fit(config, shares));
        let status = match &config {
            Some(config) => (self.new_status)(config),
            None => self.monitor.connector(ConnectorInfo {
                settings: mask_secrets(&member.submitted),
                slot: member.slot_access().and_then(slot_name).unwrap_or_default(),
                ..ConnectorInfo::named(name)
            }),
        };
        // Another replica moves the position of a connector that is left to it.
        let is_left = matches!(mode, Mode::Elsewhere | Mode::Reserved);
        let previous = member.task.as_ref();
        let previous = previous.filter(|task| !task.is_outdated && !is_left);
        status.set_registration(match (&mode, member.version) {
            (_, None) => Registration::File(member.submitted.clone()),
            (mode, Some(version)) => Registration::Stored {
                version,
                config: mask_secrets(&member.submitted),
                state: describe(mode, &status),
                is_left,
                freshness: Arc::clone(&self.freshness),
                last_confirmed: previous.and_then(|task| task.status.confirmed()),
            },
        });
        let is_watching_slot = needs_slot_watch(&mode, obstacle);
        let shutdown_timeout = config.as_ref().map(|it| it.delivery.shutdown_timeout);
        let task = Task {
            mode,
            status: status.clone(),
            is_outdated: false,
            is_watching_slot,
            stop_timeout: shutdown_timeout.unwrap_or_default() + driver::CLOSING_GRACE,
            is_stop_overdue: false,
            offset: member
                .version
                .and(config.as_ref())
                .and_then(OffsetKey::of)
                .map(|key| (key, None)),
            stop: self.shutdown.child_token(),
            finished: CancellationToken::new(),
        };
        let (stop, finished) = (task.stop.clone(), task.finished.clone().drop_guard());
        let (mode, exits) = (task.mode.clone(), self.exits.clone());
        let host = Arc::clone(&self.host);
        let config = config.or_else(|| member.slot_access().cloned());
        status.request_pause(is_paused);
        tokio::spawn(async move {
            let _finished = finished;
            match (mode, config) {
                (Mode::Run, Some(config)) => {
                    if let Err(exit) = host.run(config, status, stop).await {
                        // Only the first exit is reported.
                        let _ = exits.try_send(exit);
                    }
                }
                (_, Some(config)) if is_watching_slot => {
                    let watch = driver::watch_idle_slot(&config, &status, || host.log_in(&config));
                    status.alive_during(stop.run_until_cancelled(watch)).await;
                }
                _ => status.alive_during(stop.cancelled()).await,
            }
        });
        task
    }
}

/// Returns whether the connector's slot may have no reader that reports on it.
fn needs_slot_watch(mode: &Mode, obstacle: Option<&Problem>) -> bool {
    match mode {
        Mode::Stopped | Mode::Refused(_) => true,
        // An active Kafka Connect worker reads the slot.
        Mode::Held => obstacle.is_some_and(|it| it.cause != Cause::SourceInUse),
        Mode::Run | Mode::Elsewhere | Mode::Reserved => false,
    }
}

fn slot_name(config: &Connector) -> Option<String> {
    driver::select(config).slot().map(ToString::to_string)
}

/// Reports why a registered connector does not run. Returns its state in Kafka Connect's terms,
/// unless its relay determines that.
fn describe(mode: &Mode, status: &ConnectorStatus) -> Option<IdleState> {
    let connector = status.name();
    match mode {
        Mode::Run | Mode::Elsewhere | Mode::Reserved => None,
        Mode::Held => Some(IdleState::Unassigned),
        Mode::Stopped => {
            status.set_paused();
            tracing::warn!(
                connector,
                cause = %status.pause_cause(),
                "Stopped. Its events wait in the database, and a replication slot retains WAL. To start \
                 it, send PUT /connectors/{connector}/resume."
            );
            Some(IdleState::Stopped)
        }
        Mode::Refused(reason) => {
            let cause = Cause::InvalidConfiguration;
            status.report_failed(Problem::new(cause, reason));
            tracing::error!(connector, %cause, "Cannot start the connector: {reason}");
            Some(IdleState::Failed)
        }
    }
}
