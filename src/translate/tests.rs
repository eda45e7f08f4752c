//! Tests for the records that the message options produce.

mod expansion;
mod metadata;
mod paths;
mod placeholders;
mod routing_key;
mod trace;

use super::*;
use crate::convert::{Converter, DecimalFormat, Modes, Role};
use crate::model::{
    Column, Naming, Relation, Row, TableFacts, TableFilter, TableName, TypeOid, Value,
};
use crate::router::{
    ChainStep, Condition, MessageKey, MessageOptions, Predicate, Selector, TopicTemplate,
    Transform, parse_placements,
};

const CONTENT: &str = r#"{"order":{"id":"A\u002d1"},"data":{ "n": 1.50 },"meta":{"tenant":"north","id":"9","kind":"x","__outboxd.error.id":"9","n":2}}"#;
const JSON: Converter = Converter::Json {
    schemas: false,
    decimal: DecimalFormat::Base64,
    replace_nulls: true,
};

/// Returns a configuration with these values of the topic, key, value and headers options.
fn config([topic, key, value, headers]: [&str; 4]) -> TranslatorConfig<'static> {
    let selector = |option, text| Selector::parse(option, text).ok();
    let mut router = router::RouterSettings {
        placements: parse_placements("kind:header").unwrap(),
        ..Default::default()
    };
    router.set_message(MessageOptions {
        topic: Some(TopicTemplate::parse(topic, Naming::Kafka).unwrap()),
        key: match key {
            "none" => Some(MessageKey::None),
            key => selector(MessageOptions::KEY, key).map(MessageKey::Selected),
        },
        value: selector(MessageOptions::VALUE, value),
        headers: selector(MessageOptions::HEADERS, headers),
        ..MessageOptions::default()
    });
    TranslatorConfig {
        router,
        converters: convert::Options {
            key: Converter::plain(Role::Key),
            value: Converter::plain(Role::Value),
            header: Converter::plain(Role::Header),
            modes: Modes::default(),
        },
        avro: Default::default(),
        expansion: None,
        expansion_limit: Default::default(),
        chain: Arc::default(),
        changes: Arc::default(),
        topic_prefix: "shop".to_owned(),
        selection: TableSelection::new(TableFilter::new(None, None).unwrap()),
        messages: Some(NameFilter::All),
        decoder: Expansion::default(),
        null_headers: true,
        null_values: true,
        position_headers: false,
        is_same_header: |first, second| first == second,
        context_headers: &[],
    }
}

fn field_config() -> TranslatorConfig<'static> {
    config([
        "orders",
        "content->order->id",
        "content->data",
        "content->meta",
    ])
}

fn relation() -> Relation {
    let columns = [
        ("id", TypeOid::INT8),
        ("kind", TypeOid::BPCHAR),
        ("content", TypeOid::TEXT),
        ("raw", TypeOid::BYTEA),
    ];
    let column = |(name, type_oid): (&str, TypeOid)| Column {
        name: name.to_owned(),
        type_oid,
        type_modifier: -1,
        is_key: false,
    };
    Relation {
        id: RelationId(1),
        table: TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        },
        columns: columns.map(column).into(),
    }
}

fn translator(config: TranslatorConfig<'_>) -> EventTranslator {
    let mut translator = EventTranslator::new(config).unwrap();
    let facts = TableFacts::default();
    translator.register_relation(&relation(), &facts).unwrap();
    translator
}

fn row(content: Option<&str>) -> Event<'_> {
    let content = content.map_or(Value::Null, |text| Value::Text(text.as_bytes()));
    Event::Row(EventRow::inserted(
        RelationId(1),
        Row::new([
            Value::Text(b"7"),
            Value::Text(b"paid "),
            content,
            Value::Null,
        ]),
    ))
}

/// Returns the record as `topic|key|value|headers`, or the selector's error.
fn describe(translator: &mut EventTranslator, event: &Event<'_>) -> String {
    let record = match translator.translate(event, Position::outside_wal()) {
        Ok(Some(record)) => record,
        Ok(None) => return "dropped".to_owned(),
        Err(TranslationFailure::Selector(error)) => return error.to_string(),
        Err(error) => panic!("{error:?}"),
    };
    let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap_or(b"NULL").into()).unwrap();
    let headers = record.headers.iter();
    let headers: Vec<_> = headers
        .map(|it| format!("{}={}", it.name, text(it.value)))
        .collect();
    let (topic, key, value) = (&record.topic, text(record.key), text(record.value));
    format!("{topic}|{key}|{value}|{}", headers.join(","))
}

