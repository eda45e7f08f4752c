//! A snapshot that one release has begun is finished by the other, with each place for its state.

use super::Release;
use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::relay::Verdict;
use crate::guarantee::source::{Binlog, PositionStore, Publication, Source, Wal};
use crate::support::role::Role;
use crate::support::services::DedicatedKafka;

/// The aggregate type whose topic is missing at first, so that a snapshot cannot end.
const INVOICE: &str = "invoice";

async fn install(source: Box<dyn Source>, kafka: &DedicatedKafka, release: Release) -> Deployment {
    let program = release.program();
    let mut deployment = Deployment::with_broker(source, &kafka.address()).await;
    deployment.relay.setup.program = program;
    deployment.allow_duplicates();
    deployment.set("producer.override.topic.metadata.propagation.max.ms", "300");
    deployment.set("outboxd.shutdown.timeout.ms", "500");

    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 3, Rows::Kept).await;
    deployment
}

/// Stops a snapshot that waits for its topic. Only the position that it holds has the deleted rows.
async fn interrupt(deployment: &mut Deployment) {
    let causes = ["destination_unavailable"];
    deployment.assert_waiting(&causes).await;

    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.stop().await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
}

async fn finish(mut deployment: Deployment, release: Release) {
    deployment.create_topic(INVOICE).await;
    deployment.relay.setup.program = release.program();
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_arrived().await;

    let is_quiet = |verdict: &Verdict| verdict.is_quiet().then_some(());
    deployment.relay.wait_until("nothing pages", is_quiet).await;

    // The current release takes the snapshot for finished, whichever release has finished it.
    deployment.stop().await;
    let copies = deployment.count_copies(1);
    deployment.relay.setup.program = Release::Current.program();
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
    assert_eq!(deployment.count_copies(1), copies);
}

async fn hand_over(source: Box<dyn Source>, from: Release, to: Release) {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let mut deployment = install(source, &kafka, from).await;
    deployment.write_with_type(OUTBOX, INVOICE).await;
    deployment.write(OUTBOX, 3, Rows::Kept).await;

    deployment.relay.spawn();
    interrupt(&mut deployment).await;
    finish(deployment, to).await;
}

async fn upgrade_finishes_the_snapshot(source: Box<dyn Source>) {
    hand_over(source, Release::Previous, Release::Current).await;
}

async fn older_standby_finishes_the_snapshot(source: Box<dyn Source>) {
    hand_over(source, Release::Current, Release::Previous).await;
}

macro_rules! with_each_store {
    ($($scenario:ident,)*) => {$(
        mod $scenario {
            use super::*;

            with_each_store!(@test $scenario, wal_owner, wal(Role::Owner));
            with_each_store!(@test $scenario, wal_topic, wal(Role::WithTopic));
            with_each_store!(@test $scenario, wal_publication, wal(Role::WithEmptyPublication));
            with_each_store!(@test $scenario, binlog_table, Binlog::shared(PositionStore::Table));
            with_each_store!(@test $scenario, binlog_topic, Binlog::shared(PositionStore::Topic));
        }
    )*};
    (@test $scenario:ident, $name:ident, $source:expr) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            Box::pin(super::$scenario(Box::new($source.await))).await;
        }
    };
}

async fn wal(role: Role) -> Wal {
    Wal::with_role(Publication::OfOutboxes, role).await
}

with_each_store! {
    upgrade_finishes_the_snapshot,
    older_standby_finishes_the_snapshot,
}
