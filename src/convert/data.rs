//! Kafka Connect's in-memory value model.

use std::borrow::Cow;

use super::Decimal;

/// A Kafka Connect value, as passed from a connector to a converter. The accompanying
/// [`Schema`](super::Schema) determines its interpretation.
#[derive(Clone, PartialEq)]
pub enum Data {
    Null,
    /// A boolean.
    Boolean(bool),
    /// An integer of any width, including logical date and time types.
    Integer(i64),
    /// A 32-bit float.
    Float32(f32),
    /// A 64-bit float.
    Float64(f64),
    /// A decimal number (`org.apache.kafka.connect.data.Decimal`, kind bytes).
    Decimal(Decimal),
    Text(String),
    Bytes(Vec<u8>),
    /// The elements of an array.
    Array(Vec<Data>),
    /// The ordered entries of a map with string keys.
    Map(Vec<(String, Data)>),
    /// The values of a struct, one per schema field, in field order.
    Struct(Vec<Data>),
    /// The JSON of an expanded value that no other variant keeps as it is. Its schema is a double
    /// if it is a number in that range, and otherwise a string.
    Json(String),
}

impl Data {
    /// Returns `true` if the value is null.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the number of levels of maps within maps.
    pub(super) fn map_depth(&self) -> usize {
        let Self::Map(entries) = self else {
            return 0;
        };
        let depths = entries.iter().map(|(_, value)| value.map_depth());
        1 + depths.max().unwrap_or(0)
    }
}

impl From<&str> for Data {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// Prints the type of the value but not its content, because payloads must never be logged.
impl std::fmt::Debug for Data {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let summary: Cow<'_, str> = match self {
            Self::Null => "Null".into(),
            Self::Boolean(_) => "Boolean".into(),
            Self::Integer(_) => "Integer".into(),
            Self::Float32(_) => "Float32".into(),
            Self::Float64(_) => "Float64".into(),
            Self::Decimal(_) => "Decimal".into(),
            Self::Text(text) => format!("Text({} bytes)", text.len()).into(),
            Self::Json(json) => format!("Json({} bytes)", json.len()).into(),
            Self::Bytes(bytes) => format!("Bytes({} bytes)", bytes.len()).into(),
            Self::Array(items) => format!("Array({items:?})").into(),
            Self::Map(entries) => format!("Map({} entries)", entries.len()).into(),
            Self::Struct(values) => format!("Struct({values:?})").into(),
        };
        f.write_str(&summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_content() {
        let data = Data::Struct(vec!["secret".into(), Data::Integer(4711)]);
        assert_eq!(format!("{data:?}"), "Struct([Text(6 bytes), Integer])");
    }
}
