//! The syntax that differs between SQL databases.

use crate::model::{JsonPath, Zone};
use crate::source::poll::TableMapping;
use crate::source::table::Table;

/// A database's syntax.
///
/// A `column` is already quoted, and a `zone` is `None` if the column's values have their own.
///
/// # Guarantees
///
/// The shared code concatenates the results into the statements that decide which rows are sent,
/// marked and deleted.
///
/// - **Names and values cannot become SQL.** They come from the settings, from rows and from the
///   command line, and can contain any character.
/// - **A condition can be joined with `AND`,** so one that contains `OR` has its own parentheses.
/// - **NULL is treated as each method says.** A condition that is unknown where it should be true
///   hides a pending row from every read (rule R8).
/// - **Times come from the database's clock,** never from outboxd's.
/// - **The text is stable.** Users have created partial indexes that match the condition for pending
///   rows. `tests/data/sql` shows the effect of a change.
pub(in crate::source) trait Dialect: Sync {
    /// Returns a name as a quoted identifier.
    fn quote(&self, name: &str) -> String;

    /// Returns a text as a string literal.
    fn literal(&self, text: &str) -> String;

    /// Returns the table as the target of a statement.
    fn table(&self, table: &Table) -> String;

    /// Returns the table for a query that must not wait for locked rows.
    fn scan(&self, table: &Table) -> String {
        self.table(table)
    }

    /// Limits the rows of a query that starts with `SELECT` or `SELECT DISTINCT`.
    fn limit(&self, query: &str, rows: usize) -> String {
        format!("{query} LIMIT {rows}")
    }

    /// Prevents a query with configured SQL from having side effects, where it could have any.
    fn read_only(&self, query: String) -> String {
        query
    }

    /// Returns the value of a flag that is set.
    fn true_value(&self) -> &'static str {
        "true"
    }

    /// Returns the condition that a flag is false or NULL, in the form that indexes have.
    fn is_unset(&self, column: &str, is_nullable: bool) -> String;

    /// Returns the condition that another is false or unknown.
    fn is_not_true(&self, condition: &str) -> String {
        format!("({condition}) IS NOT TRUE")
    }

    /// Returns the sort keys for pending rows that tie in the first `count` order columns. Only a
    /// database that knows the order of writing has any.
    fn write_order(&self, _table: &TableMapping, _count: usize) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether NULL precedes all values in ascending order. This must agree with the
    /// server's `ORDER BY`, or a row could overtake a held one (rule R3).
    fn sorts_nulls_first(&self) -> bool;

    /// Returns the current time, as a column in this zone stores it.
    fn now(&self, zone: Option<&Zone>) -> String;

    /// Returns the time that is this many days earlier.
    fn days_before(&self, time: &str, days: u32) -> String;

    /// Returns the time that is this many minutes later, or earlier if they are negative.
    fn add_minutes(&self, time: &str, minutes: i32) -> String;

    /// Returns the time since a column's value, in milliseconds.
    fn age(&self, column: &str, zone: Option<&Zone>) -> String;

    /// Returns a zone's current offset, in seconds east of UTC.
    fn utc_offset(&self, zone: &Zone) -> String;

    /// Returns a column in a form that can be compared with a string.
    fn text(&self, _table: &Table, column: &str) -> String {
        column.to_owned()
    }

    /// Converts an expression of any type to text.
    fn cast_to_text(&self, expression: &str) -> String;

    /// Returns a column in a form that can be concatenated.
    fn term(&self, _table: &Table, column: String) -> String {
        column
    }

    /// Concatenates at least two values, leaving out those that are NULL.
    fn concatenate(&self, values: &[String]) -> String {
        format!("CONCAT({})", values.join(", "))
    }

    /// Returns a query that validates an expression without evaluating it. If its result is `bytea`,
    /// the expression's values are read as bytes, and otherwise as text.
    fn describe(&self, table: &str, expression: &str) -> String;

    /// Returns a binary expression in the form in which a binary column is read.
    fn output_bytes(&self, expression: String) -> String {
        expression
    }

    /// Returns a column as text in lower case.
    fn lower_text(&self, column: &str) -> String;

    /// Returns a field of the JSON in a column, which should be NULL if that is malformed.
    fn json_field(&self, table: &TableMapping, column: &str, path: &JsonPath) -> String;

    /// Returns the condition that a column has one of these IDs, which are user input of any form.
    fn has_id(&self, table: &Table, column: &str, ids: &[String]) -> String;

    /// Returns the condition that a row's key is NULL, or not that of any row that `from_where`
    /// selects with the text after `FROM`. Unlike a plain `NOT IN`, it must also work if one of
    /// those rows has a NULL key.
    fn has_other_key(&self, key: &str, from_where: &str) -> String;

    /// Returns a column or an expression in a form that the client can decode without loss.
    fn output(&self, _table: &Table, expression: String) -> String {
        expression
    }

    /// Returns a time for display.
    fn output_time(&self, column: &str, _zone: Option<&Zone>) -> String {
        column.to_owned()
    }
}
