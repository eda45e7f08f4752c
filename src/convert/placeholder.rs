//! Recognises the values for which a converter writes a description of a Java object.

use num_bigint::BigInt;

use super::{Converter, Data, Decimal, Kind, Schema};

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

/// A kind of value whose `toString` is not its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placeholder {
    Bytes,
    /// An array of byte strings.
    NestedBytes,
    /// A `numeric` without a declared scale, which is a struct that holds its digits as bytes.
    Decimal,
    Struct,
}

impl Placeholder {
    fn of(schema: &Schema) -> Option<Self> {
        match &schema.kind {
            Kind::Bytes => (!schema.is_named(DECIMAL)).then_some(Self::Bytes),
            Kind::Struct(_) if schema.is_named(VARIABLE_SCALE_DECIMAL) => Some(Self::Decimal),
            Kind::Struct(_) => Some(Self::Struct),
            Kind::Array(element) | Kind::Map(_, element) => Some(match Self::of(element)? {
                Self::Bytes => Self::NestedBytes,
                other => other,
            }),
            _ => None,
        }
    }

    /// Returns the form of the text that is written.
    pub(crate) const fn example(self) -> &'static str {
        match self {
            Self::Bytes | Self::NestedBytes => "java.nio.HeapByteBuffer[...]",
            Self::Decimal => "Struct{scale=0,value=java.nio.HeapByteBuffer[...]}",
            Self::Struct => "Struct{...}",
        }
    }
}

impl Converter {
    /// Returns the placeholder that is written for values of this schema, if any.
    pub(crate) fn placeholder(&self, schema: &Schema) -> Option<Placeholder> {
        match self {
            Self::Plain | Self::BinaryData { .. } if schema.kind == Kind::Bytes => None,
            Self::Plain | Self::String => Placeholder::of(schema),
            Self::BinaryData { delegate } => delegate.as_ref()?.placeholder(schema),
            Self::Payload | Self::Json { .. } | Self::SimpleHeader | Self::ByteArray => None,
        }
    }
}

/// Returns whether values of this schema have members or elements, and are not numbers.
pub(super) fn is_structure(schema: &Schema) -> bool {
    matches!(
        schema.kind,
        Kind::Struct(_) | Kind::Array(_) | Kind::Map(..)
    ) && !schema.is_named(VARIABLE_SCALE_DECIMAL)
}

/// Returns the number that the struct of a `numeric` without a declared scale stands for.
pub(super) fn to_decimal(data: &Data) -> Option<Decimal> {
    let Data::Struct(fields) = data else {
        return None;
    };
    let [Data::Integer(scale), Data::Bytes(digits)] = fields.as_slice() else {
        return None;
    };
    Some(Decimal {
        unscaled: BigInt::from_signed_bytes_be(digits),
        scale: i32::try_from(*scale).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::{Column, Modes};
    use crate::model::{ColumnType, TypeOid};

    #[test]
    fn placeholder_is_predicted_exactly_when_it_is_written() {
        let delegating = Converter::BinaryData {
            delegate: Some(Box::new(Converter::String)),
        };
        let converters = [
            Converter::Plain,
            Converter::Payload,
            Converter::String,
            Converter::SimpleHeader,
            delegating,
        ];
        let (bytea_array, text_array, numeric_array) =
            (TypeOid(1001), TypeOid(1009), TypeOid(1231));
        for (oid, modifier, text) in [
            (TypeOid::TEXT, -1, "a"),
            (TypeOid::BYTEA, -1, r"\x61"),
            (TypeOid::VARBIT, -1, "101"),
            (TypeOid::BIT, 1, "1"),
            (TypeOid::NUMERIC, -1, "12"),
            (TypeOid::NUMERIC, 0xa_0004, "12"),
            (TypeOid::MONEY, -1, "$1.50"),
            (TypeOid::POINT, -1, "(1,2)"),
            (bytea_array, -1, r#"{"\\x61"}"#),
            (text_array, -1, "{a}"),
            (numeric_array, -1, "{1}"),
        ] {
            let column_type = ColumnType::from_oid(oid, modifier);
            let column = Column::new(&column_type, false, None, &Modes::default()).unwrap();
            let data = column.read(text.as_bytes()).unwrap();
            for converter in &converters {
                // BinaryDataConverter rejects a decimal, and then writes nothing.
                let bytes = converter.bytes(column.schema(), &data);
                let bytes = bytes.ok().flatten().unwrap_or_default();
                let written = String::from_utf8_lossy(&bytes);
                assert_eq!(
                    converter.placeholder(column.schema()).is_some(),
                    written.contains("java.nio") || written.contains("Struct{"),
                    "{converter}: {written}"
                );
            }
        }
    }
}
