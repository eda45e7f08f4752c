//! SQL Server's syntax for the shared queue code.

use super::Database;
use super::time_zones::{now_in, offset_of};
use crate::model::{JsonPath, TableName, TypeOid, Zone};
use crate::source::poll::TableMapping;
use crate::source::sql::{Dialect, SqlDatabase};
use crate::source::sqlserver::values::select_quoted;
use crate::source::table::{RowCondition, Table};

/// Table hints that skip rows locked by another transaction, with or without row versioning.
pub(super) const READ_HINTS: &str = "WITH (READPAST, ROWLOCK, READCOMMITTEDLOCK)";
/// Table hints that also lock the returned rows until the transaction ends.
pub(super) const LOCK_HINTS: &str = "WITH (UPDLOCK, READPAST, ROWLOCK, READCOMMITTEDLOCK)";

/// Quotes a schema-qualified table name.
pub fn quoted(table: &TableName) -> String {
    format!("{}.{}", bracketed(&table.schema), bracketed(&table.name))
}

/// Quotes an identifier in brackets, which works regardless of the session settings.
pub fn bracketed(name: &str) -> String {
    format!("[{}]", name.replace(']', "]]"))
}

/// Quotes a string as a Unicode literal.
pub fn literal(text: &str) -> String {
    format!("N'{}'", text.replace('\'', "''"))
}

/// Returns a condition that selects rows marked as delivered.
pub fn delivered(mapping: &TableMapping) -> RowCondition {
    Database::sql(mapping).delivered_rows()
}

pub(super) struct SqlServer;

impl Dialect for SqlServer {
    fn quote(&self, name: &str) -> String {
        bracketed(name)
    }

    fn literal(&self, text: &str) -> String {
        literal(text)
    }

    fn table(&self, table: &Table) -> String {
        quoted(table.name())
    }

    fn scan(&self, table: &Table) -> String {
        format!("{} {READ_HINTS}", self.table(table))
    }

    fn limit(&self, query: &str, rows: usize) -> String {
        match query.strip_prefix("SELECT DISTINCT") {
            Some(rest) => format!("SELECT DISTINCT TOP ({rows}){rest}"),
            None => query.replacen("SELECT", &format!("SELECT TOP ({rows})"), 1),
        }
    }

    fn true_value(&self) -> &'static str {
        "1"
    }

    fn is_unset(&self, column: &str, is_nullable: bool) -> String {
        match is_nullable {
            true => format!("({column} = 0 OR {column} IS NULL)"),
            false => format!("{column} = 0"),
        }
    }

    fn is_not_true(&self, condition: &str) -> String {
        format!("CASE WHEN {condition} THEN 1 ELSE 0 END = 0")
    }

    fn sorts_nulls_first(&self) -> bool {
        true
    }

    fn now(&self, zone: Option<&Zone>) -> String {
        zone.map_or("SYSDATETIMEOFFSET()".to_owned(), now_in)
    }

    fn days_before(&self, time: &str, days: u32) -> String {
        format!("DATEADD(day, -{days}, {time})")
    }

    fn add_minutes(&self, time: &str, minutes: i32) -> String {
        format!("DATEADD(minute, {minutes}, {time})")
    }

    fn age(&self, column: &str, zone: Option<&Zone>) -> String {
        format!("DATEDIFF_BIG(millisecond, {column}, {})", self.now(zone))
    }

    fn utc_offset(&self, zone: &Zone) -> String {
        offset_of(zone)
    }

    fn cast_to_text(&self, expression: &str) -> String {
        format!("CAST({expression} AS nvarchar(max))")
    }

    fn term(&self, table: &Table, column: String) -> String {
        let mut columns = table.relation.columns.iter();
        // `CONCAT` would read bytes as UTF-16, which need not be valid.
        if columns
            .any(|other| other.type_oid == TypeOid::BYTEA && self.quote(&other.name) == column)
        {
            return format!("CONVERT(varchar(max), {column}, 1)");
        }
        column
    }

    fn describe(&self, table: &str, expression: &str) -> String {
        format!(
            "SELECT {} FROM {table} WHERE 1 = 0",
            self.cast_to_text(expression)
        )
    }

    fn lower_text(&self, column: &str) -> String {
        format!("LOWER(CAST({column} AS nvarchar(4000)))")
    }

    fn json_field(&self, _: &TableMapping, column: &str, path: &JsonPath) -> String {
        let fields = path.fields().iter();
        let path: String = fields
            .map(|field| format!(".{}", serde_json::Value::from(field.as_str())))
            .collect();
        // `JSON_VALUE` fails on invalid JSON, so one such row would stop all reads.
        format!(
            "CASE WHEN ISJSON({column}) = 1 THEN JSON_VALUE({column}, {}) END",
            literal(&format!("${path}"))
        )
    }

    fn has_id(&self, _: &Table, column: &str, ids: &[String]) -> String {
        let ids: Vec<String> = ids.iter().map(|id| literal(&id.to_uppercase())).collect();
        format!(
            "UPPER(CAST({column} AS nvarchar(4000))) IN ({})",
            ids.join(", ")
        )
    }

    fn has_other_key(&self, key: &str, from_where: &str) -> String {
        format!(
            "NOT EXISTS (SELECT * FROM (SELECT {key} AS outboxd_key FROM {from_where}) AS outboxd_held WHERE outboxd_key = {key})"
        )
    }

    fn output(&self, table: &Table, expression: String) -> String {
        select_quoted(&table.relation, expression)
    }
}
