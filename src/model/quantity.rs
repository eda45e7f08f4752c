//! Counts and ages in messages.

use std::fmt::Display;
use std::time::Duration;

/// Formats a count followed by the words that agree with it, such as "1 row" or "2 rows are".
pub(crate) fn quantity<N>(count: N, singular: &str, plural: &str) -> String
where
    N: Display + PartialEq + From<u8>,
{
    let words = if count == N::from(1) {
        singular
    } else {
        plural
    };
    format!("{count} {words}")
}

/// Formats a duration in one unit, such as "12 min".
pub(crate) fn format_age(age: Duration) -> String {
    match age.as_secs() {
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ 60..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        let rows = [0, 1, 2, 11].map(|count| quantity(count, "row", "rows"));
        assert_eq!(rows, ["0 rows", "1 row", "2 rows", "11 rows"]);
    }
}
