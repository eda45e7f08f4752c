//! The schema default that Debezium derives from a column's default expression.
//!
//! Debezium does not evaluate the expression (`PostgresDefaultValueConverter`). A function call
//! yields a placeholder for the type, and anything else yields the first quoted text or, failing
//! that, the whole expression. The results are recorded in
//! `tests/data/golden/recordings/defaults-*`.

use std::borrow::Cow;

use super::Column;
use super::decimal::declared_scale;
use crate::convert::calendar::UtcDateTime;
use crate::convert::{Data, Decimal};
use crate::model::{ColumnType, DebeziumVersion, TypeOid};

/// The characters that `.` does not match in a Java pattern.
const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];
/// The SQL functions that are written without parentheses and still count as calls.
const CURRENT_TIMES: [&str; 5] = [
    "current_date",
    "current_time",
    "current_timestamp",
    "localtime",
    "localtimestamp",
];

/// The version from which arrays have defaults, and quoted text is read to its end.
const LITERALS_CORRECTED: DebeziumVersion = DebeziumVersion::new(3, 8);

/// A column's current default.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DefaultExpression<'e> {
    /// The expression as `pg_get_expr` prints it.
    pub(crate) sql: &'e str,
    /// The column's current type, which may differ from its type in the stream.
    pub(crate) declared_type: &'e ColumnType,
    /// The version of Debezium that interprets the expression.
    pub(crate) version: DebeziumVersion,
}

/// A group of types whose literals have the same meaning. Other types have no schema default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Family {
    Text,
    Json,
    Enum,
    Uuid,
    Boolean,
    Number,
    Bits,
    DateTime,
    Time,
    Interval,
}

impl Family {
    fn of(column_type: &ColumnType) -> Option<Self> {
        let oid = match column_type {
            ColumnType::BuiltIn { oid, .. } => *oid,
            ColumnType::Enum { .. } => return Some(Self::Enum),
            _ => return None,
        };
        Some(match oid {
            TypeOid::TEXT | TypeOid::VARCHAR | TypeOid::BPCHAR | TypeOid::XML => Self::Text,
            TypeOid::JSON | TypeOid::JSONB => Self::Json,
            TypeOid::UUID => Self::Uuid,
            TypeOid::BOOL => Self::Boolean,
            TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8 => Self::Number,
            TypeOid::FLOAT4 | TypeOid::FLOAT8 | TypeOid::NUMERIC => Self::Number,
            TypeOid::BIT | TypeOid::VARBIT => Self::Bits,
            TypeOid::DATE | TypeOid::TIMESTAMP | TypeOid::TIMESTAMPTZ => Self::DateTime,
            TypeOid::TIME => Self::Time,
            TypeOid::INTERVAL => Self::Interval,
            _ => return None,
        })
    }
}

impl Column {
    /// Sets the schema's default as Debezium would for a column of this type.
    #[must_use]
    pub(crate) fn with_default(
        mut self,
        column_type: &ColumnType,
        default: DefaultExpression<'_>,
    ) -> Self {
        let text = default.value_text(column_type);
        let data = text.and_then(|text| self.read(text.as_bytes()).ok());
        self.schema.default = data.filter(|data| !matches!(data, Data::Null | Data::Struct(_)));
        self
    }
}

