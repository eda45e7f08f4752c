//! Checks that a standby can reach its brokers, before a rollout relies on it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{interval, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::broker_watch::{INTERVAL, PROBE_TIMEOUT};
use super::connection::SinkConnection;
use crate::model::{Cause, ErrorChain, Problem, scale_interval};
use crate::ops::ConnectorStatus;
use crate::sink::{SinkDriver, SinkProducer};

/// The interval at which the client is polled during a probe.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The probes before a client is replaced. Connecting can take longer than one probe, and a client
/// can lose its brokers permanently (see `replacement`).
const PROBES_PER_CLIENT: usize = 8;

/// Probes the brokers until they have responded once, or until the returned guard is dropped. The
/// probe runs in its own task, so that it never delays a takeover.
pub(crate) fn start(options: &Arc<dyn SinkDriver>, status: &ConnectorStatus) -> DropGuard {
    let detail = "the brokers have not responded yet";
    status.set_standby_problem(Some(Problem::new(Cause::BrokerUnavailable, detail)));

    let options = options.clone();
    let status = status.clone();
    let cancellation = CancellationToken::new();
    let guard = cancellation.clone().drop_guard();
    tokio::spawn(async move {
        let mut sink = None;
        let check = probe_until_reachable(&options, &status, &mut sink);
        cancellation.run_until_cancelled(check).await;
        if let Some(sink) = sink {
            sink.close().await;
        }
    });
    guard
}

/// Reports each probe's result until one succeeds. The sink is left in `slot` for the caller to
/// close.
async fn probe_until_reachable(
    options: &Arc<dyn SinkDriver>,
    status: &ConnectorStatus,
    slot: &mut Option<Box<dyn SinkProducer>>,
) {
    loop {
        match SinkConnection::open(options).await {
            Ok(connection) => {
                let sink = slot.insert(connection.producer);
                for _ in 0..PROBES_PER_CLIENT {
                    let Err(reason) = probe(&mut **sink).await else {
                        return status.set_standby_problem(None);
                    };
                    status.set_standby_problem(Some(reason));
                    sleep(scale_interval(INTERVAL)).await;
                }
            }
            Err(error) => {
                status.set_standby_problem(Some(Problem::new(
                    error.cause(),
                    ErrorChain(&error).to_string(),
                )));
                sleep(scale_interval(INTERVAL)).await;
            }
        }
        if let Some(sink) = slot.take() {
            sink.close().await;
        }
    }
}

async fn probe(sink: &mut dyn SinkProducer) -> Result<(), Problem> {
    let Some(probe) = sink.probe() else {
        return Ok(());
    };
    let mut request = probe.check_reachable(PROBE_TIMEOUT);
    let mut polls = interval(POLL_INTERVAL);
    loop {
        tokio::select! {
            biased;
            result = &mut request => return result,
            _ = polls.tick() => sink.poll(),
        }
    }
}
