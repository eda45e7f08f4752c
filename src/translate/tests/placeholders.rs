//! Tests for the findings about placeholders, and for the payloads that are sent in their place.

use super::*;

/// Returns the warnings for a table whose column `raw` has this type.
fn warnings(config: TranslatorConfig<'_>, type_oid: TypeOid) -> String {
    let mut relation = relation();
    relation.columns[3].type_oid = type_oid;
    let translator = EventTranslator::new(config).unwrap();
    let findings = translator.check_placeholders(&relation, &TableFacts::default());
    findings.iter().map(ToString::to_string).collect()
}

fn with_strings([key, value, placement]: [&str; 3]) -> TranslatorConfig<'static> {
    let mut config = config(["t", key, value, ""]);
    config.router.placements = parse_placements(placement).unwrap();
    let converters = &mut config.converters;
    (converters.key, converters.value, converters.header) =
        (Converter::String, Converter::String, Converter::String);
    config
}

#[test]
fn change_records_are_checked_against_their_converters() {
    for (key_column, value, expected) in [
        (0, JSON, None),
        (3, JSON, Some("keys of table public.outbox are sent as")),
        (0, Converter::String, Some("are sent as Struct{...}")),
        (0, Converter::ByteArray, Some("cannot be sent")),
    ] {
        let mut config = with_strings(["id", "content", "kind:header"]);
        config.chain = Arc::new(router::TransformChain::new(Vec::new()));
        config.converters.value = value;
        let mut relation = relation();
        relation.columns[key_column].is_key = true;

        let translator = EventTranslator::new(config).unwrap();
        let findings = translator.check_change_parts(&relation, &TableFacts::default());
        let text: String = findings.iter().map(ToString::to_string).collect();
        assert_eq!(findings.len(), usize::from(expected.is_some()), "{text}");
        assert!(text.contains(expected.unwrap_or_default()), "{text}");
    }
}

#[test]
fn each_part_with_a_placeholder_gets_its_own_fix() {
    let (key, value) = (
        ["raw", "content", "kind:header"],
        ["id", "raw", "kind:header"],
    );
    for (parts, type_oid, fix) in [
        (
            key,
            TypeOid::BYTEA,
            "key.converter=org.apache.kafka.connect.converters.ByteArray",
        ),
        (key, TypeOid::NUMERIC, "decimal.handling.mode=string"),
        (value, TypeOid::OID, "USING lo_get"),
        (
            ["id", "content", "raw:header"],
            TypeOid::BYTEA,
            "SimpleHeaderConverter",
        ),
    ] {
        let warnings = warnings(with_strings(parts), type_oid);
        assert!(warnings.contains(fix), "{parts:?}: {warnings}");
    }
}

/// Returns the value of the record for a row whose column `raw` has this type and text.
fn payload(
    config: TranslatorConfig<'_>,
    type_oid: TypeOid,
    raw: Option<&str>,
) -> Result<Option<String>, TranslationFailure> {
    let mut relation = relation();
    relation.columns[3].type_oid = type_oid;
    let mut translator = EventTranslator::new(config).unwrap();
    let facts = TableFacts::default();
    translator.register_relation(&relation, &facts).unwrap();

    let values = [Some("7"), Some("paid"), Some("{}"), raw];
    let row =
        Row::new(values.map(|text| text.map_or(Value::Null, |text| Value::Text(text.as_bytes()))));
    let event = Event::Row(EventRow::inserted(relation.id, row));
    let record = translator.translate(&event, Position::outside_wal())?;
    Ok(record
        .unwrap()
        .value
        .map(|value| String::from_utf8(value.into()).unwrap()))
}

