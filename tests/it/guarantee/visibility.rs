//! Scenarios in which an outbox becomes visible to the connector, although its file stays the same.

use super::deployment::{Deployment, OUTBOX, Rows};
use super::source::PositionStore::{Table, Topic};
use super::source::{Binlog, ChangeTables, Publication, Source, Wal};
use crate::support::mysql::Server;

const SECOND: &str = "outbox_2";

cells! {
    super::table_is_renamed_to_match {
        wal: runs Wal::new(Publication::ForAllTables),
        binlog: runs Binlog::for_later_tables(Table),
        change_tables: runs ChangeTables::new(Table),
    }
    super::new_table_opens_no_gap {
        wal: runs Wal::new(Publication::ForAllTables),
        binlog: runs Binlog::for_later_tables(Topic),
        change_tables: cannot "A table always exists before it is captured, so its rows are audited.",
    }
}

/// Returns a deployment whose pattern matches both outboxes.
async fn with_pattern(source: Box<dyn Source>) -> Deployment {
    let mut deployment = Deployment::new(source).await;
    deployment.list(&["outbox(_2)?"]);
    deployment
}

/// Lets the position pass all events so far.
async fn pass_events(deployment: &mut Deployment) {
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;
}

/// Repairs the gap, which must open although [`SECOND`] has no new event. Its next one must arrive.
async fn assert_gap_covers_earlier_events(mut deployment: Deployment) {
    pass_events(&mut deployment).await;
    deployment.assert_gap_is_open().await;
    deployment.repair_gaps().await;
    deployment.close_remaining_gaps();

    deployment.write(SECOND, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}

async fn table_is_renamed_to_match(source: Box<dyn Source>) {
    let mut deployment = with_pattern(source).await;
    deployment.begin_delivery().await;
    deployment.create_outbox("staging").await;
    deployment.write("staging", 2, Rows::Kept).await;
    pass_events(&mut deployment).await;

    deployment.source.rename_table("staging", SECOND).await;
    assert_gap_covers_earlier_events(deployment).await;
}

async fn new_table_opens_no_gap(source: Box<dyn Source>) {
    let mut deployment = with_pattern(source).await;
    deployment.begin_delivery().await;
    deployment.stop().await;

    deployment.create_outbox(SECOND).await;
    deployment.write(SECOND, 1, Rows::Kept).await;
    deployment.write(SECOND, 1, Rows::Deleted).await;

    deployment.start().await;
    pass_events(&mut deployment).await;
    deployment.assert_delivered().await;
}

// PostgreSQL shows every table to every role. The other databases each hide them in their own way.

#[tokio::test(flavor = "multi_thread")]
async fn first_mysql_outbox_is_sent_after_a_grant_and_a_restart() {
    let mut deployment = with_pattern(Box::new(Binlog::shared(Topic).await)).await;
    deployment.source.create_table(OUTBOX).await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;
    deployment.try_to_start(&["table_awaited"]).await;
    deployment.stop().await;

    deployment.enable(OUTBOX).await;
    deployment.start().await;
    deployment.assert_delivered().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quiet_mysql_outbox_opens_a_gap_after_a_grant() {
    let mut deployment = with_pattern(Box::new(Binlog::shared(Table).await)).await;
    deployment.source.create_table(SECOND).await;
    deployment.write(SECOND, 2, Rows::Kept).await;
    deployment.begin_delivery().await;

    deployment.enable(SECOND).await;
    assert_gap_covers_earlier_events(deployment).await;
}

/// The binlog then names the columns, so new events arrive without a grant.
#[tokio::test(flavor = "multi_thread")]
async fn invisible_mysql_outbox_with_full_metadata_is_audited() {
    let server = Server::dedicated()
        .option("--binlog-row-metadata=FULL")
        .start();
    let mut deployment = with_pattern(Box::new(Binlog::on(&server, Table).await)).await;
    deployment.source.create_table(SECOND).await;
    deployment.write(SECOND, 2, Rows::Kept).await;
    deployment.begin_delivery().await;

    deployment.write(SECOND, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;

    let relay = &deployment.relay;
    relay
        .wait_until("the older rows are reported", |verdict| {
            verdict.has_cause(&["gap_unverified"]).then_some(())
        })
        .await;
}

/// Passes events of a table that the role cannot see. Without a list, only its columns make it an outbox.
async fn with_passed_mysql_events(table: &str) -> Deployment {
    let mut deployment = Deployment::new(Box::new(Binlog::shared(Topic).await)).await;
    deployment
        .relay
        .setup
        .connector
        .remove("table.include.list");
    deployment.set("snapshot.mode", "no_data");
    deployment.source.create_table(table).await;
    deployment.begin_delivery().await;

    deployment.write(table, 1, Rows::Deleted).await;
    pass_events(&mut deployment).await;
    deployment
}

#[tokio::test(flavor = "multi_thread")]
async fn passed_mysql_events_open_a_gap_without_a_list_or_a_snapshot() {
    let mut deployment = with_passed_mysql_events(SECOND).await;
    deployment.write(SECOND, 1, Rows::Kept).await;
    pass_events(&mut deployment).await;

    deployment.enable(SECOND).await;
    assert_gap_covers_earlier_events(deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passed_mysql_events_open_a_gap_after_a_rename() {
    let deployment = with_passed_mysql_events("former").await;

    deployment.source.rename_table("former", SECOND).await;
    deployment.enable(SECOND).await;
    assert_gap_covers_earlier_events(deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passed_mysql_events_open_a_gap_after_a_recreation() {
    let mut deployment = with_passed_mysql_events(SECOND).await;

    deployment.drop_table(SECOND).await;
    deployment.create_outbox(SECOND).await;
    assert_gap_covers_earlier_events(deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passed_sql_server_events_open_a_gap_without_a_snapshot() {
    let mut deployment = with_pattern(Box::new(ChangeTables::new(Topic).await)).await;
    deployment.set("snapshot.mode", "no_data");
    deployment.create_outbox(SECOND).await;
    let privilege = format!("VIEW DEFINITION ON dbo.{SECOND} TO relay");
    deployment
        .source
        .execute(&format!("DENY {privilege}"))
        .await;
    deployment.begin_delivery().await;

    deployment.write(SECOND, 1, Rows::Kept).await;
    deployment.write(SECOND, 1, Rows::Deleted).await;
    pass_events(&mut deployment).await;

    deployment
        .source
        .execute(&format!("GRANT {privilege}"))
        .await;
    assert_gap_covers_earlier_events(deployment).await;
}
