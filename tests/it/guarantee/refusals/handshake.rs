//! A connection that breaks during the TLS handshake is no refusal, and is retried.

use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::oracle::Process;
use crate::guarantee::source::{Binlog, PositionStore, Publication, Source, Wal};
use crate::support::proxy::{Fault, Framing, Proxy};

/// More than a server sends before the handshake, and less than its certificate.
const BYTES_BEFORE_RESET: usize = 200;

async fn reset_is_retried(source: Box<dyn Source>, framing: Framing) {
    let mut deployment = Deployment::new(source).await;
    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    let port = deployment.relay.setup.connector["database.port"]
        .as_str()
        .unwrap();
    let proxy = Proxy::with_target(&format!("127.0.0.1:{port}"), framing).await;
    deployment.set("database.hostname", "127.0.0.1");
    deployment.set("database.port", &proxy.port().to_string());

    proxy.set_fault_for_new_connections(Fault::CutMidMessage(BYTES_BEFORE_RESET));
    let process = deployment.try_to_start(&["database_unavailable"]).await;
    assert!(process == Process::KeepsRunning);

    proxy.set_fault_for_new_connections(Fault::None);
    deployment.assert_arrived().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_by_postgres_is_retried() {
    let source = Wal::new(Publication::OfOutboxes).await;
    reset_is_retried(Box::new(source), Framing::Postgres).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_by_mysql_is_retried() {
    let source = Binlog::shared(PositionStore::Table).await;
    reset_is_retried(Box::new(source), Framing::MySql).await;
}
