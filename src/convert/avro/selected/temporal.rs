//! Converts dates, times and timestamps to the unit of a logical type.

use super::datum::Datum;
use crate::convert::avro::logical::{DAY, Temporal, TemporalKind};
use crate::convert::calendar::parse_epoch_days;

const SECOND: i128 = 1_000_000_000;
const FRACTION_DIGITS: usize = 9;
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
    let date_and_time = || text.split_once(['T', 't', ' ']);
    match kind {
        TemporalKind::Date => parse_date(text),
        TemporalKind::Time => parse_time(text),
        TemporalKind::LocalTimestamp => {
            let (date, time) = date_and_time()?;
            Some(parse_date(date)? + parse_time(time)?)
        }
        TemporalKind::Timestamp => {
            let (date, time) = date_and_time()?;
            let (time, offset) = time.split_at(time.find(['Z', 'z', '+', '-'])?);
            Some(parse_date(date)? + parse_time(time)? - parse_offset(offset)?)
        }
    }
}

fn parse_date(text: &str) -> Option<i128> {
    let is_iso = has_form(text, "0000-00-00");
    Some(i128::from(parse_epoch_days(text).filter(|_| is_iso)?) * DAY)
}

/// Parses `hh:mm`, or `hh:mm:ss` with an optional fraction.
fn parse_time(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_valid = (has_form(whole, "00:00:00") || has_form(text, "00:00"))
        && !fraction.is_empty()
        && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let fraction = fraction.trim_end_matches('0');
    if !is_valid || fraction.len() > FRACTION_DIGITS {
        return None;
    }
    let nanos: i128 = format!("{fraction:0<FRACTION_DIGITS$}").parse().ok()?;
    Some(parse_clock(whole)? + nanos)
}

/// Parses `Z`, or a sign and `hh`, `hhmm` or `hh:mm`.
fn parse_offset(text: &str) -> Option<i128> {
    let (sign, clock) = match text.split_at_checked(1)? {
        ("Z" | "z", "") => return Some(0),
        ("+", clock) => (1, clock),
        ("-", clock) => (-1, clock),
        _ => return None,
    };
    let is_valid = ["00", "0000", "00:00"].iter().any(|it| has_form(clock, it));
    Some(sign * parse_clock(clock).filter(|_| is_valid)?)
}

/// Reads hours and any minutes and seconds, of two digits each, into nanoseconds.
fn parse_clock(text: &str) -> Option<i128> {
    let mut digits = text.chars().filter_map(|c| c.to_digit(10));
    let mut next = || digits.next().unwrap_or(0) * 10 + digits.next().unwrap_or(0);
    let (hours, minutes, seconds) = (next(), next(), next());
    let is_valid = hours < 24 && minutes < 60 && seconds < 60;
    is_valid.then(|| i128::from((hours * 60 + minutes) * 60 + seconds) * SECOND)
}

/// Returns whether `text` equals `form`, in which a zero stands for any digit.
fn has_form(text: &str, form: &str) -> bool {
    let mut pairs = text.bytes().zip(form.bytes());
    text.len() == form.len()
        && pairs.all(|(byte, model)| byte == model || model == b'0' && byte.is_ascii_digit())
}
