//! Converts dates, times and timestamps to the unit of a logical type.

use std::borrow::Cow;

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use super::datum::Datum;
use crate::convert::avro::logical::{DAY, Temporal, TemporalKind};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
/// The magnitude from which a column's timestamp stands for infinity, whatever its unit.
const INFINITY: u64 = 9_223_372_036_825_200_000;

/// Returns the number of `target`'s units. `integer` is the datum as an integer, if it is one. Unless
/// its column says otherwise, it is taken to be in those units already.
pub(super) fn convert(
    datum: &Datum<'_>,
    integer: Option<i64>,
    target: Temporal,
) -> Result<i64, &'static str> {
    let nanos = match datum {
        Datum::Text(text) => parse(text, target.kind),
        Datum::Temporal { value, meaning, .. } => {
            // Debezium gives a column without a time zone the type of an instant.
            let is_compatible = meaning.kind == target.kind
                || (meaning.kind, target.kind)
                    == (TemporalKind::Timestamp, TemporalKind::LocalTimestamp);
            let is_convertible = meaning.unit == target.unit || value.unsigned_abs() < INFINITY;
            (is_compatible && is_convertible).then(|| i128::from(*value) * meaning.unit)
        }
        _ => integer.map(|value| i128::from(value) * target.unit),
    };
    let nanos = nanos.filter(|it| target.kind != TemporalKind::Time || (0..DAY).contains(it));
    let nanos = nanos.ok_or(match target.kind {
        TemporalKind::Date => "it expects a date, as an integer or as YYYY-MM-DD",
        TemporalKind::Time => "it expects a time of day, as an integer or as hh:mm:ss",
        TemporalKind::Timestamp => {
            "it expects a timestamp, as an integer or in ISO 8601 with a UTC offset"
        }
        TemporalKind::LocalTimestamp => {
            "it expects a local timestamp, as an integer or in ISO 8601 without a UTC offset"
        }
    })?;
    if nanos % target.unit != 0 {
        return Err("the time is more precise than the unit of its logical type");
    }
    i64::try_from(nanos / target.unit).map_err(|_| "the time is outside the range of its type")
}

/// Parses ISO 8601 into nanoseconds since the Unix epoch, or since midnight for a time.
fn parse(text: &str, kind: TemporalKind) -> Option<i128> {
    let text = match kind {
        TemporalKind::Time => Cow::Owned(format!("1970-01-01T{text}")),
        _ => Cow::Borrowed(text),
    };
    // jiff would take a number for a date or a time, and the second 60 for 59.
    let has_separators =
        text.get(4..5) == Some("-") && (text.len() == 10 || text.get(13..14) == Some(":"));
    if !has_separators || text.get(16..19) == Some(":60") {
        return None;
    }

    let pieces = Pieces::parse(text.as_ref()).ok()?;
    let (time, offset) = (pieces.time(), pieces.to_numeric_offset());
    let is_of_kind = match kind {
        TemporalKind::Date => time.is_none(),
        TemporalKind::Time | TemporalKind::LocalTimestamp => {
            time.is_some() && offset.is_none() && pieces.time_zone_annotation().is_none()
        }
        TemporalKind::Timestamp => offset.is_some(),
    };
    let local = pieces.date().to_datetime(time.unwrap_or_default());
    let since_epoch =
        local.duration_since(EPOCH) - offset.unwrap_or(Offset::UTC).duration_since(Offset::UTC);
    is_of_kind.then_some(since_epoch.as_nanos())
}
