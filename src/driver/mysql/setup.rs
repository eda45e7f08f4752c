//! The idempotent setup script for MySQL and MariaDB outboxes.

use crate::config::{MySqlSettings, PollConfig};
use crate::driver::setup::{ColumnTypes, check_new_table, event_columns, sql_comment};
use crate::driver::{CommandError, Output};
use crate::model::finding::FindingSubject;
use crate::model::{Fix, TableKind, TableName};
use crate::relay::check_polled_tables;
use crate::source::mysql::binlog::position_table;
use crate::source::mysql::catalog;
use crate::source::mysql::connection::{Connection, literal, quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::stored_tables::ROW_COUNTERS;
use crate::source::poll::Keep;

const EVENT_COLUMNS: [(&str, &str); 6] = [
    ("id", "CHAR(36) NOT NULL"),
    ("aggregate_type", "VARCHAR(255) NOT NULL"),
    ("aggregate_id", "VARCHAR(255) NOT NULL"),
    ("type", "VARCHAR(255) NOT NULL"),
    ("payload", "JSON"),
    (
        "created_at",
        "TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)",
    ),
];
const TYPES: ColumnTypes = ColumnTypes {
    text: "TEXT",
    json: "JSON",
    integer: "INT",
    timestamp: "DATETIME(6)",
};
/// The order of insertion. It is the primary key, so that InnoDB appends rows, and a snapshot
/// reads them in that order.
const POSITION_COLUMN: &str = "`position` BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY";
const POLLING_DEFINITIONS: [&str; 4] = [
    "`processed_on_utc` DATETIME(6) NULL",
    "`attempts` INT NOT NULL DEFAULT 0",
    "`last_error` VARCHAR(500) NULL",
    "INDEX outbox_pending (`processed_on_utc`, `position`)",
];

/// The SQL that prepares a server for one connector.
pub(super) struct Script<'c> {
    config: &'c MySqlSettings,
    /// The account as the server knows it, if it can log in already.
    account: Option<String>,
    existing: Vec<TableName>,
    /// The outboxes that are not known to exist.
    missing: Vec<TableName>,
}

impl<'c> Script<'c> {
    /// Returns the script for a server that has neither the account nor the tables.
    pub(super) fn for_new_tables(config: &'c MySqlSettings) -> Self {
        Self {
            config,
            account: None,
            existing: Vec::new(),
            missing: config.source.tables.named_outboxes().unwrap_or_default(),
        }
    }

    /// Returns the script for what the connector's account can see. It may not exist yet.
    ///
    /// # Errors
    /// Fails if no outbox is found, and the options name none.
    pub(super) async fn inspect(
        config: &'c MySqlSettings,
        output: &dyn Output,
    ) -> Result<Self, CommandError> {
        let mut script = Self::for_new_tables(config);
        match script.find_existing().await {
            Ok(visible) => {
                let check = |table| check_new_table(table, "table.include.list", &visible);
                for problem in script.missing.iter().filter_map(check) {
                    output.notice(&format_args!("warning: {problem}"));
                }
            }
            Err(error) => output.notice(&format_args!(
                "warning: the script assumes that nothing exists yet, because the server could not be inspected: {error}"
            )),
        }
        if script.existing.is_empty() && script.missing.is_empty() {
            return Err(CommandError::usage(
                "the connector's account sees no outbox table, and none can be derived from \
                 table.include.list; specify the list as database.table",
            ));
        }
        Ok(script)
    }

    /// Records the account and the outboxes that exist. Returns all visible tables.
    async fn find_existing(&mut self) -> Result<Vec<TableName>, MySqlError> {
        let options = &self.config.source.options;
        let connection = Connection::open(options).await?;
        let rows = connection.query("SELECT CURRENT_USER()").await?;
        let account = rows.first().and_then(|row| row.text(0)?.rsplit_once('@'));
        self.account = account.map(|(user, host)| format!("{}@{}", quote(user), quote(host)));
        for table in catalog::outboxes(&connection, options).await? {
            let kind = (options.tables).kind(&table.name, |name| table.column(name).is_some());
            if matches!(kind, Ok(TableKind::Outbox | TableKind::Unreadable)) {
                // The list ignores case, whereas the server may not.
                let name = table.name.to_string();
                (self.missing).retain(|it| !it.to_string().eq_ignore_ascii_case(&name));
                self.existing.push(table.name);
            }
        }
        catalog::tables(&connection).await
    }

