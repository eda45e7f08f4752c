//! Scenarios in which a transaction updates the events that it has inserted.

use super::deployment::{Deployment, ORDER, OUTBOX};
use super::relay::Verdict;
use super::source::{Binlog, PositionStore, Source, Wal};
use crate::support::eventually;
use crate::support::topic::Record;
use crate::support::topic::isolation::read_committed;

const QUEUE_BYTES: &str = "max.queue.size.in.bytes";

/// Returns the statement that inserts an event. The payload is an SQL expression.
fn insert(id: usize, payload: &str) -> String {
    format!(
        "INSERT INTO {OUTBOX} (id, aggregatetype, aggregateid, payload) VALUES ({id}, 'order', 'key', {payload})"
    )
}

fn update(id: usize, assignment: &str) -> String {
    format!("UPDATE {OUTBOX} SET {assignment} WHERE id = {id}")
}

async fn commit(deployment: &Deployment, statements: &[String]) {
    let sql = statements.join("; ");
    deployment.source.execute_as_application(&sql).await;
}

/// Returns a deployment that has our own mapping and an outbox, but is not running.
async fn with_own_mapping(source: Box<dyn Source>) -> Deployment {
    let mut deployment = Deployment::new(source).await;
    deployment.set("outboxd.message.value", "payload");
    deployment.create_outbox(OUTBOX).await;
    deployment.source.log_updates().await;
    deployment
}

/// Waits for the event with this ID, and returns every record as `ID KEY VALUE`.
async fn read_until(deployment: &Deployment, last: usize) -> Vec<String> {
    eventually("the last event arrives", async || {
        let records = deployment.read_records();
        let has_last = records.iter().any(|record| record.id() == last.to_string());
        let texts = records.iter().map(|record| {
            let value = record.value.as_deref().unwrap_or(b"tombstone");
            let value = String::from_utf8_lossy(value);
            format!("{} {} {value}", record.id(), record.key_text())
        });
        has_last.then(|| texts.collect())
    })
    .await
}

pub async fn transaction_completes_its_inserts(source: Box<dyn Source>) {
    let mut deployment = with_own_mapping(source).await;
    deployment.start().await;
    commit(&deployment, &[insert(1, "'first'")]).await;
    read_until(&deployment, 1).await;
    deployment.stop().await;

    let statements = [
        insert(2, "NULL"),
        insert(3, "'plain'"),
        insert(4, "NULL"),
        insert(5, "NULL"),
        insert(6, "NULL"),
        insert(7, "'draft'"),
        update(4, "payload = 'draft'"),
        update(1, "payload = 'too late'"),
        update(2, "payload = 'second'"),
        update(4, "payload = 'fourth'"),
        update(7, "payload = 'seventh', aggregateid = 'other'"),
        format!("DELETE FROM {OUTBOX} WHERE id IN (2, 6)"),
    ];
    commit(&deployment, &statements).await;
    commit(&deployment, &[update(5, "payload = 'too late'")]).await;
    commit(&deployment, &[insert(8, "'last'")]).await;

    let peek = deployment.relay.setup.run_command("peek", &[]);
    peek.assert_exit(0, &["second", "fourth", "seventh"]);
    deployment.start().await;
    let expected = [
        "1 key first",
        "2 key second",
        "3 key plain",
        "4 key fourth",
        "5 key tombstone",
        "6 key tombstone",
        "7 other seventh",
        "8 key last",
    ];
    assert_eq!(read_until(&deployment, 8).await, expected);

    // A Debezium file sends the insert.
    deployment
        .relay
        .setup
        .connector
        .remove("outboxd.message.value");
    deployment.restart().await;
    let statements = [insert(9, "NULL"), update(9, "payload = 'ninth'")];
    commit(&deployment, &statements).await;
    assert_eq!(read_until(&deployment, 9).await[8..], ["9 key tombstone"]);
}

/// Returns a transaction that completes its first insert only after 100 kB of others.
fn large_transaction(first: usize, payload: &str) -> Vec<String> {
    let filling = format!("'{}'", "x".repeat(2000));
    let mut statements = vec![insert(first, payload)];
    statements.extend((first + 1..=first + 50).map(|id| insert(id, &filling)));
    statements.push(update(first, "payload = 'complete'"));
    statements
}

