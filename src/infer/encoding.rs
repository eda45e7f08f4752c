//! Chooses the converters with which the content of the key and the payload is sent.

use super::setting::Setting;
use super::table::Field;
use crate::convert::{
    BINARY_DATA_CONVERTER, BYTE_ARRAY_CONVERTER, Column, Converter, JSON_CONVERTER, Modes,
    Placeholder, STRING_CONVERTER,
};

/// Returns what StringConverter would send instead of the column's content.
fn placeholder(field: &Field<'_>) -> Option<Placeholder> {
    let column = Column::new(&field.column_type, false, None, &Modes::default()).ok()?;
    Converter::String.placeholder(column.schema())
}

/// Returns the converters for a key and a value that are text.
pub(super) fn text_settings() -> Vec<Setting> {
    [converter("key", &[]), converter("value", &[])].concat()
}

/// Returns the converter options. `payloads` are the columns that may be the payload, and `sent`
/// all columns that are part of the message.
pub(super) fn settings(
    key: &Field<'_>,
    payloads: &[&Field<'_>],
    sent: &[&Field<'_>],
) -> Vec<Setting> {
    let mut settings = [converter("key", &[key]), converter("value", payloads)].concat();
    let mut fields = sent.iter().chain(payloads);
    let number = fields.find(|field| placeholder(field) == Some(Placeholder::Decimal));
    settings.extend(number.map(|field| {
        Setting::new("decimal.handling.mode", "string").explain(format!(
            "{} is a number without a scale, and is sent as its digits.",
            field.name
        ))
    }));
    settings
}

/// Returns the options for a part of the record, which is taken from one of these columns.
fn converter(part: &str, fields: &[&Field<'_>]) -> Vec<Setting> {
    let option = format!("{part}.converter");
    let is_binary = |field: &&Field<'_>| placeholder(field) == Some(Placeholder::Bytes);
    let is_structured = |field: &Field<'_>| {
        matches!(
            placeholder(field),
            Some(Placeholder::NestedBytes | Placeholder::Struct)
        )
    };
    match fields {
        [field] if is_binary(field) => vec![Setting::new(&option, BYTE_ARRAY_CONVERTER)],
        [field] if is_structured(field) => vec![
            Setting::question(&option, vec![JSON_CONVERTER.to_owned()]).explain(format!(
                "The {part}, {}, is neither text nor bytes, so it cannot be sent unchanged. Send it as JSON, or choose another column in outboxd.message.{part} and set this line to {STRING_CONVERTER}.",
                field.name
            )),
            Setting::new(&format!("{option}.schemas.enable"), "false"),
        ],
        _ if fields.iter().any(is_binary) => vec![
            Setting::new(&option, BINARY_DATA_CONVERTER),
            Setting::new(&format!("{option}.delegate.converter.type"), STRING_CONVERTER),
        ],
        _ => vec![Setting::new(&option, STRING_CONVERTER)],
    }
}
