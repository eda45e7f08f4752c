//! Writes numbers and times in the text format of rows, without allocating.

use std::fmt::Write as _;

use crate::source::mysql::catalog::DataType;

/// Why a value cannot be converted. It follows the word "because".
pub(in crate::source::mysql) type Inconvertible = &'static str;

pub(in crate::source::mysql) const MALFORMED: Inconvertible = "it is not valid for its type";

const UNIX_EPOCH_JULIAN_DAY: i32 = 2_440_588;
const SECONDS_PER_DAY: u32 = 86_400;

/// Writes a number with at least `width` digits.
pub(in crate::source::mysql) fn push_digits(text: &mut String, mut number: u64, width: usize) {
    let mut digits = [b'0'; 20];
    let mut count = 0;
    for digit in digits.iter_mut().rev() {
        if number == 0 {
            break;
        }
        *digit += (number % 10) as u8;
        (number, count) = (number / 10, count + 1);
    }
    let (_, digits) = digits.split_at(digits.len() - count.max(width).clamp(1, digits.len()));
    for digit in digits {
        text.push(char::from(digit & 0x7f));
    }
}

pub(in crate::source::mysql) fn push_signed(text: &mut String, number: i64) {
    if number < 0 {
        text.push('-');
    }
    push_digits(text, number.unsigned_abs(), 1);
}

/// Writes the shortest text that identifies a `FLOAT` or `DOUBLE`.
pub(in crate::source::mysql) fn push_float(text: &mut String, data_type: &DataType, number: f64) {
    let _ = match data_type {
        DataType::Float { has_scale: false } => write!(text, "{}", number as f32),
        _ => write!(text, "{number}"),
    };
}

/// Writes a `BIT(1)` as a boolean, and any other as a bit string.
pub(in crate::source::mysql) fn push_bits(text: &mut String, bits: u8, number: u64) {
    let _ = match bits {
        1 => text.write_char(if number == 0 { 'f' } else { 't' }),
        _ => write!(text, "{number:0width$b}", width = usize::from(bits)),
    };
}

/// Parses the result of `UNIX_TIMESTAMP` into seconds and microseconds.
pub(super) fn parse_unix_time(text: &str) -> Option<(u32, u32)> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let scale = 10_u32.pow(6_u32.checked_sub(fraction.len().try_into().ok()?)?);
    Some((seconds.parse().ok()?, fraction.parse::<u32>().ok()? * scale))
}

/// A date and a time, neither of which has to be valid. The hours of a duration can exceed 24.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::source::mysql) struct DateTime {
    pub(in crate::source::mysql) date: [u64; 3],
    pub(in crate::source::mysql) time: [u64; 3],
    pub(in crate::source::mysql) micros: u64,
}

impl DateTime {
    pub(in crate::source::mysql) fn from_unix(
        seconds: u32,
        micros: u32,
    ) -> Result<Self, Inconvertible> {
        let day = UNIX_EPOCH_JULIAN_DAY + (seconds / SECONDS_PER_DAY).cast_signed();
        let date = time::Date::from_julian_day(day).map_err(|_| MALFORMED)?;
        let (year, month, day) = date.to_calendar_date();
        let seconds = u64::from(seconds % SECONDS_PER_DAY);
        Ok(Self {
            date: [year.unsigned_abs().into(), month as u64, day.into()],
            time: [seconds / 3600, seconds / 60 % 60, seconds % 60],
            micros: micros.into(),
        })
    }

    /// Unpacks the server's bit fields for everything but the fraction.
    pub(in crate::source::mysql) const fn from_packed(packed: u64, micros: u64) -> Self {
        let months = packed >> 22;
        Self {
            date: [months / 13, months % 13, packed >> 17 & 31],
            time: [packed >> 12 & 31, packed >> 6 & 63, packed & 63],
            micros,
        }
    }

    /// Like [`Self::from_packed`], for the absolute value of a `TIME`.
    pub(in crate::source::mysql) const fn from_packed_time(packed: u64, micros: u64) -> Self {
        Self {
            date: [0; 3],
            time: [packed >> 12 & 1023, packed >> 6 & 63, packed & 63],
            micros,
        }
    }

    pub(in crate::source::mysql) fn push_date(&self, text: &mut String) {
        let [year, month, day] = self.date;
        push_digits(text, year, 4);
        for part in [month, day] {
            text.push('-');
            push_digits(text, part, 2);
        }
    }

    /// Writes the time with this number of fractional digits, or else without trailing zeros.
    pub(in crate::source::mysql) fn push_time(&self, text: &mut String, digits: Option<u8>) {
        let [hours, minutes, seconds] = self.time;
        push_digits(text, hours, 2);
        for part in [minutes, seconds] {
            text.push(':');
            push_digits(text, part, 2);
        }
        let (mut fraction, mut width): (u64, u8) = (self.micros, 6);
        while width > 0 && digits.map_or(fraction.is_multiple_of(10), |digits| width > digits) {
            (fraction, width) = (fraction / 10, width - 1);
        }
        if width > 0 {
            text.push('.');
            push_digits(text, fraction, width.into());
        }
    }

    pub(in crate::source::mysql) fn push(&self, text: &mut String, digits: Option<u8>) {
        self.push_date(text);
        text.push(' ');
        self.push_time(text, digits);
    }

    pub(in crate::source::mysql) fn push_utc(&self, text: &mut String, digits: Option<u8>) {
        self.push(text, digits);
        text.push_str("+00:00");
    }
}
