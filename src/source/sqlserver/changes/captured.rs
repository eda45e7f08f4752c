//! Tracking of the outboxes' change tables.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use super::{CaptureInstance, ChangeLog, ChangeSelection, LogPosition, ResumePoint};
use crate::model::{
    Column, ColumnMigrations, LaterColumns, MatchError, RelationId, TableKind, TableName,
    TableSelection,
};
use crate::source::DatabaseError;
use crate::source::changes::ChangeContext;
use crate::source::sqlserver::SqlServerError;
use crate::source::sqlserver::queue::TableUse;
use crate::source::table::Table;

/// The current change tables of the outboxes. A table can have two, in which case the older one is
/// read up to the start of the newer one.
#[derive(Default)]
pub(super) struct CapturedTables {
    /// The capture instances, grouped by source table, with the newest last in each group.
    pub(super) instances: Vec<CaptureInstance>,
    /// The schema of every capture instance; `None` if it does not belong to an outbox.
    schemas: HashMap<SchemaKey, Option<Arc<CapturedSchema>>>,
}

/// The ID of a change table, and the name of its source table, which decides whether it is an outbox.
type SchemaKey = (RelationId, Option<TableName>);

fn schema_key(instance: &CaptureInstance) -> SchemaKey {
    (instance.id, instance.table.clone())
}

/// The columns of a change table, as they are registered with the connector.
pub(super) struct CapturedSchema {
    table: Table,
    /// Whether events use each column.
    is_used: Vec<bool>,
    wants_updates: bool,
}

impl CapturedSchema {
    /// Returns the columns, with `None` for those that no event uses.
    fn used_columns(&self) -> Vec<Option<&Column>> {
        let columns = self.table.relation.columns.iter().zip(&self.is_used);
        let columns = columns.map(|(column, is_used)| is_used.then_some(column));
        columns.collect()
    }

    pub(super) fn selection(&self) -> ChangeSelection<'_> {
        ChangeSelection {
            columns: self.used_columns(),
            has_updates: self.wants_updates,
        }
    }

    /// Fails if the columns have changed. If this succeeds after a read, the rows have the types
    /// with which they will be encoded.
    pub(super) async fn verify(
        &self,
        log: &ChangeLog,
        instance: &CaptureInstance,
    ) -> Result<(), SqlServerError> {
        let table = self.table.name();
        let current = log.columns(instance, table).await?;
        match current.relation().columns == self.table.relation.columns
            && current.facts.has_same_schemas(&self.table.facts)
        {
            true => Ok(()),
            false => Err(SqlServerError::NotYet(format!(
                "the columns of table {table} have changed; reading their definitions again"
            ))),
        }
    }
}