fn record(config: TranslatorConfig<'_>, content: &str) -> String {
    let translators = paths::both_paths(config);
    let [on_shortcut, in_chain] = translators.map(|mut it| describe(&mut it, &row(Some(content))));
    assert_eq!(on_shortcut, in_chain);
    on_shortcut
}

#[test]
fn fields_become_key_value_and_headers() {
    assert_eq!(
        record(field_config(), CONTENT),
        r#"orders|A-1|{ "n": 1.50 }|id=7,kind=paid ,tenant=north,n=2"#
    );
}

#[test]
fn topic_takes_padded_text_or_an_integer() {
    for (template, expected) in [("{kind}", "paid"), ("shard-{id}.v1", "shard-7.v1")] {
        let record = record(config([template, "id", "content", ""]), "text");
        assert_eq!(record, format!("{expected}|7|text|id=7,kind=paid "));
    }
}

#[test]
fn selected_parts_pass_through_the_converters() {
    let mut config = field_config();
    (config.converters.key, config.converters.value) = (JSON, JSON);
    config.converters.header = JSON;
    config.expansion = Some(Expansion::default());
    let content = r#"{"order":{"id":12},"data":{ "n": 1 },"meta":{"n":2}}"#;
    let expected = r#"orders|"12"|{"n":1}|id=7,kind="paid ",n="2""#;
    assert_eq!(record(config, content), expected);
}

#[test]
fn absent_key_is_null_with_every_converter() {
    for (key, converter) in [
        ("none", JSON),
        ("none", Converter::ByteArray),
        ("content->missing", JSON),
    ] {
        let mut config = config(["orders", key, "content", ""]);
        config.converters.key = converter;
        assert_eq!(record(config, "{}"), "orders|NULL|{}|id=7,kind=paid ");
    }
}

#[test]
fn headers_do_not_carry_over_to_the_next_event() {
    let mut translator = translator(field_config());
    assert!(describe(&mut translator, &row(Some(CONTENT))).contains("tenant"));
    let record = describe(&mut translator, &row(None));
    assert_eq!(record, "orders|NULL|NULL|id=7,kind=paid ");
}