pub async fn transaction_is_too_large_to_hold(source: Box<dyn Source>) {
    let mut deployment = with_own_mapping(source).await;
    deployment.set("producer.override.batch.size", "10000");
    deployment.set(QUEUE_BYTES, "70000");
    deployment.start().await;

    commit(&deployment, &large_transaction(1, "NULL")).await;
    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(
        message.contains("event 1 from") && message.contains(QUEUE_BYTES),
        "{message}"
    );
    assert!(message.contains("outboxd.memory.budget.bytes"), "{message}");
    assert!(deployment.read_records().is_empty());

    deployment.set(QUEUE_BYTES, "200000");
    deployment.restart().await;
    let records = read_until(&deployment, 51).await;
    assert_eq!((records.len(), records[0].as_str()), (51, "1 key complete"));

    // Events that have a payload leave earlier, and only an update that changes one stops delivery.
    let mut harmless = large_transaction(101, "'complete'");
    harmless.push(update(102, "created_at = '2030-01-01'"));
    commit(&deployment, &harmless).await;
    commit(&deployment, &large_transaction(201, "'draft'")).await;
    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(
        message.contains("event 201 from") && message.contains("skipped.operations"),
        "{message}"
    );

    deployment.set("skipped.operations", "u");
    deployment.restart().await;
    read_until(&deployment, 251).await;
}

async fn wal() -> Box<dyn Source> {
    Box::new(Wal::routed().await)
}

