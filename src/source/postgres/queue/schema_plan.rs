//! Plans the schema changes that a table needs before it can be polled.

use super::columns::column_properties;
use super::schema_fixes::{ORDER_COLUMN_DEFINITION, PROCESSED_COLUMN_DEFINITION};
use crate::model::finding::Finding;
use crate::model::{Column, MappingOptions, TypeOid};
use crate::source::poll::findings::unmappable_table;
use crate::source::poll::{
    ColumnProperties, MappingProblem, QueueOptions, QueueProblem, TableMapping, state_columns,
};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{OutboxColumn, OutboxFacts, Table};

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

impl PlannedQueue {
    /// Resolves the table's mapping as if its missing columns and index existed. The inner error
    /// has the findings about a table that a schema change cannot make usable.
    pub(crate) async fn resolve(
        database: &Database,
        outbox: &OutboxFacts,
        key: &str,
        options: &QueueOptions,
        configured: &MappingOptions,
    ) -> Result<Result<Self, Vec<Finding>>, SourceError> {
        let properties = column_properties(database, outbox).await?;
        let mut planned = plan_schema(outbox.clone(), properties, |table, properties| {
            TableMapping::resolve(table, properties, key, options, configured)
        });
        if let Ok(planned) = &mut planned {
            planned.queue.resolve_zones(database).await?;
        }
        let report =
            |problem| unmappable_table(&outbox.to_table(), &problem, QueueProblem::fix_sql);
        Ok(planned.map_err(|problems| problems.into_iter().map(report).collect()))
    }
}

/// Adds what the table lacks to its description, and maps the result with `resolve`.
pub(crate) fn plan_schema(
    mut outbox: OutboxFacts,
    mut properties: ColumnProperties,
    resolve: impl Fn(&Table, &ColumnProperties) -> Result<TableMapping, Vec<MappingProblem>>,
) -> Result<PlannedQueue, Vec<MappingProblem>> {
    let (mut processed, mut index, mut needs_number) = (None, None, false);
    let table = outbox.to_table();
    for problem in resolve(&table, &properties).err().unwrap_or_default() {
        match &problem {
            MappingProblem::Columns(QueueProblem::NoOrder { .. }) => needs_number = true,
            MappingProblem::Columns(problem @ QueueProblem::NotUnique { column, .. }) => {
                properties.unique_keys.push(vec![column.clone()]);
                index = problem.fix_sql();
            }
            // A second mark beside the table's own would send its history again.
            MappingProblem::Columns(QueueProblem::NoProcessed { .. })
                if state_columns(&table).is_empty() =>
            {
                add_column(
                    &mut outbox,
                    PROCESSED_COLUMN_DEFINITION,
                    TypeOid::TIMESTAMPTZ,
                );
                processed = Some(PROCESSED_COLUMN_DEFINITION);
            }
            _ => return Err(vec![problem]),
        }
    }
    let mut columns = Vec::new();
    // A table whose states are configured as SQL is used as it is.
    let is_unordered = resolve(&outbox.to_table(), &properties)
        .is_ok_and(|mapping| mapping.keys.is_unordered && !mapping.has_sql_states());
    if needs_number || is_unordered {
        add_column(&mut outbox, ORDER_COLUMN_DEFINITION, TypeOid::INT8);
        properties.unique_keys.push(vec!["position".to_owned()]);
        properties.sequences.push("position".to_owned());
        columns.push(ORDER_COLUMN_DEFINITION);
    }
    let mapping = resolve(&outbox.to_table(), &properties)?;
    for (existing, definition, type_oid) in [
        (
            mapping.attempts(),
            "attempts integer NOT NULL DEFAULT 0",
            TypeOid::INT4,
        ),
        (mapping.error(), "last_error varchar(500)", TypeOid::VARCHAR),
    ] {
        if existing.is_none() && !mapping.has_sql_states() {
            add_column(&mut outbox, definition, type_oid);
            columns.push(definition);
        }
    }
    Ok(PlannedQueue {
        queue: resolve(&outbox.to_table(), &properties)?,
        processed,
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
