//! Criteria that select the events to replay.

use crate::model::{TableName, Xid};
use crate::relay::error::Failure;
use crate::source::postgres::SourceError;
use crate::source::table::RowCondition;

/// The criteria for events to resend. An event must meet all criteria that are set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Event ids to include. If empty, any id matches.
    pub ids: Vec<String>,
    /// Aggregates to include, matched on the record key. If empty, any aggregate matches.
    pub aggregates: Vec<String>,
    /// Event ids to exclude.
    pub except: Vec<String>,
    /// The inclusive lower time bound, as text that the database parses.
    pub since: Option<String>,
    /// The exclusive upper time bound.
    pub until: Option<String>,
    /// The oldest transaction id to include.
    pub since_xid: Option<u32>,
    /// The column that contains a row's creation time. Defaults to `table.field.event.timestamp`,
    /// or to the table's only timestamp column whose name does not suggest another time.
    pub time_column: Option<String>,
}

/// The columns by which events are selected.
pub(super) struct SelectionColumns<'c> {
    pub(super) id: &'c str,
    pub(super) key: &'c str,
    /// The creation time column, if any.
    pub(super) time: Option<&'c str>,
}

impl Selection {
    /// Returns whether one of two rows with the same key and value can be selected without the other.
    pub(in crate::relay) fn may_omit_twins(&self) -> bool {
        let by_id = !self.ids.is_empty() || !self.except.is_empty();
        by_id || self.since.is_some() || self.until.is_some() || self.since_xid.is_some()
    }

    /// Replaces PostgreSQL's refusal of a time bound with a message that names the argument. PostgreSQL
    /// parses the bounds itself, whereas the other sources check them before a query.
    pub(crate) fn explain(&self, error: Failure) -> Failure {
        /// The SQLSTATE class of invalid values.
        const DATA_EXCEPTION: &str = "22";
        /// The SQLSTATE of a value that does not suit a type other than a time.
        const INVALID_TEXT: &str = "22P02";

        let Failure::Database(cause) = &error else {
            return error;
        };
        let Some(SourceError::Server { code, message, .. }) = cause.specific().downcast_ref()
        else {
            return error;
        };
        if !code.starts_with(DATA_EXCEPTION) {
            return error;
        }

        // The server quotes the whole text, or only its time zone, in lower case.
        let quoted = message.split('"').nth(1);
        for (flag, text) in [("--since", &self.since), ("--until", &self.until)] {
            let Some(text) = text else {
                continue;
            };
            let has_zone =
                quoted.is_some_and(|zone| text.to_lowercase().ends_with(&format!(" {zone}")));
            if !has_zone && !is_quoted_in(message, text) {
                continue;
            }

            let fix = if code == INVALID_TEXT {
                "give a value of the column's type, or name a timestamp column with --time-column"
            } else {
                "give a time such as '2026-03-04 05:06:07', which is in UTC, or an age such as 90m or '30 days ago'"
            };
            return Failure::Unusable(format!("{flag} is not a valid time ({message}); {fix}"));
        }
        error
    }

    /// Returns the conditions that the rows of a table must meet.
    pub(super) fn conditions(
        &self,
        table: &TableName,
        columns: &SelectionColumns<'_>,
    ) -> Result<Vec<RowCondition>, Failure> {
        let mut conditions = Vec::new();
        let since_xid = self.since_xid.map(Xid);
        conditions.extend(since_xid.map(RowCondition::SinceTransaction));
        for (column, values) in [(columns.id, &self.ids), (columns.key, &self.aggregates)] {
            if !values.is_empty() {
                conditions.push(RowCondition::OneOf {
                    column: column.to_owned(),
                    texts: values.clone(),
                });
            }
        }
        if !self.except.is_empty() {
            conditions.push(RowCondition::NoneOf {
                column: columns.id.to_owned(),
                texts: self.except.clone(),
            });
        }
        if self.since.is_none() && self.until.is_none() {
            return Ok(conditions);
        }
        let Some(column) = columns.time.map(str::to_owned) else {
            let message = format!(
                "table {table} does not have exactly one timestamp column that can be a row's creation time, so row \
                 age cannot be determined; specify a column with --time-column, or use --all instead of times"
            );
            return Err(Failure::Unusable(message));
        };
        let since = self.since.clone().map(|text| RowCondition::Since {
            column: column.clone(),
            text,
        });
        let until = self.until.clone();
        let until = until.map(|text| RowCondition::Until { column, text });
        conditions.extend(since.into_iter().chain(until));
        Ok(conditions)
    }
}

/// Returns whether a message quotes exactly this text. The quotation marks depend on the server's language.
fn is_quoted_in(message: &str, text: &str) -> bool {
    let mut parts = message.split(['"', '«', '»']);
    parts.any(|part| part.trim() == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explain(until: &str, code: &str, message: &str) -> String {
        let selection = Selection {
            since: Some("2026-03-04".to_owned()),
            until: Some(until.to_owned()),
            ..Selection::default()
        };
        let error = SourceError::Server {
            doing: "reading",
            message: message.to_owned(),
            code: code.to_owned(),
            routine: String::new(),
            hint: String::new(),
        };
        selection.explain(error.into()).to_string()
    }

    #[test]
    fn refused_bound_is_named_with_its_cause_and_an_example() {
        for (until, code, message) in [
            (
                "soon",
                "22007",
                r#"invalid input syntax for type timestamp: "soon""#,
            ),
            (
                "soon",
                "22007",
                "ungültige Eingabesyntax für Typ timestamp: »soon«",
            ),
            (
                "2026-03-04 25:00",
                "22008",
                r#"date/time field value out of range: "2026-03-04 25:00""#,
            ),
            (
                "2026-03-05 Mars/Base",
                "22023",
                r#"time zone "mars/base" not recognized"#,
            ),
        ] {
            let text = explain(until, code, message);
            assert!(text.starts_with("--until is not a valid time"), "{text}");
            assert!(
                text.contains(message) && text.contains("'2026-03-04 05:06:07'"),
                "{text}"
            );
        }
    }

    #[test]
    fn other_errors_are_not_blamed_on_a_bound() {
        for (code, message) in [
            ("22007", r#"invalid input syntax for type date: "never""#),
            ("42703", r#"column "now" does not exist"#),
        ] {
            assert!(explain("now", code, message).contains("SQLSTATE"));
        }
    }
}
