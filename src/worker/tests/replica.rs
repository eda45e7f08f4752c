//! A real worker that runs against simulated peers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinHandle;

use super::peers::{Fault, Peers, load_connector, load_worker};
use super::view::{FILE, config};
use crate::model::{Cause, Problem};
use crate::ops::{ChangeOutcome, ConnectorChange, ConnectorInfo, Refusal, Registrar};
use crate::relay::RunFailure;
use crate::worker::{StatusFactory, Worker};

pub(super) struct Replica {
    pub(super) peers: Arc<Peers>,
    pub(super) registrar: Arc<dyn Registrar>,
    pub(super) task: JoinHandle<Result<(), RunFailure>>,
}

impl Replica {
    pub(super) fn start(peers: Arc<Peers>) -> Self {
        let mut settings = load_worker();
        settings.settings.topic = peers.clone();
        let file = load_connector(FILE, &config(FILE, FILE)).unwrap().config;
        let monitor = peers.monitor.clone();
        let new_status: StatusFactory =
            Box::new(move |config| monitor.connector(ConnectorInfo::named(&config.name)));

        let worker = Worker::with_host(
            peers.clone(),
            Arc::new(settings),
            vec![file],
            &peers.monitor,
            new_status,
            peers.shutdown.clone(),
        );
        Self {
            peers,
            registrar: worker.registrar(),
            task: tokio::spawn(worker.run()),
        }
    }

    pub(super) fn set_fault(&self, fault: Option<Fault>) {
        self.peers.log(format_args!("the fault is {fault:?}"));
        *self.peers.fault.lock() = fault;
    }

    /// Sends a request, and has the oracle judge its answer.
    pub(super) fn send(
        &self,
        name: &str,
        change: ConnectorChange,
    ) -> JoinHandle<Result<ChangeOutcome, Refusal>> {
        let peers = Arc::clone(&self.peers);
        let registrar = Arc::clone(&self.registrar);
        let name = name.to_owned();
        peers.log(format_args!("{name} gets a request"));
        peers.oracle.lock().record_request(&name, copy(&change));

        tokio::spawn(async move {
            let answer = registrar.apply(&name, change).await;
            peers.log(format_args!("the answer for {name} is {answer:?}"));
            peers.judge(|oracle| oracle.check_answer(&name, &answer));
            answer
        })
    }

    /// Makes a running connector fail until it is restarted.
    pub(super) fn fail(&self, name: &str) {
        let oracle = &mut *self.peers.oracle.lock();
        if let Some(run) = oracle.runs.get_mut(name) {
            run.status
                .report_failed(Problem::new(Cause::Other, "failed"));
            run.failed_at.get_or_insert(oracle.view.end);
            oracle.interrupted_connectors.insert(name.to_owned());
        }
    }

    /// Shuts the worker down. Its connectors must have ended, and their offsets be stored.
    pub(super) async fn stop(&mut self) {
        self.peers.log("shuts down");
        self.peers.shutdown.cancel();
        let exit = tokio::time::timeout(Duration::from_secs(60), &mut self.task).await;

        let is_writable = *self.peers.fault.lock() != Some(Fault::RefusedWrite);
        self.peers.judge(|oracle| {
            exit???;
            ensure!(oracle.runs.is_empty(), "a connector outlives the worker");
            oracle.forget_deleted_offsets();
            if is_writable && oracle.may_start {
                oracle.check_all_offsets_stored()?;
            }
            Ok(())
        });
    }
}

fn copy(change: &ConnectorChange) -> ConnectorChange {
    match *change {
        ConnectorChange::Create(ref config, target) => {
            ConnectorChange::Create(config.clone(), target)
        }
        ConnectorChange::Replace(ref config) => ConnectorChange::Replace(config.clone()),
        ConnectorChange::Patch(ref patch) => ConnectorChange::Patch(patch.clone()),
        ConnectorChange::Delete => ConnectorChange::Delete,
        ConnectorChange::SetTarget(target) => ConnectorChange::SetTarget(target),
        ConnectorChange::Restart { only_failed } => ConnectorChange::Restart { only_failed },
    }
}
