//! Builds the mappings of the outbox tables, and notices when they must be built again.

use std::sync::Arc;

use super::findings::{self, missing_privileges};
use crate::model::{Column, MappingOptions, TableKind, TypeOid, advice};
use crate::source::advisory::Advisory;
use crate::source::mysql::catalog::{self, CatalogDefault, DataType};
use crate::source::mysql::connection::literal;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::queue::{Database, Layout, list_outboxes, show_create};
use crate::source::poll::findings::unmatched_entries;
use crate::source::poll::interface::{EventPlanner, Inspection};
use crate::source::poll::{
    ColumnProperties, EventColumns, MappingProblem, Polling, QueueOptions, TableMapping,
    state_columns,
};
use crate::source::sql::{
    self, FixSyntax, Inspector, Mapping, PollSettings, SqlDatabase, TableReport,
};
use crate::source::table::{OutboxFacts, Table};

type Result<T> = std::result::Result<T, MySqlError>;

/// See [`PollSession::catalog_version`](crate::source::poll::interface::PollSession::catalog_version).
pub(super) async fn catalog_version(database: &Database, options: &MySqlOptions) -> Result<String> {
    let connection = &database.connection;
    // After a refusal, a statement shows that a privilege is missing.
    let grants = database.fetch("reading privileges", "SHOW GRANTS").await;
    let grants = grants.unless_refused()?.unwrap_or_default();
    // MariaDB also shows the hash of the password.
    let grants = grants.concat().into_iter().flatten();
    let mut version: String = grants.filter(|it| !it.contains(" IDENTIFIED ")).collect();
    for table in catalog::tables(connection).await? {
        if !matches!(options.tables.kind_by_name(&table), Ok(TableKind::Foreign)) {
            version += &match show_create(connection, &table).await {
                Err(error) => Database::rejection_reason(&error).ok_or(error)?,
                Ok(statement) => format!("{table} {statement}"),
            };
        }
    }
    Ok(version)
}

/// See [`PollSession::inspect`](crate::source::poll::interface::PollSession::inspect).
pub(super) async fn inspect(
    database: &Database,
    options: &MySqlOptions,
    configured: &MappingOptions,
    polling: &Polling,
    planner: &mut dyn EventPlanner,
) -> Result<Inspection> {
    let connection = &database.connection;
    let (definitions, outboxes): (Vec<_>, Vec<_>) = list_outboxes(connection, options)
        .await?
        .into_iter()
        .unzip();

    let mut unknown = Vec::new();
    let account = connection.current_account().await;
    let account = account.or_unknown("the account's name", &mut unknown)?;
    let account = account.unwrap_or_else(|| literal(&options.user));

    let visible = catalog::tables(connection).await?;
    let unmatched = options.tables.unmatched(&Vec::from_iter(&visible));
    let unmatched = unmatched.map_err(|error| MySqlError::Unusable(error.to_string()))?;
    let database_name = options.database.as_deref().unwrap_or("*");
    let mut findings = unmatched_entries(&outboxes, &unmatched, database_name);
    for finding in &mut findings {
        finding.mend = Some(advice(format!(
            "correct the name, create the table, or grant privileges on it, without which {account} cannot see it; \
             `outboxd setup FILE` prints the SQL"
        )));
    }
    findings.extend(unknown);

    let mut readable = Vec::new();
    for (definition, outbox) in definitions.iter().zip(outboxes) {
        match Layout::load(connection, &definition.name).await {
            // The account has privileges on some columns only.
            Err(error) if findings::is_denied(&error) => {
                let privileges = ["SELECT", "UPDATE", "DELETE"];
                findings.push(missing_privileges(&definition.name, &account, &privileges));
            }
            layout => {
                let layout = layout?;
                layout.require(definition)?;
                database.set_layout(outbox.table.id, Arc::new(layout));
                readable.push(outbox);
            }
        }
    }

    let settings = PollSettings {
        polling,
        mapping: configured,
    };
    sql::inspect(database, &readable, settings, planner, findings).await
}

impl Inspector for Database {
    const FIXES: FixSyntax = FixSyntax {
        identity: "AUTO_INCREMENT",
        add_columns: findings::add_columns,
        for_problem: findings::suggest_fix,
    };

