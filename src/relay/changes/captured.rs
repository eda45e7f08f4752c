//! Tracking of the outboxes' change tables.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::model::{
    Column, Finding, MatchError, Relation, RelationId, TableFacts, TableKind, TableName,
    TableSelection,
};
use crate::relay::error::Failure;
use crate::source::sqlserver::{CaptureInstance, ChangeLog, LogPosition, SqlServerError, TableUse};
use crate::translate::EventTranslator;

/// The current change tables of the outboxes. A table can have two, in which case the older one is
/// read up to the start of the newer one.
#[derive(Default)]
pub(super) struct CapturedTables {
    /// The capture instances, grouped by source table, with the newest last in each group.
    pub(super) instances: Vec<CaptureInstance>,
    /// The schema of every capture instance; `None` if it does not belong to an outbox.
    schemas: HashMap<RelationId, Option<CapturedSchema>>,
}

/// The columns of a change table, as they are registered with the translator.
pub(super) struct CapturedSchema {
    pub(super) relation: Relation,
    facts: TableFacts,
    /// Whether events use each column.
    is_used: Vec<bool>,
}

impl CapturedSchema {
    /// Returns the columns, with `None` for those that no event uses.
    pub(super) fn used_columns(&self) -> Vec<Option<&Column>> {
        let columns = self.relation.columns.iter().zip(&self.is_used);
        let columns = columns.map(|(column, is_used)| is_used.then_some(column));
        columns.collect()
    }

    /// Fails if the columns have changed. If this succeeds after a read, the rows have the types
    /// with which they will be encoded.
    pub(super) async fn verify(
        &self,
        log: &ChangeLog,
        instance: &CaptureInstance,
    ) -> Result<(), SqlServerError> {
        let table = &self.relation.table;
        let current = log.columns(instance, table).await?;
        match current.relation().columns == self.relation.columns
            && current.facts.has_same_schemas(&self.facts)
        {
            true => Ok(()),
            false => Err(SqlServerError::NotYet(format!(
                "the columns of table {table} have changed; reading their definitions again"
            ))),
        }
    }
}

impl CapturedTables {
    /// Refreshes the list of change tables and registers new ones with the translator.
    pub(super) async fn refresh(
        &mut self,
        log: &ChangeLog,
        selection: &TableSelection,
        translator: &mut EventTranslator,
    ) -> Result<(), Failure> {
        let mut instances = log.instances().await?;
        let started = instances.iter().filter(|it| !it.start.is_none());
        let started: Vec<RelationId> = started.map(|it| it.source).collect();
        // Until the capture job reaches a table's second instance, the first one has all changes.
        instances.retain(|it| !it.start.is_none() || !started.contains(&it.source));
        self.schemas
            .retain(|id, _| instances.iter().any(|candidate| candidate.id == *id));
        for instance in &instances {
            if let Entry::Vacant(entry) = self.schemas.entry(instance.id) {
                entry.insert(load_schema(log, instance, selection, translator).await?);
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

    pub(super) fn schema(&self, instance: &CaptureInstance) -> Option<&CapturedSchema> {
        self.schemas.get(&instance.id)?.as_ref()
    }

    /// Returns the warnings about columns that are sent as placeholders.
    pub(super) fn check_placeholders(&self, translator: &EventTranslator) -> Vec<Finding> {
        let schemas = self.instances.iter().filter_map(|it| self.schema(it));
        let findings =
            schemas.flat_map(|it| translator.check_placeholders(&it.relation, &it.facts));
        findings.collect()
    }

    /// Returns the part of the range `(after, until]` to read from each change table.
    pub(super) fn ranges(&self, after: LogPosition, until: LogPosition) -> Vec<LogRange<'_>> {
        let mut ranges = Vec::new();
        for instances in self.by_table() {
            for (index, instance) in instances.iter().enumerate() {
                let (mut after, mut until) = (after, until);
                // Earlier changes are read from the older instance.
                if index > 0 {
                    after = after.max(instance.start.previous());
                }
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
    selection: &TableSelection,
    translator: &mut EventTranslator,
) -> Result<Option<CapturedSchema>, Failure> {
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
    let outbox = log.columns(instance, table).await?;
    let relation = outbox.relation();
    translator.register_relation(&relation, &outbox.facts)?;
    let Some(plan) = translator.plan(relation.id) else {
        return Ok(None);
    };
    let schema = CapturedSchema {
        is_used: Vec::from_iter((0..relation.columns.len()).map(|index| plan.uses_column(index))),
        relation,
        facts: outbox.facts,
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
