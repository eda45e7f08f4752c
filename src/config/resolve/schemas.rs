//! Resolves the options that change the emitted schemas, and rejects the unsupported ones.

use super::ConfigReader;
use crate::convert::{self, Converter, FieldNames};
use crate::model::name_adjustment::NameAdjustments;

const MODES: [(&str, Result<FieldNames, &str>); 3] = [
    ("none", Ok(FieldNames::AsTheyAre)),
    ("avro", Ok(FieldNames::Avro)),
    ("avro_unicode", Ok(FieldNames::AvroUnicode)),
];

/// Resolves the connector's name adjustment modes.
pub(super) fn adjustments(reader: &mut ConfigReader<'_>) -> Option<NameAdjustments> {
    let schemas = connector_adjustment(reader, "schema.name.adjustment.mode");
    let columns = connector_adjustment(reader, "field.name.adjustment.mode");
    Some(NameAdjustments {
        schemas: schemas?,
        columns: columns?,
    })
}

/// Like [`adjustment`], but an invalid value is a warning, because files that have one must start.
fn connector_adjustment(reader: &mut ConfigReader<'_>, key: &str) -> Option<FieldNames> {
    let is_mode = |text: &str| {
        MODES
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case(text))
    };
    if reader.text(key).is_none_or(is_mode) {
        return adjustment(reader, key);
    }
    let value = reader.display_value(key);
    let message = format!("{value} is not a valid value, so names are not adjusted");
    reader.warning(key, message, "use one of: none, avro, avro_unicode");
    Some(FieldNames::AsTheyAre)
}

pub(super) fn adjustment(reader: &mut ConfigReader<'_>, key: &str) -> Option<FieldNames> {
    reader.choice(key, &MODES)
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
