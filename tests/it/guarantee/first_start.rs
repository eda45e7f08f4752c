//! Scenarios of a first start that does not succeed at once.
//!
//! A connector may refuse to start, and then owes only the rows that exist when it does start. One that
//! keeps running must hold a position, so it also owes the events whose rows are deleted meanwhile. It
//! may send a row twice, from the snapshot and from the log.

use super::deployment::{Deployment, OUTBOX, Rows};
use super::form::Form;
use super::oracle::Process;
use super::source::Source;
use crate::support::services::DedicatedKafka;

/// The causes of a connector that finds no outbox.
const NO_OUTBOX: &[&str] = &["table_awaited", "table_missing"];

pub async fn table_comes_later(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.allow_duplicates();
    if deployment.source.form() == Form::Routed {
        return migrate_after_the_start(deployment).await;
    }

    // outboxd publishes deletes only once the table exists, so a gap covers the time before.
    deployment.try_to_start(NO_OUTBOX).await;
    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    deployment.assert_delivered_or_in_gap().await;
}

pub async fn table_comes_later_without_snapshot(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.set("snapshot.mode", "no_data");

    migrate_after_the_start(deployment).await;
}

async fn migrate_after_the_start(mut deployment: Deployment) {
    let process = deployment.try_to_start(NO_OUTBOX).await;

    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    if process == Process::RefusedToStart {
        deployment.restart().await;
    }

    deployment.wait_for_last_event().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}

pub async fn wrong_name_is_corrected(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.allow_duplicates();
    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 5, Rows::Kept).await;

    let unqualified = OUTBOX.to_owned();
    let misspelt = deployment.source.qualify("outbx");
    for name in [unqualified, misspelt] {
        deployment.set("table.include.list", &name);
        let process = deployment.try_to_start(NO_OUTBOX).await;

        deployment.write(OUTBOX, 2, Rows::Kept).await;
        if process == Process::KeepsRunning {
            deployment.write(OUTBOX, 1, Rows::Deleted).await;
        }
        deployment.stop().await;
    }

    deployment.list(&[OUTBOX]);
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}

pub async fn missing_privilege_is_granted(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.allow_duplicates();
    deployment.create_outbox(OUTBOX).await;
    deployment.source.revoke_privilege(OUTBOX).await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;

    // MySQL hides a table from an account that has no privilege on it.
    let causes = [NO_OUTBOX, &["table_unusable", "requirement_unmet"]].concat();
    let process = deployment.try_to_start(&causes).await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;

    if process == Process::KeepsRunning {
        deployment.write(OUTBOX, 1, Rows::Deleted).await;
        deployment.enable(OUTBOX).await;
    } else {
        deployment.enable(OUTBOX).await;
        deployment.restart().await;
    }

    deployment.wait_for_last_event().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}

pub async fn snapshot_is_interrupted(source: Box<dyn Source>) {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let mut deployment = Deployment::with_broker(source, &kafka.address()).await;
    deployment.allow_duplicates();
    deployment.set("producer.override.topic.metadata.propagation.max.ms", "300");
    deployment.set("outboxd.shutdown.timeout.ms", "500");

    // The snapshot cannot end while the topic of one row is missing.
    deployment.create_outbox(OUTBOX).await;
    deployment.write(OUTBOX, 3, Rows::Kept).await;
    deployment.write_with_type(OUTBOX, "invoice").await;
    deployment.write(OUTBOX, 3, Rows::Kept).await;
    deployment.try_to_start(&["destination_unavailable"]).await;

    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.stop().await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;

    deployment.create_topic("invoice").await;
    deployment.start().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}

pub async fn rows_of_an_interrupted_snapshot_are_deleted(source: Box<dyn Source>) {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let mut deployment = Deployment::with_broker(source, &kafka.address()).await;
    deployment.allow_duplicates();
    deployment.set("producer.override.topic.metadata.propagation.max.ms", "300");
    deployment.set("outboxd.shutdown.timeout.ms", "500");

    deployment.create_outbox(OUTBOX).await;
    deployment.write_with_type(OUTBOX, "invoice").await;
    deployment.try_to_start(&["destination_unavailable"]).await;
    deployment.stop().await;

    // An updated row is not gone.
    deployment.update_rows(&[1], "payload = payload").await;
    deployment.try_to_start(&["destination_unavailable"]).await;
    deployment.stop().await;
    let gaps = deployment
        .relay
        .setup
        .run_subcommand(&["gaps", "list"], &[]);
    assert!(gaps.stdout.contains("No gap is open"), "{gaps}");

    // New rows do not make up for it.
    deployment.delete_rows(&[1]).await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;
    deployment.start().await;
    let gaps = deployment.assert_gap_is_open().await;
    assert!(
        gaps[0].description.contains("interrupted snapshot"),
        "{gaps:?}"
    );
}
