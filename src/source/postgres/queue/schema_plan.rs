//! Plans the schema changes that a table needs before it can be polled.

use super::schema_fixes::{ORDER_COLUMN_DEFINITION, PROCESSED_COLUMN_DEFINITION};
use crate::model::{Column, TypeOid};
use crate::source::poll::{ColumnProperties, QueueOptions, QueueProblem, TableMapping};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{OutboxColumn, OutboxFacts};

/// The mapping that a table will have once its missing columns and index are added.
#[derive(Debug, Clone)]
pub struct PlannedQueue {
    pub queue: TableMapping,
    /// The definition of the processed column to add, in ALTER TABLE syntax.
    pub processed: Option<&'static str>,
    /// Other columns to add.
    pub columns: Vec<&'static str>,
    /// The statement that creates a unique index on the order column.
    pub index: Option<String>,
}

impl Database {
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
        let traits = self.column_traits(outbox).await?;
        Ok(plan(outbox.clone(), traits, key, options))
    }
}

fn plan(
    mut outbox: OutboxFacts,
    mut traits: ColumnProperties,
    key: &str,
    options: &QueueOptions,
) -> Result<PlannedQueue, Vec<QueueProblem>> {
    let (mut processed_column, mut index, mut columns) = (None, None, Vec::new());
    let problems = TableMapping::detect(&outbox.to_table(), &traits, key, options).err();
    for problem in problems.unwrap_or_default() {
        match &problem {
            QueueProblem::Column { .. } => return Err(vec![problem]),
            QueueProblem::NoOrder { .. } => {
                add_column(&mut outbox, ORDER_COLUMN_DEFINITION, TypeOid::INT8);
                traits.unique.push("position".to_owned());
                columns.push(ORDER_COLUMN_DEFINITION);
            }
            QueueProblem::NotUnique { column, .. } => {
                traits.unique.push(column.clone());
                index = problem.fix_sql();
            }
            QueueProblem::NoProcessed { .. } => {
                add_column(
                    &mut outbox,
                    PROCESSED_COLUMN_DEFINITION,
                    TypeOid::TIMESTAMPTZ,
                );
                processed_column = Some(PROCESSED_COLUMN_DEFINITION);
            }
        }
    }
    let queue = TableMapping::detect(&outbox.to_table(), &traits, key, options)?;
    for (exists, definition, type_oid) in [
        (
            queue.attempts().is_some(),
            "attempts integer NOT NULL DEFAULT 0",
            TypeOid::INT4,
        ),
        (
            queue.error().is_some(),
            "last_error varchar(500)",
            TypeOid::VARCHAR,
        ),
    ] {
        if !exists {
            add_column(&mut outbox, definition, type_oid);
            columns.push(definition);
        }
    }
    Ok(PlannedQueue {
        queue: TableMapping::detect(&outbox.to_table(), &traits, key, options)?,
        processed: processed_column,
        columns,
        index,
    })
}

/// Adds a planned column to the in-memory table description.
fn add_column(outbox: &mut OutboxFacts, definition: &str, type_oid: TypeOid) {
    let (name, _) = definition.split_once(' ').unwrap_or((definition, ""));
    outbox.columns.push(OutboxColumn {
        column: Column {
            name: name.to_owned(),
            type_oid,
            type_modifier: -1,
            is_key: false,
        },
        generated: None,
        published: true,
    });
}
