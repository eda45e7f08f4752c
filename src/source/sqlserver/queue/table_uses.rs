//! Records how a session uses each table, so that every read can be checked for restrictions.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

use super::Database;
use super::restrictions::{Restrictions, TableUse, check_policy_visibility};
use crate::model::finding::Finding;
use crate::model::{TableName, TableSelection};
use crate::source::poll::TableMapping;
use crate::source::sqlserver::{Session, SqlServerError};

/// The declared use of each table.
pub(in crate::source::sqlserver) struct TableUses {
    /// The selection, which names the trusted policies.
    pub(in crate::source::sqlserver) selection: TableSelection,
    uses: Mutex<BTreeMap<TableName, TableUse>>,
}

impl TableUses {
    pub(in crate::source::sqlserver) fn new(selection: &TableSelection) -> Self {
        Self {
            selection: selection.clone(),
            uses: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TableName, TableUse>> {
        self.uses.lock()
    }

    pub(in crate::source::sqlserver) fn declare(&self, table: &TableName, usage: TableUse) {
        self.lock().insert(table.clone(), usage);
    }

    /// Returns the use of a table. If none was declared, any column may be read.
    pub(in crate::source::sqlserver) fn get(
        &self,
        table: &TableName,
        restrictions: &Restrictions,
    ) -> TableUse {
        let usage = self.lock().get(table).cloned();
        usage.unwrap_or_else(|| restrictions.use_of_all_columns())
    }

    /// Returns whether the declared use of a table, if any, includes reading this column.
    pub(super) fn may_read(&self, table: &TableName, column: &str) -> bool {
        self.lock()
            .get(table)
            .is_none_or(|usage| usage.read.iter().any(|it| it == column))
    }

    /// Returns an error for each restriction that now affects the use of a table. If there is none
    /// after a read, the read returned the real rows and values.
    pub(in crate::source::sqlserver) async fn check(
        &self,
        session: &Session,
        table: &TableName,
    ) -> Result<Vec<Finding>, SqlServerError> {
        let restrictions = Restrictions::query(session, table).await?;
        Ok(restrictions.findings(&self.get(table, &restrictions), &self.selection))
    }
}

impl TableUse {
    pub(in crate::source::sqlserver) fn of_polling(mapping: &TableMapping) -> Self {
        let state_columns = [
            mapping.processed.as_ref().map(|it| &it.name),
            mapping.lease_column.as_ref(),
            mapping.attempts.as_ref(),
        ];
        let written_columns = mapping.written_columns();
        let mut usage = Self {
            modifies_rows: true,
            ..Self::default()
        };
        for (index, column) in mapping.relation().columns.iter().enumerate() {
            let name = &column.name;
            let is_read = !mapping.unused_columns.contains(&index)
                || mapping.keys.identity.contains(&index)
                || state_columns.contains(&Some(name))
                || mapping.guarded_columns().any(|it| it == name)
                || mapping.predicates().any(|(_, it)| it.uses_column(name));
            let is_written = written_columns.contains(&name.as_str());
            usage.read.extend(is_read.then(|| name.clone()));
            usage.written.extend(is_written.then(|| name.clone()));
        }
        usage
    }
}

impl Database {
    pub(crate) fn declare_use(&self, table: &TableName, usage: TableUse) {
        self.table_uses.declare(table, usage);
    }

    /// See [`TableUses::check`].
    pub(in crate::source::sqlserver) async fn find_restrictions(
        &self,
        table: &TableName,
    ) -> Result<Vec<Finding>, SqlServerError> {
        self.table_uses.check(&self.session, table).await
    }

    pub(super) async fn require_unrestricted(
        &self,
        table: &TableName,
    ) -> Result<(), SqlServerError> {
        match self.find_restrictions(table).await?.first() {
            Some(finding) => Err(SqlServerError::Unusable(finding.to_string())),
            None => Ok(()),
        }
    }

    /// Fails if any declared table is restricted, because a result that covers only the others would
    /// look complete. Logs a warning if that cannot be known.
    pub(crate) async fn require_all_unrestricted(&self) -> Result<(), SqlServerError> {
        let tables: Vec<TableName> = self.table_uses.lock().keys().cloned().collect();
        for table in &tables {
            self.require_unrestricted(table).await?;
        }
        if let Some(finding) = self.check_policy_visibility().await? {
            tracing::warn!("{finding}");
        }
        Ok(())
    }

    /// Reports a user who cannot see whether policies exist.
    pub(in crate::source::sqlserver) async fn check_policy_visibility(
        &self,
    ) -> Result<Option<Finding>, SqlServerError> {
        check_policy_visibility(&self.session).await
    }
}
