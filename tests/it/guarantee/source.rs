//! What a scenario needs from a database, and an adapter for each source.

mod binlog;
mod change_tables;
mod wal;

use std::any::Any;

use async_trait::async_trait;

pub use self::binlog::Binlog;
pub use self::change_tables::ChangeTables;
pub use self::wal::{Publication, Wal};
use super::form::Form;
use crate::support::outboxd::Setup;
use crate::support::statement_filter::StatementFilter;

/// Where the connector of a change log stores its position and its gaps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PositionStore {
    Table,
    Topic,
}

/// A way in which committed events fail to come out of the log.
#[derive(Clone, Copy)]
pub enum Loss {
    /// The log had them, and was purged before the connector read it.
    Purged,
    /// The log has them, but they cannot be decoded.
    Unreadable,
    /// They never reached the log.
    Bypassed,
}

/// A database of one test. Its methods act as the administrator or as the application, whereas the
/// connector has a role with the least privileges.
#[async_trait(?Send)]
pub trait Source {
    /// Returns a name that is unique to the test, with which the names of its topics start.
    fn name(&self) -> &str;

    /// Returns a connector that has only the options of this source.
    fn connector(&self) -> Setup;

    fn form(&self) -> Form {
        Form::Routed
    }

    /// Passes the connector's statements through a filter, for as long as the result is kept.
    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any>;

    /// Returns a table's name as `table.include.list` needs it.
    fn qualify(&self, table: &str) -> String;

    /// Returns whether the fix for a purged log sends its rows, so that no audit is needed.
    fn resumes_with_rows(&self) -> bool {
        false
    }

    /// Returns whether an audit can always tell that no row was deleted. Otherwise a gap can stay
    /// open after a complete repair.
    fn can_prove_repairs(&self) -> bool {
        false
    }

    fn is_mock(&self) -> bool {
        false
    }

    /// Waits until the server has noticed that the connector has stopped.
    async fn wait_until_released(&self) {}

    /// Waits until the connector has stored which cluster it sends to.
    async fn wait_until_cluster_is_recorded(&self) {}

    /// Gives the connector an empty position table, and leaves the former one in place.
    async fn replace_position_table(&self, _setup: &mut Setup) {
        unreachable!("this source has no position table");
    }

    /// Runs statements in one transaction, as the administrator.
    async fn execute(&self, sql: &str);

    /// Like [`Self::execute`], with the application's own role.
    async fn execute_as_application(&self, sql: &str);

    /// Returns a line for each object that the application owns, and for each of its privileges.
    async fn application_rights(&self) -> Vec<String>;

    /// Runs a migration of the application.
    async fn add_column(&self, table: &str, column: &str) {
        let sql = format!("ALTER TABLE {table} ADD {column} int NULL");
        self.execute_as_application(&sql).await;
    }

    /// Makes the log contain the columns that were added to the first outbox.
    async fn log_new_columns(&self) {}

    /// Makes the log contain the updates of the outboxes.
    async fn log_updates(&self) {}

    /// Creates a table with an integer `id`, the text columns `aggregatetype`, `aggregateid` and
    /// `payload`, and a creation time. It belongs to the application.
    async fn create_table(&self, table: &str);

    /// Like [`Self::create_table`], but `id` is a UUID, and the time is called `event_date`.
    async fn create_table_with_uuids(&self, _table: &str) {
        unreachable!("this source sends no existing rows");
    }

    /// Lets new rows take the place of deleted ones, if the database needs a command for that.
    async fn reclaim_space(&self, _table: &str) {}

    /// Runs a migration of the application that copies every row to new storage.
    async fn rewrite_table(&self, _table: &str) {
        unreachable!("this source sends no existing rows");
    }

    /// Does whatever is still needed for the connector to read a table and its changes.
    async fn enable(&self, table: &str, setup: &Setup);

    /// Revokes a privilege that [`Self::enable`] has granted, and without which no start is complete.
    async fn revoke_privilege(&self, table: &str);

    async fn rename_table(&self, table: &str, new_name: &str) {
        let sql = format!("ALTER TABLE {table} RENAME TO {new_name}");
        self.execute(&sql).await;
    }

    async fn set_default(&self, table: &str, column: &str, value: &str) {
        let sql = format!("ALTER TABLE {table} ALTER COLUMN {column} SET DEFAULT '{value}'");
        self.execute(&sql).await;
    }

    /// Commits transactions that write to `table`, and loses their events. No connector is running.
    async fn commit_and_lose(&self, loss: Loss, table: &str, transactions: &[String]);

    /// Takes a backup of a database that has only this table.
    async fn back_up(&mut self, table: &str);

    /// Replaces the database and its log by the backup. No connector is running.
    async fn restore(&mut self, table: &str);
}

/// Returns the script that `outboxd setup` prints for one table.
pub fn print_setup_script(setup: &Setup, qualified_table: &str) -> String {
    let list = format!("table.include.list={qualified_table}");
    let output = setup.run_command("setup", &["--set", &list]);
    output.assert_exit(0, &[]);
    output.stdout
}
