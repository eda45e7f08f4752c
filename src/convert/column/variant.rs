//! Conversion of the types that differ from their PostgreSQL equivalents.
//!
//! Follows `BinlogValueConverters` in Debezium's MySQL connector.

use super::time::{TemporalFormat, Unit};
use super::{Column, DecimalMode, TypeProblem, UnsupportedType, ValueParser, decimal, misc};
use crate::convert::calendar::{self, NANOS_PER_DAY};
use crate::convert::{ConvertError, Data, Kind};
use crate::model::TypeVariant;

/// The type modifier of `numeric(20, 0)`.
const UNSIGNED_MODIFIER: i32 = (20 << 16) + 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::convert) enum VariantParser {
    /// A bit string, in this number of bytes.
    PaddedBits(u8),
    Duration(Unit),
    /// A duration in a format that can only hold a time of day.
    TimeOfDay(TemporalFormat),
    TwoDigitYears(TemporalFormat),
}

impl Column {
    pub(super) fn apply(&mut self, variant: &TypeVariant) -> Result<(), UnsupportedType> {
        let mut rename = |name: &str| self.schema = self.schema.clone().named(name, 1);
        match (variant, &self.parser) {
            (TypeVariant::Year, _) => rename("io.debezium.time.Year"),
            (TypeVariant::Set, _) => rename("io.debezium.data.EnumSet"),
            (TypeVariant::Int8, _) => self.schema.kind = Kind::Int8,
            (TypeVariant::UnsignedAsLong, _) => self.parser = ValueParser::Unsigned,
            (TypeVariant::UnsignedAsDecimal, _) => {
                let (schema, format) =
                    decimal::numeric_schema(UNSIGNED_MODIFIER, DecimalMode::Precise);
                (self.schema, self.parser) = (schema, ValueParser::Decimal(format));
            }
            (TypeVariant::PaddedBits(bits), _) => {
                self.parser = ValueParser::Variant(VariantParser::PaddedBits(bits.div_ceil(8)));
            }
            (TypeVariant::Duration, &ValueParser::Time(format)) => {
                self.parser = ValueParser::Variant(match format {
                    TemporalFormat::TimeOfDay(unit) if self.schema.kind == Kind::Int64 => {
                        VariantParser::Duration(unit)
                    }
                    _ => VariantParser::TimeOfDay(format),
                });
            }
            (TypeVariant::TwoDigitYears, &ValueParser::Time(format)) => {
                self.parser = ValueParser::Variant(VariantParser::TwoDigitYears(format));
            }
            (TypeVariant::Duration | TypeVariant::TwoDigitYears | TypeVariant::TwoTexts, _) => {}
            (TypeVariant::Unsupported(name), _) => {
                return Err(UnsupportedType(TypeProblem::NoConversion(name.clone())));
            }
        }
        Ok(())
    }
}

impl VariantParser {
    pub(super) fn parse(self, text: &str) -> Result<Data, ConvertError> {
        let duration =
            || calendar::parse_duration(text).ok_or(ConvertError::invalid_format("time"));
        match self {
            Self::PaddedBits(length) => {
                let mut data = misc::parse_bits(text)?;
                if let Data::Bytes(bytes) = &mut data {
                    bytes.resize(bytes.len().max(length.into()), 0);
                }
                Ok(data)
            }
            Self::Duration(unit) => Ok(Data::Integer(unit.convert_time(duration()?))),
            Self::TimeOfDay(format) => match (0..NANOS_PER_DAY).contains(&duration()?) {
                true => format.parse(text),
                false => Err(ConvertError::invalid_format("time of day")),
            },
            Self::TwoDigitYears(format) => match text.strip_prefix("00") {
                Some(rest) if rest < "70" => format.parse(&format!("20{rest}")),
                Some(rest) => format.parse(&format!("19{rest}")),
                None => format.parse(text),
            },
        }
    }
}
