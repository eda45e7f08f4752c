//! Logical types, which give a meaning to an integer, a string or bytes.

use serde_json::{Map, Value};

use super::parsed::ParsedType;

const MILLISECOND: i128 = 1_000_000;
const MICROSECOND: i128 = 1000;
const NANOSECOND: i128 = 1;
pub(super) const DAY: i128 = 86_400_000 * MILLISECOND;
const UUID_BYTES: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal {
        /// The maximum number of digits, if the schema gives a valid one.
        precision: Option<usize>,
        scale: u16,
    },
    Uuid,
    Temporal(Temporal),
    /// Bytes with a structure that outboxd cannot produce, such as a `duration`.
    Opaque,
}

/// The meaning of an integer that counts time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Temporal {
    pub(super) kind: TemporalKind,
    /// The length of one unit in nanoseconds.
    pub(super) unit: i128,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TemporalKind {
    Date,
    Time,
    Timestamp,
    LocalTimestamp,
}

impl Logical {
    /// Returns the logical type that a type's attributes declare, in Avro's way or else in Kafka
    /// Connect's. As in Avro, one that does not apply to `base` is ignored.
    pub(super) fn from_attributes(
        attributes: &Map<String, Value>,
        base: &ParsedType,
    ) -> Option<Self> {
        let text = |name: &str| attributes.get(name).and_then(Value::as_str);
        let name = text("logicalType").or_else(|| text("connect.name"))?;
        match (base, name) {
            (ParsedType::Bytes | ParsedType::Fixed(_), "decimal") => {
                let number = |name: &str| attributes.get(name).map(Value::as_u64);
                let scale = number("scale").unwrap_or(Some(0));
                Some(Self::decimal(number("precision").flatten(), scale))
            }
            (ParsedType::Bytes, "org.apache.kafka.connect.data.Decimal") => {
                let parameters = attributes.get("connect.parameters");
                let scale = parameters.and_then(|it| it.get("scale")?.as_str()?.parse().ok());
                Some(Self::decimal(None, scale))
            }
            (ParsedType::Bytes, "big-decimal") | (ParsedType::Fixed(_), "duration") => {
                Some(Self::Opaque)
            }
            (ParsedType::String | ParsedType::Fixed(UUID_BYTES), "uuid") => Some(Self::Uuid),
            (ParsedType::Int | ParsedType::Long, name) => {
                Temporal::from_name(name).map(Self::Temporal)
            }
            _ => None,
        }
    }

    fn decimal(precision: Option<u64>, scale: Option<u64>) -> Self {
        let Some(scale) = scale.and_then(|scale| u16::try_from(scale).ok()) else {
            return Self::Opaque;
        };
        let precision = precision.and_then(|precision| usize::try_from(precision).ok());
        Self::Decimal {
            // Debezium's schema for a negative scale has a scale beyond its precision.
            precision: precision.filter(|precision| *precision >= usize::from(scale.max(1))),
            scale,
        }
    }
}

impl Temporal {
    /// Returns the meaning of a logical type of Avro, Kafka Connect or Debezium.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        use TemporalKind::{Date, LocalTimestamp, Time, Timestamp};
        let class = ["org.apache.kafka.connect.data.", "io.debezium.time."]
            .into_iter()
            .find_map(|package| name.strip_prefix(package));
        let (kind, unit) = match (name, class) {
            ("date", _) | (_, Some("Date")) => (Date, DAY),
            ("time-millis", _) | (_, Some("Time")) => (Time, MILLISECOND),
            ("time-micros", _) | (_, Some("MicroTime")) => (Time, MICROSECOND),
            (_, Some("NanoTime")) => (Time, NANOSECOND),
            ("timestamp-millis", _) | (_, Some("Timestamp")) => (Timestamp, MILLISECOND),
            ("timestamp-micros", _) | (_, Some("MicroTimestamp")) => (Timestamp, MICROSECOND),
            ("timestamp-nanos", _) | (_, Some("NanoTimestamp")) => (Timestamp, NANOSECOND),
            ("local-timestamp-millis", _) => (LocalTimestamp, MILLISECOND),
            ("local-timestamp-micros", _) => (LocalTimestamp, MICROSECOND),
            ("local-timestamp-nanos", _) => (LocalTimestamp, NANOSECOND),
            _ => return None,
        };
        Some(Self { kind, unit })
    }

    /// Returns the meaning of a column's integers, given the name of its schema. An interval is a
    /// time without the limit of one day.
    pub(super) fn of_column(name: &str) -> Option<Self> {
        match name {
            "io.debezium.time.MicroDuration" => Self::from_name("time-micros"),
            name => Self::from_name(name),
        }
    }
}
