//! A connector's instance, with the orchestrator that restarts it whenever it has ended.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::broker::BrokerAccess;
use super::database::Launch;
use super::options::SHUTDOWN_TIMEOUT;
use super::process::Process;
use super::scenario::Scenario;
use super::world::millis;
use crate::config::PostgresSettings;
use crate::model::{ErrorChain, Problem};
use crate::ops::{ConnectorInfo, ConnectorStatus, Monitor};
use crate::relay::{RunContext, Stop};

/// One process of outboxd, and the means by which an operator sees and controls it.
pub(super) struct Instance {
    pub(super) process: Arc<Process>,
    pub(super) status: ConnectorStatus,
    /// The equivalent of SIGTERM.
    pub(super) termination: CancellationToken,
    pub(super) config: PostgresSettings,
}

impl Instance {
    pub(super) fn new(scenario: &Scenario, name: &str) -> Self {
        let process = Process::new(name, &scenario.world);
        let mut config = scenario.config.borrow().clone();
        config.sink = Arc::new(BrokerAccess {
            broker: Arc::clone(&scenario.broker),
            process: Arc::clone(&process),
        });
        Self {
            status: Monitor::new("simulated").connector(ConnectorInfo::named(&config.name)),
            termination: CancellationToken::new(),
            process,
            config,
        }
    }

    /// Runs the process. Returns `None` if it crashes.
    pub(super) async fn run<T>(&self, main: impl AsyncFnOnce(Launch<'_>) -> T) -> Option<T> {
        let launch = Launch {
            process: &self.process,
            config: &self.config,
            context: RunContext {
                config: &self.config,
                stop: &Stop::new(self.termination.clone(), SHUTDOWN_TIMEOUT),
                status: &self.status,
            },
        };
        let span = tracing::info_span!("process", name = %self.process);
        self.process.run(main(launch).instrument(span)).await
    }
}

#[derive(Default)]
pub(super) struct Replica {
    instance: RefCell<Option<Rc<Instance>>>,
    /// Whether it is to stay down once its process has ended.
    pub(super) is_retired: Cell<bool>,
    /// Whether it has a process, or is about to start one.
    pub(super) is_scheduled: Cell<bool>,
    /// The error with which its last process has exited.
    exit_error: RefCell<Option<String>>,
}

impl Replica {
    pub(super) fn instance(&self) -> Option<Rc<Instance>> {
        self.instance.borrow().clone()
    }

    /// Returns the result of the readiness probe, or `None` while no process is running.
    pub(super) fn readiness(&self) -> Option<Result<(), Problem>> {
        Some(self.instance()?.status.readiness())
    }

    /// Returns the message with which the connector has failed or exited.
    pub(super) fn failure(&self) -> Option<String> {
        match self
            .instance()
            .filter(|instance| instance.status.has_failed())
        {
            Some(instance) => Some(instance.status.readiness().err()?.detail),
            None => self.exit_error.borrow().clone(),
        }
    }

    /// Runs one process after another, until the replica is retired.
    pub(super) async fn run(&self, scenario: &Scenario, name: &str) {
        while !self.is_retired.get() {
            let instance = Rc::new(Instance::new(scenario, name));
            self.instance.replace(Some(Rc::clone(&instance)));
            scenario.world.record(name, "starts");
            let result = instance.run(async |launch| scenario.database.run(launch).await);
            let result = result.await;
            self.instance.take();
            self.exit_error.take();
            match result {
                None => {}
                Some(Ok(())) => scenario.world.record(name, "has stopped"),
                Some(Err(error)) => {
                    let error = ErrorChain(&error).to_string();
                    scenario.world.record(name, format_args!("exits: {error}"));
                    self.exit_error.replace(Some(error));
                    sleep(millis(1000..=2000)).await;
                }
            }
            if !self.is_retired.get() {
                sleep(millis(1..=1000)).await;
            }
        }
        self.is_scheduled.set(false);
    }
}
