//! Chooses how to send a key or a payload that is neither text nor bytes.

use super::field::SurveyedField;
use super::setting::Setting;
use crate::convert::{Column, Converter, Modes, Placeholder};

/// Returns what would be sent instead of the column's content if no converter is set.
fn placeholder(field: &SurveyedField<'_>) -> Option<Placeholder> {
    let column = Column::new(&field.column_type, false, None, &Modes::default()).ok()?;
    Converter::Plain.placeholder(column.schema())
}

/// Returns the converter options. `payloads` are the columns that may be the payload, and `sent`
/// all columns that are part of the message.
pub(super) fn settings(
    key: &SurveyedField<'_>,
    payloads: &[&SurveyedField<'_>],
    sent: &[&SurveyedField<'_>],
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
fn converter(part: &str, fields: &[&SurveyedField<'_>]) -> Vec<Setting> {
    let option = format!("{part}.converter");
    let is_structured = |field: &SurveyedField<'_>| {
        matches!(
            placeholder(field),
            Some(Placeholder::NestedBytes | Placeholder::Struct)
        )
    };
    match fields {
        [field] if is_structured(field) => vec![
            Setting::question(&option, vec!["Json".to_owned()]).explain(format!(
                "Should the {part}, {}, be sent as JSON? It is neither text nor bytes, so it cannot be sent unchanged. Otherwise, choose another column in outboxd.message.{part} and remove this line and the next.",
                field.name
            )),
            Setting::new(&format!("{option}.schemas.enable"), "false"),
        ],
        _ => Vec::new(),
    }
}
