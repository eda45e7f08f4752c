//! The change logs' positions of release 0.1.3 still open, and Debezium can read today's offsets.
//!
//! Each test delivers an event, and reduces what is then stored to what 0.1.3 stores: a position,
//! without a ledger. The next start must neither send the existing row again nor open a gap.

use rdkafka::producer::BaseRecord;
use serde_json::{Map, Value, json};

use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::source::{Binlog, ChangeTables, PositionStore, Source};
use crate::support::services::Services;
use crate::support::topic;

/// The offset of one source in Kafka Connect's offsets topic.
struct OffsetFormat {
    /// The fields from which Debezium resumes.
    debezium_fields: &'static [&'static str],
    /// The further fields of 0.1.3.
    own_fields: &'static [&'static str],
}

const BINLOG: OffsetFormat = OffsetFormat {
    debezium_fields: &["file", "pos", "ts_sec", "server_id"],
    own_fields: &[
        "outboxd_version",
        "outboxd_epoch",
        "outboxd_server_uuid",
        "outboxd_file_created",
        "outboxd_last_start",
        "outboxd_last_checksum",
        "outboxd_gtids_complete",
        "outboxd_tables",
        "outboxd_source",
    ],
};

const CHANGE_TABLES: OffsetFormat = OffsetFormat {
    debezium_fields: &["commit_lsn", "change_lsn", "event_serial_no"],
    own_fields: &["outboxd_tables", "outboxd_source"],
};

async fn deliver_and_stop(source: impl Source + 'static) -> Deployment {
    let mut deployment = Deployment::delivering(Box::new(source)).await;
    deployment.stop().await;
    deployment
}

async fn assert_resumes(mut deployment: Deployment) {
    deployment.write(OUTBOX, 1, Rows::Deleted).await;
    deployment.start().await;
    deployment.wait_for_last_event().await;

    // The second start opens the ledger that the first has added.
    deployment.restart().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
}

/// Moves the connector to a topic that has only its offset, with the fields of 0.1.3.
async fn use_earlier_offset(deployment: &mut Deployment, partition: Value, format: OffsetFormat) {
    let kafka = Services::without_postgres().kafka;
    let offsets = format!("{}-offsets", deployment.source.name());
    let key = json!(["test", partition]).to_string();

    let mut records = topic::read_all(&kafka, &offsets).into_iter();
    let record = records
        .rfind(|record| record.key_text() == key)
        .expect(&key);
    let mut offset: Map<String, Value> = serde_json::from_str(&record.value_text()).unwrap();

    // Kafka Connect accepts only scalar fields.
    let is_scalar = |value: &Value| !value.is_array() && !value.is_object();
    assert!(offset.values().all(is_scalar), "{offset:?}");
    for field in format.debezium_fields {
        assert!(offset.contains_key(*field), "{field} is not in {offset:?}");
    }

    let fields = [format.debezium_fields, format.own_fields].concat();
    offset.retain(|name, _| fields.contains(&name.as_str()));
    let value = Value::from(offset).to_string();

    let earlier = format!("{offsets}-earlier");
    topic::create_with_config(&kafka, &earlier, 1, &[("cleanup.policy", "compact")]).await;
    topic::write_record(
        &kafka,
        BaseRecord::to(&earlier).key(&key).payload(value.as_str()),
    );
    deployment.set("offset.storage.topic", &earlier);
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_offset_opens_without_resend_or_gap() {
    let mut deployment = deliver_and_stop(Binlog::shared(PositionStore::Topic).await).await;

    let partition = json!({"server": deployment.source.name()});
    use_earlier_offset(&mut deployment, partition, BINLOG).await;

    assert_resumes(deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_position_row_opens_without_resend_or_gap() {
    let deployment = deliver_and_stop(Binlog::shared(PositionStore::Table).await).await;

    let prefix = deployment.source.name();
    let remove_ledger = format!("DELETE FROM outboxd_position WHERE topic_prefix <> '{prefix}'");
    deployment.source.execute(&remove_ledger).await;

    assert_resumes(deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_table_offset_opens_without_resend_or_gap() {
    let mut deployment = deliver_and_stop(ChangeTables::new(PositionStore::Topic).await).await;

    let name = deployment.source.name();
    let partition = json!({"server": name, "database": name});
    use_earlier_offset(&mut deployment, partition, CHANGE_TABLES).await;

    assert_resumes(deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_table_position_row_opens_without_resend_or_gap() {
    let source = ChangeTables::new(PositionStore::Table).await;
    let mock = source.mock.clone();
    let deployment = deliver_and_stop(source).await;

    mock.state().cdc.records.clear();

    assert_resumes(deployment).await;
}
