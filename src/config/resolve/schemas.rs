//! Rejects unsupported options that would change the emitted schemas.

use super::ConfigReader;
use crate::convert::{self, Converter};
use crate::router::{self, Place};

/// Rejects schema-changing options if a converter writes schemas. Otherwise they have no effect.
pub(super) fn check(
    reader: &mut ConfigReader<'_>,
    converters: Option<&convert::Options>,
    router: Option<&router::Options>,
) {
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
    let mut placements = router.iter().flat_map(|router| &router.placements);
    if writes_schemas(value) && placements.any(|placement| placement.place == Place::Envelope) {
        keys.push(("schema.name.adjustment.mode", "none"));
    }
    for (key, default) in keys {
        let configured = reader.configured_value(key).filter(|text| !text.is_empty());
        if configured.is_some_and(|text| !text.eq_ignore_ascii_case(default)) {
            let message = "this option changes the schemas that JsonConverter writes and is not supported by this version";
            let fix = "remove it, or set schemas.enable=false for that converter";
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
