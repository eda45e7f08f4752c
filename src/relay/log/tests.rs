//! Tests of the WAL loop under the supervisor, with a scripted server.

mod server;

use std::future::pending;
use std::sync::Arc;

use tokio::task::JoinSet;

use super::WalConnector;
use super::findings::samples;
use super::gaps::Gaps;
use crate::config::PostgresSettings;
use crate::model::Lsn;
use crate::relay::delivery::testing::{ManualSink, TestRun, wait_for};
use crate::relay::error::{Failure, RunFailure};
use crate::relay::supervisor::{ProcessMode, RunContext, supervise};
use server::ScriptedServer;

const IDS: [&str; 2] = [
    "00000000-0000-0000-0000-000000000001",
    "00000000-0000-0000-0000-000000000002",
];

struct TestConnector {
    config: PostgresSettings,
    server: ScriptedServer,
    sink: ManualSink,
}

impl TestConnector {
    fn new() -> Self {
        let (mut config, sink) = (samples::config(), ManualSink::default());
        config.common.sink = Arc::new(sink.clone());
        Self {
            config,
            server: ScriptedServer::new(samples::facts()),
            sink,
        }
    }

    /// Commits an event, and returns the end of its transaction.
    fn insert(&self, id: &str) -> Lsn {
        let mut end = Lsn::ZERO;
        let row = [id, "claim", "key", "Created", "{}"];
        self.server.state.send_modify(|it| end = it.insert(&row));
        end
    }

    /// Waits until the slot has reached a position, and returns the slot's position.
    async fn wait_until_confirmed(&self, position: Lsn) -> Lsn {
        wait_for(&self.server.state, |it| it.confirmed() >= position).await;
        self.server.state.borrow().confirmed()
    }

    async fn run(&self, script: impl Future<Output = ()>) -> Result<(), RunFailure> {
        let (config, run) = (&self.config, TestRun::new());
        let context = RunContext {
            config,
            stop: &run.stop,
            status: &run.status,
        };
        let gaps = Gaps::new(config, Arc::new(self.server.clone()), &run.status);
        let connector = WalConnector::new(config, context, gaps, &JoinSet::new, None);
        let relay = Box::pin(supervise(connector, ProcessMode::Alone));
        run.drive(relay, script).await
    }
}

#[tokio::test]
async fn transaction_is_confirmed_only_after_its_event_is_acknowledged() {
    let connector = TestConnector::new();
    let ends = IDS.map(|id| connector.insert(id));
    let script = async {
        connector.sink.wait_for_records(2).await;
        for (index, end) in ends.into_iter().enumerate() {
            connector.sink.acknowledge(index + 1);
            assert_eq!(connector.wait_until_confirmed(end).await, end);
        }
    };
    connector.run(script).await.unwrap();
    assert_eq!(connector.sink.ids(), IDS);
}

#[tokio::test]
async fn event_in_flight_is_not_resent_after_a_lost_connection() {
    let connector = TestConnector::new();
    connector.insert(IDS[0]);
    let script = async {
        connector.sink.wait_for_records(1).await;
        connector.server.state.send_modify(|it| it.stream = None);
        let end = connector.insert(IDS[1]);
        connector.sink.wait_for_records(2).await;
        connector.sink.acknowledge(usize::MAX);
        connector.wait_until_confirmed(end).await;
    };
    connector.run(script).await.unwrap();
    assert_eq!(connector.server.state.borrow().streams_started, 2);
    assert_eq!(connector.sink.ids(), IDS);
}

#[tokio::test]
async fn publication_without_inserts_prevents_streaming() {
    let connector = TestConnector::new();
    connector.server.state.send_modify(|state| {
        state.facts.stream.publication.as_mut().unwrap().inserts = false;
    });
    let result = connector.run(pending()).await;
    assert!(matches!(
        result,
        Err(RunFailure::Preflight(Failure::Unfit(_)))
    ));
    assert_eq!(connector.server.state.borrow().streams_started, 0);
}
