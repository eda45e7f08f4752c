//! Has the server check the SQL in a mapping.

use crate::model::finding::Finding;
use crate::model::{Column, ValueKind};
use crate::source::mysql::catalog::{ColumnDefinition, DataType};
use crate::source::mysql::connection::{literal, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::queue::{Database, Layout};
use crate::source::poll::{TableMapping, Transition};
use crate::source::sql::validation::{OPERATION, validate};
use crate::source::sql::{SqlDatabase, Validator};

type Result<T> = std::result::Result<T, MySqlError>;

/// The errors of a server that refuses all writes, which its own checks report.
const NO_WRITE_ERRORS: [u16; 3] = [1290, 1665, 1836];

/// See [`validate`].
pub(super) async fn check(
    database: &Database,
    table: &TableMapping,
    layout: &Layout,
) -> Result<Vec<Finding>> {
    validate(database, table, &TableValidator(layout)).await
}

struct TableValidator<'l>(&'l Layout);

/// Returns the condition that a column cannot hold a constant, if that can be the case.
fn is_unfit(column: &ColumnDefinition, value: &str) -> Option<String> {
    let is_text = value.starts_with('\'');
    match column.data_type() {
        DataType::Char(length) | DataType::VarChar(length) => {
            Some(format!("CHAR_LENGTH({value}) > {length}"))
        }
        DataType::Enum(labels) if is_text => {
            let labels = Vec::from_iter(labels.iter().map(|label| literal(label)));
            Some(format!("{value} NOT IN ({})", labels.join(", ")))
        }
        DataType::Integer { .. } if is_text => Some(format!("{value} NOT REGEXP '^-?[0-9]+$'")),
        _ => None,
    }
}

impl Validator<Database> for TableValidator<'_> {
    async fn check_condition(
        &self,
        database: &Database,
        condition: &str,
    ) -> Result<Option<String>> {
        let table = quote_table(self.0.name());
        let sql = format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 0");
        Ok(database.try_fetch(OPERATION, &sql).await?.err())
    }

    async fn check_transition(
        &self,
        database: &Database,
        transition: &Transition,
        set_list: &str,
    ) -> Result<Option<String>> {
        let table = quote_table(self.0.name());
        let update = format!("EXPLAIN UPDATE {table} SET {set_list} WHERE 1 = 0");
        if let Err(error) = database.fetch(OPERATION, &update).await
            && !error.code().is_some_and(|it| NO_WRITE_ERRORS.contains(&it))
        {
            return Database::rejection_reason(&error).map(Some).ok_or(error);
        }
        for (column, assignment) in Vec::from_iter(transition.configured()) {
            let column = self.0.column(&column.name)?;
            let is_unfit = is_unfit(column, &assignment.value(""));
            let Some(is_unfit) = is_unfit.filter(|_| assignment.kind == ValueKind::Constant) else {
                continue;
            };
            let query = format!("SELECT 1 FROM DUAL WHERE {is_unfit}");
            if !database.fetch(OPERATION, &query).await?.is_empty() {
                let (name, sql_type) = (&column.name, &column.sql_type);
                return Ok(Some(format!(
                    "the value of column {name} does not fit its type, {sql_type}"
                )));
            }
        }
        Ok(None)
    }

    /// The server converts a value wherever it is compared.
    fn convert(&self, _column: &Column, value: &str) -> String {
        format!("({value})")
    }
}
