//! Debezium's options for the representation of temporal, decimal, binary and `hstore` values.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use crate::convert::bytes::decode_bytea;
use crate::convert::{ConvertError, Data};

/// The representation of each configurable type. [`Default`] returns Debezium's defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Modes {
    /// The mode for dates and times (`time.precision.mode`).
    pub time: TimeMode,
    /// The mode for `numeric` and `money` (`decimal.handling.mode`).
    pub decimal: DecimalMode,
    /// The mode for `bytea` (`binary.handling.mode`).
    pub binary: BinaryMode,
    /// The mode for `hstore` (`hstore.handling.mode`).
    pub hstore: HstoreMode,
    /// The mode for `interval` (`interval.handling.mode`).
    pub interval: IntervalMode,
}

/// The representation of dates and times (`time.precision.mode`, `TemporalPrecisionMode`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TimeMode {
    /// The unit depends on the column's precision.
    #[default]
    Adaptive,
    /// Like `Adaptive`, but `time` is always in microseconds.
    AdaptiveTimeMicroseconds,
    /// Kafka Connect's logical types, with millisecond precision.
    Connect,
    /// ISO 8601 strings.
    IsoString,
    Microseconds,
    Nanoseconds,
}

/// The representation of decimals (`decimal.handling.mode`, `DecimalHandlingMode`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DecimalMode {
    /// Arbitrary-precision decimals.
    #[default]
    Precise,
    /// 64-bit floats.
    Double,
    /// Strings.
    String,
}

/// The representation of binary values (`binary.handling.mode`, `BinaryHandlingMode`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BinaryMode {
    #[default]
    Bytes,
    /// A base64 string.
    Base64,
    /// A URL-safe base64 string, which uses `-` and `_`.
    Base64UrlSafe,
    /// A hexadecimal string.
    Hex,
}

/// The representation of `hstore` values (`hstore.handling.mode`, `HStoreHandlingMode`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum HstoreMode {
    /// A string containing a JSON object.
    #[default]
    Json,
    Map,
}

/// The representation of intervals (`interval.handling.mode`, `IntervalHandlingMode`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum IntervalMode {
    /// Microseconds, counting a month as 30.4375 days.
    #[default]
    Numeric,
    /// An ISO 8601 string.
    String,
}

impl BinaryMode {
    /// Converts a hex-format `bytea` to this mode's representation.
    pub(super) fn encode(self, hex: &str) -> Result<Data, ConvertError> {
        decode_bytea(hex.as_bytes()).map(|bytes| self.represent(bytes))
    }

    /// Converts bytes to this mode's representation.
    pub(crate) fn represent(self, bytes: Vec<u8>) -> Data {
        match self {
            Self::Bytes => Data::Bytes(bytes),
            Self::Base64 => Data::Text(STANDARD.encode(bytes)),
            Self::Base64UrlSafe => Data::Text(URL_SAFE.encode(bytes)),
            Self::Hex => Data::Text(hex::encode(bytes)),
        }
    }
}
