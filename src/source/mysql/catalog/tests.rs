//! Tests of types, defaults and the stored form.

use super::*;

#[test]
fn labels_survive_quoting() {
    let sql = r"enum('a''b','c,d','e\\f','x\ny','',') unsigned')";
    let labels = ["a'b", "c,d", r"e\f", "x\ny", "", ") unsigned"].map(str::to_owned);
    assert_eq!(DataType::parse(sql), DataType::Enum(labels.to_vec()));
    assert_eq!(DataType::with_labels("enum", &labels), sql);
    assert_eq!(DataType::parse("set('a)"), DataType::Other);
}

#[test]
fn types_of_both_servers_are_parsed() {
    let integer = |bytes, is_unsigned| DataType::Integer { bytes, is_unsigned };
    for (sql, expected) in [
        ("int(10) unsigned zerofill", integer(4, true)),
        ("bigint unsigned", integer(8, true)),
        ("tinyint(1)", integer(1, false)),
        ("year(4)", DataType::Year),
        ("datetime", DataType::DateTime(0)),
        ("timestamp(6) /* mariadb-5.3 */", DataType::Timestamp(6)),
        ("varchar(9) /*M!100301 COMPRESSED*/", DataType::VarChar(9)),
        ("float(7,2) unsigned", DataType::Float { has_scale: true }),
        ("vector(3)", DataType::Other),
    ] {
        assert_eq!(DataType::parse(sql), expected, "{sql}");
    }
}

#[test]
fn defaults_are_those_of_debeziums_schema() {
    let constant = |text: &str| CatalogDefault::Constant(text.to_owned());
    let (now, epoch) = (CatalogDefault::CurrentTime, "1970-01-01 00:00:00");
    for (sql_type, default, is_nullable, expected) in [
        (
            "int(4) unsigned zerofill",
            constant("0005"),
            true,
            Some("5"),
        ),
        ("bit(4)", constant("b'11'"), true, Some("0011")),
        ("binary(3)", constant("0x6162"), true, Some(r"\x616200")),
        ("time", constant("-00:10:00"), true, Some("-00:10:00")),
        ("date", constant("0000-00-00"), true, None),
        ("date", constant("0000-00-00"), false, Some("1970-01-01")),
        ("datetime(3)", now.clone(), true, Some(epoch)),
        ("timestamp", now.clone(), true, None),
        ("timestamp", now, false, Some("1970-01-01 00:00:00+00:00")),
        ("json", CatalogDefault::Expression, false, None),
    ] {
        let column = ColumnDefinition {
            sql_type: sql_type.to_owned(),
            default: Some(default),
            is_nullable,
            ..ColumnDefinition::default()
        };
        assert_eq!(column.schema_default().as_deref(), expected, "{sql_type}");
    }
}

#[test]
fn stored_form_stays_readable() {
    let stored = r#"{"database":"app","table":"outbox","columns":[
        {"name":"b","type":"int","key":2,"auto_increment":true},
        {"name":"a","type":"char(1)","charset":"ascii","key":1,"default":{"constant":"x"}},
        {"name":"c","type":"datetime","null":true,"default":"current_time","on_update":true},
        {"name":"d","type":"int","generated":"stored"}]}"#
        .replace(char::is_whitespace, "");
    let table: TableDefinition = serde_json::from_str(&stored).unwrap();
    assert_eq!(serde_json::to_string(&table).unwrap(), stored);
    assert_eq!(table.primary_key(), [&table.columns[1], &table.columns[0]]);
    let value = serde_json::to_value(&table).unwrap();
    assert_eq!(TableDefinition::deserialize(value).unwrap(), table);
}
