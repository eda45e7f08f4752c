//! A known loss is a state until the printed command has sent exactly the missing events.

use rdkafka::producer::BaseRecord;

use super::fixture::{Fixture, PASSWORD, Role, insert, keys, pause};
use crate::support::database::OUTBOX_DDL;
use crate::support::missing_events::{
    OpenGap, open_gaps, wait_for_open_gap, wait_until_gaps_close,
};
use crate::support::outboxd::Outboxd;
use crate::support::services::{Services, scratch_dir};
use crate::support::{eventually, topic};

/// Debezium's example table, which has no time column.
const FIVE_COLUMNS: &str = "CREATE TABLE outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, type text, payload jsonb)";
const OPEN_GAPS: &str = r#"outboxd_open_gaps,state="missing""#;

/// Asserts that the process shows the gap on its page and in its metrics.
async fn assert_shows(outboxd: &Outboxd, gap: &OpenGap) {
    let gaps = open_gaps(outboxd).await;
    let is_same = |other: &OpenGap| other.id == gap.id && other.missing == gap.missing;
    assert!(gaps.iter().any(is_same), "{gaps:?}");
    let overview = outboxd.overview().await;
    assert_ne!(
        overview["tone"].as_str().expect("a tone"),
        "good",
        "{overview}"
    );
    assert!(outboxd.metric(OPEN_GAPS).await >= Some(1.0));
    assert!(outboxd.metric("outboxd_missing_events").await >= Some(4.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn open_gap_survives_restart_and_is_visible_everywhere() {
    let fixture = Fixture::new().await;
    let mut outboxd = fixture.setup.start().await;
    fixture.run_unpublished(&insert("lost", 4)).await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_shows(&outboxd, &gap).await;
    // Delivery continues.
    fixture.deliver("after").await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0);

    let report = format!("Events are missing in gap {}", gap.id);
    for command in [&["status"][..], &["gaps", "list"]] {
        fixture
            .setup
            .run_subcommand(command, &[])
            .assert_exit(1, &[&report]);
    }
    let outboxd = fixture.setup.start().await;
    assert_shows(&outboxd, &gap).await;
    let standby = fixture.start_standby().await;
    assert_shows(&standby, &gap).await;

    fixture.assert_repairs(&outboxd, &gap, 4).await;
    eventually("the standby's metric shows no gap", async || {
        (standby.metric(OPEN_GAPS).await? == 0.0).then_some(())
    })
    .await;
}

/// Neither the rows nor the topic can show that the events were never sent. The command also needs
/// the process's `--set` flag for the brokers, and its `--env-file` for the password.
async fn assert_repairs_despite_retention(role: Role) {
    let mut fixture = Fixture::create(Services::shared(), FIVE_COLUMNS, role).await;
    let file = scratch_dir("gap").join("the relay's.env");
    std::fs::write(&file, format!("RELAY_PASSWORD={PASSWORD}\n")).unwrap();
    fixture
        .setup
        .set("database.password", "${env:RELAY_PASSWORD}");
    fixture.setup.arguments = vec!["--env-file".to_owned(), file.display().to_string()];
    let outboxd = fixture.start_with_checkpoint().await;
    fixture.deliver("expired").await;
    topic::delete_all_records(fixture.kafka(), &fixture.topic()).await;
    fixture.deliver("kept").await;
    fixture.run_unpublished(&insert("lost", 4)).await;

    let gap = wait_for_open_gap(&outboxd, "missing").await;
    outboxd.wait_for_log(&gap.description).await;
    let is_stored = &outboxd.overview().await["gaps_stored"];
    assert_eq!(*is_stored, role == Role::Owner);
    // Without what the gap records, an audit cannot tell, and does not succeed.
    fixture
        .setup
        .run_command("audit", &["--all", "--send"])
        .assert_exit(1, &["missing        0\n", "unknown        5"]);
    fixture.assert_repairs(&outboxd, &gap, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_command_repairs_table_without_time_column() {
    assert_repairs_despite_retention(Role::Owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_command_repairs_gap_that_is_not_stored() {
    assert_repairs_despite_retention(Role::Reader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn record_of_an_older_twin_proves_no_lost_row() {
    // This row precedes the slot. An earlier worker sends it, without an id.
    let schema = format!("{OUTBOX_DDL} {}", insert("twin", 1));
    let fixture = Fixture::create(Services::shared(), &schema, Role::Owner).await;
    let mut outboxd = fixture.start_with_checkpoint().await;
    fixture.deliver("other").await;

    pause(&mut outboxd).await;
    fixture.run_unpublished(&insert("twin", 1)).await;

    let topic = fixture.topic();
    let value = topic::read_all(fixture.kafka(), &topic)[0].value_text();
    let record = BaseRecord::to(&topic).key("twin-1").payload(value.as_str());
    topic::write_record(fixture.kafka(), record);
    outboxd.send_control("resume").await;

    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(fixture.send(&gap, 0), keys("twin", 1));
    wait_until_gaps_close(&outboxd).await;
}