#[test]
fn transforms_see_each_events_own_headers() {
    let is_internal = Condition {
        predicate: Predicate::HasHeaderKey("internal".to_owned()),
        negated: false,
    };
    let mut config = config(["orders", "none", "kind", "content"]);
    Arc::make_mut(&mut config.chain).steps.extend([
        ChainStep::new("internal", Transform::Filter, Some(is_internal)),
        Transform::DropHeaders(["kind".to_owned(), "b".to_owned()].into()).into(),
    ]);
    let mut translator = translator(config);
    for (content, expected) in [
        ("{}", "orders|NULL|paid |id=7"),
        (r#"{"a":1,"b":2,"c":3}"#, "orders|NULL|paid |id=7,a=1,c=3"),
        (r#"{"internal":true}"#, "dropped"),
        (r#"{"b":4,"d":5}"#, "orders|NULL|paid |id=7,d=5"),
        ("{}", "orders|NULL|paid |id=7"),
    ] {
        assert_eq!(describe(&mut translator, &row(Some(content))), expected);
    }
}

#[test]
fn unusable_json_names_the_option_and_column() {
    for (content, option, cause) in [
        ("secret", "key=content->order->id", "is not valid JSON"),
        (
            r#"{"order":{"id":["secret"]}}"#,
            "key=content->order->id",
            "has an array",
        ),
        (
            r#"{"secret":1}"#,
            "value=content->data",
            "does not have that field",
        ),
        (
            r#"{"data":1,"meta":"secret"}"#,
            "headers=content->meta",
            "has a string",
        ),
    ] {
        let error = record(field_config(), content);
        let expected =
            format!("outboxd.message.{option} cannot be applied, because column 'content' {cause}");
        assert!(
            error.starts_with(&expected) && !error.contains("secret"),
            "{error}"
        );
    }
}

#[test]
fn raw_key_is_the_field_and_never_the_whole_column() {
    let raw_key = |config, content| {
        let (key, _) = translator(config).raw_key_and_payload(&row(Some(content)));
        key.map(|key| key.into_owned())
    };
    assert_eq!(raw_key(field_config(), CONTENT), Some(b"A-1".to_vec()));
    assert_eq!(raw_key(field_config(), "invalid"), None);
    assert_eq!(raw_key(config(["t", "none", "content", ""]), CONTENT), None);
}

#[test]
fn unsuitable_column_is_a_table_problem() {
    for (options, expected) in [
        (
            ["{raw}", "id", "content", ""],
            "column raw: outboxd.message.topic requires",
        ),
        (
            ["t", "id->a", "content", ""],
            "column id: outboxd.message.key requires",
        ),
        (
            ["t", "id", "id->a", ""],
            "column id: outboxd.message.value requires",
        ),
        (
            ["t", "id", "content", "id"],
            "column id: outboxd.message.headers requires",
        ),
        (
            ["{x}", "id", "content", ""],
            "'x' (specified by outboxd.message.topic)",
        ),
        (
            ["t", "id", "content", "x"],
            "'x' (specified by outboxd.message.headers)",
        ),
    ] {
        let translator = EventTranslator::new(config(options)).unwrap();
        let problems = translator.problems(&relation(), &TableFacts::default());
        let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
        assert!(problems.concat().contains(expected), "{problems:?}");
    }
}

#[test]
fn headers_column_is_read_even_if_nothing_else_uses_it() {
    let translator = translator(config(["orders", "none", "kind", "content"]));
    let plan = translator.plan(RelationId(1)).unwrap();
    assert_eq!(
        [0, 1, 2, 3].map(|it| plan.uses_column(it)),
        [true, true, true, false]
    );
}

#[test]
fn logical_message_fields_act_as_columns() {
    let as_string = serde_json::to_string(CONTENT).unwrap();
    for content in [CONTENT, &as_string] {
        let content = format!(r#"{{"id":7,"kind":"paid","content":{content}}}"#);
        let message = Event::Message(EventMessage {
            prefix: "outbox",
            content: content.as_bytes(),
            origin: None,
        });
        assert_eq!(
            describe(&mut translator(field_config()), &message),
            r#"orders|A-1|{ "n": 1.50 }|id=7,kind=paid,tenant=north,n=2"#
        );
        let mut translator = translator(config(["t.{id}", "none", "kind", ""]));
        assert_eq!(
            describe(&mut translator, &message),
            "t.7|NULL|paid|id=7,kind=paid"
        );
    }
}

/// Returns a configuration whose value and header `h` are computed.
fn computed_config(value: &str, header: &str) -> TranslatorConfig<'static> {
    let mut config = config(["orders", "none", "", ""]);
    let computed = |name: &'static str, text| router::ComputedColumn {
        name: name.to_owned(),
        expression: router::Expression::parse(name, text).unwrap(),
    };
    config.router.set_message(MessageOptions {
        value: Some(Selector::column(
            MessageOptions::VALUE,
            MessageOptions::VALUE,
        )),
        named_headers: vec![("h".into(), Some("header".into())), ("id".into(), None)],
        computed: vec![
            computed(MessageOptions::VALUE, value),
            computed("header", header),
        ],
        ..config.router.message().clone()
    });
    config
}

#[test]
fn logical_message_fields_fill_templates() {
    let message = Event::Message(EventMessage {
        prefix: "outbox",
        content: br#"{"id":7,"kind":"paid","content":{"a": 1}}"#,
        origin: None,
    });
    for (value, expected) in [
        (
            "[{id},{kind},{content},{raw}]",
            r#"[7,"paid",{"a": 1},null]"#,
        ),
        ("*", r#"{"id":7,"kind":"paid","content":{"a": 1}}"#),
    ] {
        let record = describe(
            &mut translator(computed_config(value, "kind|upper")),
            &message,
        );
        assert_eq!(record, format!("orders|NULL|{expected}|kind=paid,h=PAID"));
    }
}

#[test]
fn computed_value_suits_a_converter_for_bytes() {
    let mut config = computed_config("content|base64", "'x'");
    config.converters.value = Converter::ByteArray;
    let record = record(config, "e30=");
    assert!(record.starts_with("orders|NULL|{}|"), "{record}");
}

#[test]
fn raw_payload_is_the_input_of_a_failing_expression() {
    let translator = translator(computed_config("[{id},{content|json}]", "'x'"));
    let (_, payload) = translator.raw_key_and_payload(&row(Some("not JSON")));
    assert_eq!(payload.as_deref(), Some(&b"not JSON"[..]));
}
