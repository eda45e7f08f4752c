//! The ways in which common serialisers write a time. A time without a zone counts as UTC.

use time::OffsetDateTime;

use crate::clock;
use crate::convert::unix_micros;

/// Every sequence of time filters, the most common first.
pub(crate) const TIME_FORMATS: &[&str] = &[
    "iso",
    "iso3",
    "iso-java",
    "iso0",
    "iso6",
    "iso7",
    "iso-python",
    "iso|offset",
    "iso-python|offset",
    "iso0|offset",
    "iso3|offset",
    "iso6|offset",
    "iso7|offset",
    "iso-java|offset",
    "iso|local",
    "iso-python|local",
    "iso-java|local",
    "iso0|local",
    "iso3|local",
    "iso6|local",
    "iso7|local",
    "millis",
    "seconds",
    "jackson",
    "jackson-array",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TimeFormat {
    style: Style,
    zone: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// The fraction has this many digits.
    Fixed(usize),
    /// The fraction has the smallest multiple of this many digits that holds it.
    Groups(usize),
    /// The number of periods of this many microseconds since 1970.
    Number(i64),
    /// The seconds since 1970 with nine decimals, as Jackson writes an `Instant`.
    Decimal,
    /// The fields without trailing zeros, as Jackson writes a `LocalDateTime`.
    Array,
}

impl Default for TimeFormat {
    fn default() -> Self {
        Self {
            style: Style::Groups(1),
            zone: "Z",
        }
    }
}

impl TimeFormat {
    /// Applies a filter. Returns `None` if it is not a time filter.
    pub(super) fn with(mut self, filter: &str) -> Option<Self> {
        match filter {
            "iso" => self.style = Style::Groups(1),
            "iso-java" => self.style = Style::Groups(3),
            "iso-python" => self.style = Style::Groups(6),
            "iso0" => self.style = Style::Fixed(0),
            "iso3" => self.style = Style::Fixed(3),
            "iso6" => self.style = Style::Fixed(6),
            "iso7" => self.style = Style::Fixed(7),
            "millis" => self.style = Style::Number(1000),
            "seconds" => self.style = Style::Number(1_000_000),
            "jackson" => self.style = Style::Decimal,
            "jackson-array" => self.style = Style::Array,
            "offset" => self.zone = "+00:00",
            "local" => self.zone = "",
            _ => return None,
        }
        Some(self)
    }

    pub(super) fn is_json(self) -> bool {
        matches!(self.style, Style::Number(_) | Style::Decimal | Style::Array)
    }

    /// Returns whether the result is a reading of a clock, and does not claim to be an instant.
    pub(super) fn is_local(self) -> bool {
        match self.style {
            Style::Fixed(_) | Style::Groups(_) => self.zone.is_empty(),
            Style::Array => true,
            Style::Number(_) | Style::Decimal => false,
        }
    }

    /// Writes a time that is in PostgreSQL's text format or in that of RFC 3339.
    pub(super) fn render(self, text: &str) -> Option<String> {
        let text = text.replacen('T', " ", 1).replace('Z', "+00");
        let micros = unix_micros(&text)?;
        // From the text, because SQL Server's times are more precise than microseconds.
        let (_, fraction) = text.split_once('.').unwrap_or_default();
        let fraction = fraction.split(|c: char| !c.is_ascii_digit()).next()?;
        let time = OffsetDateTime::from_unix_timestamp(micros.div_euclid(1_000_000)).ok()?;
        let ((hour, minute, second), date) = (time.to_hms(), time.date());
        let digits = match self.style {
            Style::Fixed(digits) => digits,
            Style::Groups(size) => fraction.trim_end_matches('0').len().next_multiple_of(size),
            Style::Number(period) => return Some(micros.div_euclid(period).to_string()),
            Style::Decimal => return Some(format!("{}.{fraction:0<9.9}", time.unix_timestamp())),
            Style::Array => {
                let (year, month, day) = (date.year(), u8::from(date.month()), date.day());
                let rest = match (second, format!("{fraction:0<9.9}").parse::<u32>().ok()?) {
                    (0, 0) => String::new(),
                    (_, 0) => format!(",{second}"),
                    (_, nanos) => format!(",{second},{nanos}"),
                };
                return Some(format!("[{year},{month},{day},{hour},{minute}{rest}]"));
            }
        };
        let (point, zone) = (if digits == 0 { "" } else { "." }, self.zone);
        Some(format!(
            "{date}T{hour:02}:{minute:02}:{second:02}{point}{fraction:0<digits$.digits$}{zone}"
        ))
    }
}

/// Returns a time in PostgreSQL's text format, in UTC.
fn to_text(time: OffsetDateTime) -> String {
    let (date, (hour, minute, second, micros)) = (time.date(), time.to_hms_micro());
    format!("{date} {hour:02}:{minute:02}:{second:02}.{micros:06}")
}

pub(super) fn now() -> String {
    to_text(clock::wall_time().into())
}

/// Writes the microseconds since 1970 in one of the [`TIME_FORMATS`].
pub(crate) fn format_time(filters: &str, micros: i64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(micros) * 1000).ok()?;
    let format = filters
        .split('|')
        .try_fold(TimeFormat::default(), TimeFormat::with)?;
    format.render(&to_text(time))
}
