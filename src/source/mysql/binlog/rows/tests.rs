//! Decodes events that MySQL 9.6 logged. `captured.json` has each one's SQL and bytes.

use serde_json::Value as Json;

use super::*;
use crate::model::{RowDefect, Value};
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::TextRow;
use crate::source::mysql::values::ResultDecoder;

struct Case {
    table: TableDefinition,
    map: TableMap,
    rows: Vec<u8>,
    json: Json,
}

fn bytes(hex: &Json) -> Vec<u8> {
    hex::decode(hex.as_str().unwrap()).unwrap()
}

impl Case {
    fn load(name: &str) -> Self {
        let cases: Json = serde_json::from_str(include_str!("captured.json")).unwrap();
        let json = cases[name].clone();
        Self {
            table: serde_json::from_str(&json["definition"].to_string()).unwrap(),
            map: TableMap::parse(&bytes(&json["map"])).unwrap(),
            rows: bytes(&json["rows"]),
            json,
        }
    }

    fn decode(&self, kind: RowsKind, unused: &[&str]) -> Result<Vec<StoredRow>, RowError> {
        let columns = self.table.columns.iter();
        let used: Vec<bool> = columns.map(|it| !unused.contains(&&*it.name)).collect();
        let (mut decoder, mut rows) = (RowDecoder::new(&self.table, &self.map, &used)?, Vec::new());
        decoder.decode(kind, &self.rows, |row| rows.push(row))?;
        Ok(rows)
    }

    /// Returns the values of the rows, separated by bars.
    fn texts(&self, kind: RowsKind, unused: &[&str]) -> Result<Vec<String>, RowError> {
        Ok(self.decode(kind, unused)?.iter().map(joined).collect())
    }
}

fn joined(row: &StoredRow) -> String {
    let values = (0..).map_while(|index| row.get(index).ok());
    let values: Vec<&str> = values.map(|it| it.unwrap_or("NULL")).collect();
    values.join("|")
}

fn missing(column: &str) -> Result<Vec<String>, RowError> {
    Err(RowError::MissingColumn(column.to_owned()))
}

fn inconvertible_columns(row: &StoredRow) -> Vec<String> {
    let defects = row.to_row().unwrap().defects().iter();
    let columns = defects.map(|defect| match defect {
        RowDefect::Inconvertible { column, .. } => column.clone(),
        RowDefect::MissingPayload(_) => unreachable!(),
    });
    columns.collect()
}

const SPATIAL: [&str; 2] = ["place", "vec"];
const TYPES: [&str; 2] = [
    "18446744073709551615|2155|-8388608|7|-123456789012345678.000000000001|999999999|-0.05|\
     1234567.9|1.100000023841858|-0.1|t|000000000101|NULL|NULL|é€|😀|a😀|\\xab000000|\\x00ff|text|é|\
     x,z|9999-12-31|-838:59:59|-00:00:00.001|1000-01-01 00:00:00.000001|\
     2038-01-19 03:14:07.90+00:00|[1,\"a\"]|-16777216|3",
    "1|0|0|255|0.000000000000|0|0.00|0|0|100000000000000000000|f|000000000000|NULL|NULL||||\
     \\x00000000|\\x||c,d||NULL|00:00:00|100:00:00.500|NULL|NULL|NULL|0|3",
];

#[test]
fn every_type_is_decoded_or_skipped() {
    for name in ["types", "types_with_full_metadata"] {
        let rows = Case::load(name).texts(RowsKind::Insert, &SPATIAL);
        assert_eq!(rows.unwrap(), TYPES, "{name}");
    }
    let rows = Case::load("types").decode(RowsKind::Insert, &[]).unwrap();
    assert_eq!(inconvertible_columns(&rows[0]), SPATIAL);
}

#[test]
fn select_agrees_with_the_binlog_except_for_the_two_texts() {
    let case = Case::load("types");
    let reader = ResultDecoder::new(&case.table.columns);
    assert_eq!(reader.select_list(), case.json["select"]);
    let results = case.json["selected"].as_array().unwrap().iter();
    for (cells, logged) in results.zip(TYPES) {
        let cells = cells.as_array().unwrap().iter().zip(&case.table.columns);
        let cells = cells.map(|(cell, column)| {
            (!cell.is_null() && column.data_type() != DataType::Other).then(|| bytes(cell))
        });
        let expected = logged.replace("07.90+", "07.9+").replace("[1,", "[1, ");
        assert_eq!(joined(&reader.read(&TextRow(cells.collect()))), expected);
    }
}