#[tokio::test(flavor = "multi_thread")]
async fn update_keeps_toasted_values_and_can_change_the_key() {
    let mut deployment = with_own_mapping(wal().await).await;
    deployment.set("producer.override.batch.size", "10000");
    let storage = format!("ALTER TABLE {OUTBOX} ALTER payload SET STORAGE EXTERNAL");
    commit(&deployment, &[storage]).await;
    deployment.start().await;

    let large = "x".repeat(9000);
    for (id, identity) in [(10, "DEFAULT"), (20, "FULL")] {
        let statements = [
            format!("ALTER TABLE {OUTBOX} REPLICA IDENTITY {identity}"),
            insert(id, "NULL"),
            update(id, &format!("payload = '{large}'")),
            update(id, &format!("id = {}", id + 1)),
            update(id + 1, "aggregateid = 'other'"),
        ];
        commit(&deployment, &statements).await;
    }

    let expected = [11, 21].map(|id| format!("{id} other {large}"));
    assert_eq!(read_until(&deployment, 21).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn unmapped_column_can_be_updated_in_a_transaction_of_any_size() {
    let mut deployment = with_own_mapping(wal().await).await;
    deployment.set("producer.override.batch.size", "10000");
    deployment.set(QUEUE_BYTES, "70000");
    let storage = format!("ALTER TABLE {OUTBOX} ALTER payload SET STORAGE EXTERNAL");
    commit(&deployment, &[storage]).await;
    deployment.start().await;

    // The update omits the TOASTed payloads, and there are more events than can be remembered.
    let statements = [
        format!(
            "INSERT INTO {OUTBOX} (id, aggregatetype, aggregateid, payload) \
             SELECT id, 'order', 'key', repeat('x', 4000) FROM generate_series(1, 2500) AS id"
        ),
        format!("UPDATE {OUTBOX} SET created_at = '2030-01-01'"),
    ];
    commit(&deployment, &statements).await;
    commit(&deployment, &[insert(2501, "'last'")]).await;
    assert_eq!(read_until(&deployment, 2501).await.len(), 2501);
}

/// The blocker makes the connector read the transaction again, from the middle.
#[tokio::test(flavor = "multi_thread")]
async fn held_transaction_is_resumed_exactly_once() {
    let mut deployment = with_own_mapping(wal().await).await;
    deployment.require_exactly_once();
    deployment.start().await;

    let statements = [
        insert(1, "NULL"),
        update(1, "payload = 'draft'"),
        insert(2, "'unroutable'"),
        insert(3, "NULL"),
        update(2, "aggregatetype = NULL"),
        update(3, "payload = 'third'"),
        update(1, "payload = 'first'"),
    ];
    commit(&deployment, &statements).await;
    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    deployment.stop().await;
    deployment.run_printed_fix(&message).await;

    let topic = format!("{}.{ORDER}", deployment.source.name());
    let records = read_committed(&deployment.kafka, &topic);
    let values = Vec::from_iter(records.iter().map(Record::value_text));
    assert_eq!(values, ["first", "third"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_inside_the_transaction_never_sends_a_tombstone() {
    let mut deployment = with_own_mapping(wal().await).await;
    deployment.start().await;

    let migrated = |id, payload| {
        [
            insert(id, payload),
            format!("ALTER TABLE {OUTBOX} ADD note_{id} int"),
            update(id, "payload = 'complete'"),
        ]
    };
    commit(&deployment, &migrated(1, "'complete'")).await;
    commit(&deployment, &migrated(2, "NULL")).await;

    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(
        message.contains("event 2 from") && message.contains("alters a table"),
        "{message}"
    );
    assert_eq!(read_until(&deployment, 1).await, ["1 key complete"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn table_shows_the_payload_if_updates_are_not_published() {
    let mut deployment = Deployment::new(wal().await).await;
    deployment.set("outboxd.message.value", "payload");
    deployment.create_outbox(OUTBOX).await;
    deployment.start().await;

    let statements = [
        insert(1, "NULL"),
        insert(2, "NULL"),
        update(1, "payload = 'first'"),
    ];
    commit(&deployment, &statements).await;
    assert_eq!(
        read_until(&deployment, 2).await,
        ["1 key first", "2 key tombstone"]
    );

    // The row's transaction ID is the savepoint's, which proves nothing.
    let statements = [
        insert(3, "NULL"),
        "SAVEPOINT completion".to_owned(),
        update(3, "payload = 'third'"),
    ];
    let sql = format!("BEGIN; {}; COMMIT", statements.join("; "));
    deployment.source.execute(&sql).await;
    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(message.contains("publication has no updates"), "{message}");

    deployment.run_printed_fix(&message).await;
    let replay = deployment
        .relay
        .setup
        .run_command("replay", &["--id", "3", "--apply"]);
    replay.assert_exit(0, &[]);
    assert_eq!(read_until(&deployment, 3).await[2..], ["3 key third"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_without_updates_needs_its_table_after_they_are_published() {
    let mut deployment = Deployment::new(wal().await).await;
    deployment.set("outboxd.message.value", "payload");
    deployment.create_outbox(OUTBOX).await;
    deployment.start().await;
    commit(&deployment, &[insert(1, "'first'")]).await;
    read_until(&deployment, 1).await;
    deployment.stop().await;

    let statements = [
        insert(2, "NULL"),
        insert(3, "NULL"),
        update(2, "payload = 'second'"),
    ];
    commit(&deployment, &statements).await;
    deployment.source.log_updates().await;
    commit(&deployment, &[insert(4, "NULL")]).await;
    commit(&deployment, &[update(4, "payload = 'too late'")]).await;

    let peek = deployment.relay.setup.run_command("peek", &[]);
    peek.assert_exit(0, &["second"]);
    deployment.start().await;
    assert_eq!(
        read_until(&deployment, 4).await[1..],
        ["2 key second", "3 key tombstone", "4 key tombstone"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_row_is_no_tombstone() {
    let mut deployment = Deployment::new(wal().await).await;
    deployment.set("outboxd.message.value", "payload");
    deployment.create_outbox(OUTBOX).await;
    deployment.start().await;
    commit(&deployment, &[insert(1, "'first'")]).await;
    read_until(&deployment, 1).await;

    let revoke = format!(
        "REVOKE SELECT ON {OUTBOX} FROM {}",
        deployment.source.name()
    );
    deployment.source.execute(&revoke).await;
    let statements = [insert(2, "NULL"), update(2, "payload = 'second'")];
    commit(&deployment, &statements).await;
    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(
        message.contains("role SELECT") && message.contains("skipped.operations"),
        "{message}"
    );

    deployment.enable(OUTBOX).await;
    deployment.restart().await;
    assert_eq!(read_until(&deployment, 2).await[1..], ["2 key second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_update_can_be_minimal_undone_or_partial() {
    let source = Binlog::shared(PositionStore::Topic).await;
    let mut deployment = with_own_mapping(Box::new(source)).await;
    let to_json = format!("ALTER TABLE {OUTBOX} MODIFY payload json");
    commit(&deployment, &[to_json]).await;
    deployment.start().await;

    let source = &deployment.source;
    let statements = [
        insert(1, "NULL"),
        update(1, "payload = '1'"),
        "SAVEPOINT undone".to_owned(),
        update(1, "payload = '2'"),
        "ROLLBACK TO undone".to_owned(),
    ];
    source.execute("SET binlog_row_image = MINIMAL").await;
    source.execute(&statements.join("; ")).await;
    assert_eq!(read_until(&deployment, 1).await, ["1 key 1"]);

    let statements = [
        insert(2, "JSON_ARRAY(1, REPEAT('x', 200))"),
        update(2, "payload = JSON_REPLACE(payload, '$[0]', 2)"),
    ];
    // The option cannot be set inside the transaction that `execute` opens.
    let partial = "COMMIT; SET binlog_row_value_options = 'PARTIAL_JSON'";
    source.execute(partial).await;
    source.execute(&statements.join("; ")).await;

    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(
        message.contains("event 2 from") && message.contains("only the difference"),
        "{message}"
    );
}
