//! Values that are written with a selected schema, as Confluent's Python deserializer reads them.

mod generator;

use serde_json::{Value, json};

use super::{claim_records, claim_topic, dead_letters, use_dead_letters, use_latest_version};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::registry::SchemaRegistry;
use crate::support::services::Services;
use crate::support::topic;
use generator::Generator;

const SEED: u64 = 1;
const FIELDS: usize = 80;
const EVENTS: usize = 800;

/// Compares floats by their value, and everything else exactly.
fn is_equal(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Number(a), Value::Number(b)) if b.is_f64() => a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_equal(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            let has_member = |(name, b)| a.get::<String>(name).is_some_and(|a| is_equal(a, b));
            a.len() == b.len() && b.iter().all(has_member)
        }
        _ => actual == expected,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_payload_is_read_back_unchanged_or_is_poison() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut generator = Generator::new(SEED);
    let kinds: Vec<_> = (0..FIELDS).map(|_| generator.kind(3)).collect();
    let field = |(index, kind): (usize, &generator::Kind)| json!({"name": format!("f{index}"), "type": kind.optional_schema(), "default": null});
    let fields: Vec<_> = kinds.iter().enumerate().map(field).collect();
    let schema = json!({"type": "record", "name": "Claim", "fields": fields});
    let subject = format!("{}-value", claim_topic(&database));
    registry.register(&subject, &schema.to_string()).await;
    let mut setup = Setup::new(&database);
    use_latest_version(&mut setup, &registry.confluent_url());
    use_dead_letters(&mut setup, &database);
    let _outboxd = setup.start().await;

    let samples: Vec<_> = (0..EVENTS)
        .map(|it| generator.event(&kinds[it % FIELDS]))
        .collect();
    let rows = samples.iter().enumerate().map(|(index, (json, _))| {
        let payload = json!({ format!("f{}", index % FIELDS): json });
        format!("(gen_random_uuid(), 'claim', '{index}', 't', '{payload}')")
    });
    let rows = rows.collect::<Vec<_>>().join(",");
    database
        .execute(&format!("INSERT INTO outbox VALUES {rows}"))
        .await;
    database.wait_until_confirmed().await;

    let mut delivered = vec![None; EVENTS];
    for (key, mut value) in registry.deserialize(&claim_records(&database)) {
        let index: usize = key.as_str().unwrap().parse().unwrap();
        delivered[index] = Some(value[format!("f{}", index % FIELDS)].take());
        assert!(
            value.as_object().unwrap().values().all(Value::is_null),
            "{value}"
        );
    }
    for (index, ((json, expected), actual)) in samples.iter().zip(&delivered).enumerate() {
        let is_right = match (actual, expected) {
            (Some(actual), Some(expected)) => is_equal(actual, expected),
            (actual, expected) => actual == expected,
        };
        let schema = kinds[index % FIELDS].optional_schema();
        assert!(
            is_right,
            "{json} as {schema}: read {actual:?}, expected {expected:?}"
        );
    }
    let count = delivered.iter().flatten().count();
    assert!((EVENTS / 2..EVENTS * 9 / 10).contains(&count), "{count}");
    assert_eq!(dead_letters(&database).len(), EVENTS - count);
    let audit = setup.run_command("audit", &["--all"]);
    audit.assert_exit(0, &[&format!("delivered      {count}")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn envelopes_of_rows_and_messages_keep_values_and_count_dropped_members() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    topic::create(&database.services.kafka, &claim_topic(&database), 1).await;
    database
        .execute("ALTER TABLE outbox ADD fee numeric(9,3) DEFAULT 1.5")
        .await;
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2});
    let mut schema = json!({"type": "record", "name": "Envelope", "fields": [
        {"name": "fee", "type": decimal},
        {"name": "payload", "type": {"type": "record", "name": "Claim", "fields": [
            {"name": "amount", "type": decimal},
            {"name": "currency", "type": ["string", "null"], "default": "USD"},
        ]}},
    ]});
    let subject = format!("{}-value", claim_topic(&database));
    registry.register(&subject, &schema.to_string()).await;
    let mut setup = Setup::new(&database);
    use_latest_version(&mut setup, &registry.confluent_url());
    setup.set(
        "transforms.outbox.table.fields.additional.placement",
        "fee:envelope",
    );
    setup.set("transforms", "decode,outbox");
    let decode = "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
    setup.set("transforms.decode.type", decode);
    let mut outboxd = setup.start().await;
    database.insert_event("K", r#"{"amount":"12.50"}"#).await;
    let surplus = r#"{"amount":1,"currency":null,"email":"a@example.org"}"#;
    let incomplete = database.insert_event("K", surplus).await.to_string();
    let message = r#"{"id":"1","aggregate_type":"claim","aggregate_id":"K","fee":2,
        "payload":{"amount":12345678901234567.89,"currency":null}}"#;
    let sql = format!("SELECT pg_logical_emit_message(true, 'outbox', '{message}')");
    database.execute(&sql).await;
    database.wait_until_confirmed().await;

    let values = registry.deserialize(&claim_records(&database));
    let values: Vec<_> = values.into_iter().map(|(_, value)| value).collect();
    let expected = [
        json!({"fee": "1.50", "payload": {"amount": "12.50", "currency": "USD"}}),
        json!({"fee": "1.50", "payload": {"amount": "1.00", "currency": null}}),
        json!({"fee": "2.00", "payload": {"amount": "12345678901234567.89", "currency": null}}),
    ];
    assert_eq!(values, expected);
    let dropped = outboxd.metric("outboxd_avro_dropped_members_total").await;
    assert_eq!(dropped, Some(1.0));
    assert!(outboxd.log().contains("$.payload") && !outboxd.log().contains("email"));
    assert_eq!(outboxd.stop().await, 0);

    // Cleanup proves the complete row, although its record has an earlier version.
    let added = json!({"name": "region", "type": "string", "default": "north"});
    schema["fields"].as_array_mut().unwrap().push(added);
    registry.register(&subject, &schema.to_string()).await;
    setup.set("outboxd.cleanup.after", "1 second");
    let _outboxd = setup.start().await;
    eventually("only the complete row is deleted", async || {
        let sql = "SELECT string_agg(id::text, ' ') FROM outbox";
        (database.query_text(sql).await? == incomplete).then_some(())
    })
    .await;
}
