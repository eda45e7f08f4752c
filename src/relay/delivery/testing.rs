//! A sink and a runner for testing the loops without servers.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::model::{Record, Sequence};
use crate::ops::{ConnectorInfo, ConnectorStatus, Monitor};
use crate::relay::error::RunFailure;
use crate::relay::stop::Stop;
use crate::sink::{
    Capabilities, DeliveryReport, Endpoint, Reports, SinkDriver, SinkError, SinkProducer,
};

/// The time after which a test that has not finished fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// What a [`ManualSink`] has received.
#[derive(Debug, Default)]
struct Received {
    /// The `id` header of each record.
    ids: Vec<String>,
    /// The number of records, from the first, that the brokers acknowledge.
    acknowledged: usize,
}

/// A sink that acknowledges only the records that the test allows. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(in crate::relay) struct ManualSink(watch::Sender<Received>);

impl ManualSink {
    /// Acknowledges the first `count` records, including those that have not been sent yet.
    pub(in crate::relay) fn acknowledge(&self, count: usize) {
        self.0.send_modify(|received| received.acknowledged = count);
    }

    pub(in crate::relay) fn ids(&self) -> Vec<String> {
        self.0.borrow().ids.clone()
    }

    pub(in crate::relay) async fn wait_for_records(&self, count: usize) {
        wait_for(&self.0, |received| received.ids.len() >= count).await;
    }
}

impl SinkDriver for ManualSink {
    fn capabilities(&self) -> &'static Capabilities {
        const CAPABILITIES: Capabilities = Capabilities::basic("the test's sink");
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::default()
    }

    fn signature(&self) -> String {
        "manual".to_owned()
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        Ok(Box::new(ManualProducer {
            sink: self.clone(),
            reports,
            in_flight: Vec::new(),
            gathered: None,
        }))
    }
}

struct ManualProducer {
    sink: ManualSink,
    reports: Arc<Reports>,
    /// The unacknowledged records, with their indexes in the sink.
    in_flight: Vec<(usize, Sequence)>,
    /// The records that are being gathered, with their `id` headers.
    gathered: Option<Vec<(Sequence, String)>>,
}

impl ManualProducer {
    fn send(&mut self, sequence: Sequence, id: String) {
        self.sink.0.send_modify(|received| {
            self.in_flight.push((received.ids.len(), sequence));
            received.ids.push(id);
        });
    }
}

impl SinkProducer for ManualProducer {
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError> {
        let id = record.headers.iter().find(|header| header.name == "id");
        let id = String::from_utf8_lossy(id.and_then(|header| header.value).unwrap());
        match &mut self.gathered {
            Some(gathered) => gathered.push((sequence, id.into_owned())),
            None => self.send(sequence, id.into_owned()),
        }
        Ok(())
    }

    fn gather(&mut self) {
        self.gathered.get_or_insert_default();
    }

    fn send_gathered(&mut self) {
        for (sequence, id) in self.gathered.take().unwrap_or_default() {
            self.send(sequence, id);
        }
    }

    fn poll(&mut self) {
        let acknowledged = self.sink.0.borrow().acknowledged;
        for (_, sequence) in self.in_flight.extract_if(.., |it| it.0 < acknowledged) {
            self.reports.put(DeliveryReport::delivered(sequence));
        }
    }
}

/// Waits until a simulated peer's state meets a condition.
pub(in crate::relay) async fn wait_for<T>(
    state: &watch::Sender<T>,
    condition: impl FnMut(&T) -> bool,
) {
    state
        .subscribe()
        .wait_for(condition)
        .await
        .map(drop)
        .unwrap();
}

/// The stop signal and the status of one run of a connector.
pub(in crate::relay) struct TestRun {
    token: CancellationToken,
    pub(in crate::relay) stop: Stop,
    pub(in crate::relay) status: ConnectorStatus,
}

impl TestRun {
    pub(in crate::relay) fn new() -> Self {
        Self::with_shutdown_timeout(TEST_TIMEOUT)
    }

    pub(in crate::relay) fn with_shutdown_timeout(shutdown_timeout: Duration) -> Self {
        let token = CancellationToken::new();
        Self {
            stop: Stop::new(token.clone(), shutdown_timeout),
            token,
            status: Monitor::new("test").connector(ConnectorInfo::named("test")),
        }
    }

    /// Runs a supervised relay until it fails, or until it has stopped after the end of `script`.
    pub(in crate::relay) async fn drive<R>(
        &self,
        relay: impl Future<Output = Result<R, RunFailure>>,
        script: impl Future<Output = ()>,
    ) -> Result<(), RunFailure> {
        let script = async {
            script.await;
            self.token.cancel();
            std::future::pending().await
        };
        let run = async {
            tokio::select! {
                biased;
                result = relay => result.map(drop),
                never = script => never,
            }
        };
        timeout(TEST_TIMEOUT, run).await.expect("the test finishes")
    }
}