impl CapturedTables {
    /// Refreshes the list of change tables and registers new ones with the connector.
    pub(super) async fn refresh(
        &mut self,
        log: &ChangeLog,
        selection: &TableSelection,
        context: &mut dyn ChangeContext,
    ) -> Result<(), DatabaseError> {
        let mut instances = log.instances().await?;
        let started = instances.iter().filter(|it| !it.start.is_none());
        let started: Vec<RelationId> = started.map(|it| it.source).collect();
        // Until the capture job reaches a table's second instance, the first one has all changes.
        instances.retain(|it| !it.start.is_none() || !started.contains(&it.source));
        let keys = Vec::from_iter(instances.iter().map(schema_key));
        self.schemas.retain(|key, _| keys.contains(key));

        // A table's newest instance has its current columns, so it is loaded first.
        for of_table in instances.chunk_by(|a, b| a.source == b.source) {
            let mut newest = None;
            for instance in of_table.iter().rev() {
                let schema = match self.schemas.entry(schema_key(instance)) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => {
                        let schema =
                            load_schema(log, instance, newest.as_deref(), selection, context);
                        entry.insert(schema.await?.map(Arc::new))
                    }
                };
                newest = newest.or_else(|| schema.clone());
            }
        }
        instances.retain(|candidate| self.schema(candidate).is_some());
        self.instances = instances;
        Ok(())
    }

    /// Returns whether the changes of this table can be read.
    pub(super) fn is_captured(&self, table: RelationId) -> bool {
        self.instances
            .iter()
            .any(|instance| instance.source == table && !instance.start.is_none())
    }

    pub(super) fn schema(&self, instance: &CaptureInstance) -> Option<&Arc<CapturedSchema>> {
        self.schemas.get(&schema_key(instance))?.as_ref()
    }

    /// Returns the definition of each change table.
    pub(super) fn definitions(&self) -> Vec<Table> {
        let schemas = self.instances.iter().filter_map(|it| self.schema(it));
        schemas.map(|schema| schema.table.clone()).collect()
    }

    /// Returns the names of the capture instances, separated by commas.
    pub(super) fn names(&self) -> String {
        let names = self.instances.iter().map(|instance| instance.name.as_str());
        names.collect::<Vec<_>>().join(", ")
    }

    /// Returns the oldest capture instance of each table.
    pub(super) fn oldest(&self) -> impl Iterator<Item = &CaptureInstance> {
        self.by_table().filter_map(<[_]>::first)
    }

    /// Returns the ID and name of each outbox table.
    pub(super) fn outboxes(&self) -> Vec<(RelationId, String)> {
        let identify = |instance: &CaptureInstance| (instance.source, instance.describe_table());
        self.oldest().map(identify).collect()
    }

    /// Returns the position from which every change is read, unless there is no change table.
    pub(super) fn before_oldest_change(&self) -> Option<LogPosition> {
        let starts = self.instances.iter().map(|instance| instance.start);
        starts.min().map(LogPosition::previous)
    }

    /// Returns the position of another program that has read all outboxes up to `lsn`.
    pub(super) fn assume_read_until(&self, lsn: LogPosition) -> ResumePoint {
        ResumePoint::of_tables(lsn, self.oldest().map(|instance| instance.source))
    }

    /// Returns the part of the range `(after, until]` to read from each change table.
    pub(super) fn ranges(&self, after: LogPosition, until: LogPosition) -> Vec<LogRange<'_>> {
        let mut ranges = Vec::new();
        for instances in self.by_table() {
            for (index, instance) in instances.iter().enumerate() {
                // Earlier changes are in the older instance, or the cleanup job is deleting them.
                let after = after.max(instance.start.previous());
                let mut until = until;
                if let Some(newer_instance) = instances.get(index + 1) {
                    until = until.min(newer_instance.start.previous());
                }
                ranges.push(LogRange {
                    instance,
                    after,
                    until,
                });
            }
        }
        ranges
    }

    /// Returns the capture instances grouped by source table.
    pub(super) fn by_table(&self) -> impl Iterator<Item = &[CaptureInstance]> {
        self.instances.chunk_by(|a, b| a.source == b.source)
    }
}

/// The range of the transaction log to read from one change table.
pub(super) struct LogRange<'t> {
    pub(super) instance: &'t CaptureInstance,
    pub(super) after: LogPosition,
    pub(super) until: LogPosition,
}

/// Returns the schema of a change table, or `None` if it does not belong to an outbox.
async fn load_schema(
    log: &ChangeLog,
    instance: &CaptureInstance,
    newest: Option<&CapturedSchema>,
    selection: &TableSelection,
    context: &mut dyn ChangeContext,
) -> Result<Option<CapturedSchema>, DatabaseError> {
    let Some(table) = &instance.table else {
        return Ok(None);
    };
    if selection
        .kind_by_name(table)
        .map_err(|error| match_error(table, &error))?
        == TableKind::Foreign
    {
        return Ok(None);
    }
    log.require_visible(instance).await?;
    let mut table = log.columns(instance, table).await?.to_table();
    if let Some(newest) = newest {
        let columns = newest.table.relation.columns.iter();
        let names = Vec::from_iter(columns.map(|column| column.name.clone()));
        table.facts.later_columns =
            LaterColumns::find(&table.relation, &names, ColumnMigrations::Add);
    }

    let Some(is_used) = context.register(&table)? else {
        return Ok(None);
    };
    let schema = CapturedSchema {
        table,
        is_used,
        wants_updates: context.wants_updates(),
    };
    let used = schema.used_columns().into_iter().flatten();
    let usage = TableUse::read_only(used.map(|column| column.name.clone()));
    log.declare_use(instance, usage);
    Ok(Some(schema))
}

fn match_error(table: &TableName, error: &MatchError) -> SqlServerError {
    SqlServerError::Unusable(format!(
        "could not match table.include.list against {table}: {error}"
    ))
}