impl DefaultExpression<'_> {
    /// Returns whether Debezium derives a default that is not reproduced here. For an infinite date
    /// or timestamp, it is the result of an arithmetic overflow.
    pub(crate) fn differs_from_debezium(self) -> bool {
        let (ColumnType::BuiltIn { oid, modifier }, false) =
            (self.declared_type, is_function_call(self.sql))
        else {
            return false;
        };
        let text = literal(self.sql).unwrap_or_default();
        match *oid {
            TypeOid::DATE | TypeOid::TIMESTAMP => text.ends_with("infinity"),
            // A timestamp or a time with an offset, which PostgreSQL casts to `time`.
            TypeOid::TIME => text.contains(':') && text.contains(['+', '-']),
            TypeOid::NUMERIC => declared_scale(*modifier).is_some_and(|scale| scale < 0),
            _ => false,
        }
    }

    /// Returns the default in the text format of `column_type`.
    fn value_text(self, column_type: &ColumnType) -> Option<String> {
        let is_corrected = self.version >= LITERALS_CORRECTED;
        if is_corrected && is_text_array(column_type) && is_text_array(self.declared_type) {
            return plain_array(self.sql).map(str::to_owned);
        }

        let (family, declared) = (Family::of(column_type)?, Family::of(self.declared_type)?);
        let is_call = is_function_call(self.sql);
        // A literal says nothing about the column as it was before a change to an unrelated type.
        if family != declared && !is_call {
            return None;
        }
        let ColumnType::BuiltIn { oid, modifier } = *column_type else {
            let (label, _) = self.sql.rsplit_once("::")?;
            return Some(label.strip_prefix('\'')?.strip_suffix('\'')?.to_owned());
        };
        let text: Cow<'_, str> = if is_call {
            placeholder(family, oid).into()
        } else if is_corrected && self.sql.contains('\'') {
            first_quoted_text(self.sql)?.into()
        } else {
            literal(self.sql)?.into()
        };
        let text = text.as_ref();
        match (family, oid) {
            (_, TypeOid::INT2) => text.parse::<i16>().ok().map(|number| number.to_string()),
            (_, TypeOid::INT4) => text.parse::<i32>().ok().map(|number| number.to_string()),
            (_, TypeOid::NUMERIC) => rescale(text, modifier),
            (Family::Boolean, _) => Some(text.eq_ignore_ascii_case("true").to_string()),
            (Family::Uuid, _) => uuid::Uuid::parse_str(text).ok().map(|id| id.to_string()),
            (Family::DateTime, _) => cast_date_time(text, oid),
            (Family::Time, _) if text == "24:00:00" => Some("23:59:59.999999999".to_owned()),
            _ => Some(text.to_owned()),
        }
    }
}

/// Returns the value that stands for the result of a function.
const fn placeholder(family: Family, oid: TypeOid) -> &'static str {
    match (family, oid) {
        (Family::Text | Family::Enum, _) => "",
        (Family::Json, _) => "{}",
        (Family::Uuid, _) => "00000000-0000-0000-0000-000000000000",
        (Family::Boolean, _) => "false",
        (_, TypeOid::NUMERIC) => "0.0",
        (Family::Number | Family::Bits, _) => "0",
        (Family::DateTime, _) => "1970-01-01",
        (Family::Time | Family::Interval, _) => "00:00:00",
    }
}

/// Returns whether the expression starts with a call, after at most one parenthesis.
fn is_function_call(sql: &str) -> bool {
    let first_line = sql.split(LINE_TERMINATORS).next().unwrap_or_default();
    let call = first_line.strip_prefix('(').unwrap_or(first_line);
    let is_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
        !name.is_empty() && name.chars().all(is_allowed)
    };
    call.split_once('(')
        .is_some_and(|(name, rest)| is_name(name) && rest.contains(')'))
        || CURRENT_TIMES.iter().any(|it| sql.eq_ignore_ascii_case(it))
}

/// Returns the text between the first two quotes that share a line, or an unquoted expression.
fn literal(sql: &str) -> Option<&str> {
    if !sql.contains('\'') {
        return (!sql.starts_with("NULL::")).then_some(sql);
    }
    sql.split(LINE_TERMINATORS).find_map(|line| {
        let (_, rest) = line.split_once('\'')?;
        Some(rest.split_once('\'')?.0)
    })
}

/// Returns the text of the first quoted constant, in which a quote is doubled.
fn first_quoted_text(sql: &str) -> Option<String> {
    let (_, mut rest) = sql.split_once('\'')?;
    let mut parts = Vec::new();
    loop {
        let (part, after_quote) = rest.split_once('\'')?;
        parts.push(part);
        match after_quote.strip_prefix('\'') {
            Some(continuation) => rest = continuation,
            None => return Some(parts.join("'")),
        }
    }
}

fn is_text_array(column_type: &ColumnType) -> bool {
    let ColumnType::Array(element) = column_type else {
        return false;
    };
    matches!(
        **element,
        ColumnType::BuiltIn {
            oid: TypeOid::TEXT | TypeOid::VARCHAR,
            ..
        }
    )
}

