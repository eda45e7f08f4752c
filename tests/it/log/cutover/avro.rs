//! Cutover from Debezium with Apicurio's Avro converter to outboxd and back, under load.

use super::*;
use crate::support::registry::SchemaRegistry;

/// Payloads with different schemas, which each relay sends once.
const SAMPLES: [&str; 5] = [
    r#"'{"n": 1.5, "none": null}'"#,
    r#"'{"to": {"city": "Ulm"}, "lines": [{"q": 2}, {"q": 3}]}'"#,
    r#"'{"big": 5000000000, "tags": ["é", null]}'"#,
    r#"'"text"'"#,
    "NULL",
];

/// Writes the samples, and waits until they are delivered.
async fn send_samples(cutover: &Cutover) -> Vec<Record> {
    let mut ids = Vec::new();
    for payload in SAMPLES {
        let id = uuid::Uuid::new_v4().to_string();
        let sql =
            format!("INSERT INTO outbox VALUES ('{id}', 'sample', 'k', 'Sampled', {payload})");
        cutover.database.execute(&sql).await;
        ids.push(id);
    }
    let is_last = |record: &Record| Some(&record.id()) == ids.last();
    let records = topic::read_until(&cutover.kafka.address(), &cutover.topic, |records| {
        records.last().is_some_and(is_last)
    });
    let find = |id: &String| records.iter().find(|record| record.id() == *id).cloned();
    ids.iter().map(|id| find(id).unwrap()).collect()
}

fn keys_and_values(records: Vec<Record>) -> Vec<[Option<Vec<u8>>; 2]> {
    (records.into_iter().map(|record| [record.key, record.value])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn cutover_and_rollback_add_no_schema_version() {
    let registry = SchemaRegistry::shared();
    let kafka = DedicatedKafka::start_with(&["--prop", "num.partitions=3"]);
    let connect = ConnectWorker::start_with_avro(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let cutover = Cutover {
        topic: format!("{}.load.events", database.name),
        kafka,
        database,
    };
    let database = &cutover.database;
    database
        .execute("ALTER TABLE outbox ADD amount numeric(10,2) DEFAULT 1.5, ADD sent timestamp DEFAULT '2020-01-02'")
        .await;
    let mut setup = Setup::new(database);
    for part in ["key", "value"] {
        for (key, value) in registry.apicurio_settings(part) {
            setup.set(&key, &value);
        }
    }
    // With one topic, the subjects do not depend on when the converter's cache expires.
    setup.set("transforms.outbox.route.topic.replacement", &cutover.topic);
    setup.set("transforms.outbox.table.expand.json.payload", "true");
    setup.set(
        "transforms.outbox.table.fields.additional.placement",
        "type:envelope:eventType,amount:envelope,sent:envelope",
    );

    connect.start_connector(&setup.connector).await;
    let load = Workload::start_throttled(database, 2).await;
    cutover.wait_for_phase(0).await;
    let from_debezium = keys_and_values(send_samples(&cutover).await);
    connect.stop_connector().await;
    let schemas = registry.schemas(&database.name).await;
    let versions: usize = schemas.values().map(Vec::len).sum();
    // The key, the workload's value, and the samples, of which the last two share a schema.
    assert_eq!(versions, 2 + SAMPLES.len() - 1, "{schemas:?}");

    let output = setup.run_command("adopt", &[]);
    output.assert_exit(0, &["Taking over is safe"]);
    let delivered = cutover.delivered();
    let mut outboxd = setup.start().await;
    cutover.wait_for_phase(delivered).await;
    assert_eq!(keys_and_values(send_samples(&cutover).await), from_debezium);
    cutover.database.wait_for_wal_release().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(registry.schemas(&database.name).await, schemas);

    let delivered = cutover.delivered();
    return_to_debezium(&setup, &connect).await;
    cutover.wait_for_phase(delivered).await;
    assert_eq!(keys_and_values(send_samples(&cutover).await), from_debezium);
    let written = load.finish(database).await;
    let mut records = cutover.wait_for_events(&written).await;
    connect.stop_connector().await;
    assert_eq!(registry.schemas(&database.name).await, schemas);

    let decoded = registry.deserialize(&records);
    for (record, (key, value)) in records.iter_mut().zip(decoded) {
        record.key = key.as_str().map(Into::into);
        record.value = Some(value["payload"].to_string().into());
    }
    records.retain(|record| record.key_text() != "k");
    let verdict = verify_delivery(&written, &records);
    println!(
        "cutover with Avro under load: {} events; {versions} schema versions before and after; {verdict:?}",
        written.len()
    );
    assert_eq!(
        (verdict.missing, verdict.unexpected, verdict.out_of_order),
        (0, 0, 0)
    );
}
