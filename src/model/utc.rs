//! Formats times in the way that `--since` and the databases accept.

use time::OffsetDateTime;

/// Formats epoch milliseconds as an SQL timestamp in UTC.
pub(crate) fn format_millis(millis: i64) -> Option<String> {
    let nanos = i128::from(millis) * 1_000_000;
    let timestamp = OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()?;
    let (hour, minute, second, milli) = timestamp.to_hms_milli();
    Some(format!(
        "{} {hour:02}:{minute:02}:{second:02}.{milli:03}+00",
        timestamp.date()
    ))
}
