//! The released methods of a PostgreSQL session for polled tables.

use crate::source::poll::{MappingProblem, QueueFacts, QueueOptions, QueueProblem, TableMapping};
use crate::source::postgres::{
    Database, OutboxFacts, PlannedQueue, SourceError, column_properties, plan_schema, unlock_rows,
};

impl Database {
    /// Detects the mapping of a table with numbered rows. `key` is the name of the record key
    /// column.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn queue(
        &self,
        outbox: &OutboxFacts,
        key: &str,
        options: &QueueOptions,
    ) -> Result<Result<TableMapping, Vec<QueueProblem>>, SourceError> {
        let properties = column_properties(self, outbox).await?;
        let mut mapping = TableMapping::detect(&outbox.to_table(), &properties, key, options);
        if let Ok(mapping) = &mut mapping {
            mapping.load_write_facts(self).await?;
        }
        Ok(mapping)
    }

    /// Returns the result of [`Database::queue`] as if the missing columns and index existed.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn planned_queue(
        &self,
        outbox: &OutboxFacts,
        key: &str,
        options: &QueueOptions,
    ) -> Result<Result<PlannedQueue, Vec<QueueProblem>>, SourceError> {
        let properties = column_properties(self, outbox).await?;
        let planned = plan_schema(outbox.clone(), properties, |table, properties| {
            let mapping = TableMapping::detect(table, properties, key, options);
            mapping.map_err(|problems| problems.into_iter().map(Into::into).collect())
        });
        Ok(planned.map_err(MappingProblem::of_columns))
    }

    /// Inspects a polled table. Privileges are checked for `role`, or for the current role if it is
    /// `None`.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn queue_facts(
        &self,
        queue: &TableMapping,
        role: Option<&str>,
    ) -> Result<QueueFacts, SourceError> {
        queue.read_queue_facts(self, role, false).await
    }

    /// Releases the row locks acquired when the rows were read.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn release_rows(&self) -> Result<(), SourceError> {
        unlock_rows(self).await
    }
}
