//! Each row is decoded with the schema that the table had when the row was written.
//!
//! The tests alter the outbox table both while outboxd is running and while it is down.

mod types;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Setup, State};
use crate::support::services::Services;
use crate::support::topic::{self, Record};

fn insert_sql(key: &str) -> String {
    insert_sql_with_column(key, "payload")
}

fn insert_sql_with_column(key: &str, payload: &str) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, {payload})
         VALUES (gen_random_uuid(), 'claim', '{key}', 't', '{{\"key\": \"{key}\"}}');"
    )
}

/// Returns the records in the claim topic, asserting that each value contains the record's key.
fn records(database: &TestDatabase) -> Vec<Record> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    for record in &records {
        let expected = format!("{{\"key\": \"{}\"}}", record.key_text());
        assert_eq!(record.value_text(), expected);
    }
    records
}

fn keys(database: &TestDatabase) -> Vec<String> {
    records(database).iter().map(Record::key_text).collect()
}

const PAYLOAD_OPTION: &str = "transforms.outbox.table.field.event.payload";

/// Unconfigured columns are added and dropped in the middle of a transaction.
#[tokio::test(flavor = "multi_thread")]
async fn schema_changes_within_transaction_are_applied_per_row() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = Setup::new(&database).start().await;
    database
        .execute(&format!(
            "BEGIN; {}
             ALTER TABLE outbox ADD extra int DEFAULT 5; {}
             ALTER TABLE outbox DROP created_at; {}
             ALTER TABLE outbox ALTER aggregate_id TYPE varchar(40), ADD created_at timestamptz; {}
             COMMIT; {}",
            insert_sql("1"),
            insert_sql("2"),
            insert_sql("3"),
            insert_sql("4"),
            insert_sql("5"),
        ))
        .await;
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), ["1", "2", "3", "4", "5"]);
    assert!(
        outboxd.warnings_except_timeouts().is_empty(),
        "{:?}",
        outboxd.warnings_except_timeouts()
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Rows pending in the slot have the old schema, while the catalog has the new one.
#[tokio::test(flavor = "multi_thread")]
async fn schema_change_during_downtime_loses_no_rows() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    let uuid = |n: u32| format!("00000000-0000-0000-0000-{n:012}");
    for number in 0..10 {
        database.execute(&insert_sql(&uuid(number))).await;
    }
    database
        .execute(
            "ALTER TABLE outbox DROP created_at, ADD tenant text DEFAULT 'x', ADD n serial,
                 ALTER aggregate_id TYPE uuid USING aggregate_id::uuid",
        )
        .await;
    for number in 10..20 {
        database.execute(&insert_sql(&uuid(number))).await;
    }
    let mut outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let expected: Vec<String> = (0..20).map(uuid).collect();
    assert_eq!(keys(&database), expected);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// A configured column is renamed while outboxd is down, but earlier rows still have the old name.
#[tokio::test(flavor = "multi_thread")]
async fn older_rows_are_delivered_before_missing_column_error() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database
        .execute(&format!(
            "{} {} ALTER TABLE outbox RENAME payload TO body;",
            insert_sql("1"),
            insert_sql("2")
        ))
        .await;
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log("will be delivered first").await;
    outboxd.wait_for_state(State::Failed).await;
    assert!(outboxd.log().contains(
        "'payload' (specified by transforms.outbox.table.field.event.payload) does not exist"
    ));
    assert_eq!(keys(&database), ["1", "2"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database.execute(&insert_sql_with_column("3", "body")).await;
    setup.set(PAYLOAD_OPTION, "body");
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), ["1", "2", "3"]);
}

const PLACEMENT_OPTION: &str = "transforms.outbox.table.fields.additional.placement";

/// Only a header may be left out, and only if its column was added after the row was written.
#[tokio::test(flavor = "multi_thread")]
async fn row_that_lacks_any_other_placed_column_stops_delivery() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database.execute(&insert_sql("1")).await;
    database
        .execute("ALTER TABLE outbox ADD tenant text; ALTER TABLE outbox RENAME type TO kind")
        .await;

    for (placement, cause, reason) in [
        (
            "kind:header",
            "event_rejected",
            "renamed or added column 'kind'",
        ),
        (
            "tenant:envelope",
            "event_rejected",
            "migration added column 'tenant'",
        ),
        ("tennant:header", "table_unusable", "'tennant'"),
    ] {
        setup.set(PLACEMENT_OPTION, placement);
        let mut outboxd = setup.spawn();
        outboxd.wait_for_state(State::Failed).await;
        outboxd.wait_for_problem(cause, reason).await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    // The stream's first description lacks the column, and its later one too.
    setup.set(PLACEMENT_OPTION, "tenant:header");
    let outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let insert = insert_sql("2").replace(" type,", " kind,");
    database
        .execute(&format!("ALTER TABLE outbox DROP tenant; {insert}"))
        .await;
    outboxd.wait_for_state(State::Failed).await;
    assert_eq!(keys(&database), ["1"]);
}
