//! The statements that only some deployments need, or that protect data only in some.

use super::site::Site;
use crate::guarantee::polled::deployment::{Columns, OUTBOX};
use crate::guarantee::polled::source::{MySql, Postgres};
use crate::guarantee::source::{Binlog, PositionStore, Publication, Wal};
use crate::support::mysql::Server;
use crate::support::role::Role;
use crate::support::statement_filter::REFUSAL;

async fn start_without(site: &mut Site, fragment: &'static str) {
    site.filter
        .refuse(move |statement| statement.contains(fragment));
    site.start().await;
    assert!(site.filter.refused_count() > 0);
}

async fn assert_needs(mut site: Site, fragment: &'static str) {
    start_without(&mut site, fragment).await;
    assert!(site.has_stopped());
    assert!(site.relay().process().log().contains(REFUSAL));
}

#[tokio::test(flavor = "multi_thread")]
async fn state_in_a_topic_is_read_without_the_idle_slots() {
    let source = Wal::with_role(Publication::OfOutboxes, Role::WithTopic).await;
    let mut site = Site::of_log(source).await;

    start_without(&mut site, "WHERE NOT active AND plugin").await;
    assert!(!site.has_stopped());
    site.assert_arrived().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn local_times_need_the_zone_and_row_security_the_role() {
    for (change, fragment) in [
        ("ALTER created_at TYPE timestamp", "'log_timezone'"),
        ("ENABLE ROW LEVEL SECURITY", "AS is_flag"),
    ] {
        let site = Site::of_tables(Postgres::new().await, Columns::Mapped, &[]).await;
        site.execute(&format!("ALTER TABLE {OUTBOX} {change}"))
            .await;
        assert_needs(site, fragment).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sent_local_time_needs_the_offsets_of_its_zone() {
    let options = [
        ("outboxd.message.header.at", "created_at"),
        ("outboxd.poll.time.zone", "Asia/Tokyo"),
    ];
    let site = Site::of_tables(Postgres::new().await, Columns::Mapped, &options).await;
    site.execute(&format!(
        "ALTER TABLE {OUTBOX} ALTER created_at TYPE timestamp"
    ))
    .await;
    assert_needs(site, "AS local_time").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamp_in_the_primary_key_needs_the_zone() {
    let site = Site::of_tables(MySql::new().await, Columns::Mapped, &[]).await;
    let sql = format!(
        "ALTER TABLE {OUTBOX} ADD period timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP,
         DROP PRIMARY KEY, ADD PRIMARY KEY (id, period)"
    );
    site.execute(&sql).await;
    assert_needs(site, "@@system_time_zone").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_without_replicated_changes_needs_the_replica_status() {
    let server = Server::dedicated()
        .option("--log-replica-updates=OFF")
        .start();
    let site = Site::of_log(Binlog::on(&server, PositionStore::Table).await).await;
    assert_needs(site, "SHOW REPLICA STATUS").await;
}
