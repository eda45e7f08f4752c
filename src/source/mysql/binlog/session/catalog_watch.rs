//! Tells whether other tables may have become visible, at a cost that does not depend on their number.

use crate::source::advisory::Advisory;
use crate::source::mysql::connection::{Connection, TextRow};
use crate::source::mysql::error::MySqlError;

/// The counters include the statements that are not logged.
const SIGN_SQL: &str = "SHOW GRANTS; SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_create_table', \
    'Com_alter_table', 'Com_rename_table', 'Com_drop_table', 'Com_drop_db', 'Com_import')";

#[derive(Default)]
pub(super) struct CatalogWatch {
    /// The last result of [`SIGN_SQL`], and the number of logged changes at that time.
    sign: Option<(Vec<TextRow>, u64)>,
    /// Whether the sign before it was the same.
    was_same: bool,
}

impl CatalogWatch {
    /// Returns whether the tables must be listed again. Each change is reported twice, because a
    /// statement is counted and logged before the catalog shows it.
    pub(super) async fn may_have_changed(
        &mut self,
        connection: &Connection,
        logged_changes: u64,
    ) -> Result<bool, MySqlError> {
        let rows = connection.query(SIGN_SQL).await.unless_refused()?;
        let sign = rows.map(|rows| (rows, logged_changes));

        let is_same = sign.is_some() && sign == self.sign;
        let is_settled = is_same && self.was_same;
        self.sign = sign;
        self.was_same = is_same;
        Ok(!is_settled)
    }
}
