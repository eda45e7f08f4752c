//! Tests for routing plans and row routing.

use super::*;
use crate::model::{Column, NameFilter, PatternList, RelationId, TypeOid};

/// Returns the outbox table used in the Debezium recordings.
fn outbox() -> Relation {
    relation(&[
        ("id", TypeOid::UUID),
        ("aggregate_type", TypeOid::TEXT),
        ("aggregate_id", TypeOid::TEXT),
        ("type", TypeOid::TEXT),
        ("payload", TypeOid::JSONB),
    ])
}

fn relation(columns: &[(&str, TypeOid)]) -> Relation {
    let column = |&(name, type_oid): &(&str, TypeOid)| Column {
        name: name.to_owned(),
        type_oid,
        type_modifier: -1,
        is_key: false,
    };
    Relation {
        id: RelationId(16_385),
        table: TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        },
        columns: columns.iter().map(column).collect(),
    }
}

fn options(placements: &str) -> RouterSettings {
    RouterSettings {
        key_column: "aggregate_id".to_owned(),
        route_column: "aggregate_type".to_owned(),
        route: TopicRoute::new("(?<routedByValue>.*)", "claims.${routedByValue}.events").unwrap(),
        placements: parse_placements(placements).unwrap(),
        ..RouterSettings::default()
    }
}

const ROW: [Value<'static>; 5] = [
    Value::Text(b"11111111-1111-4111-8111-111111111111"),
    Value::Text(b"claim"),
    Value::Text(b"CLM-1001"),
    Value::Text(b"ClaimSubmitted"),
    Value::Text(br#"{"amount": 1250.50}"#),
];

fn resolve_plan(options: &RouterSettings, relation: &Relation) -> Result<Plan, PlanError> {
    Plan::resolve(options, relation, &Default::default())
}

/// Returns `ROW` with a different route value.
fn row_with_route(value: Value<'_>) -> Row<'_> {
    let mut values = ROW.to_vec();
    values[1] = value;
    Row::new(values)
}

#[test]
fn row_maps_to_topic_key_value_and_headers() {
    let mut router = Router::with_settings(options("type:header:eventType"));
    let plan = router.plan(&outbox()).unwrap();
    let row = Row::new(ROW);
    let routed = router.route(&plan, &row).unwrap();
    assert_eq!(routed.topic.as_str(), "claims.claim.events");
    assert!(routed.key == ROW[2] && routed.value == ROW[4] && routed.route == ROW[1]);
    let headers: Vec<_> = routed.headers().collect();
    assert!(
        headers == [("id", ROW[0]), ("eventType", ROW[3])],
        "{headers:?}"
    );
}

/// Based on the recording `header-same-twice`.
#[test]
fn headers_keep_the_configured_order_and_may_repeat() {
    let mut router =
        Router::with_settings(options("type:header,type:header:t2,aggregate_id:header:id"));
    let plan = router.plan(&outbox()).unwrap();
    let row = Row::new(ROW);
    let headers: Vec<_> = router.route(&plan, &row).unwrap().headers().collect();
    assert!(
        headers
            == [
                ("id", ROW[0]),
                ("type", ROW[3]),
                ("t2", ROW[3]),
                ("id", ROW[2])
            ],
        "{headers:?}"
    );
}

#[test]
fn nulls_are_allowed_except_in_the_route_column() {
    let mut router = Router::with_settings(options("type:header"));
    let plan = router.plan(&outbox()).unwrap();
    let row = Row::new([Value::Null, ROW[1], Value::Null, Value::Null, Value::Null]);
    let routed = router.route(&plan, &row).unwrap();
    assert!([routed.key, routed.value].iter().all(|v| *v == Value::Null));
    assert!(routed.headers().all(|(_, value)| value == Value::Null));

    let error = router
        .route(&plan, &row_with_route(Value::Null))
        .unwrap_err();
    assert!(matches!(error, RouteError::NullRoute { .. }), "{error}");
    assert!(
        error
            .to_string()
            .contains("'aggregate_type' of public.outbox is NULL"),
        "{error}"
    );
}

#[test]
fn topic_cache_is_reused_and_bounded() {
    let mut router = Router::with_settings(options("type:header"));
    let plan = router.plan(&outbox()).unwrap();
    let mut resolve = |value: &str| {
        let row = row_with_route(Value::Text(value.as_bytes()));
        let topic = router.route(&plan, &row).unwrap().topic;
        (topic, router.topics.len())
    };
    let (first, _) = resolve("claim");
    let (second, cache_size) = resolve("claim");
    assert!(Arc::ptr_eq(&first, &second) && cache_size == 1);
    for number in 0..MAX_CACHED_TOPICS {
        let (topic, cache_size) = resolve(&format!("agg-{number}"));
        assert_eq!(topic.as_str(), format!("claims.agg-{number}.events"));
        assert!(cache_size <= MAX_CACHED_TOPICS);
    }
    assert_eq!(resolve("claim").1, 2, "the full cache was cleared");
}

#[test]
fn invalid_topic_is_refused_and_not_cached() {
    let mut router = Router::with_settings(options("type:header"));
    let plan = router.plan(&outbox()).unwrap();
    let error = router
        .route(&plan, &row_with_route(Value::Text(b"has space")))
        .unwrap_err();
    assert!(matches!(error, RouteError::InvalidTopic { .. }), "{error}");
    assert!(
        error.to_string().contains("\"claims.has space.events\""),
        "{error}"
    );
    let error = router
        .route(&plan, &row_with_route(Value::Text(b"\xff")))
        .unwrap_err();
    assert!(matches!(error, RouteError::NotUtf8 { .. }), "{error}");
    assert!(router.topics.is_empty());
}

#[test]
fn column_count_mismatch_is_refused() {
    let mut router = Router::with_settings(options("type:header"));
    let plan = router.plan(&outbox()).unwrap();
    let error = router.route(&plan, &Row::new([Value::Null])).unwrap_err();
    assert!(matches!(error, RouteError::RowShape { .. }), "{error}");
}

#[test]
fn missing_column_error_lists_option_and_available_columns() {
    type OptionsMutator = fn(&mut RouterSettings);
    let cases: [(&str, OptionsMutator); 5] = [
        ("table.field.event.id", |o| o.id_column = "nope".to_owned()),
        ("table.field.event.key", |o| {
            o.key_column = "nope".to_owned()
        }),
        ("table.field.event.payload", |o| {
            o.payload_column = "nope".to_owned()
        }),
        ("route.by.field", |o| o.route_column = "nope".to_owned()),
        ("table.fields.additional.placement", |o| {
            o.placements = parse_placements("nope:header").unwrap();
        }),
    ];
    for (option, mutate) in cases {
        let mut options = options("type:header");
        mutate(&mut options);
        let error = Router::with_settings(options).plan(&outbox()).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "column 'nope' (specified by {option}) does not exist in public.outbox; available columns: id, \
                 aggregate_type, aggregate_id, type, payload"
            )
        );
    }
}

