//! Builds the mapping of a table, and checks it against the catalog and the user's privileges.

use super::Database;
use super::catalog::{is_true, query_catalog, text};
use super::columns::{CatalogColumn, declared_types, table_columns};
use super::dialect::{bracketed, quoted};
use super::indexes::{Index, IndexAdvisor, filtered_identity_key, unique_keys};
use super::parameters::Parameters;
use crate::model::{Fix, MappingOptions, TableName, sql};
use crate::source::poll::{
    ColumnProperties, MappingProblem, NumberSource, QueueFacts, QueueOptions, TableMapping,
};
use crate::source::sql::ColumnDefault;
use crate::source::sqlserver::SqlServerError;
use crate::source::table::OutboxFacts;

/// What the server says about a mapped table.
pub(in crate::source::sqlserver) struct TableDetails {
    pub(in crate::source::sqlserver) facts: QueueFacts,
    pub(in crate::source::sqlserver) may_select: bool,
    /// Whether the first order column is a `uniqueidentifier`.
    pub(in crate::source::sqlserver) is_ordered_by_uuid: bool,
    /// The statements that create the missing indexes.
    pub(in crate::source::sqlserver) pending_index: Option<String>,
    pub(in crate::source::sqlserver) dead_index: Option<String>,
    /// Whether the user cannot see the filter of an index, which may be one of those.
    pub(in crate::source::sqlserver) has_hidden_filter: bool,
    /// Whether only a filtered index makes the identity unique.
    pub(in crate::source::sqlserver) has_filtered_key: bool,
}

/// Returns the fix that lets a user see a table's defaults and the filters of its indexes.
pub(in crate::source::sqlserver) fn grant_definitions(table: &TableName, user: &str) -> Fix {
    let user = bracketed(user);
    sql(format!(
        "GRANT VIEW DEFINITION ON {} TO {user};",
        quoted(table)
    ))
}

impl Database {
    pub(in crate::source::sqlserver) async fn column_properties(
        &self,
        outbox: &OutboxFacts,
    ) -> Result<ColumnProperties, SqlServerError> {
        let indexes = self.indexes(&outbox.table.name).await?;
        let columns = table_columns(&self.session, &outbox.table.name).await?;
        let mut unique_keys = unique_keys(&indexes);
        if unique_keys.is_empty() {
            unique_keys.extend(filtered_identity_key(&indexes, &columns));
        }

        // A hidden default that gives a key of integers its values can only be a sequence.
        let is_hidden_sequence = |column: &CatalogColumn| {
            let is_key = unique_keys.iter().any(|key| *key == [column.name()]);
            let is_hidden = column.declares_default && column.default.is_none();
            is_key && is_hidden && column.type_name.ends_with("int")
        };
        let sequences = columns
            .iter()
            .filter(|column| column.is_sequence() || is_hidden_sequence(column));
        let sequences = sequences.map(|column| column.name().to_owned()).collect();
        Ok(ColumnProperties {
            unique_keys,
            sequences,
            // Reading column defaults requires VIEW DEFINITION, which the user may not have.
            ..ColumnProperties::default()
        })
    }

    /// Builds the mapping for a table whose event key is in the column `key`.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read. The inner error lists the table's problems.
    pub async fn map_table(
        &self,
        outbox: &OutboxFacts,
        key: &str,
        options: &QueueOptions,
        configured: &MappingOptions,
    ) -> Result<Result<TableMapping, Vec<MappingProblem>>, SqlServerError> {
        let properties = self.column_properties(outbox).await?;
        let mut mapping = match TableMapping::resolve(
            &outbox.to_table(),
            &properties,
            key,
            options,
            configured,
        ) {
            Ok(mapping) => mapping,
            Err(problems) => return Ok(Err(problems)),
        };
        let columns = table_columns(&self.session, mapping.name()).await?;
        mapping.assign_zones(&configured.time_zone, |name| {
            let column = columns.iter().find(|column| column.name() == name);
            column?.default.as_deref()
        });
        let with_default = columns.iter().filter(|column| column.has_default());
        mapping.guards.with_default = with_default.map(|it| it.name().to_owned()).collect();
        mapping.identity_types = declared_types(&columns, &mapping.identity_columns());
        Ok(Ok(mapping))
    }