/// Returns the text of a constant such as `'{a,b}'::text[]`, unless an element is quoted, nested or NULL.
fn plain_array(sql: &str) -> Option<&str> {
    let (text, cast) = sql.strip_prefix('\'')?.split_once("'::")?;
    let elements = text.strip_prefix('{')?.strip_suffix('}')?;

    let is_plain = |element: &str| element != "NULL" && !element.contains(['\'', '"', '{']);
    (cast.ends_with("[]") && elements.split(',').all(is_plain)).then_some(text)
}

/// Returns a number with the column's scale, or `None` if it would have to be rounded.
fn rescale(text: &str, modifier: i32) -> Option<String> {
    let number: Decimal = text.parse().ok()?;
    let Some(scale) = declared_scale(modifier) else {
        return Some(text.to_owned());
    };
    let number = number.without_trailing_zeros();
    (number.scale <= scale).then(|| number.with_scale(scale).to_plain_string())
}

/// Converts a date or a timestamp to the text format of another such type, in UTC.
fn cast_date_time(text: &str, target: TypeOid) -> Option<String> {
    let time = UtcDateTime::parse_zoned(text)
        .or_else(|| UtcDateTime::parse(text))
        .or_else(|| UtcDateTime::parse_midnight(text))?;
    let (date, era) = time.format_date_and_era();
    Some(match target {
        TypeOid::DATE => format!("{date}{era}"),
        TypeOid::TIMESTAMP => format!("{date} {}{era}", time.format_time(None)),
        _ => format!("{date} {}+00{era}", time.format_time(None)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn built_in(oid: TypeOid) -> ColumnType {
        ColumnType::BuiltIn { oid, modifier: -1 }
    }

    #[test]
    fn array_has_a_default_from_debezium_3_8() {
        let declared_type = &ColumnType::Array(Box::new(built_in(TypeOid::TEXT)));
        for (minor, expected) in [(6, None), (7, None), (8, Some("{a,b}"))] {
            let default = DefaultExpression {
                sql: "'{a,b}'::text[]",
                declared_type,
                version: DebeziumVersion::new(3, minor),
            };
            assert_eq!(default.value_text(declared_type).as_deref(), expected);
        }
    }

    #[test]
    fn literal_of_unrelated_current_type_is_not_applied_to_older_rows() {
        let (text, varchar) = (TypeOid::TEXT, TypeOid::VARCHAR);
        let zeros = "00000000-0000-0000-0000-000000000000";
        for (former, current, sql, expected) in [
            (varchar, text, "'k'::text", Some("k")),
            (TypeOid::INT4, TypeOid::INT8, "7", Some("7")),
            (TypeOid::UUID, text, "gen_random_uuid()", Some(zeros)),
            (TypeOid::JSONB, text, "'none'::text", None),
            (text, TypeOid::INT4, "7", None),
            (
                text,
                TypeOid::BYTEA,
                "decode('00'::text, 'hex'::text)",
                None,
            ),
        ] {
            let declared_type = &built_in(current);
            let default = DefaultExpression {
                sql,
                declared_type,
                version: DebeziumVersion::DEFAULT,
            };
            let actual = default.value_text(&built_in(former));
            assert_eq!(actual.as_deref(), expected, "{sql}");
        }
    }

    #[test]
    fn only_defaults_that_are_not_reproduced_differ() {
        for (oid, sql, expected) in [
            (TypeOid::TIMESTAMP, "'-infinity'::timestamp", true),
            (TypeOid::DATE, "'infinity'::date", true),
            (TypeOid::TIME, "'03:04:05+02'::time with time zone", true),
            (TypeOid::TIMESTAMPTZ, "'infinity'::timestamptz", false),
            (TypeOid::TIMESTAMP, "LEAST(now(), 'infinity')", false),
            (TypeOid::TEXT, "'infinity'::text", false),
        ] {
            let declared_type = &built_in(oid);
            let default = DefaultExpression {
                sql,
                declared_type,
                version: DebeziumVersion::DEFAULT,
            };
            assert_eq!(default.differs_from_debezium(), expected, "{sql}");
        }
    }
}
