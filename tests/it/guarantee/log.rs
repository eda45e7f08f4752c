//! Scenarios in which the log is not read for a while, or does not yield some events.

use super::deployment::{Deployment, OUTBOX, Rows};
use super::source::{Loss, Source};
use crate::support::proxy::Fault;
use crate::support::services::DedicatedKafka;

pub async fn broker_is_away(source: Box<dyn Source>) {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let mut deployment = Deployment::with_broker(source, &kafka.address()).await;
    deployment.relay.setup.use_kafka_proxy(&proxy);
    // The queue fills, so that the connector stops reading.
    deployment.set("max.queue.size", "4");
    deployment.set("max.batch.size", "2");
    deployment.set("outboxd.ready.max.unacknowledged.ms", "1000");
    // The outage can swallow an acknowledgement.
    deployment.allow_duplicates();
    deployment.begin_delivery().await;

    proxy.set_fault(Fault::Cut);
    deployment.write(OUTBOX, 5, Rows::Deleted).await;
    deployment.assert_waiting(&["broker_unavailable"]).await;
    deployment.write(OUTBOX, 5, Rows::Kept).await;

    proxy.set_fault(Fault::None);
    deployment.assert_delivered().await;
}

pub async fn purged_events_are_repaired(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    // A connector that replaces its slot by itself would repair the gap with a snapshot.
    deployment.set("snapshot.mode", "no_data");
    if deployment.source.resumes_with_rows() {
        deployment.allow_duplicates();
        lose_events(&mut deployment, 5, Rows::Kept, Loss::Purged).await;
        return deployment.assert_delivered_without_page().await;
    }

    lose_events(&mut deployment, 5, Rows::Kept, Loss::Purged).await;
    deployment.assert_gap_is_open().await;

    deployment.restart().await;
    deployment.assert_gap_is_open().await;

    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

/// Not even a new snapshot or an audit that finds nothing missing ends the gap.
pub async fn purged_events_have_no_rows(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    deployment.set("snapshot.mode", "when_needed");
    deployment.allow_duplicates();
    lose_events(&mut deployment, 5, Rows::Deleted, Loss::Purged).await;

    deployment.repair_gaps().await;
    deployment.restart().await;
    deployment.assert_gap_is_open().await;

    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

/// One command passes all transactions of the stretch.
pub async fn stretch_is_unreadable(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    lose_events(&mut deployment, 50, Rows::Kept, Loss::Unreadable).await;

    // On PostgreSQL, the change of the publication that caused the incident has a gap of its own.
    let mut gaps = deployment.assert_gap_is_open().await;
    gaps.retain(|gap| !gap.description.contains("(publication "));
    assert_eq!(gaps.len(), 1, "{gaps:?}");

    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

pub async fn inserts_bypass_the_log(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    lose_events(&mut deployment, 2, Rows::Kept, Loss::Bypassed).await;
    deployment.assert_gap_is_open().await;

    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

/// Loses events while the connector is stopped, and does what is needed to deliver newer ones.
async fn lose_events(deployment: &mut Deployment, count: usize, rows: Rows, loss: Loss) {
    deployment.stop().await;
    deployment.write_and_lose(OUTBOX, count, rows, loss).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    deployment.start_with_printed_fix().await;
    deployment.write(OUTBOX, 1, rows).await;
}

pub async fn database_is_restored(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    // The connector may resume from the oldest change.
    deployment.allow_duplicates();
    deployment.source.back_up(OUTBOX).await;
    let after_backup = deployment.write(OUTBOX, 2, Rows::Kept).await;
    deployment.wait_for_last_event().await;
    deployment.stop().await;

    // The new log grows beyond the stored position before the connector looks at it.
    deployment.restore(OUTBOX, &after_backup).await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.write(OUTBOX, 20, Rows::Kept).await;

    deployment.start_with_printed_fix().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_gap_is_open().await;

    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}