    /// See [`Inspector::column_defaults`](crate::source::sql::Inspector::column_defaults).
    pub(in crate::source::sqlserver) async fn read_defaults(
        &self,
        mapping: &TableMapping,
    ) -> Result<Vec<(String, ColumnDefault)>, SqlServerError> {
        let mut defaults = Vec::new();
        for column in table_columns(&self.session, mapping.name()).await? {
            let typed = |value: &str| format!("CONVERT({}, {value})", column.sql_type());
            let default = match &column.default {
                Some(value) => ColumnDefault::Declared(typed(value)),
                None if column.declares_default && mapping.decides_delivery(column.name()) => {
                    let user = self.session.user_name().await?;
                    ColumnDefault::Hidden(grant_definitions(mapping.name(), &user))
                }
                None => ColumnDefault::Absent(typed("NULL")),
            };
            defaults.push((column.name().to_owned(), default));
        }
        Ok(defaults)
    }

    pub(in crate::source::sqlserver) async fn report_table(
        &self,
        mapping: &TableMapping,
    ) -> Result<TableDetails, SqlServerError> {
        let sql = "SELECT USER_NAME(), HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'SELECT'), HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'UPDATE'), HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'DELETE')";
        let rows = query_catalog(&self.session, sql, &quoted(mapping.name())).await?;
        let row = rows.first().map(Vec::as_slice).unwrap_or_default();
        let columns = &table_columns(&self.session, mapping.name()).await?;
        let indexes = &self.indexes(mapping.name()).await?;
        let advisor = IndexAdvisor {
            mapping,
            columns,
            indexes,
        };
        let pending_index = advisor.for_pending_rows();
        let order = columns
            .iter()
            .find(|it| it.name() == mapping.order_column());
        let facts = QueueFacts {
            role: text(row, 0),
            not_updatable: match is_true(row, 2) {
                true => Vec::new(),
                false => Vec::from_iter(self.missing_column_privileges(mapping).await?),
            },
            may_delete: is_true(row, 3),
            has_pending_index: pending_index.is_none(),
            numbers: match order.is_some_and(|column| column.is_sequence()) {
                true => NumberSource::Database,
                false => NumberSource::Application,
            },
            notifies: false,
        };
        Ok(TableDetails {
            facts,
            may_select: is_true(row, 1),
            is_ordered_by_uuid: order.is_some_and(|it| it.type_name == "uniqueidentifier"),
            pending_index,
            dead_index: advisor.for_dead_rows(),
            has_hidden_filter: indexes.iter().any(Index::has_hidden_filter),
            has_filtered_key: unique_keys(indexes).is_empty(),
        })
    }

    /// Returns the privilege on the assigned columns that the user lacks, as `GRANT` accepts it.
    async fn missing_column_privileges(
        &self,
        mapping: &TableMapping,
    ) -> Result<Option<String>, SqlServerError> {
        let mut missing = Vec::new();
        for name in mapping.written_columns() {
            let mut parameters = Parameters::default();
            let sql = format!(
                "SELECT HAS_PERMS_BY_NAME({}, 'OBJECT', 'UPDATE', {}, 'COLUMN')",
                parameters.add(quoted(mapping.name())),
                // The function does not accept brackets around a column's name.
                parameters.add(name.to_owned())
            );
            if self
                .query_number("checking privileges", &sql, &parameters)
                .await?
                != Some(1)
            {
                missing.push(bracketed(name));
            }
        }
        // The privilege that `setup` would grant.
        Ok(
            (!missing.is_empty()).then(|| match mapping.has_sql_states() {
                true => format!("UPDATE ({})", missing.join(", ")),
                false => "UPDATE".to_owned(),
            }),
        )
    }
}
