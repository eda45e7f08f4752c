//! The log of a healthy start has no warning, and announces the first delivery once.

use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::source::{Binlog, ChangeTables, PositionStore, Publication, Source, Wal};
use crate::support::outboxd::Outboxd;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;

const FIRST_DELIVERY: &str = "Delivered the first event since the start, to ";

/// Checks the log of a process that has delivered several events.
async fn assert_calm(outboxd: &Outboxd) {
    outboxd.wait_for_log(FIRST_DELIVERY).await;
    let log = outboxd.log();
    assert_eq!(log.matches(FIRST_DELIVERY).count(), 1, "{log}");

    // The mock's certificate is trusted blindly, which is a real risk.
    let mut warnings = outboxd.warnings_except_timeouts();
    warnings.retain(|line| !line.contains("certificate of SQL Server is not verified"));
    assert_eq!(warnings, [""; 0], "{log}");
}

async fn start_twice(source: impl Source + 'static) {
    let mut deployment = Deployment::delivering(Box::new(source)).await;
    for is_restart in [false, true] {
        if is_restart {
            deployment.restart().await;
        }
        deployment.write(OUTBOX, 2, Rows::Kept).await;
        deployment.wait_for_last_event().await;
        assert_calm(deployment.relay.process()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_starts_calmly() {
    start_twice(Wal::new(Publication::OfOutboxes).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_starts_calmly() {
    start_twice(Binlog::shared(PositionStore::Topic).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_tables_start_calmly() {
    start_twice(ChangeTables::new(PositionStore::Table).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_table_starts_calmly() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let outboxd = polled.instance_setup("single").spawn();
    for claim in ["CLM-1", "CLM-2"] {
        polled.database.insert_event(claim, "{}").await;
        polled.wait_until_processed().await;
    }
    assert_calm(&outboxd).await;
}
