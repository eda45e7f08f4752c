//! The language in which inferred conditions and assignments are written.

use std::fmt::Write;

use super::dialect::{SqlFlavour, needs_escape};
use crate::model::PropertyPath;

const DOCUMENT_NOW: &str = "GetCurrentDateTime()";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QuerySyntax {
    Sql(SqlFlavour),
    /// The subset of Cosmos DB's SQL in [`Condition`](crate::model::Condition).
    Document,
}

impl From<SqlFlavour> for QuerySyntax {
    fn from(dialect: SqlFlavour) -> Self {
        Self::Sql(dialect)
    }
}

impl QuerySyntax {
    /// Returns the part of a column's name that tells its role. For a nested property, that is its
    /// own name, unless this says nothing, as in `status->code`.
    pub(super) fn role_name(self, name: &str) -> &str {
        match (self, name.rsplit_once(PropertyPath::SEPARATOR)) {
            (Self::Document, Some((parent, last))) => {
                let mut empty_names = ["value", "code", "name", "id"].iter();
                match empty_names.any(|it| it.eq_ignore_ascii_case(last)) {
                    true => self.role_name(parent),
                    false => last,
                }
            }
            _ => name,
        }
    }

    pub(super) fn identifier(self, name: &str) -> String {
        if let Self::Sql(dialect) = self {
            return dialect.identifier(name);
        }
        let path = PropertyPath::new(name);
        let step = |name: &str| {
            let is_plain = name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            match is_plain {
                true => format!(".{name}"),
                false => format!("[{}]", self.literal(name)),
            }
        };
        format!("c{}", path.names().map(step).collect::<String>())
    }

    /// Quotes text so that neither the server nor the configuration loader interprets it.
    pub(super) fn literal(self, text: &str) -> String {
        if let Self::Sql(dialect) = self {
            return dialect.literal(text);
        }
        let mut quoted = String::from("'");
        for character in text.chars() {
            let _ = match character == '\'' || needs_escape(character) {
                true => write!(quoted, "\\u{:04x}", u32::from(character)),
                false => write!(quoted, "{character}"),
            };
        }
        quoted + "'"
    }

    pub(super) fn boolean(self, value: bool) -> &'static str {
        match (self, value) {
            (Self::Sql(dialect), _) => dialect.boolean(value),
            (Self::Document, true) => "true",
            (Self::Document, false) => "false",
        }
    }

    /// Returns a predicate that matches every row.
    pub(super) fn always(self) -> &'static str {
        match self {
            Self::Sql(dialect) => dialect.always(),
            Self::Document => "true",
        }
    }

    /// Returns the current time as a timestamp, in the form that `sql` gives for a table.
    pub(super) fn timestamp_now(self, sql: impl FnOnce(SqlFlavour) -> String) -> String {
        match self {
            Self::Sql(dialect) => sql(dialect),
            Self::Document => DOCUMENT_NOW.to_owned(),
        }
    }

    /// Returns the current time as a number since the Unix epoch.
    pub(super) fn epoch_now(self, units_per_second: i64) -> String {
        match (self, units_per_second) {
            (Self::Sql(dialect), _) => dialect.epoch_now(units_per_second),
            (Self::Document, 1) => "GetCurrentTimestamp() / 1000".to_owned(),
            (Self::Document, 1000) => "GetCurrentTimestamp()".to_owned(),
            (Self::Document, units) => format!("GetCurrentTimestamp() * {}", units / 1000),
        }
    }

    pub(super) fn subtract_minutes(self, time: &str, minutes: i64) -> String {
        match self {
            Self::Sql(dialect) => dialect.subtract_minutes(time, minutes),
            Self::Document => format!("DateTimeAdd('mi', -{minutes}, {time})"),
        }
    }
}
