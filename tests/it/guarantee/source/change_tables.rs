//! SQL Server's change tables, on the mock in `tests/mocks/sqlserver`.

use std::any::Any;

use async_trait::async_trait;
use serde_json::Map;

use super::{Loss, PositionStore, Source, print_setup_script};
use crate::sqlserver_mock::backup::Backup;
use crate::sqlserver_mock::pattern::normalize_sql;
use crate::sqlserver_mock::wire::SqlError;
use crate::sqlserver_mock::{MockSqlServer, PASSWORD};
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::statement_filter::{REFUSAL, StatementFilter};

/// The connector's user, which has only what `outboxd setup` grants.
const USER: &str = "relay";
const APPLICATION: &str = "application";

/// A database in which the capture job runs after every commit.
pub struct ChangeTables {
    name: String,
    pub mock: MockSqlServer,
    store: PositionStore,
    backup: Option<Backup>,
}

impl ChangeTables {
    pub async fn new(store: PositionStore) -> Self {
        let name = format!("t_{}", uuid::Uuid::new_v4().simple());
        let server = MockSqlServer::start(Vec::new());
        server.run(&format!("CREATE DATABASE {name}"));

        let mock = server.database(&name).expect("the new database");
        for user in [USER, APPLICATION] {
            mock.run(&format!(
                "CREATE LOGIN [{user}] WITH PASSWORD = N'{PASSWORD}'; CREATE USER [{user}] FOR LOGIN [{user}]"
            ));
        }

        Self {
            name,
            mock,
            store,
            backup: None,
        }
    }
}

#[async_trait(?Send)]
impl Source for ChangeTables {
    fn is_mock(&self) -> bool {
        true
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn connector(&self) -> Setup {
        let mut setup = Setup::from_connector(Map::new(), Services::without_postgres());
        for (key, value) in [
            (
                "connector.class",
                "io.debezium.connector.sqlserver.SqlServerConnector",
            ),
            ("database.hostname", "localhost"),
            ("database.port", &self.mock.port.to_string()),
            ("database.names", &self.name),
            ("database.user", USER),
            ("database.password", PASSWORD),
            ("driver.trustServerCertificate", "true"),
            ("offset.storage.topic", &format!("{}-offsets", self.name)),
            ("outboxd.http.port", "0"),
        ] {
            setup.set(key, value);
        }
        setup
    }

    async fn filter_statements(&self, _: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        let error = SqlError {
            number: 1047,
            message: REFUSAL,
        };
        self.mock.state().refusals = Some(Box::new(move |sql: &str| {
            filter.refuses(sql).then_some(error)
        }));
        Box::new(())
    }

    fn qualify(&self, table: &str) -> String {
        format!("dbo.{table}")
    }

    async fn replace_position_table(&self, _: &mut Setup) {
        self.mock.replace_position_table();
    }

    async fn execute(&self, sql: &str) {
        self.mock.run(sql);
    }

    async fn execute_as_application(&self, sql: &str) {
        self.mock.run_as(APPLICATION, sql);
    }

    async fn application_rights(&self) -> Vec<String> {
        let entries = self.mock.state().permissions.entries.clone();
        let own = entries.iter().filter(|(it, _)| it.user == APPLICATION);
        own.map(|entry| format!("{entry:?}")).collect()
    }

    /// The mock has no owners, and lets only the administrator change a table.
    async fn add_column(&self, table: &str, column: &str) {
        let sql = format!("ALTER TABLE dbo.{table} ADD {column} int NULL");
        self.mock.run(&sql);
    }

    async fn log_new_columns(&self) {
        self.mock.add_instance(0, "_2");
        self.mock
            .run(&format!("GRANT SELECT ON cdc.dbo_outbox_2_CT TO {USER}"));
    }

    async fn create_table(&self, table: &str) {
        self.mock.run(&format!(
            "CREATE TABLE dbo.{table} (id bigint NOT NULL PRIMARY KEY, aggregatetype nvarchar(64) NULL, \
             aggregateid nvarchar(64) NULL, payload nvarchar(max) NULL, \
             created_at datetime2 NOT NULL DEFAULT SYSUTCDATETIME())"
        ));
        self.mock.run(&format!(
            "GRANT SELECT, INSERT, UPDATE, DELETE ON dbo.{table} TO [{APPLICATION}]"
        ));
    }

    async fn enable(&self, table: &str, setup: &Setup) {
        let script = normalize_sql(&print_setup_script(setup, &self.qualify(table)));

        // The position is in the offsets topic unless outboxd's own tables exist.
        let is_wanted = |statement: &&str| {
            self.store == PositionStore::Table || !statement.contains("outboxd_")
        };
        let statements = script.split_inclusive(';').filter(is_wanted);
        self.mock.run(&String::from_iter(statements));
    }

    async fn revoke_privilege(&self, table: &str) {
        let sql = format!("REVOKE SELECT ON cdc.dbo_{table}_CT FROM {USER}");
        self.mock.run(&sql);
    }

    async fn rename_table(&self, table: &str, new_name: &str) {
        let sql = format!("EXEC sp_rename 'dbo.{table}', '{new_name}'");
        self.mock.run(&sql);
    }

    async fn set_default(&self, table: &str, column: &str, value: &str) {
        let sql = format!("ALTER TABLE dbo.{table} ADD DEFAULT '{value}' FOR {column}");
        self.mock.run(&sql);
    }

    async fn commit_and_lose(&self, loss: Loss, _table: &str, transactions: &[String]) {
        let commit = || {
            for sql in transactions {
                self.mock.run(sql);
            }
        };

        match loss {
            Loss::Purged => {
                commit();
                self.mock.run_cleanup();
            }
            Loss::Unreadable => unreachable!("a change table has no unreadable rows"),
            Loss::Bypassed => {
                self.mock.drop_instance();
                commit();
                self.mock.add_instance(0, "");
            }
        }
    }

    async fn back_up(&mut self, _table: &str) {
        self.backup = Some(self.mock.back_up());
    }

    async fn restore(&mut self, _table: &str) {
        self.mock.restore(self.backup.take().expect("a backup"));
    }
}

impl Drop for ChangeTables {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.mock.assert_no_unknown_statements();
        }
    }
}
