//! Scenarios in which the outboxes of a working connector change.
//!
//! An outbox that the stored position does not cover has its rows sent, or gets a gap. The scenarios
//! accept either, and repair any gap with the command that it prints.

use super::deployment::{Deployment, OUTBOX, Rows};
use super::form::Form;
use super::source::Source;

const SECOND: &str = "invoices";

/// The table has rows before the log contains its changes.
pub async fn outbox_is_added_to_the_log(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    deployment.source.create_table(SECOND).await;
    deployment.write(SECOND, 5, Rows::Kept).await;
    deployment.enable(SECOND).await;

    list_second_outbox(deployment).await;
}

/// The log contains the table's changes, and the connector has read past them.
pub async fn logged_outbox_is_added(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    deployment.create_outbox(SECOND).await;
    deployment.write(SECOND, 5, Rows::Kept).await;

    list_second_outbox(deployment).await;
}

pub async fn outbox_is_left_out_and_listed_again(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    // This leaves out only the rows from before an outbox was first listed.
    deployment.set("snapshot.mode", "no_data");
    deployment.list(&[OUTBOX, SECOND]);
    deployment.create_outbox(SECOND).await;
    deployment.begin_delivery().await;
    deployment.write(SECOND, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;

    deployment.list(&[OUTBOX]);
    deployment.restart().await;
    deployment.write(SECOND, 3, Rows::Kept).await;
    deployment.write(SECOND, 1, Rows::Deleted).await;

    list_second_outbox(deployment).await;
}

/// Lets the position pass the earlier events of [`SECOND`], and then lists that table.
async fn list_second_outbox(mut deployment: Deployment) {
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;

    deployment.list(&[OUTBOX, SECOND]);
    deployment.restart().await;
    deployment.write(SECOND, 1, Rows::Kept).await;

    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

pub async fn outbox_is_renamed(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    deployment.source.rename_table(OUTBOX, "events").await;
    deployment.write("events", 5, Rows::Kept).await;
    deployment.write("events", 1, Rows::Deleted).await;
    deployment.assert_not_falsely_green().await;

    deployment.stop().await;
    deployment.list(&["events"]);
    deployment.enable("events").await;
    deployment.start().await;
    deployment.write("events", 1, Rows::Kept).await;

    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

/// The old table has undelivered events, and the new one has rows before the connector may read it.
pub async fn outbox_is_recreated(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    deployment.stop().await;

    deployment.write(OUTBOX, 2, Rows::Kept).await;
    deployment.drop_table(OUTBOX).await;
    deployment.source.create_table(OUTBOX).await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;
    deployment.enable(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    deployment.start_with_printed_fix().await;
    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();
    deployment.assert_delivered().await;
}

pub async fn column_is_renamed(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    deployment.rename_payload_column(OUTBOX, "body").await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    if deployment.source.form() == Form::Envelope {
        // The field has the new name, as with Debezium.
        return deployment.assert_delivered().await;
    }

    deployment
        .assert_waiting(&["table_unusable", "binlog_stopped"])
        .await;

    deployment.set("transforms.outbox.table.field.event.payload", "body");
    deployment.restart().await;
    deployment.assert_delivered().await;
}

pub async fn column_gets_a_default(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment
        .source
        .set_default(OUTBOX, "aggregateid", "none")
        .await;
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.wait_for_last_event().await;

    deployment.restart().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}