#[test]
fn documents_have_debeziums_text() {
    let rows = Case::load("documents")
        .decode(RowsKind::Insert, &[])
        .unwrap();
    let documents: Vec<_> = rows.iter().map(|it| it.get(2).unwrap().unwrap()).collect();
    let expected = [
        r#"{"b":{},"zz":[true,false,null,-70000,4294967296],"é":"\"\\ 12345678 \u001F\n"}"#,
        "[0.001,12.0,10000000,12345678.90000000037252902984619140625,-0.0,18446744073709551615]",
        r#"[-105.50,"-01:02:03.5","2024-03-04 05:06:07","2024-03-04","yv4="]"#,
    ];
    assert_eq!(documents, expected);
}

#[test]
fn doubles_have_javas_digits() {
    for (number, expected) in [
        (-0.07, "-0.07"),
        (9_999_999.9, "9999999.9"),
        (1.005, "1.005"),
        (0.1 + 0.2, "0.30000000000000004"),
        // This lies halfway between two texts.
        (f64::from(997.6973_f32), "997.6973266601562"),
    ] {
        let (document, mut text) = ([&[11][..], &number.to_le_bytes()].concat(), String::new());
        json::write(&mut text, &document, JsonDoubles::Exact).unwrap();
        assert_eq!(text, expected);
    }
}

#[test]
fn large_doubles_have_the_selected_spelling() {
    use JsonDoubles::{Exact, ExactIntegers, Shortest};

    for (number, doubles, expected) in [
        (
            12_345_678.9,
            Exact,
            "12345678.90000000037252902984619140625",
        ),
        (12_345_678.9, ExactIntegers, "12345678.9"),
        (12_345_678.9, Shortest, "12345678.9"),
        (1e7, Exact, "10000000"),
        (1e7, Shortest, "10000000.0"),
        (1e23, ExactIntegers, "99999999999999991611392"),
        (1e23, Shortest, "1e23"),
    ] {
        let document = [&[11][..], &f64::to_le_bytes(number)].concat();
        let mut text = String::new();
        json::write(&mut text, &document, doubles).unwrap();
        assert_eq!(text, expected);
    }
}

#[test]
fn escapes_are_found_at_every_offset() {
    for offset in 0..20 {
        for special in ['"', '\\', '\n', '\u{1}', '!', '#', ']', ' ', '\u{7f}', '¢'] {
            let string = format!("{}{special}ü{special}", "a".repeat(offset));
            let document = [&[12, string.len() as u8], string.as_bytes()].concat();
            let mut text = String::new();
            json::write(&mut text, &document, JsonDoubles::Exact).unwrap();
            assert_eq!(text, Json::String(string).to_string());
        }
    }
}

#[test]
fn document_that_refers_to_itself_is_rejected() {
    // An array whose two elements are the array itself.
    let document = [2, 2, 0, 10, 0, 2, 0, 0, 2, 0, 0];
    assert!(json::write(&mut String::new(), &document, JsonDoubles::Exact).is_err());
}

#[test]
fn full_metadata_gives_the_definition() {
    let mut case = Case::load("types_with_full_metadata");
    let name = &case.table.name;
    assert_eq!(Case::load("types").map.full_definition(name, None), None);
    let known = case.map.full_definition(name, Some(&case.table));
    assert_eq!(known.as_ref(), Some(&case.table));
    case.table = case.map.full_definition(name, None).unwrap();
    assert_eq!(case.table.primary_key(), [&case.table.columns[0]]);
    // The map does not tell FLOAT(7,2) from FLOAT.
    let expected = TYPES.map(|it| it.replace("1.100000023841858", "1.1"));
    assert_eq!(case.texts(RowsKind::Insert, &SPATIAL).unwrap(), expected);
}

#[test]
fn names_and_minimal_metadata_give_everything_but_labels() {
    let case = Case::load("types");
    let names: Vec<_> = (case.table.columns.iter().map(|it| it.name.clone())).collect();
    let define = |names| case.map.named_definition(&case.table.name, names, None);
    assert_eq!(define(&names[1..]), None);
    let table = define(&names).unwrap();
    assert!(case.map.matches(&table));
    let data_type = |name| table.column(name).unwrap().data_type();
    assert_eq!(data_type("wide"), DataType::Char(100));
    assert_eq!(data_type("BIN"), DataType::Binary(4));
    assert_eq!(data_type("e"), DataType::Enum(Vec::new()));
}

