//! Adjusts names for Avro, like Debezium's `SchemaNameAdjuster`.

use std::borrow::Cow;
use std::fmt::Write as _;

/// The adjustment that turns member names into valid field names. A member whose name changes
/// loses its value, as it does in Debezium.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FieldNames {
    /// Names are not adjusted.
    #[default]
    AsTheyAre,
    /// Characters that are invalid in Avro are replaced with `_`.
    Avro,
    /// Underscores and characters that are invalid in Avro are replaced with `_uxxxx`.
    AvroUnicode,
}

impl FieldNames {
    /// Adjusts the name of a field.
    pub(super) fn adjust(self, name: &str) -> Cow<'_, str> {
        self.adjust_keeping(name, |c| c.is_ascii_digit())
    }

    /// Replaces invalid UTF-16 code units. `is_valid_later` accepts the characters other than
    /// letters that are valid after the first.
    fn adjust_keeping(self, name: &str, is_valid_later: fn(char) -> bool) -> Cow<'_, str> {
        if self == Self::AsTheyAre {
            return name.into();
        }
        let mut adjusted = String::with_capacity(name.len());
        for (index, unit) in name.encode_utf16().enumerate() {
            let c = char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER);
            if c.is_ascii_alphabetic() || index > 0 && is_valid_later(c) {
                adjusted.push(c);
            } else if self == Self::Avro {
                adjusted.push('_');
                adjusted.extend(c.is_ascii_digit().then_some(c));
            } else {
                // Debezium adds two zeros or none, so some codes have three digits.
                let zeros = if unit <= 0xff { "00" } else { "" };
                // Writing to a String cannot fail.
                let _ = write!(adjusted, "_u{zeros}{unit:x}");
            }
        }
        adjusted.into()
    }
}
