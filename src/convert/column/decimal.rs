//! Conversion of `numeric` and `money` columns.

use num_bigint::BigInt;

use super::DecimalMode;
use crate::convert::{ConvertError, Data, Decimal, Field, Kind, Schema};

/// The offset that PostgreSQL adds to precision and scale in a type modifier (`VARHDRSZ`).
const MODIFIER_OFFSET: i32 = 4;
/// The number of fractional digits of `money` (`money.fraction.digits`).
const MONEY_SCALE: i32 = 2;

/// The representation of a `numeric` value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::convert) enum NumericFormat {
    /// A decimal with a fixed scale.
    Scaled(i32),
    /// A struct containing the scale and the unscaled value.
    VariableScale,
    /// A 64-bit float.
    Double,
    /// A string.
    String,
}

/// Returns the schema and representation of a `numeric` column with the given type modifier.
pub(super) fn numeric_schema(modifier: i32, mode: DecimalMode) -> (Schema, NumericFormat) {
    match mode {
        DecimalMode::Double => (Schema::optional(Kind::Float64), NumericFormat::Double),
        DecimalMode::String => (Schema::optional(Kind::String), NumericFormat::String),
        DecimalMode::Precise if modifier < MODIFIER_OFFSET => {
            let field = |name: &str, kind| Field {
                name: name.into(),
                schema: Schema::required(kind),
            };
            let fields = [field("scale", Kind::Int32), field("value", Kind::Bytes)];
            let schema = Schema::optional(Kind::Struct(fields.into()))
                .named("io.debezium.data.VariableScaleDecimal", 1)
                .with_doc("Variable scaled decimal");
            (schema, NumericFormat::VariableScale)
        }
        DecimalMode::Precise => {
            let packed_modifier = modifier - MODIFIER_OFFSET;
            let precision = (packed_modifier >> 16) & 0xffff;
            // Debezium reads a negative scale as unsigned, such as 2046 for -2. Values are scaled
            // to match, so they stay correct.
            let scale = packed_modifier & 0xffff;
            let mut schema = decimal_schema(scale);
            let parameter = ("connect.decimal.precision".into(), precision.to_string());
            schema.parameters.push(parameter);
            (schema, NumericFormat::Scaled(scale))
        }
    }
}

/// Returns the scale in a `numeric` type modifier. Since PostgreSQL 15, it is a signed 11-bit
/// integer.
pub(super) fn declared_scale(modifier: i32) -> Option<i32> {
    (modifier >= MODIFIER_OFFSET).then(|| (((modifier - MODIFIER_OFFSET) & 0x7ff) ^ 1024) - 1024)
}

/// Returns the schema of a `money` column.
pub(super) fn money_schema(mode: DecimalMode) -> Schema {
    match mode {
        DecimalMode::Precise => decimal_schema(MONEY_SCALE),
        DecimalMode::Double => Schema::optional(Kind::Float64),
        DecimalMode::String => Schema::optional(Kind::String),
    }
}

fn decimal_schema(scale: i32) -> Schema {
    let mut schema =
        Schema::optional(Kind::Bytes).named("org.apache.kafka.connect.data.Decimal", 1);
    schema.parameters.push(("scale".into(), scale.to_string()));
    schema
}

impl NumericFormat {
    pub(super) fn parse(self, text: &str) -> Result<Data, ConvertError> {
        let invalid_numeric = || ConvertError::invalid_format("numeric");
        if matches!(text, "NaN" | "Infinity" | "-Infinity") {
            // A decimal cannot represent these values (`SpecialValueDecimal.fromLogical`).
            return Ok(match self {
                Self::Scaled(_) | Self::VariableScale => Data::Null,
                Self::Double => Data::Float64(text.parse().map_err(|_| invalid_numeric())?),
                Self::String => text.into(),
            });
        }
        let decimal: Decimal = text.parse().map_err(|_| invalid_numeric())?;
        Ok(match self {
            Self::Scaled(scale) if scale > decimal.scale => {
                Data::Decimal(decimal.with_scale(scale))
            }
            Self::Scaled(_) => Data::Decimal(decimal),
            Self::VariableScale => {
                let decimal = decimal.without_trailing_zeros();
                Data::Struct(vec![
                    Data::Integer(decimal.scale.into()),
                    Data::Bytes(decimal.unscaled.to_signed_bytes_be()),
                ])
            }
            Self::Double => Data::Float64(text.parse().map_err(|_| invalid_numeric())?),
            Self::String => text.into(),
        })
    }
}

/// Parses a `money` value formatted in the `C` locale, such as `-$1,234.50`.
pub(super) fn parse_money(text: &str, mode: DecimalMode) -> Result<Data, ConvertError> {
    let digits: String = text
        .chars()
        .filter(|c| c.is_ascii_digit() || matches!(c, '-' | '.'))
        .collect();
    let decimal: Decimal = digits
        .parse()
        .map_err(|_| ConvertError::invalid_format("money"))?;
    let decimal = decimal.with_scale(MONEY_SCALE);
    Ok(match mode {
        DecimalMode::Precise => Data::Decimal(decimal),
        DecimalMode::Double => Data::Float64(
            digits
                .parse()
                .map_err(|_| ConvertError::invalid_format("money"))?,
        ),
        DecimalMode::String => Data::Text(decimal.to_plain_string()),
    })
}

impl std::str::FromStr for Decimal {
    type Err = num_bigint::ParseBigIntError;

    /// Parses digits with an optional decimal point, as PostgreSQL formats them.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits = format!("{whole}{fraction}");
        Ok(Self {
            unscaled: digits.parse::<BigInt>()?,
            scale: i32::try_from(fraction.len()).unwrap_or(i32::MAX),
        })
    }
}
