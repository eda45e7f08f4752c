//! The schema default that Debezium derives from a column's default definition.
//!
//! Debezium does not evaluate the definition (`SqlServerDefaultValueConverter`), but cuts a value out
//! of its text. The results are recorded in `tests/data/vectors/sqlserver-defaults.jsonl`.

use crate::source::sql::time_text::{format_time_of_day, parse_time, parse_time_of_day};

/// Returns the default of a column of this type, in the text format of its values. `scale` is the
/// number of decimal places of a numeric type.
pub(super) fn schema_default(type_name: &str, scale: u8, definition: &str) -> Option<String> {
    // The value in `((1.5))` or `('2026-03-04')`.
    let inner = definition.get(2..definition.len().saturating_sub(2));
    match type_name {
        "bigint" => {
            let text = in_parentheses(definition)?;
            number::<i64>(text.strip_suffix('.').unwrap_or(text))
        }
        "int" => number::<i32>(in_parentheses(definition)?),
        "smallint" | "tinyint" => number::<i16>(in_parentheses(definition)?),
        "float" => number::<f64>(in_parentheses(definition)?),
        "real" => number::<f32>(in_parentheses(definition)?),
        "bit" => Some(if definition == "((1))" { "t" } else { "f" }.to_owned()),
        "decimal" | "numeric" => decimal(inner?, scale.into()),
        "money" | "smallmoney" => decimal(inner?, 4),
        "char" | "varchar" | "text" | "nchar" | "nvarchar" | "ntext" => in_parentheses(between(
            definition,
            definition.find('\''),
            definition.rfind('\''),
        )?)
        .map(str::to_owned),
        "binary" | "varbinary" | "image" => {
            let digits = definition.strip_prefix("(0x")?.strip_suffix(')')?;
            Some(format!("\\x{digits}"))
        }
        "time" => {
            let time = parse_time_of_day(inner?).or_else(|| Some(parse_time(inner?)?.time()));
            time.map(format_time_of_day)
        }
        "date" | "datetime" | "datetime2" | "smalldatetime" | "datetimeoffset" => {
            date_time(type_name, inner?)
        }
        _ => None,
    }
}

/// Returns the text between two delimiters. A missing one stands for that end of the text.
fn between(text: &str, open: Option<usize>, close: Option<usize>) -> Option<&str> {
    text.get(open.map_or(0, |index| index + 1)..close.unwrap_or(text.len()))
}

/// Returns the text between the last opening and the first closing parenthesis, unless it is NULL.
fn in_parentheses(text: &str) -> Option<&str> {
    let inner = between(text, text.rfind('('), text.find(')'));
    inner.filter(|inner| !inner.eq_ignore_ascii_case("NULL"))
}

fn number<N: std::str::FromStr + ToString>(text: &str) -> Option<String> {
    text.parse::<N>().ok().map(|number| number.to_string())
}

/// Returns a number with `scale` decimal places, or `None` if it would have to be rounded.
fn decimal(text: &str, scale: usize) -> Option<String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole_digits = whole.strip_prefix('-').unwrap_or(whole);
    let mut digits = whole_digits.bytes().chain(fraction.bytes());
    let is_number = !whole_digits.is_empty() && digits.all(|byte| byte.is_ascii_digit());
    match fraction.trim_end_matches('0') {
        fraction if !is_number || fraction.len() > scale => None,
        _ if scale == 0 => Some(whole.to_owned()),
        fraction => Some(format!("{whole}.{fraction:0<scale$}")),
    }
}

/// Converts a date or timestamp. Debezium has the server `PARSE` it, which needs separators in the
/// date. Dates that do not start with the year are not reproduced.
fn date_time(type_name: &str, text: &str) -> Option<String> {
    let time = parse_time(text).filter(|_| matches!(text.get(4..5), Some("-" | "/")))?;
    let local = format!("{} {}", time.date(), format_time_of_day(time.time()));
    Some(match type_name {
        "date" => time.date().to_string(),
        "datetimeoffset" => {
            let minutes = time.offset().whole_minutes();
            let (sign, minutes) = (if minutes < 0 { '-' } else { '+' }, minutes.abs());
            format!("{local}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
        }
        _ => local,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_match_debezium() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let vectors = root.join("tests/data/vectors/sqlserver-defaults.jsonl");
        let vectors = std::fs::read_to_string(vectors).unwrap();
        assert!(vectors.lines().count() > 40);
        for line in vectors.lines() {
            let (type_name, scale, definition, expected): (String, u8, String, Option<String>) =
                serde_json::from_str(line).unwrap();
            let default = schema_default(&type_name, scale, &definition);
            assert_eq!(default, expected, "{line}");
        }
    }

    #[test]
    fn constant_times_are_defaults_and_clocks_are_not() {
        for (type_name, definition, expected) in [
            ("date", "('2026-03-04')", Some("2026-03-04")),
            ("time", "('05:06')", Some("05:06:00.0000000")),
            (
                "datetime2",
                "('2026-03-04T05:06:07.5')",
                Some("2026-03-04 05:06:07.5000000"),
            ),
            (
                "datetimeoffset",
                "('2026-03-04 05:06:07 -01:30')",
                Some("2026-03-04 05:06:07.0000000-01:30"),
            ),
            ("datetime2", "(sysutcdatetime())", None),
            ("datetime", "((0))", None),
        ] {
            assert_eq!(
                schema_default(type_name, 7, definition).as_deref(),
                expected
            );
        }
    }
}
