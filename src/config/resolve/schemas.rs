//! Resolves the options that change the emitted schemas, and rejects the unsupported ones.

use super::ConfigReader;
use crate::convert::{self, Converter, FieldNames};
use crate::model::name_adjustment::NameAdjustments;

/// Resolves the connector's name adjustment modes.
pub(super) fn adjustments(reader: &mut ConfigReader<'_>) -> Option<NameAdjustments> {
    let schemas = adjustment(reader, "schema.name.adjustment.mode");
    let columns = adjustment(reader, "field.name.adjustment.mode");
    Some(NameAdjustments {
        schemas: schemas?,
        columns: columns?,
    })
}

pub(super) fn adjustment(reader: &mut ConfigReader<'_>, key: &str) -> Option<FieldNames> {
    let modes = [
        ("none", Ok(FieldNames::AsTheyAre)),
        ("avro", Ok(FieldNames::Avro)),
        ("avro_unicode", Ok(FieldNames::AvroUnicode)),
    ];
    reader.choice(key, &modes)
}

/// Rejects schema-changing options if a converter writes schemas. Otherwise they have no effect.
pub(super) fn check(reader: &mut ConfigReader<'_>, converters: Option<&convert::Options>) {
    let Some(convert::Options {
        key, value, header, ..
    }) = converters
    else {
        return;
    };
    let mut keys = Vec::new();
    if [key, value, header].into_iter().any(writes_schemas) {
        keys.extend([
            ("column.propagate.source.type", ""),
            ("datatype.propagate.source.type", ""),
            ("include.schema.comments", "false"),
        ]);
    }
    for (key, default) in keys {
        let configured = reader.configured_value(key).filter(|text| !text.is_empty());
        if configured.is_some_and(|text| !text.eq_ignore_ascii_case(default)) {
            let message = "this option changes the schemas that JsonConverter and AvroConverter write, and is not supported by this version";
            let fix = "remove it, or set schemas.enable=false for JsonConverter";
            reader.problem(key, message, fix);
        }
    }
}

fn writes_schemas(converter: &Converter) -> bool {
    match converter {
        Converter::Json { schemas, .. } => *schemas,
        Converter::BinaryData { delegate } => delegate.as_deref().is_some_and(writes_schemas),
        _ => false,
    }
}
