//! Has PostgreSQL check the SQL in a mapping.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::model::finding::Finding;
use crate::model::{Assignment, Column, TypeOid, ValueKind};
use crate::source::poll::{TableMapping, Transition};
use crate::source::postgres::{Database, SourceError};
use crate::source::sql::validation::{OPERATION, validate};
use crate::source::sql::{SqlDatabase, Validator};

impl TableMapping {
    /// See [`validate`].
    pub(crate) async fn validate(&self, database: &Database) -> Result<Vec<Finding>, SourceError> {
        validate(database, self, &TableValidator(self.table.sql_target())).await
    }
}

/// The checks of the table with this SQL name.
struct TableValidator(String);

impl Validator<Database> for TableValidator {
    async fn check_condition(
        &self,
        database: &Database,
        condition: &str,
    ) -> Result<Option<String>, SourceError> {
        analyse(
            database,
            &format!("SELECT FROM {} WHERE {condition}", self.0),
        )
        .await
    }

    async fn check_transition(
        &self,
        database: &Database,
        _: &Transition,
        set_list: &str,
    ) -> Result<Option<String>, SourceError> {
        let update = format!("UPDATE {} SET {set_list} WHERE false", self.0);
        analyse(database, &update).await
    }

    fn check_values(&self, transition: &Transition) -> Option<String> {
        transition.configured().find_map(check_length)
    }

    async fn find_violation(
        &self,
        database: &Database,
        rows: &str,
    ) -> Result<Option<(String, String)>, SourceError> {
        let sql = format!(
            "SELECT conname::text, pg_get_expr(conbin, conrelid) FROM pg_constraint
             WHERE conrelid = to_regclass({}) AND contype = 'c' ORDER BY conname",
            escape_literal(self.0.trim_start_matches("ONLY "))
        );
        let listed = database.fetch(OPERATION, &sql).await?;
        let constraints = Vec::from_iter(listed.into_iter().filter_map(|row| {
            let [name, condition] = <[Option<String>; 2]>::try_from(row).ok()?;
            name.zip(condition)
        }));
        if constraints.is_empty() {
            return Ok(None);
        }
        let cases = constraints.iter().enumerate();
        let cases =
            cases.map(|(index, (_, condition))| format!("WHEN NOT ({condition}) THEN {index}"));
        let query = format!(
            "SELECT min(CASE {} END) FROM {rows}",
            Vec::from_iter(cases).join(" ")
        );
        let query = Database::DIALECT.read_only(query);
        let result = database.fetch(OPERATION, &query).await?;
        let index = result.concat().pop().flatten();
        Ok(index.and_then(|index| constraints.into_iter().nth(index.parse().ok()?)))
    }

    fn convert(&self, column: &Column, value: &str) -> String {
        let name = escape_identifier(&column.name);
        format!("CASE WHEN false THEN {name} ELSE {value} END")
    }
}

/// Has the server resolve a statement's names and types, which executes nothing.
async fn analyse(database: &Database, statement: &str) -> Result<Option<String>, SourceError> {
    let sql = format!("PREPARE outboxd_validated AS {statement}\n; DEALLOCATE outboxd_validated");
    Ok(database.try_fetch(OPERATION, &sql).await?.err())
}

/// Finds a string that is too long for its column, which [`analyse`] does not notice.
fn check_length((column, assignment): (&Column, &Assignment)) -> Option<String> {
    let is_string = [TypeOid::VARCHAR, TypeOid::BPCHAR].contains(&column.type_oid);
    let (value, length) = (
        assignment.value(""),
        usize::try_from(column.type_modifier - 4).ok()?,
    );
    let text = value
        .strip_prefix('\'')?
        .strip_suffix('\'')?
        .replace("''", "'");
    let is_too_long = text.trim_end_matches(' ').chars().count() > length;
    (is_string && assignment.kind == ValueKind::Constant && is_too_long).then(|| {
        format!(
            "the value of column {} is longer than its {length} characters",
            column.name
        )
    })
}
