//! Conversion of date, time, timestamp and interval columns.

use super::{IntervalMode, Modes, TimeMode};
use crate::convert::calendar::{self, NANOS_PER_DAY, UtcDateTime};
use crate::convert::{ConvertError, Data, Kind, Schema};
use crate::model::TypeOid;

/// pgjdbc's value for an infinite timestamp, regardless of the unit (`PGStatement`).
const INFINITY: i64 = 9_223_372_036_825_200_000;
const NEGATIVE_INFINITY: i64 = -9_223_372_036_832_400_000;
/// The values for infinite dates: PostgreSQL's maximum and minimum, converted to days since the
/// Unix epoch in 32-bit arithmetic.
const INFINITE_DAY: i64 = -2_147_472_692;
const NEGATIVE_INFINITE_DAY: i64 = -2_147_472_691;
/// The day of 21 June 5877611, which Debezium 3.8 sends for an infinite date.
const LAST_DAY: i64 = 2_146_033_979;
/// PostgreSQL's maximum time precision, which applies if the column has no type modifier.
const MAX_PRECISION: u8 = 6;

/// The representation of a date or time value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::convert) enum TemporalFormat {
    /// A date in days since the Unix epoch.
    Days,
    /// Like `Days`, but infinity is later than every date.
    SaturatingDays,
    /// A date in ISO 8601.
    IsoDate,
    /// A time of day, in the given unit since midnight.
    TimeOfDay(Unit),
    /// A time of day in ISO 8601, in UTC.
    IsoTime,
    /// A time with time zone, converted to UTC, in ISO 8601.
    ZonedTime,
    /// A timestamp, in the given unit since the Unix epoch.
    Timestamp(Unit),
    /// Like `Timestamp`, but the infinities are the limits of 64 bits.
    SaturatingTimestamp(Unit),
    /// A timestamp in ISO 8601.
    IsoTimestamp,
    /// A UTC timestamp in ISO 8601 with the given number of fractional digits.
    ZonedTimestamp(u8),
    /// A timestamp in ISO 8601 with its original UTC offset.
    OffsetTimestamp,
    /// An interval in microseconds, counting a month as 30.4375 days.
    Duration,
    /// An interval in ISO 8601.
    Interval,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::convert) enum Unit {
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl Unit {
    /// Converts a timestamp to this unit, rounding down. Returns `None` if it overflows 64 bits.
    fn convert_timestamp(self, timestamp: UtcDateTime) -> Option<i64> {
        match self {
            Self::Milliseconds => Some(timestamp.micros().div_euclid(1000)),
            Self::Microseconds => Some(timestamp.micros()),
            Self::Nanoseconds => timestamp.nanos(),
        }
    }

    /// Converts a time of day to this unit, rounding down.
    pub(super) fn convert_time(self, nanos: i64) -> i64 {
        match self {
            Self::Milliseconds => nanos / 1_000_000,
            Self::Microseconds => nanos / 1000,
            Self::Nanoseconds => nanos,
        }
    }
}

/// Returns the schema and representation of a column with the given type and modifier.
pub(super) fn schema(oid: TypeOid, modifier: i32, modes: &Modes) -> (Schema, TemporalFormat) {
    let debezium_schema =
        |kind, name: &str| Schema::optional(kind).named(&format!("io.debezium.time.{name}"), 1);
    let connect_schema = |kind, name: &str| {
        Schema::optional(kind).named(&format!("org.apache.kafka.connect.data.{name}"), 1)
    };
    let digits = u8::try_from(modifier).unwrap_or(MAX_PRECISION);
    // Only SQL Server supports sub-microsecond precision.
    let is_sub_microsecond = digits > MAX_PRECISION;
    match (oid, modes.time) {
        (TypeOid::DATE, TimeMode::Connect) => {
            (connect_schema(Kind::Int32, "Date"), TemporalFormat::Days)
        }
        (TypeOid::DATE, TimeMode::IsoString) => (
            debezium_schema(Kind::String, "IsoDate"),
            TemporalFormat::IsoDate,
        ),
        (TypeOid::DATE, _) => (debezium_schema(Kind::Int32, "Date"), TemporalFormat::Days),
        (TypeOid::TIME, TimeMode::Connect) => {
            let format = TemporalFormat::TimeOfDay(Unit::Milliseconds);
            (connect_schema(Kind::Int32, "Time"), format)
        }
        (TypeOid::TIME, TimeMode::IsoString) => (
            debezium_schema(Kind::String, "IsoTime"),
            TemporalFormat::IsoTime,
        ),
        (TypeOid::TIME, TimeMode::Adaptive) if digits <= 3 => {
            let format = TemporalFormat::TimeOfDay(Unit::Milliseconds);
            (debezium_schema(Kind::Int32, "Time"), format)
        }
        (TypeOid::TIME, mode)
            if mode == TimeMode::Nanoseconds
                || is_sub_microsecond && mode == TimeMode::Adaptive =>
        {
            let format = TemporalFormat::TimeOfDay(Unit::Nanoseconds);
            (debezium_schema(Kind::Int64, "NanoTime"), format)
        }
        (TypeOid::TIME, _) => {
            let format = TemporalFormat::TimeOfDay(Unit::Microseconds);
            (debezium_schema(Kind::Int64, "MicroTime"), format)
        }
        (TypeOid::TIMETZ, _) => (
            debezium_schema(Kind::String, "ZonedTime"),
            TemporalFormat::ZonedTime,
        ),
        (TypeOid::TIMESTAMPTZ, _) => {
            let format = TemporalFormat::ZonedTimestamp(digits);
            (debezium_schema(Kind::String, "ZonedTimestamp"), format)
        }
        (TypeOid::DATETIMEOFFSET, _) => {
            let schema = debezium_schema(Kind::String, "ZonedTimestamp");
            (schema, TemporalFormat::OffsetTimestamp)
        }
        (TypeOid::INTERVAL, _) => match modes.interval {
            IntervalMode::Numeric => (
                debezium_schema(Kind::Int64, "MicroDuration"),
                TemporalFormat::Duration,
            ),
            IntervalMode::String => (
                debezium_schema(Kind::String, "Interval"),
                TemporalFormat::Interval,
            ),
        },
        (_, TimeMode::Connect) => {
            let format = TemporalFormat::Timestamp(Unit::Milliseconds);
            (connect_schema(Kind::Int64, "Timestamp"), format)
        }
        (_, TimeMode::IsoString) => (
            debezium_schema(Kind::String, "IsoTimestamp"),
            TemporalFormat::IsoTimestamp,
        ),
        (_, TimeMode::Adaptive | TimeMode::AdaptiveTimeMicroseconds) if digits <= 3 => {
            let format = TemporalFormat::Timestamp(Unit::Milliseconds);
            (debezium_schema(Kind::Int64, "Timestamp"), format)
        }
        (_, mode)
            if mode == TimeMode::Nanoseconds
                || is_sub_microsecond && mode != TimeMode::Microseconds =>
        {
            let format = TemporalFormat::Timestamp(Unit::Nanoseconds);
            (debezium_schema(Kind::Int64, "NanoTimestamp"), format)
        }
        (_, _) => {
            let format = TemporalFormat::Timestamp(Unit::Microseconds);
            (debezium_schema(Kind::Int64, "MicroTimestamp"), format)
        }
    }
}

impl TemporalFormat {
    pub(super) fn parse(self, text: &str) -> Result<Data, ConvertError> {
        let invalid_format = || ConvertError::invalid_format("date or time");
        match (self, text) {
            (Self::Days, "infinity") => return Ok(Data::Integer(INFINITE_DAY)),
            (Self::SaturatingDays, "infinity") => return Ok(Data::Integer(LAST_DAY)),
            (Self::Days | Self::SaturatingDays, "-infinity") => {
                return Ok(Data::Integer(NEGATIVE_INFINITE_DAY));
            }
            (Self::Timestamp(_), "infinity") => return Ok(Data::Integer(INFINITY)),
            (Self::Timestamp(_), "-infinity") => return Ok(Data::Integer(NEGATIVE_INFINITY)),
            (Self::SaturatingTimestamp(_), "infinity") => return Ok(Data::Integer(i64::MAX)),
            (Self::SaturatingTimestamp(_), "-infinity") => return Ok(Data::Integer(i64::MIN)),
            (_, "infinity" | "-infinity") => return Ok(text.into()),
            _ => {}
        }
        Ok(match self {
            Self::Days | Self::SaturatingDays => {
                Data::Integer(calendar::parse_epoch_days(text).ok_or_else(invalid_format)?)
            }
            Self::IsoDate => {
                let days = calendar::parse_epoch_days(text).ok_or_else(invalid_format)?;
                let midnight = UtcDateTime::from_days(days).ok_or_else(invalid_format)?;
                Data::Text(format!("{}Z", midnight.format_date()))
            }
            Self::TimeOfDay(unit) => {
                let nanos = calendar::parse_time(text).ok_or_else(invalid_format)?;
                Data::Integer(unit.convert_time(nanos))
            }
            Self::IsoTime => {
                let nanos = calendar::parse_time(text).ok_or_else(invalid_format)?;
                Data::Text(format!("{}Z", calendar::format_time_of_day(nanos, None)))
            }
            Self::ZonedTime => {
                let (time, offset) = calendar::split_utc_offset(text).ok_or_else(invalid_format)?;
                let local = calendar::parse_time(time).ok_or_else(invalid_format)?;
                let nanos = (local - offset).rem_euclid(NANOS_PER_DAY);
                Data::Text(format!("{}Z", calendar::format_time_of_day(nanos, None)))
            }
            Self::Timestamp(unit) | Self::SaturatingTimestamp(unit) => {
                let timestamp = UtcDateTime::parse(text).ok_or_else(invalid_format)?;
                // Debezium also returns null for out-of-range values.
                unit.convert_timestamp(timestamp)
                    .map_or(Data::Null, Data::Integer)
            }
            Self::IsoTimestamp => {
                let timestamp = UtcDateTime::parse(text).ok_or_else(invalid_format)?;
                Data::Text(timestamp.to_iso_string(None))
            }
            Self::ZonedTimestamp(digits) => {
                let timestamp = UtcDateTime::parse_zoned(text).ok_or_else(invalid_format)?;
                // Only a default can have a fraction if the precision is 0, and Debezium keeps it.
                Data::Text(timestamp.to_iso_string((digits > 0).then_some(digits)))
            }
            Self::OffsetTimestamp => {
                let text = text.replacen(' ', "T", 1);
                Data::Text(match text.strip_suffix("+00:00") {
                    Some(utc_timestamp) => format!("{utc_timestamp}Z"),
                    None => text,
                })
            }
            Self::Duration => {
                let interval = calendar::Interval::parse(text).ok_or_else(invalid_format)?;
                Data::Integer(interval.micros())
            }
            Self::Interval => {
                let interval = calendar::Interval::parse(text).ok_or_else(invalid_format)?;
                Data::Text(interval.to_iso_string())
            }
        })
    }
}
