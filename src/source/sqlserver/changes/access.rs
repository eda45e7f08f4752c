//! Queries about the user's access to change tables and their source tables.

use super::{CaptureInstance, ChangeLog};
use crate::model::TableName;
use crate::model::finding::Finding;
use crate::source::sqlserver::queue::{Restrictions, TableUse, check_policy_visibility};
use crate::source::sqlserver::{SqlServerError, bracketed, quoted};

const EDITION_SQL: &str = "SELECT CAST(SERVERPROPERTY('EngineEdition') AS int)";
const PRIVILEGE_SQL: &str = "SELECT HAS_PERMS_BY_NAME(@P1, 'OBJECT', @P2)";
const OBJECT_ID_SQL: &str = "SELECT OBJECT_ID(@P1)";

impl ChangeLog {
    async fn query_value(
        &self,
        sql: &str,
        parameters: &[&dyn tiberius::ToSql],
    ) -> Result<Option<String>, SqlServerError> {
        let row = self.query_row(sql, parameters).await?;
        Ok(row.text(0).map(str::to_owned))
    }

    pub(super) async fn is_azure_sql_database(&self) -> Result<bool, SqlServerError> {
        Ok(self.query_value(EDITION_SQL, &[]).await?.as_deref() == Some("5"))
    }

    /// Returns those of the privileges on a table that the user lacks.
    pub(super) async fn missing_privileges<'p>(
        &self,
        table: &TableName,
        privileges: &[&'p str],
    ) -> Result<Vec<&'p str>, SqlServerError> {
        let (table, mut missing) = (quoted(table), Vec::new());
        for privilege in privileges {
            let result = self
                .query_value(PRIVILEGE_SQL, &[&table, privilege])
                .await?;
            missing.extend((result.as_deref() != Some("1")).then_some(*privilege));
        }
        Ok(missing)
    }

    /// Fails if a change table is hidden from the user, in which case it seems to have no columns.
    pub(super) async fn require_visible(
        &self,
        instance: &CaptureInstance,
    ) -> Result<(), SqlServerError> {
        let table = quoted(&instance.change_table());
        if self.query_value(OBJECT_ID_SQL, &[&table]).await?.is_some() {
            return Ok(());
        }
        Err(SqlServerError::NotYet(format!(
            "the change table of capture instance {} was dropped or is not visible; if it exists, run: GRANT SELECT ON \
             {table} TO {};",
            instance.name,
            bracketed(&self.session.user_name().await?)
        )))
    }

    /// Records the columns of a change table from which events are built.
    pub(super) fn declare_use(&self, instance: &CaptureInstance, usage: TableUse) {
        self.table_uses.declare(&instance.change_table(), usage);
    }

    /// Returns an error for each reason why a change table does not show what was written. Masks
    /// and policies on the source table are not among them: the capture job reads the log.
    pub(super) async fn find_restrictions(
        &self,
        instance: &CaptureInstance,
    ) -> Result<Vec<Finding>, SqlServerError> {
        let change_table = instance.change_table();
        if let Some(table) = &instance.table {
            let restrictions = Restrictions::query(&self.session, table).await?;
            let usage = self.table_uses.get(&change_table, &restrictions);
            if let Some(finding) = restrictions.check_encryption(&usage) {
                return Ok(vec![finding]);
            }
        }
        self.table_uses.check(&self.session, &change_table).await
    }

    /// Returns an error for each reason why a query of the source table does not show what was
    /// written.
    pub(super) async fn find_source_restrictions(
        &self,
        instance: &CaptureInstance,
        table: &TableName,
    ) -> Result<Vec<Finding>, SqlServerError> {
        let restrictions = Restrictions::query(&self.session, table).await?;
        let usage = self.table_uses.get(&instance.change_table(), &restrictions);
        Ok(restrictions.findings(&usage, &self.table_uses.selection))
    }

    /// Fails if the changes that were just read may not show what was written. The checks of the
    /// next attempt then report it.
    pub(super) async fn require_unrestricted(
        &self,
        instance: &CaptureInstance,
    ) -> Result<(), SqlServerError> {
        match self.find_restrictions(instance).await?.first() {
            Some(finding) => Err(SqlServerError::NotYet(finding.to_string())),
            None => Ok(()),
        }
    }

    /// Reports a user who cannot see whether policies exist.
    pub(super) async fn check_policy_visibility(&self) -> Result<Option<Finding>, SqlServerError> {
        check_policy_visibility(&self.session).await
    }
}
