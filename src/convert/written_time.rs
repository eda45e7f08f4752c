//! Recognises a time in the forms in which applications write one. The calendar parses the
//! dates, so jiff would replace no code here.

use std::ops::Range;

use super::unix_micros;

/// The years 2017 to 2065. Other numbers are unlikely to be times.
const PLAUSIBLE_SECONDS: Range<i64> = 1_500_000_000..3_000_000_000;

/// Returns the microseconds since 1970 of a date with a time, or of seconds or milliseconds since
/// then. A time without a zone counts as UTC.
pub(crate) fn parse_written_time(text: &str) -> Option<i64> {
    if text.get(4..5) == Some("-") && text.get(13..14) == Some(":") {
        return unix_micros(&text.replacen('T', " ", 1).replace('Z', "+00"));
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole: i64 = whole.parse().ok()?;
    if PLAUSIBLE_SECONDS.contains(&whole) {
        let micros: u32 = format!("{fraction:0<6.6}").parse().ok()?;
        return Some(whole * 1_000_000 + i64::from(micros));
    }
    (PLAUSIBLE_SECONDS.contains(&(whole / 1000))).then(|| whole * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_gives_the_same_time() {
        for text in [
            "2026-01-01 23:04:05.12",
            "2026-01-02T01:04:05.120+02:00",
            "2026-01-01T23:04:05.1200000Z",
            "1767308645.120000000",
            "1767308645120",
        ] {
            assert_eq!(
                parse_written_time(text),
                Some(1_767_308_645_120_000),
                "{text}"
            );
        }
        for text in [
            "",
            "17",
            "2026-01-01",
            "1767308645.x",
            "9223372036854775807",
        ] {
            assert_eq!(parse_written_time(text), None, "{text}");
        }
    }
}