#[test]
fn text_converters_send_the_content_of_any_payload() {
    let delegating = Converter::BinaryData {
        delegate: Some(Box::new(Converter::String)),
    };
    let bytea_array = TypeOid(1001);
    for converter in [Converter::String, Converter::Plain, delegating] {
        for (placement, type_oid, text, expected) in [
            ("kind:header", TypeOid::BYTEA, r"\x616263", "abc"),
            ("kind:header", TypeOid::NUMERIC, "-12.5", "-12.5"),
            ("kind:header", bytea_array, r#"{"\\x61"}"#, r#"["YQ=="]"#),
            (
                "kind:envelope",
                TypeOid::BYTEA,
                r"\x61",
                r#"{"payload":"YQ==","kind":"paid"}"#,
            ),
        ] {
            let mut config = with_strings(["id", "raw", placement]);
            config.converters.value = converter.clone();

            assert_eq!(warnings(config.clone(), type_oid), "");
            let value = payload(config, type_oid, Some(text)).unwrap();
            assert_eq!(value.as_deref(), Some(expected), "{converter}");
        }
    }
}

#[test]
fn number_of_a_large_object_is_a_poison_event() {
    let whole = with_strings(["id", "raw", "kind:header"]);
    let mut in_template = whole.clone();
    let option = MessageOptions::VALUE;
    in_template.router.set_message(MessageOptions {
        value: Some(Selector::column(option, option)),
        computed: vec![router::ComputedColumn {
            name: option.to_owned(),
            expression: router::Expression::parse(option, r#"{"data":{raw}}"#).unwrap(),
        }],
        ..whole.router.message().clone()
    });

    assert_eq!(payload(whole.clone(), TypeOid::OID, None).unwrap(), None);
    for config in [whole, in_template] {
        let failure = payload(config, TypeOid::OID, Some("17689")).unwrap_err();
        assert!(
            matches!(&failure, TranslationFailure::Transform(reason) if reason.contains("large object")),
            "{failure:?}"
        );
    }
}

#[test]
fn unused_columns_and_raw_bytes_are_not_reported() {
    let unused = with_strings(["none", "content", "kind:header"]);
    assert_eq!(warnings(unused, TypeOid::BYTEA), "");
    assert_eq!(
        warnings(config(["t", "raw", "raw", ""]), TypeOid::BYTEA),
        ""
    );
}

/// A database whose large objects have the numbers from 20,000 to 20,099.
struct SomeLargeObjects;

#[async_trait::async_trait]
impl crate::model::LargeObjects for SomeLargeObjects {
    async fn contains(&self, number: u32) -> Result<bool, String> {
        Ok((20_000..20_100).contains(&number))
    }

    fn to_shared(&self) -> std::sync::Arc<dyn crate::model::LargeObjects> {
        std::sync::Arc::new(Self)
    }
}

#[tokio::test]
async fn numbers_are_looked_up_until_many_answers_agree() {
    // The numbers of the earlier events, further payloads, and which of those are refused.
    for (earlier, payloads, expected) in [
        (0..0, ["20000", "{}", "30000"], [true, false, false]),
        (0..0, ["4294967296", "20000.5", "1"], [false; 3]),
        (30_000..30_019, ["20000", "a", "20001"], [true, false, true]),
        (30_000..30_020, ["20000", "a", "20001"], [false; 3]),
        (20_000..20_020, ["30000", "{}", "1"], [true, false, false]),
    ] {
        let mut translator = EventTranslator::new(config(["t", "id", "content", ""])).unwrap();
        translator.expect_large_objects(std::sync::Arc::new(SomeLargeObjects));
        translator
            .register_relation(&relation(), &TableFacts::default())
            .unwrap();

        let mut outcomes = Vec::new();
        let earlier = earlier.map(|number: u32| number.to_string());
        for payload in earlier.chain(payloads.map(str::to_owned)) {
            let values = ["7", "paid", payload.as_str()].map(|text| Value::Text(text.as_bytes()));
            let row = Row::new(values.into_iter().chain([Value::Null]));
            let event = Event::Row(EventRow::inserted(relation().id, row));
            if let Some(suspect) = translator.suspected_number(&event) {
                let answer = suspect.objects.contains(suspect.number).await;
                translator.judge_number(&suspect, answer.unwrap());
            }

            let result = translator.translate(&event, Position::outside_wal());
            outcomes.push(result.is_err());
        }
        assert!(outcomes.ends_with(&expected), "{payloads:?}: {outcomes:?}");
    }
}