    async fn map_outbox(
        &self,
        _: &OutboxFacts,
        table: Table,
        events: EventColumns,
        PollSettings { polling, mapping }: PollSettings<'_>,
    ) -> Result<Mapping> {
        let layout = self.layout_of(&table)?;
        let mapped = map_table(&table, &layout, events, &polling.queue, mapping);
        Ok(mapped.map_or_else(Mapping::Unfit, |mapping| Mapping::Found(Box::new(mapping))))
    }

    async fn column_defaults(
        &self,
        table: &TableMapping,
    ) -> Result<Vec<(String, sql::ColumnDefault)>> {
        let layout = self.layout(table)?;
        let defaults = layout.definition.columns.iter().map(|column| {
            let value = match (&column.default, column.data_type()) {
                // The addition keeps the bits from being compared as text.
                (Some(CatalogDefault::Constant(bits)), DataType::Bit(_)) => {
                    Some(format!("{bits} + 0"))
                }
                (Some(CatalogDefault::Constant(text)), _) => Some(literal(text)),
                _ => layout.default_expression(&column.name).map(str::to_owned),
            };
            let absent = || sql::ColumnDefault::Absent("NULL".to_owned());
            let default = value.map_or_else(absent, sql::ColumnDefault::Declared);
            (column.name.clone(), default)
        });
        Ok(defaults.collect())
    }

    async fn report(
        &self,
        _: &OutboxFacts,
        table: &mut TableMapping,
        _: PollSettings<'_>,
    ) -> Result<TableReport> {
        findings::report(self, table).await
    }
}

fn map_table(
    table: &Table,
    layout: &Layout,
    events: EventColumns,
    options: &QueueOptions,
    configured: &MappingOptions,
) -> std::result::Result<TableMapping, Vec<MappingProblem>> {
    let mut with_flags = match configured.states {
        Some(_) => table.clone(),
        None => with_flags(table, layout, options),
    };
    for column in &mut with_flags.relation.columns {
        if layout.requires_json(&column.name) {
            column.type_oid = TypeOid::JSON;
        }
    }
    let columns = layout.definition.columns.iter();
    let with_default = columns
        .zip(&with_flags.relation.columns)
        .filter(|(definition, column)| match &definition.default {
            Some(CatalogDefault::Constant(text)) if column.type_oid == TypeOid::BOOL => {
                !matches!(text.as_str(), "0" | "b'0'")
            }
            default => default.is_some(),
        });
    let properties = ColumnProperties {
        with_default: with_default.map(|(it, _)| it.name.clone()).collect(),
        ..layout.column_properties()
    };
    let mut mapping =
        TableMapping::resolve(&with_flags, &properties, &events.key, options, configured)?;
    mapping.assign_zones(&configured.time_zone, |name| {
        layout.default_expression(name)
    });
    let identity = mapping.keys.identity.iter();
    let identity = identity.filter_map(|index| layout.definition.columns.get(*index));
    mapping.identity_types = identity.map(|it| it.sql_type.clone()).collect();
    mapping.has_write_hooks = (layout.definition.columns.iter()).any(|it| it.generated.is_some());
    mapping.set_event_columns(events);
    // In an event, a flag is still a number, and MariaDB's JSON is text.
    let columns = mapping.table.relation.columns.iter_mut().enumerate();
    for ((index, column), original) in columns.zip(&table.relation.columns) {
        if mapping.events.used.contains(&index) {
            column.type_oid = original.type_oid;
        }
    }
    Ok(mapping)
}

/// Returns the table with each TINYINT that serves as a flag described as a boolean. MySQL's BOOLEAN
/// is only another name for that type, so the column's name has to decide.
fn with_flags(table: &Table, layout: &Layout, options: &QueueOptions) -> Table {
    let is_tiny = |column: &Column| {
        let data_type = layout
            .definition
            .column(&column.name)
            .map(|it| it.data_type());
        matches!(data_type, Some(DataType::Integer { bytes: 1, .. }))
    };
    let retyped = |is_flag: &dyn Fn(&Column) -> bool| {
        let mut table = table.clone();
        for column in &mut table.relation.columns {
            if is_tiny(column) && is_flag(column) {
                column.type_oid = TypeOid::BOOL;
            }
        }
        table
    };
    let all_flags = retyped(&|_| true);
    let (as_numbers, as_flags) = (state_columns(table), state_columns(&all_flags));
    retyped(&|column| {
        let name = column.name.as_str();
        options.columns.processed.as_deref() == Some(name)
            || TableMapping::marks_rows(std::slice::from_ref(column))
            || as_flags.contains(&name) && !as_numbers.contains(&name)
    })
}
