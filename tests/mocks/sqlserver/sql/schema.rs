//! Creates and alters tables, indexes and privileges.

use super::super::permissions::{Permission, Verb};
use super::super::table::{Column, Index, Table};
use super::super::value::DataType;
use super::ast::SchemaChange;
use super::evaluate::Scope;
use super::execute::{Batch, store};
use super::{Result, fail};

impl Batch<'_> {
    pub fn create_table(
        &mut self,
        name: String,
        columns: Vec<Column>,
        indexes: Vec<Index>,
    ) -> Result<()> {
        if self.table(&name).is_ok() {
            return fail(
                2714,
                format!("There is already an object named '{name}' in the database."),
            );
        }
        let tables = match name.starts_with('@') {
            true => &mut self.table_variables,
            false => {
                self.database.permissions.require_administrator()?;
                self.database.permissions.on_table_created(&name);
                &mut self.database.tables
            }
        };
        tables.push(Table::new(name, columns, indexes));
        Ok(())
    }

    pub fn alter_table(&mut self, name: &str, change: SchemaChange) -> Result<()> {
        self.database.permissions.require_administrator()?;
        self.table_mut(name)?.schema_version += 1;
        match change {
            SchemaChange::Create(..) => unreachable!("handled by create_table"),
            SchemaChange::AddColumns(columns, indexes) => {
                for column in columns {
                    let values = (0..self.table(name)?.rows.len()).map(|_| {
                        store(
                            &self.evaluate(&column.default.0, &Scope::default())?,
                            &column,
                        )
                    });
                    let values = values.collect::<Result<Vec<_>>>()?;
                    let table = self.table_mut(name)?;
                    for (row, value) in table.rows.values_mut().zip(values) {
                        row.values.push(value);
                    }
                    table.columns.push(column);
                }
                self.table_mut(name)?.indexes.extend(indexes);
            }
            SchemaChange::AlterColumn(column) => {
                let (index, table) = (
                    self.column_index(name, &column.name)?,
                    self.table_mut(name)?,
                );
                for row in table.rows.values_mut() {
                    row.values[index] = store(&row.values[index], &column)?;
                }
                table.columns[index] = column;
            }
            SchemaChange::AddDefault(column, default) => {
                let index = self.column_index(name, &column)?;
                self.table_mut(name)?.columns[index].default = default;
            }
            SchemaChange::Rename(new_name) => {
                self.database
                    .permissions
                    .on_object_renamed(name, Some(&new_name));
                self.table_mut(name)?.name = new_name;
            }
            SchemaChange::RenameColumn(column, new_name) => {
                let index = self.column_index(name, &column)?;
                self.table_mut(name)?.columns[index].name = new_name;
            }
            SchemaChange::Drop => {
                self.database.permissions.on_object_renamed(name, None);
                self.table_mut(name)?.name.clear();
                self.database.cdc.on_table_dropped(&self.database.tables);
            }
            SchemaChange::CreateIndex(index) => {
                self.validate_index(name, &index)?;
                self.table_mut(name)?.indexes.push(index);
            }
            SchemaChange::DropIndex(index) => {
                self.table_mut(name)?.indexes.retain(|it| it.name != index)
            }
            SchemaChange::AllowRowLocks(is_allowed) => {
                self.table_mut(name)?.allows_row_locks = is_allowed
            }
        }
        Ok(())
    }

    pub fn change_permissions(&mut self, verb: Verb, permissions: Vec<Permission>) -> Result<()> {
        let database = &mut *self.database;
        database.permissions.require_administrator()?;
        for permission in permissions {
            let Permission {
                user, securable, ..
            } = &permission;
            let is_missing = securable.contains('.') && !database.has_object(securable);
            if is_missing || !database.permissions.users.contains_key(user) {
                return fail(
                    15151,
                    format!("Cannot find the object '{securable}' or the user '{user}'."),
                );
            }
            let is_granular_unmask = permission.name == "UNMASK" && !securable.is_empty();
            if is_granular_unmask && database.protection.lacks_granular_unmask {
                return fail(
                    super::SYNTAX_ERROR,
                    "Incorrect syntax near 'UNMASK'.".into(),
                );
            }
            database.permissions.apply(verb, permission);
        }
        Ok(())
    }

    fn validate_index(&self, name: &str, index: &Index) -> Result<()> {
        let table = self.table(name)?;
        if table.indexes.iter().any(|other| other.name == index.name) {
            return fail(
                1913,
                format!("An index with name '{}' already exists.", index.name),
            );
        }
        let mut seen = Vec::new();
        for column in index.columns.iter().chain(&index.included) {
            let position = self.column_index(name, column)?;
            let sql_type = table.columns[position].sql_type;
            let is_large = sql_type.kind == DataType::Text && sql_type.length.is_none();
            if is_large && index.columns.contains(column) {
                return fail(
                    1919,
                    format!(
                        "Column '{column}' is of a type that is invalid for use as a key column in an index."
                    ),
                );
            }
            if seen.contains(&position) {
                return fail(1909, "Cannot use duplicate column names in index.".into());
            }
            seen.push(position);
        }
        Ok(())
    }
}