#[test]
fn map_refutes_another_definition() {
    let (minimal, full) = (Case::load("types"), Case::load("types_with_full_metadata"));
    for (name, sql_type, charset, needs_full) in [
        ("id", "bigint", None, false),
        ("i24", "int", None, false),
        ("amount", "decimal(30,11)", None, false),
        ("l1", "char(4)", Some("cp1251"), false),
        ("wide", "char(99)", Some("utf8mb4"), false),
        ("blb", "text", Some("utf8mb4"), false),
        ("dt", "datetime(3)", None, false),
        ("s", "set('y','x','z')", Some("utf8mb4"), true),
    ] {
        let mut table = minimal.table.clone();
        let column = table.columns.iter_mut().find(|it| it.name == name).unwrap();
        (column.sql_type, column.charset) = (sql_type.to_owned(), charset.map(str::to_owned));
        assert_eq!(minimal.map.matches(&table), needs_full, "{name}");
        let error = RowDecoder::new(&table, &full.map, &[]).err();
        assert_eq!(error, Some(RowError::Mismatch), "{name}");
    }
    let mut table = full.table.clone();
    table.columns[0].name = "other".to_owned();
    assert!(minimal.map.matches(&table) && !full.map.matches(&table));
    table.columns.pop();
    assert!(!minimal.map.matches(&table));
}

#[test]
fn label_that_the_catalog_has_altered_is_never_sent() {
    let rows = Case::load("emoji_label")
        .decode(RowsKind::Insert, &[])
        .unwrap();
    assert_eq!(inconvertible_columns(&rows[0]), ["state"]);
    assert_eq!(joined(&rows[1]), "2|n|NULL|ok");
    assert!(inconvertible_columns(&rows[1]).is_empty());
    let rows = Case::load("emoji_label_with_full_metadata").texts(RowsKind::Insert, &[]);
    assert_eq!(rows.unwrap(), ["1|n|NULL|😀"]);
}

#[test]
fn minimal_image_must_have_the_used_columns() {
    let case = Case::load("minimal_insert");
    let rows = case.texts(RowsKind::Insert, &["note", "state"]);
    assert_eq!(rows.unwrap(), ["1|NULL|7|NULL"]);
    assert_eq!(case.texts(RowsKind::Insert, &["note"]), missing("state"));
    let case = Case::load("minimal_key_update");
    assert_eq!(case.texts(RowsKind::Update, &[]), missing("note"));
}

#[test]
fn only_an_update_of_the_key_is_an_event() {
    for (name, kind) in [
        ("update", RowsKind::Update),
        ("partial_update", RowsKind::PartialUpdate),
    ] {
        assert_eq!(Case::load(name).texts(kind, &[]), Ok(Vec::new()));
    }
    let rows = Case::load("key_update").decode(RowsKind::Update, &["doc"]);
    let [row] = &rows.unwrap()[..] else { panic!() };
    assert_eq!(joined(row), "2|NULL|NULL|ok");
    let old_key = row.old_key().unwrap().unwrap();
    assert_eq!(old_key.get(0), Some(Value::Text(b"1")));

    let (case, kind) = (Case::load("partial_key_update"), RowsKind::PartialUpdate);
    assert_eq!(case.texts(kind, &["doc"]).unwrap(), ["2|n|NULL|ok"]);
    assert_eq!(case.texts(kind, &[]), missing("doc"));
}

/// Current servers cannot create these columns, so the bytes follow the formats' descriptions.
#[test]
fn times_from_before_fractions_are_decoded() {
    let map = TableMap::parse(&[3, 11, 12, 7, 0, 0]).unwrap();
    let names = ["t", "dt", "ts"].map(str::to_owned);
    let mut case = Case::load("update");
    case.table = map
        .named_definition(&case.table.name, &names, None)
        .unwrap();
    case.map = map;
    case.rows = vec![3, 7, 0];
    case.rows.extend(&(-1_000_203_i32).to_le_bytes()[..3]);
    case.rows.extend(20_240_304_050_607_u64.to_le_bytes());
    case.rows.extend(1_709_528_767_u32.to_le_bytes());
    let expected = "-100:02:03|2024-03-04 05:06:07|2024-03-04 05:06:07+00:00";
    assert_eq!(case.texts(RowsKind::Insert, &[]).unwrap(), [expected]);
}

#[test]
fn damaged_events_never_panic() {
    for name in ["types_with_full_metadata", "documents"] {
        let mut case = Case::load(name);
        let (map, rows) = (bytes(&case.json["map"]), case.rows.clone());
        for damage in [0x01, 0x80, 0xff] {
            for index in 0..rows.len() {
                case.rows.clone_from(&rows);
                case.rows[index] ^= damage;
                drop(case.decode(RowsKind::Insert, &[]));
            }
            for index in 0..map.len() {
                let mut map = map.clone();
                map[index] ^= damage;
                let Ok(map) = TableMap::parse(&map) else {
                    continue;
                };
                let table = map.full_definition(&case.table.name, None);
                if let Some(Ok(mut decoder)) = table.map(|it| RowDecoder::new(&it, &map, &[])) {
                    drop(decoder.decode(RowsKind::Insert, &rows, drop));
                }
            }
        }
        case.rows = rows[..rows.len() - 1].to_vec();
        assert_eq!(case.texts(RowsKind::Insert, &[]), Err(MALFORMED_ROWS));
    }
}
