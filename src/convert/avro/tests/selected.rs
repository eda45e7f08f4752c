//! Tests of writing JSON payloads and columns with a schema from the registry.

use super::*;
use crate::convert::{Data, FieldNames, Kind, Modes, Schema};
use crate::model::{ColumnType, TypeOid};

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}"#;
const FIXED_DECIMAL: &str =
    r#"{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":6,"scale":2}"#;
const ENUM: &str = r#"{"type":"enum","name":"E","symbols":["NEW","PAID"],"default":"NEW"}"#;
const ID_AND_NOTE: &str =
    r#"{"name":"id","type":"int"},{"name":"note","type":["null","string"],"default":null}"#;
const UUID: &str = "0af76519-16cd-43dd-8448-eb211c80319c";

fn logical(base: &str, name: &str) -> String {
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

fn column(oid: TypeOid, modifier: i32, text: &str) -> Input {
    let column_type = ColumnType::from_oid(oid, modifier);
    let column = Column::new(&column_type, false, None, &Modes::default()).unwrap();
    Input::from_column(&column, Value::Text(text.as_bytes())).unwrap()
}

fn select(schema: &str) -> SelectedSchema {
    SelectedSchema::new(ParsedSchema::parse(schema, &[]).unwrap(), None)
}

/// Returns the decoded record and the numbers of dropped and renamed members, or the path at which
/// the value does not fit.
fn write(input: &Input, schema: &str) -> Result<(String, u64, u64), String> {
    let (options, mut out) = (options(Flavour::Apicurio2, &[]), Vec::new());
    match select(schema).write(input, &options, &mut out) {
        Ok(Deviations {
            dropped, renamed, ..
        }) => {
            let schema = ParsedSchema::parse(schema, &[]).unwrap();
            let value = schema.decode(&out, options.flavour).unwrap();
            Ok((value.to_string(), dropped.count, renamed.count))
        }
        Err(AvroError::Mismatch { path, reason }) => {
            assert!(!format!("{path} {reason}").contains("secret"), "{reason}");
            Err(path)
        }
        Err(error) => panic!("{error}"),
    }
}

fn body(json: &str, schema: &str) -> Vec<u8> {
    let (options, mut out) = (options(Flavour::Apicurio2, &[]), Vec::new());
    (select(schema).write(&payload(json), &options, &mut out)).unwrap();
    out
}

fn field_of(kind: &str) -> String {
    record("R", &format!(r#"{{"name":"v","type":{kind}}}"#))
}

/// Asserts what each JSON value decodes to in a field of this type. `None` does not fit.
fn assert_values(kind: &str, cases: &[(&str, Option<&str>)]) {
    for (json, expected) in cases {
        let result = write(&payload(&format!(r#"{{"v":{json}}}"#)), &field_of(kind));
        let expected = expected.map(|it| (format!(r#"{{"v":{it}}}"#), 0, 0));
        assert_eq!(result, expected.ok_or("$.v".to_owned()), "{json} as {kind}");
    }
}

#[test]
fn decimals_keep_their_value_or_do_not_fit() {
    for kind in [DECIMAL, FIXED_DECIMAL] {
        let cases = [
            (r#""12.50""#, Some("12.50")),
            ("12.5", Some("12.50")),
            ("-1", Some("-1.00")),
            ("1.2500e1", Some("12.50")),
            ("0e-9", Some("0.00")),
            ("12.505", None),
            ("10000", None),
            ("1e999999999", None),
            (r#""secret""#, None),
            (r#""""#, None),
            (r#""1_0""#, None),
            ("true", None),
        ];
        assert_values(kind, &cases);
    }
    assert_values(
        FIXED_DECIMAL,
        &[("327.67", Some("327.67")), ("327.68", None)],
    );
    assert_eq!(
        body(r#"{"v":"12.50"}"#, &field_of(DECIMAL)),
        b"\x04\x04\xe2"
    );
    assert_values(&logical("bytes", "big-decimal"), &[(r#""12.50""#, None)]);
}

#[test]
fn numbers_keep_all_their_digits_or_do_not_fit() {
    let int = [
        ("2.0", Some("2")),
        ("-2147483648", Some("-2147483648")),
        ("2147483648", None),
        ("1.5", None),
        ("1.0000000000000000001", None),
        (r#""1""#, None),
    ];
    assert_values(r#""int""#, &int);
    let long = [
        ("9007199254740993.0", Some("9007199254740993")),
        ("9223372036854775808", None),
    ];
    assert_values(r#""long""#, &long);
    let float = [
        ("0.1", Some("0.1")),
        ("0.10000000149011612", Some("0.1")),
        ("16777217", None),
        ("0.123456789", None),
        ("1e39", None),
        ("1e-46", None),
    ];
    assert_values(r#""float""#, &float);
    let double = [
        ("10", Some("10.0")),
        ("0.10000000000000001", Some("0.1")),
        ("9007199254740993", None),
        ("9223372036854775807", None),
        ("12345678901234567.89", None),
        ("1e400", None),
    ];
    assert_values(r#""double""#, &double);
}

#[test]
fn dates_and_times_are_converted_without_rounding_or_guessing_a_zone() {
    let date = [
        (r#""1969-12-31""#, Some("-1")),
        ("19000", Some("19000")),
        (r#""2023-02-29""#, None),
        (r#""23-02-01""#, None),
        (r#""20230201""#, None),
        (r#""1970-01-02T00:00:00Z""#, None),
    ];
    assert_values(&logical("int", "date"), &date);
    let time = [
        (r#""00:01""#, Some("60000")),
        (r#""00:00:01.500000""#, Some("1500")),
        (r#""00:00:01.5001""#, None),
        (r#""00:00:60""#, None),
        (r#""1234""#, None),
        (r#""12""#, None),
        (r#""00:00:01+01:00""#, None),
        ("86400000", None),
    ];
    assert_values(&logical("int", "time-millis"), &time);
    let timestamp = [
        (r#""1970-01-01T01:00:00.000001+01:00""#, Some("1")),
        (r#""1969-12-31 23:30:00-0030""#, Some("0")),
        (r#""1969-12-31T23:59:59.5Z""#, Some("-500000")),
        (r#""9999-12-31T23:59:59Z""#, Some("253402300799000000")),
        (r#""1970-01-01T00:00:00""#, None),
        ("1.5", None),
    ];
    assert_values(&logical("long", "timestamp-micros"), &timestamp);
    let local = [
        (r#""1970-01-01T00:00:01""#, Some("1000000000")),
        (r#""1970-01-01T00:00:01Z""#, None),
        (r#""1970-01-01T00:00:01[Europe/Paris]""#, None),
        (r#""2300-01-01T00:00:00""#, None),
    ];
    assert_values(&logical("long", "local-timestamp-nanos"), &local);
}

#[test]
fn strings_fit_only_their_enum_uuid_or_size() {
    let uuid = format!("{UUID:?}");
    let fixed_uuid = r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#;
    for kind in [&logical("string", "uuid"), fixed_uuid] {
        assert_values(kind, &[(&uuid, Some(&uuid)), (r#""secret""#, None)]);
    }
    assert_values(
        ENUM,
        &[(r#""PAID""#, Some(r#""PAID""#)), (r#""secret""#, None)],
    );
    let fixed = r#"{"type":"fixed","name":"F","size":2}"#;
    assert_values(fixed, &[(r#""ab""#, Some(r#""YWI=""#)), (r#""abc""#, None)]);
    assert_values(r#""string""#, &[("1", None), ("null", None), ("{}", None)]);
}

#[test]
fn arrays_and_maps_take_any_shape_that_fits() {
    let prices = format!(
        r#"{{"type":"array","items":{}}}"#,
        record("P", r#"{"name":"p","type":"double"}"#)
    );
    let mixed = (
        r#"[{"p":10},{"p":10.5}]"#,
        Some(r#"[{"p":10.0},{"p":10.5}]"#),
    );
    assert_values(&prices, &[mixed, ("[]", Some("[]"))]);
    assert_values(&format!(r#"["null",{prices}]"#), &[("[]", Some("[]"))]);
    let map = r#"{"type":"map","values":["null","long"]}"#;
    let entries = r#"{"a-b":1,"":null,"c":5000000000}"#;
    assert_values(map, &[(entries, Some(entries)), ("{}", Some("{}"))]);
    for (json, kind, path) in [
        (r#"{"v":[{"p":1},{"p":"secret"}]}"#, &*prices, "$.v[1].p"),
        (r#"{"v":{"secret":true}}"#, map, "$.v.*"),
        (r#"{"v":{}} {"secret":1}"#, map, "$"),
        ("secret", map, "$"),
    ] {
        assert_eq!(write(&payload(json), &field_of(kind)), Err(path.to_owned()));
    }
    assert_eq!(write(&payload("[]"), &prices), Ok(("[]".to_owned(), 0, 0)));
}

#[test]
fn only_an_absent_member_gets_the_default() {
    let currency = |kind| {
        record(
            "R",
            &format!(r#"{{"name":"c","type":{kind},"default":"USD"}}"#),
        )
    };
    let (optional, required) = (currency(r#"["string","null"]"#), currency(r#""string""#));
    let written = |json: &str| Ok((json.to_owned(), 0, 0));
    assert_eq!(write(&payload("{}"), &optional), written(r#"{"c":"USD"}"#));
    let null = payload(r#"{"c":null}"#);
    assert_eq!(write(&null, &optional), written(r#"{"c":null}"#));
    assert_eq!(write(&null, &required), Err("$.c".to_owned()));
    let nested = record(
        "R",
        r#"{"name":"d","type":{"type":"map","values":{"type":"array","items":"bytes"}},"default":{"k":["\u00ff"]}}"#,
    );
    assert_eq!(
        write(&payload("{}"), &nested),
        written(r#"{"d":{"k":["/w=="]}}"#)
    );
    let endless = record("R", r#"{"name":"r","type":"R","default":{}}"#);
    assert_eq!(write(&payload("{}"), &endless), Err("$.r".to_owned()));
}

#[test]
fn members_are_matched_by_name_and_rarely_by_position() {
    let schema = record("R", ID_AND_NOTE);
    let (without_note, with_note) = (r#"{"id":2,"note":null}"#, r#"{"id":2,"note":"a"}"#);
    for (json, expected) in [
        (r#"{"note":"a","id":2}"#, Ok((with_note, 0, 0))),
        (
            r#"{"id":2,"note":null,"email":"a"}"#,
            Ok((without_note, 1, 0)),
        ),
        (
            r#"{"id":2,"email":"a","count":null}"#,
            Ok((without_note, 2, 0)),
        ),
        (r#"{"id":2,"tags":[]}"#, Ok((without_note, 1, 0))),
        (r#"{"email":"a","id":2}"#, Ok((without_note, 1, 0))),
        (r#"{"id":1,"id":2}"#, Ok((without_note, 1, 0))),
        (r#"{"id":2,"text":"a"}"#, Ok((with_note, 0, 1))),
        (r#"{"id":2,"count":3}"#, Err("$.note")),
        (r#"{"secret":2}"#, Err("$")),
        ("{}", Err("$.id")),
    ] {
        let expected = expected.map(|(json, dropped, renamed)| (json.to_owned(), dropped, renamed));
        assert_eq!(
            write(&payload(json), &schema),
            expected.map_err(str::to_owned),
            "{json}"
        );
    }
}

#[test]
fn aliases_and_adjusted_names_keep_their_values() {
    let fields = r#"{"name":"new","aliases":["old"],"type":"int"},{"name":"a_b","type":"int"}"#;
    let expansion = Expansion {
        field_names: FieldNames::Avro,
        ..Expansion::default()
    };
    let json = Input::from_data(Column::json().schema(), r#"{"a-b":2,"old":1}"#.into());
    assert_eq!(
        write(
            &json
                .expand((expansion, Default::default()), "payload", false)
                .unwrap(),
            &record("R", fields)
        ),
        Ok((r#"{"new":1,"a_b":2}"#.to_owned(), 0, 0))
    );
}

#[test]
fn union_takes_the_closest_branch_that_holds_the_value() {
    let date = logical("int", "date");
    for (json, branches, index) in [
        ("1", r#""float","double","long","int""#.to_owned(), 3),
        ("1", r#""float","double","long""#.to_owned(), 1),
        ("9007199254740993", r#""double","long""#.to_owned(), 1),
        ("1.5", format!(r#""int",{DECIMAL}"#), 1),
        (r#""PAID""#, format!(r#"{ENUM},"string""#), 1),
        (r#""1970-01-01""#, format!("{ENUM},{DECIMAL},{date}"), 2),
    ] {
        let body = body(
            &format!(r#"{{"v":{json}}}"#),
            &field_of(&format!("[{branches}]")),
        );
        assert_eq!(body[0], 2 * index, "{json} as {branches}");
    }
}

#[test]
fn union_of_records_takes_the_only_best_fit() {
    let reason = r#"{"name":"reason","type":"string"}"#;
    let events = |last: &str| {
        let [first, second] = [record("Created", ID_AND_NOTE), record("Cancelled", reason)];
        format!("[{first},{second},{last}]")
    };
    let schema = events(&record("Seen", r#"{"name":"id","type":"int"}"#));
    assert_eq!(body(r#"{"reason":"x"}"#, &schema), b"\x02\x02x");
    assert_eq!(body(r#"{"id":1,"note":null}"#, &schema), b"\0\x02\0");
    assert_eq!(body(r#"{"id":1}"#, &schema), b"\x04\x02");
    assert_eq!(
        body(r#"{"reason":"x"}"#, &events(&record("payload", reason)))[0],
        4
    );
    let twins = events(&record("Refused", reason));
    for (json, schema, path) in [
        (r#"{"secret":"x"}"#, &schema, "$"),
        (r#"{"reason":1}"#, &schema, "$.reason"),
        (r#"{"reason":"x"}"#, &twins, "$"),
    ] {
        assert_eq!(
            write(&payload(json), schema),
            Err(path.to_owned()),
            "{json}"
        );
    }
}

#[test]
fn deep_payloads_and_nested_unions_are_bounded() {
    let inner = record(
        "B",
        r#"{"name":"n","type":["null","A","B"]},{"name":"x","type":"int","default":0}"#,
    );
    let schema = record(
        "A",
        &format!(r#"{{"name":"n","type":["null","A",{inner}]}}"#),
    );
    let nested = |depth| {
        payload(&format!(
            "{}null{}",
            r#"{"n":"#.repeat(depth),
            "}".repeat(depth)
        ))
    };
    assert!(write(&nested(5), &schema).is_ok());
    assert!(write(&nested(40), &schema).is_err());
    assert_eq!(write(&nested(1000), &schema), Err("$".to_owned()));
}

#[test]
fn columns_are_converted_to_the_unit_and_scale_of_their_field() {
    const NUMERIC_9_3: i32 = (9 << 16 | 3) + 4;
    let (millis, date) = (logical("long", "timestamp-millis"), logical("int", "date"));
    let time = logical("int", "time-millis");
    for (oid, modifier, text, kind, expected) in [
        (TypeOid::TEXT, -1, "12.50", DECIMAL, Some("12.50")),
        (
            TypeOid::NUMERIC,
            NUMERIC_9_3,
            "12.500",
            DECIMAL,
            Some("12.50"),
        ),
        (TypeOid::NUMERIC, NUMERIC_9_3, "12.505", DECIMAL, None),
        (TypeOid::NUMERIC, -1, "-12.5", FIXED_DECIMAL, Some("-12.50")),
        (
            TypeOid::NUMERIC,
            NUMERIC_9_3,
            "12.000",
            r#""int""#,
            Some("12"),
        ),
        (TypeOid::BYTEA, -1, r"\x01", DECIMAL, None),
        (TypeOid::INT8, -1, "16777217", r#""float""#, None),
        (TypeOid::FLOAT8, -1, "0.1", r#""float""#, Some("0.1")),
        (TypeOid::FLOAT8, -1, "1e300", r#""float""#, None),
        (TypeOid::FLOAT8, -1, "NaN", r#""long""#, None),
        (
            TypeOid::TIMESTAMP,
            -1,
            "1970-01-01 00:00:01",
            &millis,
            Some("1000"),
        ),
        (
            TypeOid::TIMESTAMP,
            -1,
            "1970-01-01 00:00:01",
            r#""long""#,
            Some("1000000"),
        ),
        (
            TypeOid::TIMESTAMP,
            -1,
            "1970-01-01 00:00:01.0001",
            &millis,
            None,
        ),
        (TypeOid::TIMESTAMP, -1, "infinity", &millis, None),
        (TypeOid::TIMESTAMP, -1, "1970-01-01 00:00:00", &date, None),
        (
            TypeOid::TIMESTAMPTZ,
            -1,
            "1970-01-01 01:00:01+01",
            &millis,
            Some("1000"),
        ),
        (TypeOid::DATE, -1, "1970-01-02", &millis, None),
        (TypeOid::TIME, -1, "00:00:02", &time, Some("2000")),
    ] {
        let expected = expected.map(|it| (it.to_owned(), 0, 0));
        let result = write(&column(oid, modifier, text), kind);
        assert_eq!(result, expected.ok_or("$".to_owned()), "{text} as {kind}");
    }
}

#[test]
fn envelope_needs_a_field_for_its_payload() {
    let members = vec![("total".into(), column(TypeOid::TEXT, -1, "1.5"))];
    let names = ["Value".into(), "db.order.Value".into()];
    let envelope = payload(r#"{"v":"12.50"}"#).wrap(names, None, members);
    let total = format!(r#"{{"name":"total","type":{DECIMAL}}}"#);
    let fields = format!(
        r#"{total},{{"name":"payload","type":{}}}"#,
        field_of(DECIMAL)
    );
    assert_eq!(
        write(&envelope, &record("Envelope", &fields)),
        Ok((r#"{"total":1.50,"payload":{"v":12.50}}"#.to_owned(), 0, 0))
    );
    assert_eq!(
        write(&envelope, &record("Envelope", &total)),
        Err("$".to_owned())
    );
}

#[test]
fn row_and_record_compare_equal_across_versions_unless_a_value_is_lost() {
    let options = options(Flavour::Apicurio2, &[]);
    let old = record("R", ID_AND_NOTE);
    let new = record(
        "R",
        r#"{"name":"c","type":"string","default":"USD"},{"name":"note","type":["null","string"]},
           {"name":"id","type":"double"}"#,
    );
    let json = r#"{"id":20,"note":"a"}"#;
    let parsed = ParsedSchema::parse(&old, &[]).unwrap();
    let decoded = parsed.decode_comparable(&body(json, &old), options.flavour);
    let decoded = Some(decoded.unwrap().to_string());
    let row = |json| {
        Some(
            select(&new)
                .read_back(&payload(json), &options)?
                .to_string(),
        )
    };
    assert_eq!(row(json), decoded);
    assert_ne!(row(r#"{"id":20,"note":"a","c":"EUR"}"#), decoded);
    assert_ne!(row(r#"{"id":2,"note":"a"}"#), decoded);
    assert_eq!(row(r#"{"id":20,"note":"a","x":1,"y":2}"#), None);
}

#[test]
fn strict_check_and_obstacles_agree() {
    let options = options(Flavour::Confluent, &[]);
    let nullable = |name, fields| format!(r#"["null",{}]"#, record(name, fields));
    let long = r#"{"name":"a","type":["null","long"]}"#;
    let lacking = r#"{"name":"a","type":["null","int"]},{"name":"b","type":["null","int"]}"#;
    let json = Input::from_data(Column::json().schema(), r#"{"a":1}"#.into());
    let input = json.expand(Default::default(), "payload", true).unwrap();
    let own = AvroSchema::derive(input.schema(), &options).unwrap();
    for (text, expected_path, has_obstacle) in [
        (nullable("shop.payload", long), None, false),
        (record("payload", long), Some("$"), true),
        (nullable("Order", long), Some("$"), true),
        (
            nullable("payload", r#"{"name":"a","type":"int"}"#),
            Some("$.a"),
            true,
        ),
        (nullable("payload", lacking), Some("$.b"), false),
    ] {
        let schema = ParsedSchema::parse(&text, &[]).unwrap();
        let outline = |is_strict| Outline {
            expanded_column: Some(&is_payload),
            envelope_fields: Vec::new(),
            is_strict,
            is_renamed: false,
            options: &options,
        };
        assert_eq!(
            schema.find_obstacle(&outline(true)).is_some(),
            has_obstacle,
            "{text}"
        );
        assert_eq!(schema.find_obstacle(&outline(false)), None);
        let selected = SelectedSchema::new(schema, Some(&own));
        let path = match selected.write(&input, &options, &mut Vec::new()) {
            Ok(_) => None,
            Err(AvroError::Incompatible { path, .. }) => Some(path),
            Err(error) => panic!("{error}"),
        };
        assert_eq!(path.as_deref(), expected_path, "{text}");
    }
}

fn is_payload(name: &str) -> bool {
    name == "payload"
}

#[test]
fn envelope_schema_without_a_place_for_the_event_is_an_obstacle() {
    let options = options(Flavour::Confluent, &[]);
    let outline = Outline {
        expanded_column: None,
        envelope_fields: vec!["id", "type"],
        is_strict: false,
        is_renamed: false,
        options: &options,
    };
    let with_payload =
        |name| format!(r#"{{"name":"payload","type":"string"}},{{"name":"{name}","type":"int"}}"#);
    for (text, has_obstacle) in [
        (record("E", &with_payload("id")), false),
        (record("E", &with_payload("other")), true),
        (record("E", ID_AND_NOTE), true),
        (r#""string""#.to_owned(), true),
    ] {
        let obstacle = ParsedSchema::parse(&text, &[])
            .unwrap()
            .find_obstacle(&outline);
        assert_eq!(obstacle.is_some(), has_obstacle, "{text}");
    }
}

#[test]
fn confluent_bytes_have_a_length_only_inside_a_union() {
    let input = Input::from_data(&Schema::required(Kind::Bytes), Data::Bytes(b"ab".to_vec()));
    for (schema, expected) in [
        (r#"["null","bytes"]"#, &b"id\x02\x04ab"[..]),
        (r#""bytes""#, b"idab"),
    ] {
        let mut out = b"id".to_vec();
        (select(schema).write(&input, &options(Flavour::Confluent, &[]), &mut out)).unwrap();
        assert_eq!(out, expected);
    }
}
