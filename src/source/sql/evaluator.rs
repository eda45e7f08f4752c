//! Evaluates the expressions of a mapping for chosen rows, to find those for which one fails.

use async_trait::async_trait;

use super::conditions::join;
use super::{QueueSql, SqlDatabase};
use crate::model::MappingOptions;
use crate::source::DatabaseError;
use crate::source::poll::{Evaluator, KEY_OPTION, RowId, TableMapping};

type Result<T> = std::result::Result<T, DatabaseError>;

pub(in crate::source) const OPERATION: &str = "searching for rows whose expressions fail";

impl QueueSql<'_> {
    /// Returns each option whose expression can be masked, with a condition that evaluates it.
    fn maskable_conditions(&self) -> Vec<(&str, String)> {
        let computed = self.mapping.table.facts.computed.iter();
        let computed = computed.map(|value| (value.column.name.as_str(), value.sql.clone()));
        let values = computed.chain(self.key_field().map(|key| (KEY_OPTION, key)));

        // An optimiser can answer `IS NULL` without computing the value.
        let values = values.map(|(option, value)| (option, format!("{value} = ''")));
        let due = self.mapping.due.iter();
        let due = due.map(|due| (MappingOptions::DUE, due.to_string()));
        values.chain(due).collect()
    }
}

#[async_trait]
impl<D: SqlDatabase> Evaluator for D {
    fn maskable_options(&self, table: &TableMapping) -> Vec<String> {
        let sql = D::sql(table);
        let conditions = sql.maskable_conditions().into_iter();
        conditions.map(|(option, _)| option.to_owned()).collect()
    }

    async fn list_pending(&self, table: &TableMapping, limit: usize) -> Result<Vec<RowId>> {
        let pending = D::sql(table).deliverable_condition();
        let rows = self.list_rows(table, &pending, limit).await;
        rows.map_err(Into::into)
    }

    async fn evaluate(
        &self,
        table: &TableMapping,
        rows: &[RowId],
        options: &[String],
    ) -> Result<()> {
        let sql = D::sql(table);
        let mut conditions = sql.maskable_conditions();
        conditions.retain(|(option, _)| options.iter().any(|wanted| wanted == option));
        let tests = conditions.iter();
        let tests = tests.map(|(_, condition)| format!("CASE WHEN {condition} THEN 1 ELSE 0 END"));

        let query = format!(
            "SELECT {} FROM {} WHERE {} AND {}",
            join(tests, ", "),
            sql.scan(),
            self.mask_for(table, rows)?,
            sql.deliverable_condition()
        );
        let result = self.fetch(OPERATION, &query).await;
        result.map(drop).map_err(Into::into)
    }

    async fn event_id(&self, table: &TableMapping, row: &RowId) -> Result<Option<String>> {
        let dialect = D::DIALECT;
        let id = dialect.text(&table.table, &dialect.quote(&table.events.id));
        let query = format!(
            "SELECT {} FROM {} WHERE {}",
            dialect.output(&table.table, id),
            D::sql(table).scan(),
            self.mask_for(table, std::slice::from_ref(row))?
        );
        let rows = self.fetch(OPERATION, &query).await.map_err(Into::into)?;
        Ok(rows.concat().pop().flatten())
    }

    fn mask_for(&self, table: &TableMapping, rows: &[RowId]) -> Result<String> {
        self.is_one_of(table, rows).map_err(Into::into)
    }
}
