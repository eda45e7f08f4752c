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

/// The connector's adjustments, which apply to the names of tables and columns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct NameAdjustments {
    /// `schema.name.adjustment.mode`
    pub(crate) schemas: FieldNames,
    /// `field.name.adjustment.mode`
    pub(crate) columns: FieldNames,
}

impl NameAdjustments {
    /// Adjusts the name of a schema, whose parts are separated by dots.
    pub(crate) fn adjust_schema(self, name: &str) -> Cow<'_, str> {
        (self.schemas).adjust_keeping(name, |c| c.is_ascii_digit() || c == '.')
    }
}

impl FieldNames {
    /// Adjusts the name of a field.
    pub(crate) fn adjust(self, name: &str) -> Cow<'_, str> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_names_keep_their_dots() {
        for (schemas, expected) in [
            (FieldNames::AsTheyAre, "1my-shop.out_box.2"),
            (FieldNames::Avro, "_1my_shop.out_box.2"),
            (FieldNames::AvroUnicode, "_u0031my_u002dshop.out_u005fbox.2"),
        ] {
            let columns = FieldNames::AsTheyAre;
            let adjustments = NameAdjustments { schemas, columns };
            assert_eq!(adjustments.adjust_schema("1my-shop.out_box.2"), expected);
        }
    }

    #[test]
    fn unicode_escapes_have_as_many_digits_as_in_debezium() {
        let adjusted = FieldNames::AvroUnicode.adjust("\té č日");
        assert_eq!(adjusted, "_u009_u00e9_u0020_u10d_u65e5");
    }
}
