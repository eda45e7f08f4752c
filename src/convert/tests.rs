//! Tests for converter configuration and null handling.

use super::*;

fn converter(role: Role, class: &str, properties: &[(&str, &str)]) -> Result<Converter, String> {
    let property = |name: &str| {
        let entry = properties.iter().find(|(key, _)| *key == name);
        entry.map(|(_, value)| (*value).to_owned())
    };
    Converter::from_class(role, class, &property).map_err(|error| error.to_string())
}

fn json(schemas: bool) -> Converter {
    Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    }
}

#[test]
fn classes_resolve_by_full_name_or_alias() {
    for class in [STRING_CONVERTER, "StringConverter", "String"] {
        assert_eq!(converter(Role::Key, class, &[]), Ok(Converter::String));
    }
    for class in [JSON_CONVERTER, "JsonConverter", "Json", " JsonConverter "] {
        assert_eq!(converter(Role::Value, class, &[]), Ok(json(true)));
    }
    for class in [SIMPLE_HEADER_CONVERTER, "SimpleHeaderConverter", "Simple"] {
        let actual = converter(Role::Header, class, &[]);
        assert_eq!(actual, Ok(Converter::SimpleHeader));
    }
    let actual = converter(Role::Value, BYTE_ARRAY_CONVERTER, &[]);
    assert_eq!(actual, Ok(Converter::ByteArray));
}

#[test]
fn properties_are_parsed_and_invalid_values_rejected() {
    let json_with = |name, value| converter(Role::Value, JSON_CONVERTER, &[(name, value)]);
    assert_eq!(json_with("schemas.enable", "false"), Ok(json(false)));
    assert_eq!(json_with("schemas.enable", " True"), Ok(json(true)));
    assert_eq!(
        json_with("decimal.format", "numeric"),
        Ok(Converter::Json {
            schemas: true,
            decimal: DecimalFormat::Numeric,
            replace_nulls: true
        })
    );
    for (class, property, value) in [
        (JSON_CONVERTER, "schemas.enable", "no"),
        (JSON_CONVERTER, "decimal.format", "HEX"),
        (JSON_CONVERTER, "replace.null.with.default", "1"),
        (STRING_CONVERTER, "converter.encoding", "ISO-8859-1"),
    ] {
        let error = converter(Role::Value, class, &[(property, value)]).unwrap_err();
        let expected = format!("{property}={value} is not supported");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn delegate_uses_prefixed_properties() {
    let properties = [
        (DELEGATE_PROPERTY, JSON_CONVERTER),
        ("delegate.converter.type.schemas.enable", "false"),
    ];
    let actual = converter(Role::Value, BINARY_DATA_CONVERTER, &properties).unwrap();
    let delegate = Some(Box::new(json(false)));
    assert_eq!(actual, Converter::BinaryData { delegate });
    assert!(actual.needs_column_metadata());
    let without_delegate = converter(Role::Value, BINARY_DATA_CONVERTER, &[]).unwrap();
    assert!(
        without_delegate.check(&Schema::text()).is_err()
            && !without_delegate.needs_column_metadata()
    );
    let error = converter(
        Role::Value,
        BINARY_DATA_CONVERTER,
        &[(DELEGATE_PROPERTY, "x.Y")],
    )
    .unwrap_err();
    assert!(error.contains("'x.Y'"), "{error}");
}

#[test]
fn unsupported_classes_are_rejected() {
    let class = "io.confluent.connect.avro.AvroConverter";
    let error = converter(Role::Value, class, &[]).unwrap_err();
    assert!(error.contains(class), "{error}");
    let error = converter(Role::Key, SIMPLE_HEADER_CONVERTER, &[]).unwrap_err();
    assert!(error.contains("headers only"), "{error}");
}

#[test]
fn null_handling_depends_on_the_converter() {
    let text = Schema::optional(Kind::String);
    let mut with_default = text.clone();
    with_default.default = Some("d".into());
    let bytes = |converter: &Converter, schema: Option<&Schema>| {
        let mut out = Vec::new();
        let is_present = converter.write(schema, &Data::Null, &mut out).unwrap();
        is_present.then(|| String::from_utf8(out).unwrap())
    };
    for converter in [Converter::String, Converter::Plain, Converter::SimpleHeader] {
        assert_eq!(bytes(&converter, Some(&with_default)), None);
    }
    assert_eq!(bytes(&json(false), Some(&text)).as_deref(), Some("null"));
    assert_eq!(
        bytes(&json(false), Some(&with_default)).as_deref(),
        Some("\"d\"")
    );
    assert_eq!(bytes(&json(true), None), None);
    let required = Schema::required(Kind::String);
    let error = json(true).write(Some(&required), &Data::Null, &mut Vec::new());
    assert_eq!(error, Err(ConvertError::NullInRequired));
}