#[test]
fn only_missing_additional_columns_can_be_ignored() {
    let mut options = options("nope:header,type:header");
    options.missing_column = MissingColumn::Ignore;
    let plan = resolve_plan(&options, &outbox()).unwrap();
    let names: Vec<&str> = plan
        .headers()
        .iter()
        .map(|header| header.name.as_str())
        .collect();
    assert_eq!(names, ["id", "type"]);
    options.key_column = "nope".to_owned();
    assert!(resolve_plan(&options, &outbox()).is_err());
}

#[test]
fn column_names_are_case_sensitive() {
    let mut options = options("type:header");
    options.key_column = "AGGREGATE_ID".to_owned();
    assert!(resolve_plan(&options, &outbox()).is_err());
}

#[test]
fn route_column_must_be_a_string() {
    let plan_with = |type_oid| {
        let table = relation(&[
            ("id", TypeOid::UUID),
            ("aggregate_type", type_oid),
            ("k", TypeOid::TEXT),
            ("payload", TypeOid::JSON),
        ]);
        let mut options = options("k:header");
        options.key_column = "k".to_owned();
        resolve_plan(&options, &table)
    };
    let citext = TypeOid(16_500);
    for type_oid in [
        TypeOid::TEXT,
        TypeOid::VARCHAR,
        TypeOid::BPCHAR,
        TypeOid::UUID,
        TypeOid::JSONB,
        citext,
    ] {
        assert!(plan_with(type_oid).is_ok(), "{type_oid:?}");
    }
    let (numeric, timestamptz) = (TypeOid(1700), TypeOid(1184));
    for type_oid in [
        TypeOid::INT4,
        TypeOid::INT8,
        TypeOid::BOOL,
        TypeOid::BYTEA,
        numeric,
        timestamptz,
    ] {
        let error = plan_with(type_oid).unwrap_err().to_string();
        assert!(
            error.starts_with("Field 'aggregate_type' is not of type STRING"),
            "{error}"
        );
    }
}

#[test]
fn placements_resolve_to_column_indexes() {
    let mut options = options("type:envelope:eventType,type:header,aggregate_id:partition");
    options.timestamp_column = Some("payload".to_owned());
    options.version_column = Some("id".to_owned());
    let plan = resolve_plan(&options, &outbox()).unwrap();
    let envelope: Vec<_> = plan
        .envelope()
        .iter()
        .map(|field| (&*field.name, field.column))
        .collect();
    assert_eq!(envelope, [("eventType", 3)]);
    assert_eq!(plan.headers().len(), 2);
    assert_eq!(
        (
            plan.partition_column(),
            plan.timestamp_column(),
            plan.version_column()
        ),
        (Some(2), Some(4), Some(0))
    );
    // Without an envelope, the version column is unused and need not exist.
    options.placements = parse_placements("type:header").unwrap();
    options.version_column = Some("nope".to_owned());
    assert_eq!(
        resolve_plan(&options, &outbox()).unwrap().version_column(),
        None
    );
    options.timestamp_column = Some("nope".to_owned());
    let error = resolve_plan(&options, &outbox()).unwrap_err().to_string();
    assert!(
        error.contains("(specified by table.field.event.timestamp)"),
        "{error}"
    );
}

#[test]
fn excluded_column_is_treated_as_missing() {
    let mut options = options("type:header");
    options.columns = NameFilter::Exclude(PatternList::new(r"public\.outbox\.TYPE").unwrap());
    let error = resolve_plan(&options, &outbox()).unwrap_err().to_string();
    assert!(error.contains("column 'type' (specified by"), "{error}");
    options.columns = NameFilter::Include(PatternList::new(r"public\.outbox\..*").unwrap());
    assert!(resolve_plan(&options, &outbox()).is_ok());
}
