//! A supervisor that restarts outboxd whenever it exits, as Kubernetes does.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::task::JoinHandle;

use super::{Effect, wait_for_effect};
use crate::support::outboxd::{Outboxd, Setup};

/// The interval between process checks, which is also the restart delay.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct Supervisor {
    state: Arc<Mutex<SupervisorState>>,
    task: JoinHandle<()>,
}

struct SupervisorState {
    setup: Setup,
    outboxd: Outboxd,
    /// A `FAILPOINTS` entry for every process.
    permanent_failpoint: Option<String>,
    /// A `FAILPOINTS` entry for the next process only.
    next_failpoint: Option<String>,
    /// The number of exits for each exit status.
    exit_counts: BTreeMap<String, usize>,
    last_status: Option<ExitStatus>,
}

impl SupervisorState {
    fn spawn(&mut self) {
        let failpoints: Vec<String> = self
            .permanent_failpoint
            .iter()
            .cloned()
            .chain(self.next_failpoint.take())
            .collect();
        let environment = &mut self.setup.environment;
        environment.retain(|(name, _)| name != "FAILPOINTS");
        if !failpoints.is_empty() {
            environment.push(("FAILPOINTS".to_owned(), failpoints.join(";")));
        }
        self.outboxd = self.setup.spawn();
        self.outboxd.expect_exit();
    }

    fn restart_if_exited(&mut self) {
        let Some(status) = self.outboxd.exit_status() else {
            return;
        };
        // "exit status: 3", "signal: 9 (SIGKILL)"
        *self.exit_counts.entry(status.to_string()).or_default() += 1;
        self.last_status = Some(status);
        self.spawn();
    }
}

impl Supervisor {
    /// Starts outboxd. `permanent_failpoint` is added to `FAILPOINTS` for every process.
    pub fn start(setup: Setup, permanent_failpoint: Option<String>) -> Self {
        let outboxd = setup.spawn();
        outboxd.expect_exit();
        let mut state = SupervisorState {
            setup,
            outboxd,
            permanent_failpoint,
            next_failpoint: None,
            exit_counts: BTreeMap::new(),
            last_status: None,
        };
        if state.permanent_failpoint.is_some() {
            state.outboxd.kill();
            state.spawn();
        }
        let state = Arc::new(Mutex::new(state));
        let task = tokio::spawn({
            let state = Arc::clone(&state);
            async move {
                loop {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    lock(&state).restart_if_exited();
                }
            }
        });
        Self { state, task }
    }

    pub fn signal(&self, name: &str) {
        let mut state = lock(&self.state);
        // A process that has just exited cannot be signalled, so restart it first.
        state.restart_if_exited();
        state.outboxd.signal(name);
    }

    /// Sends a signal and waits for an exit whose status starts with `expected`.
    pub async fn terminate(&self, signal: &str, expected: &str) -> Effect {
        let before = self.exit_count();
        self.signal(signal);
        wait_for_effect("outboxd did not exit", || self.exit_count() > before).await?;
        match self.last_exit_status().map(|status| status.to_string()) {
            Some(status) if status.starts_with(expected) => Ok(status),
            status => Err(format!("unexpected exit status: {status:?}")),
        }
    }

    /// Makes the next process crash at `failpoint`.
    pub fn set_next_failpoint(&self, failpoint: &str) {
        lock(&self.state).next_failpoint = Some(failpoint.to_owned());
    }

    /// Returns whether the next process has started.
    pub fn has_next_started(&self) -> bool {
        lock(&self.state).next_failpoint.is_none()
    }

    /// Returns the number of exits so far, regardless of status.
    pub fn exit_count(&self) -> usize {
        lock(&self.state).exit_counts.values().sum()
    }

    /// Returns the most recent exit status.
    pub fn last_exit_status(&self) -> Option<ExitStatus> {
        lock(&self.state).last_status
    }

    /// Returns the log of the current process.
    pub fn current_log(&self) -> String {
        lock(&self.state).outboxd.log()
    }

    /// Returns the combined log of all processes.
    pub fn log(&self) -> String {
        lock(&self.state).setup.combined_log()
    }

    /// Stops the current process cleanly. Returns its exit code and the counts of earlier exits.
    pub async fn stop(self) -> (i32, BTreeMap<String, usize>) {
        self.task.abort();
        // Wait for the task to drop its reference to the state.
        let _ = self.task.await;
        let state = Arc::into_inner(self.state).expect("no other reference should remain");
        let SupervisorState {
            mut outboxd,
            exit_counts,
            ..
        } = state.into_inner().expect("mutex poisoned");
        (outboxd.stop().await, exit_counts)
    }
}

fn lock(state: &Mutex<SupervisorState>) -> MutexGuard<'_, SupervisorState> {
    state.lock().expect("mutex poisoned")
}
