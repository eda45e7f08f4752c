//! Change tables with a read-only user, whose position is in Kafka Connect's offsets topic.

use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};

use super::cdc::CdcFixture;
use crate::sqlserver_mock::{DATABASE, USER};
use crate::support::topic;

impl CdcFixture {
    fn without_position_table() -> Self {
        let mut fixture = Self::with_changes();
        fixture.mock.state().cdc.positions = None;
        let offsets = fixture.offsets_topic();
        fixture.setup.set("offset.storage.topic", &offsets);
        fixture
    }

    fn offsets_topic(&self) -> String {
        format!("{}-offsets", self.topic)
    }

    /// Stores the offset that Debezium has after delivering everything.
    async fn store_offset_of_debezium(&self) {
        let status = self.setup.run_command("status", &["--json"]);
        let status: Value = serde_json::from_str(&status.stdout).unwrap();
        let offset = json!({"event_serial_no": 0, "commit_lsn": status["captured_lsn"], "change_lsn": "NULL"});
        let (offsets, key, value) = (self.offsets_topic(), offset_key(), offset.to_string());
        topic::create(&self.kafka, &offsets, 1).await;
        let record = BaseRecord::to(&offsets).key(&key).payload(value.as_str());
        topic::write_record(&self.kafka, record);
    }

    fn stored_offset(&self) -> Value {
        let mut records = topic::read_all(&self.kafka, &self.offsets_topic()).into_iter();
        let record = records
            .rfind(|record| record.key_text() == offset_key())
            .unwrap();
        serde_json::from_slice(&record.value.unwrap()).unwrap()
    }
}

fn offset_key() -> String {
    json!(["test", {"server": "claims", "database": DATABASE}]).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn position_is_kept_in_the_topic_until_a_table_is_created() {
    let mut fixture = CdcFixture::without_position_table();
    fixture.setup.run_command("check", &[]).assert_exit(0, &[]);
    for claims in [0..2, 2..4] {
        fixture.submit(claims);
        fixture.deliver().await;
    }
    let offset = fixture.stored_offset();
    let mut fields = offset.as_object().unwrap().values();
    assert!(
        fields.all(|it| it.is_string() || it.is_number()),
        "{offset}"
    );
    let status = fixture.setup.run_command("status", &["--json"]);
    status.assert_exit(0, &[offset["commit_lsn"].as_str().unwrap()]);

    fixture.mock.state().cdc.positions = Some(Default::default());
    for claims in [4..5, 5..6] {
        fixture.submit(claims);
        fixture.deliver().await;
    }
    // A table that the user cannot read is not a missing one.
    let revoke = format!("REVOKE SELECT ON dbo.outboxd_position FROM {USER}");
    fixture.mock.run(&revoke);
    assert_eq!(fixture.setup.run_until_exit().0, 3);
    assert_eq!(fixture.stored_offset(), offset);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_continues_from_the_offset_of_debezium() {
    let mut fixture = CdcFixture::without_position_table();
    fixture.submit(0..1);
    fixture.store_offset_of_debezium().await;
    fixture.written.clear();
    // Debezium's key has the server's spelling of the database.
    fixture
        .setup
        .set("database.names", &DATABASE.to_uppercase());
    fixture.submit(1..3);
    let adopt = fixture.setup.run_command("adopt", &[]);
    adopt.assert_exit(0, &["in the offsets topic"]);
    assert!(!adopt.stdout.contains("INSERT INTO"), "{adopt}");
    fixture.setup.assert_needs_converters();
    fixture.deliver().await;

    let status = fixture.setup.run_command("status", &["--json"]);
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(
        fixture.stored_offset()["commit_lsn"],
        status["captured_lsn"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn gap_after_the_offset_of_debezium_can_be_skipped_once_it_is_in_the_table() {
    let mut fixture = CdcFixture::without_position_table();
    fixture.mock.state().cdc.positions = Some(Default::default());
    fixture.store_offset_of_debezium().await;
    fixture.submit(0..1);
    fixture.mock.run_cleanup();

    let adopt = fixture.setup.run_command("adopt", &[]);
    assert_ne!(adopt.code, 0, "{adopt}");
    let text = adopt.to_string();
    let (_, statements) = text.split_once("and skip the gap: ").expect(&text);
    fixture.mock.run(statements.lines().next().unwrap());
    fixture.skip_gap("were either removed from the change tables");
}

#[tokio::test(flavor = "multi_thread")]
async fn position_table_from_setup_does_not_hide_the_offset_of_debezium() {
    let mut fixture = CdcFixture::without_position_table();
    fixture.setup.set("snapshot.mode", "no_data");
    fixture.store_offset_of_debezium().await;
    fixture.submit(0..2);

    fixture
        .mock
        .run(&fixture.setup.run_command("setup", &[]).stdout);
    fixture.deliver().await;
}
