//! PostgreSQL's syntax for the shared queue code.

#[cfg(test)]
mod tests;

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::time_zones::{now_in, zone_literal};
use crate::model::{JsonPath, TypeOid, Zone};
use crate::source::poll::TableMapping;
use crate::source::postgres::Database;
use crate::source::postgres::write_order::{tie_breakers, transaction_key};
use crate::source::sql::{Dialect, QueueSql, SqlDatabase};
use crate::source::table::{RowCondition, Table};

pub(super) struct Postgres;

impl Dialect for Postgres {
    fn quote(&self, name: &str) -> String {
        escape_identifier(name)
    }

    fn literal(&self, text: &str) -> String {
        escape_literal(text)
    }

    fn table(&self, table: &Table) -> String {
        table.sql_target()
    }

    fn read_only(&self, query: String) -> String {
        format!("SET TRANSACTION READ ONLY; {query}")
    }

    fn is_unset(&self, column: &str, is_nullable: bool) -> String {
        match is_nullable {
            true => format!("{column} IS NOT TRUE"),
            false => format!("NOT {column}"),
        }
    }

    fn write_order(&self, table: &TableMapping, count: usize) -> Vec<String> {
        // Recording a rejection rewrites the row, which was then the first pending one of its key.
        let was_rejected = match (&table.attempts, &table.error) {
            (Some(attempts), _) => Some(format!("{} > 0", self.quote(attempts))),
            (None, Some(error)) => Some(format!("{}::text <> ''", self.quote(&error.name))),
            (None, None) => None,
        };
        let rejected_first =
            was_rejected.map(|rows| format!("CASE WHEN {rows} THEN {} END", transaction_key()));

        let first = table.relation().columns.get(table.order_index);
        let tie_breakers = tie_breakers(&table.table, first.filter(|_| count > 0));
        rejected_first.into_iter().chain(tie_breakers).collect()
    }

    fn sorts_nulls_first(&self) -> bool {
        false
    }

    fn now(&self, zone: Option<&Zone>) -> String {
        zone.map_or("now()".to_owned(), now_in)
    }

    fn days_before(&self, time: &str, days: u32) -> String {
        format!("{time} - interval '{days} days'")
    }

    fn add_minutes(&self, time: &str, minutes: i32) -> String {
        format!("{time} + interval '{minutes} minutes'")
    }

    fn age(&self, column: &str, zone: Option<&Zone>) -> String {
        let time = to_instant(column, zone);
        format!("extract(epoch FROM clock_timestamp() - ({time}))::float8 * 1000")
    }

    fn utc_offset(&self, zone: &Zone) -> String {
        format!(
            "extract(epoch FROM {} - {})::bigint",
            now_in(zone),
            now_in(&Zone::Utc)
        )
    }

    fn text(&self, _: &Table, column: &str) -> String {
        format!("{column}::text")
    }

    fn cast_to_text(&self, expression: &str) -> String {
        format!("({expression})::text")
    }

    fn describe(&self, table: &str, expression: &str) -> String {
        format!(
            "SELECT pg_catalog.pg_typeof((SELECT {expression} FROM {table} WHERE {expression} IS NULL LIMIT 0))"
        )
    }

    fn lower_text(&self, column: &str) -> String {
        format!("pg_catalog.lower({column}::text COLLATE \"C\")")
    }

    /// Only PostgreSQL 16 and later can tolerate all malformed JSON in a text column.
    fn json_field(&self, table: &TableMapping, column: &str, path: &JsonPath) -> String {
        let path = array_literal(path.fields());
        let mut columns = table.relation().columns.iter();
        let found = columns.find(|other| self.quote(&other.name) == column);
        let column = match found.map(|found| found.type_oid) {
            Some(TypeOid::JSONB) => return format!("({column} #>> {path})"),
            Some(oid) if table.table.facts.base_type(oid) == TypeOid::BYTEA => {
                format!("pg_catalog.convert_from({column}, 'UTF8')")
            }
            _ => column.to_owned(),
        };

        // The server cannot extract any field from a document that contains an escaped NUL.
        let text = format!(r"pg_catalog.replace({column}::text, '\u0000', '\u0020')");
        let is_valid = match table.can_validate_json {
            true => format!("pg_catalog.pg_input_is_valid({text}, 'jsonb')"),
            false => format!(r"{column}::text ~ '^\s*\{{.*\}}\s*$'"),
        };
        format!("CASE WHEN {is_valid} THEN {text}::json #>> {path} END")
    }

    fn has_id(&self, _: &Table, column: &str, ids: &[String]) -> String {
        // Other programs may log UUIDs in upper case.
        let ids = ids.iter().flat_map(|id| [id.clone(), id.to_lowercase()]);
        let ids: Vec<String> = ids.map(|id| escape_literal(&id)).collect();
        format!("{column}::text IN ({})", ids.join(", "))
    }

    fn has_other_key(&self, key: &str, from_where: &str) -> String {
        format!(
            "coalesce({key} NOT IN (SELECT {key} FROM {from_where} AND {key} IS NOT NULL), true)"
        )
    }

    fn output_time(&self, column: &str, zone: Option<&Zone>) -> String {
        format!("date_trunc('second', {})::text", to_instant(column, zone))
    }
}

/// Returns a column's value as a `timestamptz`.
fn to_instant(column: &str, zone: Option<&Zone>) -> String {
    match zone {
        Some(zone) => format!("{column} AT TIME ZONE {}", zone_literal(zone)),
        None => column.to_owned(),
    }
}

impl TableMapping {
    pub(in crate::source::postgres) fn sql(&self) -> QueueSql<'_> {
        Database::sql(self)
    }

    /// Returns the condition for delivered rows.
    pub fn delivered(&self) -> RowCondition {
        self.sql().delivered_rows()
    }

    /// Returns the identity columns, separated by commas.
    pub(super) fn identity_list(&self) -> String {
        self.sql().column_list(self.identity_columns())
    }
}

/// Returns an untyped array constant with these elements.
pub(super) fn array_literal(elements: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut array = String::from("{");
    for element in elements {
        array.push_str(if array.len() > 1 { ",\"" } else { "\"" });
        let element = element.as_ref();
        match element.contains(['"', '\\']) {
            true => array.push_str(&element.replace('\\', "\\\\").replace('"', "\\\"")),
            false => array.push_str(element),
        }
        array.push('"');
    }
    array.push('}');
    escape_literal(&array)
}