    pub(super) fn write(&self, output: &dyn Output) {
        let MySqlSettings {
            source,
            polling,
            capture,
            ..
        } = self.config;
        let comment = |text: &str| output.line(&sql_comment(text));
        comment(&format!(
            "Setup for {}. Run this script as an administrator, for example with mysql < FILE.",
            source.options.location()
        ));
        let account = self.account.clone().unwrap_or_else(|| {
            let account = format!("{}@`%`", quote(&source.user));
            comment(&format!(
                "First create the account with your own password, unless it exists:\n  \
                 CREATE USER {account} IDENTIFIED BY '...';"
            ));
            account
        });
        for table in self.missing.iter().filter(|_| self.creates_tables()) {
            output.line(&"\n-- Check the name: a table that is missing is created empty.");
            output.line(&self.create_statement(table));
        }
        output.line(&"");
        let privileges = match polling.as_ref().map(|it| it.queue.keep) {
            None => {
                comment(
                    "MySQL cannot limit these privileges: the account can read every change on the server.",
                );
                output.line(&format_args!(
                    "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account};"
                ));
                "SELECT"
            }
            Some(Keep::Forever) => "SELECT, UPDATE",
            Some(_) => "SELECT, UPDATE, DELETE",
        };
        let grant = |privileges: &str, table: &TableName| {
            let table = quote_table(table);
            output.line(&format_args!("GRANT {privileges} ON {table} TO {account};"));
        };
        for table in self.existing.iter().chain(&self.missing) {
            grant(privileges, table);
        }
        if let Some(table) = &capture.position_table {
            output.line(&"\n-- Stores the position up to which events have been delivered.");
            let statement = position_table::create_statement(table);
            output.line(&format_args!("{};", statement.trim_end_matches(';')));
            grant(position_table::PRIVILEGES, table);
        }
        if polling.is_none() {
            write_counters_grant(&account, output);
        }
    }

    /// Returns whether missing tables are created. A mapping describes a table that exists.
    fn creates_tables(&self) -> bool {
        let mapping = &self.config.source.mapping;
        mapping.states.is_none()
            && mapping.due.is_none()
            && mapping.identity.is_empty()
            && mapping.order_by.is_empty()
    }

    fn create_statement(&self, table: &TableName) -> String {
        let router = &self.config.router;
        let columns = event_columns(router, EVENT_COLUMNS, &TYPES);
        let has_id = columns.iter().any(|(name, _)| *name == router.id_column);
        let columns = columns.iter();
        let mut definitions = vec![POSITION_COLUMN.to_owned()];
        definitions.extend(columns.map(|(name, rest)| format!("{} {rest}", quote(name))));
        if self.config.polling.is_some() {
            definitions.extend(POLLING_DEFINITIONS.map(str::to_owned));
        }
        definitions.extend(has_id.then(|| format!("UNIQUE ({})", quote(&router.id_column))));
        format!(
            "CREATE TABLE IF NOT EXISTS {} (\n    {}\n) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;",
            quote_table(table),
            definitions.join(",\n    ")
        )
    }
}

/// Writes the optional grant. Plain SQL has no other way to skip a statement that would fail.
fn write_counters_grant(account: &str, output: &dyn Output) {
    let grant = literal(&format!("GRANT SELECT ON {ROW_COUNTERS} TO {account}"));
    output.line(&format_args!(
        "\n-- Optional: shows an audit that no row was deleted. Skipped if you cannot grant it.\n\
         SET @outboxd_grant = IF(EXISTS (SELECT 1 FROM information_schema.user_privileges\n    \
         WHERE REPLACE(grantee, '''', '') = CURRENT_USER() AND privilege_type = 'SELECT' AND is_grantable = 'YES'),\n    \
         {grant}, 'DO 0');\n\
         PREPARE outboxd_grant FROM @outboxd_grant;\n\
         EXECUTE outboxd_grant;"
    ));
}

/// Writes the columns and indexes that the existing polled tables lack, each with its reason.
pub(super) async fn write_table_changes(config: PollConfig<'_>, output: &dyn Output) {
    let (findings, _) = Box::pin(check_polled_tables(config, |_| {})).await;
    for finding in findings {
        if finding.is_about(FindingSubject::TableDefinition)
            && let Some(Fix::Sql(sql)) = finding.mend
        {
            let (reason, sql) = (sql_comment(&finding.what), sql.trim_end_matches(';'));
            output.line(&format_args!("\n{reason}\n{sql};"));
        }
    }
}
