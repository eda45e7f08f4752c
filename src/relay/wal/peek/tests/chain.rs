//! Tests of the event router among transforms that work on keys and values.

use super::samples::two_events;
use super::*;

/// Returns the records of two events, the second without a payload, and the error that ends them.
async fn run(options: &str) -> (Vec<Record>, Option<String>) {
    let mut connector = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "topic.prefix": "shop",
        "table.include.list": "public.outbox",
        "extended.headers.enabled": "false",
        "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
    });
    let options = options.replace("type=.", "type=org.apache.kafka.connect.transforms.");
    for (key, value) in options
        .split_whitespace()
        .filter_map(|it| it.split_once('='))
    {
        connector[key] = value.into();
    }

    let config = load_config(&json!({"connector": connector})).unwrap();
    let mut records = Vec::new();
    let result = translate(&two_events("order"), &config, &mut records).await;
    (records, result.err())
}

#[tokio::test]
async fn transforms_before_the_router_get_the_whole_envelope() {
    let (records, error) = run("transforms=op,merge,outbox
        transforms.op.type=.HeaderFrom$Value transforms.op.operation=copy
        transforms.op.fields=op transforms.op.headers=operation
        transforms.merge.type=io.debezium.transforms.ByLogicalTableRouter
        transforms.merge.topic.regex=.* transforms.merge.topic.replacement=merged
        transforms.outbox.table.fields.additional.placement=type:envelope
        value.converter=JsonConverter value.converter.schemas.enable=true")
    .await;

    assert_eq!((records.len(), error), (2, None));
    for record in records {
        assert_eq!(record.topic, "outbox.event.order");
        assert_eq!(record.headers[0], ("operation".into(), Some(b"c".to_vec())));
        let value: Value = serde_json::from_slice(&record.value.unwrap()).unwrap();
        assert_eq!(value["schema"]["name"], "merged.order.Value");
        assert_eq!(value["payload"]["type"], "OrderPlaced");
    }
}

#[tokio::test]
async fn event_that_a_transform_rejects_is_not_skipped() {
    let (records, error) = run("transforms=outbox,pick
        transforms.pick.type=.ExtractField$Value transforms.pick.field=nope")
    .await;

    let error = error.unwrap();
    assert!(
        records.is_empty() && error.contains("transform pick: "),
        "{error}"
    );
}
