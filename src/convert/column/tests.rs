//! Tests for column schemas and value parsing.

use proptest::prelude::*;

use super::*;
use crate::convert::{Converter, DecimalFormat};

fn column(oid: TypeOid, modifier: i32, modes: &Modes) -> Column {
    Column::new(&ColumnType::from_oid(oid, modifier), false, None, modes).unwrap()
}

/// Returns the schema and the value as JsonConverter serialises them.
fn to_json(column: &Column, text: &str) -> (String, String) {
    let data = column.read(text.as_bytes()).unwrap();
    let serialize = |schemas| {
        let converter = Converter::Json {
            schemas,
            decimal: DecimalFormat::Base64,
            replace_nulls: true,
        };
        let mut out = Vec::new();
        let schema = Some(column.schema());
        assert!(converter.write(schema, &data, &mut out).unwrap());
        String::from_utf8(out).unwrap()
    };
    let (with_schema, without_schema) = (serialize(true), serialize(false));
    let schema = with_schema
        .strip_prefix(r#"{"schema":{"type":"#)
        .and_then(|rest| rest.split_once(r#"},"payload":"#));
    (schema.unwrap().0.to_owned(), without_schema)
}

/// Based on the Debezium recordings `envelope-types-schemas`, `envelope-types-rare` and
/// `envelope-numeric-*`.
#[test]
fn schemas_and_values_match_debezium() {
    let numeric_10_2 = (10 << 16 | 2) + 4;
    for (oid, modifier, text, schema, value) in [
        (TypeOid::INT4, -1, "-5", r#""int32","optional":true"#, "-5"),
        (TypeOid::OID, -1, "7", r#""int64","optional":true"#, "7"),
        (
            TypeOid::BOOL,
            -1,
            "t",
            r#""boolean","optional":true"#,
            "true",
        ),
        (
            TypeOid::FLOAT4,
            -1,
            "1.1",
            r#""float","optional":true"#,
            "1.1",
        ),
        (
            TypeOid::FLOAT8,
            -1,
            "1e+308",
            r#""double","optional":true"#,
            "1.0E308",
        ),
        (
            TypeOid::FLOAT8,
            -1,
            "NaN",
            r#""double","optional":true"#,
            r#""NaN""#,
        ),
        (
            TypeOid::TIMESTAMPTZ,
            -1,
            "2020-02-03 02:05:06.789654+00",
            r#""string","optional":true,"name":"io.debezium.time.ZonedTimestamp","version":1"#,
            r#""2020-02-03T02:05:06.789654Z""#,
        ),
        (
            TypeOid::TIMESTAMP,
            3,
            "2020-02-03 04:05:06.789",
            r#""int64","optional":true,"name":"io.debezium.time.Timestamp","version":1"#,
            "1580702706789",
        ),
        (
            TypeOid::NUMERIC,
            numeric_10_2,
            "1250.50",
            r#""bytes","optional":true,"name":"org.apache.kafka.connect.data.Decimal","version":1,"parameters":{"scale":"2","connect.decimal.precision":"10"}"#,
            r#""Aeh6""#,
        ),
        (
            TypeOid::NUMERIC,
            -1,
            "12345.6789",
            r#""struct","fields":[{"type":"int32","optional":false,"field":"scale"},{"type":"bytes","optional":false,"field":"value"}],"optional":true,"name":"io.debezium.data.VariableScaleDecimal","version":1,"doc":"Variable scaled decimal""#,
            r#"{"scale":4,"value":"B1vNFQ=="}"#,
        ),
        (
            TypeOid::DATE,
            -1,
            "2020-02-03",
            r#""int32","optional":true,"name":"io.debezium.time.Date","version":1"#,
            "18295",
        ),
        (
            TypeOid::TIME,
            -1,
            "04:05:06.789654",
            r#""int64","optional":true,"name":"io.debezium.time.MicroTime","version":1"#,
            "14706789654",
        ),
        (
            TypeOid::TIMETZ,
            -1,
            "04:05:06.789+02",
            r#""string","optional":true,"name":"io.debezium.time.ZonedTime","version":1"#,
            r#""02:05:06.789Z""#,
        ),
        (
            TypeOid::INTERVAL,
            -1,
            "1 year 2 mons 3 days 04:05:06.7",
            r#""int64","optional":true,"name":"io.debezium.time.MicroDuration","version":1"#,
            "37091106700000",
        ),
        (
            TypeOid::MONEY,
            -1,
            "$12.34",
            r#""bytes","optional":true,"name":"org.apache.kafka.connect.data.Decimal","version":1,"parameters":{"scale":"2"}"#,
            r#""BNI=""#,
        ),
        (
            TypeOid::BIT,
            3,
            "101",
            r#""bytes","optional":true,"name":"io.debezium.data.Bits","version":1,"parameters":{"length":"3"}"#,
            r#""BQ==""#,
        ),
        (TypeOid::BIT, 1, "1", r#""boolean","optional":true"#, "true"),
        (
            TypeOid::POINT,
            -1,
            "(1,2)",
            r#""struct","fields":[{"type":"double","optional":false,"field":"x"},{"type":"double","optional":false,"field":"y"},{"type":"bytes","optional":true,"field":"wkb"},{"type":"int32","optional":true,"field":"srid"}],"optional":true,"name":"io.debezium.data.geometry.Point","version":1,"doc":"Geometry (POINT)""#,
            r#"{"x":1.0,"y":2.0,"wkb":"AQEAAAAAAAAAAADwPwAAAAAAAABA","srid":null}"#,
        ),
        (
            TypeOid(1009),
            -1,
            r#"{a,"b,c",NULL,é,"NULL","q\"\\"}"#,
            r#""array","items":{"type":"string","optional":true},"optional":true"#,
            r#"["a","b,c",null,"é","NULL","q\"\\"]"#,
        ),
        (
            TypeOid(2951),
            -1,
            "{aaaaaaaa-bbbb-4ccc-8ddd-eeeeeeeeeeee}",
            r#""array","items":{"type":"string","optional":true,"name":"io.debezium.data.Uuid","version":1},"optional":true"#,
            r#"["aaaaaaaa-bbbb-4ccc-8ddd-eeeeeeeeeeee"]"#,
        ),
        (
            TypeOid(1007),
            -1,
            "{}",
            r#""array","items":{"type":"int32","optional":true},"optional":true"#,
            "[]",
        ),
    ] {
        let actual = to_json(&column(oid, modifier, &Modes::default()), text);
        assert_eq!(actual, (schema.to_owned(), value.to_owned()));
    }
}

/// Based on the recordings `envelope-time-mode-*`, `envelope-numeric-modes-*` and
/// `payload-bytea-mode-*`.
#[test]
fn modes_change_schema_and_value() {
    let modes_with = |configure: fn(&mut Modes)| {
        let mut modes = Modes::default();
        configure(&mut modes);
        modes
    };
    let timestamp = "2020-02-03 04:05:06.789654";
    for (modes, oid, text, name, value) in [
        (
            modes_with(|m| m.time = TimeMode::Connect),
            TypeOid::TIMESTAMP,
            timestamp,
            "org.apache.kafka.connect.data.Timestamp",
            "1580702706789",
        ),
        (
            modes_with(|m| m.time = TimeMode::Connect),
            TypeOid::TIME,
            "04:05:06.789654",
            "org.apache.kafka.connect.data.Time",
            "14706789",
        ),
        (
            modes_with(|m| m.time = TimeMode::IsoString),
            TypeOid::TIMESTAMP,
            timestamp,
            "io.debezium.time.IsoTimestamp",
            r#""2020-02-03T04:05:06.789654Z""#,
        ),
        (
            modes_with(|m| m.time = TimeMode::IsoString),
            TypeOid::DATE,
            "2020-02-03",
            "io.debezium.time.IsoDate",
            r#""2020-02-03Z""#,
        ),
        (
            modes_with(|m| m.time = TimeMode::Nanoseconds),
            TypeOid::TIMESTAMP,
            timestamp,
            "io.debezium.time.NanoTimestamp",
            "1580702706789654000",
        ),
        (
            modes_with(|m| m.interval = IntervalMode::String),
            TypeOid::INTERVAL,
            "1 year 2 mons 3 days 04:05:06.7",
            "io.debezium.time.Interval",
            r#""P1Y2M3DT4H5M6.7S""#,
        ),
        (
            modes_with(|m| m.decimal = DecimalMode::String),
            TypeOid::NUMERIC,
            "123.4500",
            "",
            r#""123.4500""#,
        ),
        (
            modes_with(|m| m.decimal = DecimalMode::Double),
            TypeOid::NUMERIC,
            "12345.60",
            "",
            "12345.6",
        ),
        (
            modes_with(|m| m.binary = BinaryMode::Base64UrlSafe),
            TypeOid::BYTEA,
            r"\xfbff",
            "",
            r#""-_8=""#,
        ),
        (
            modes_with(|m| m.binary = BinaryMode::Hex),
            TypeOid::BYTEA,
            r"\x00ff",
            "",
            r#""00ff""#,
        ),
    ] {
        let column = column(oid, -1, &modes);
        let actual = column.schema().name.as_deref().unwrap_or_default();
        assert_eq!((actual, to_json(&column, text).1.as_str()), (name, value));
    }
}

/// Based on the recording `header-timestamps`.
#[test]
fn infinite_dates_and_times_match_debezium() {
    for (oid, text, expected) in [
        (TypeOid::TIMESTAMPTZ, "infinity", Data::from("infinity")),
        (
            TypeOid::TIMESTAMP,
            "infinity",
            Data::Integer(9_223_372_036_825_200_000),
        ),
        (TypeOid::DATE, "infinity", Data::Integer(-2_147_472_692)),
        (TypeOid::TIME, "24:00:00", Data::Integer(86_400_000_000)),
    ] {
        let column = column(oid, -1, &Modes::default());
        assert!(column.read(text.as_bytes()).unwrap() == expected, "{text}");
    }
}

#[test]
fn user_defined_types_use_catalog_information() {
    let modes = Modes::default();
    let labels = vec!["sad".to_owned(), "ok".to_owned()];
    let mood = ColumnType::Enum { labels };
    let column = Column::new(&mood, true, Some("ok"), &modes).unwrap();
    assert_eq!(
        to_json(&column, "sad"),
        (
            r#""string","optional":false,"name":"io.debezium.data.Enum","version":1,"parameters":{"allowed":"sad,ok"},"default":"ok""#.to_owned(),
            r#""sad""#.to_owned()
        )
    );
    let hstore = ColumnType::Extension {
        name: "hstore".to_owned(),
    };
    let column = Column::new(&hstore, false, None, &modes).unwrap();
    let (_, value) = to_json(&column, r#""b"=>NULL, "a"=>"1\"", "q"=>"x, y""#);
    assert_eq!(value, r#""{\"a\":\"1\\\"\",\"q\":\"x, y\",\"b\":null}""#);
    let dropped_type = ColumnType::from_oid(TypeOid(16_500), -1);
    let column = Column::new(&dropped_type, false, None, &modes).unwrap();
    assert_eq!(to_json(&column, "sad").1, r#""sad""#);
    // Debezium does not send `name` or composite types either.
    let composite = ColumnType::Extension {
        name: "address".to_owned(),
    };
    for (column_type, type_name) in [
        (ColumnType::from_oid(TypeOid(19), -1), "oid 19"),
        (composite, "address"),
    ] {
        let error = Column::new(&column_type, false, None, &modes).unwrap_err();
        assert!(error.to_string().contains(type_name), "{error}");
    }
}

proptest! {
    /// Invalid column data may cause an error, but never a panic.
    #[test]
    fn arbitrary_input_does_not_panic(text in ".{0,60}", oid in prop::sample::select(vec![
        TypeOid::NUMERIC, TypeOid::MONEY, TypeOid::BIT, TypeOid::POINT, TypeOid::TIMESTAMP,
        TypeOid::INTERVAL, TypeOid::TIMETZ, TypeOid(1009), TypeOid(1231), TypeOid::BYTEA,
    ])) {
        let _ = column(oid, -1, &Modes::default()).read(text.as_bytes());
        let name = "hstore".to_owned();
        let hstore = Column::new(&ColumnType::Extension { name }, false, None, &Modes::default());
        let _ = hstore.unwrap().read(text.as_bytes());
    }

    #[test]
    fn text_arrays_round_trip(items in prop::collection::vec(prop::option::of(".{0,12}"), 0..6)) {
        let quoted_items: Vec<String> = items
            .iter()
            .map(|item| match item {
                None => "NULL".to_owned(),
                Some(text) => format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"")),
            })
            .collect();
        let text = format!("{{{}}}", quoted_items.join(","));
        let actual = column(TypeOid(1009), -1, &Modes::default()).read(text.as_bytes()).unwrap();
        let expected = items.into_iter().map(|item| item.map_or(Data::Null, Data::Text));
        prop_assert!(actual == Data::Array(expected.collect()));
    }
}
