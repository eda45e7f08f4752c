//! MySQL's binlog, on a real server.

use std::any::Any;

use async_trait::async_trait;

use super::{Loss, PositionStore, Source, print_setup_script};
use crate::support::mysql::{Database, Server, Session};
use crate::support::outboxd::Setup;
use crate::support::proxy::{Framing, Proxy};
use crate::support::services::Services;
use crate::support::statement_filter::StatementFilter;

const PASSWORD: &str = "relay-password";

/// A database whose name is also that of the connector's account.
pub struct Binlog {
    application: Session,
    pub database: Database,
    store: PositionStore,
}

impl Binlog {
    /// Uses a server that only this suite shares. Other tests log statements instead of rows, which
    /// makes every connector on their server audit its outboxes.
    pub async fn shared(store: PositionStore) -> Self {
        Self::on(&Server::shared_in("mysql-guarantee", &[]), store).await
    }

    /// Like [`Self::shared`], with an account that may read the tables that are created later.
    pub async fn for_later_tables(store: PositionStore) -> Self {
        let binlog = Self::shared(store).await;
        let name = binlog.name();
        binlog
            .execute(&format!("GRANT SELECT ON {name}.* TO {name}"))
            .await;
        binlog
    }

    /// Starts a server for a scenario that damages the binlog.
    pub async fn dedicated(store: PositionStore) -> Self {
        Self::on(&Server::dedicated().start(), store).await
    }

    pub async fn on(server: &Server, store: PositionStore) -> Self {
        let database = Database::create(server).await;
        let name = &database.name;
        let account = format!(
            "CREATE USER {name} IDENTIFIED BY '{PASSWORD}';
             GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {name};
             CREATE USER {name}_app IDENTIFIED BY '{PASSWORD}';
             GRANT ALL ON {name}.* TO {name}_app"
        );
        database.execute(&account).await;

        let application = server.try_session(&format!("{name}_app"), PASSWORD).await;
        let application = application.expect("connect as the application");
        application.execute(&format!("USE {name}")).await;

        Self {
            application,
            database,
            store,
        }
    }

    async fn execute_unlogged(&self, sql: &str) {
        let sql = format!("SET sql_log_bin = 0; {sql}; SET sql_log_bin = 1");
        self.database.execute(&sql).await;
    }

    async fn execute_as_statements(&self, transactions: &[String]) {
        self.database.execute("SET binlog_format = STATEMENT").await;
        for sql in transactions {
            self.execute(sql).await;
        }
        self.database.execute("SET binlog_format = ROW").await;
    }
}

#[async_trait(?Send)]
impl Source for Binlog {
    fn name(&self) -> &str {
        &self.database.name
    }

    fn connector(&self) -> Setup {
        let mut setup = self.database.minimal_setup(Services::without_postgres());
        setup.set("database.user", self.name());
        setup.set("database.password", PASSWORD);
        setup.set("database.include.list", self.name());
        setup.set("include.schema.changes", "false");

        if self.store == PositionStore::Table {
            setup.set("outboxd.position.table", &self.qualify("outboxd_position"));
        }
        setup
    }

    fn qualify(&self, table: &str) -> String {
        format!("{}.{table}", self.name())
    }

    async fn replace_position_table(&self, setup: &mut Setup) {
        setup.set("outboxd.position.table", &self.qualify("other_position"));
        self.enable("outbox", setup).await;
    }

    async fn execute(&self, sql: &str) {
        let sql = format!("BEGIN; {}; COMMIT", sql.trim_end().trim_end_matches(';'));
        self.database.execute(&sql).await;
    }

    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        let server = format!("127.0.0.1:{}", self.database.server.port());
        let proxy = Proxy::with_target(&server, Framing::MySql).await;
        proxy.set_filter(filter);

        setup.set("database.port", &proxy.port().to_string());
        setup.set("database.ssl.mode", "disabled");
        Box::new(proxy)
    }

    async fn execute_as_application(&self, sql: &str) {
        let sql = format!("BEGIN; {sql}; COMMIT");
        self.application.execute(&sql).await;
    }

    /// MySQL's tables have no owner.
    async fn application_rights(&self) -> Vec<String> {
        let sql = format!("SHOW GRANTS FOR {}_app", self.name());
        let rows = self.database.query(&sql).await;
        rows.into_iter().flatten().flatten().collect()
    }

    /// The creation time is local to a zone that the server does not know, far behind UTC. A repair
    /// that takes it for UTC would find no row.
    async fn create_table(&self, table: &str) {
        let sql = format!(
            "CREATE TABLE {table} (id bigint AUTO_INCREMENT PRIMARY KEY, aggregatetype varchar(64), \
             aggregateid varchar(64), payload text, \
             created_at datetime(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6) - INTERVAL 11 HOUR))"
        );
        self.execute_as_application(&sql).await;
    }

    async fn create_table_with_uuids(&self, table: &str) {
        let sql = format!(
            "CREATE TABLE {table} (id char(36) PRIMARY KEY, aggregatetype varchar(64), \
             aggregateid varchar(64), payload text, \
             event_date timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6))"
        );
        self.execute_as_application(&sql).await;
    }

    async fn rewrite_table(&self, table: &str) {
        let sql = format!("ALTER TABLE {table} ADD token int NULL, ALGORITHM = COPY");
        self.execute_as_application(&sql).await;
    }

    async fn enable(&self, table: &str, setup: &Setup) {
        let script = print_setup_script(setup, &self.qualify(table));
        self.database.execute(&script).await;
    }

    async fn revoke_privilege(&self, table: &str) {
        let sql = format!("REVOKE SELECT ON {table} FROM {}", self.name());
        self.execute(&sql).await;
    }

    async fn commit_and_lose(&self, loss: Loss, table: &str, transactions: &[String]) {
        match loss {
            Loss::Purged => {
                for sql in transactions {
                    self.execute(sql).await;
                }
                self.database.purge_binlogs().await;
            }
            Loss::Unreadable => self.execute_as_statements(transactions).await,
            // The binlog has only the statement that fires the trigger. That is a mere suspicion, which
            // pages only for rows whose time has a zone.
            Loss::Bypassed => {
                let column = "created_at timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)";
                self.execute(&format!("ALTER TABLE {table} MODIFY {column}"))
                    .await;

                let trigger = format!(
                    "CREATE TABLE orders (id int PRIMARY KEY);
                     CREATE TRIGGER write_events AFTER INSERT ON orders FOR EACH ROW BEGIN {}; END",
                    transactions.join("; ")
                );
                self.execute_unlogged(&trigger).await;

                let order = "INSERT INTO orders VALUES (1)".to_owned();
                self.execute_as_statements(&[order]).await;
            }
        }
    }

    async fn back_up(&mut self, table: &str) {
        let sql = format!("CREATE TABLE backup LIKE {table}; INSERT INTO backup TABLE {table}");
        self.execute_unlogged(&sql).await;
    }

    /// A restored server starts a new binlog, which uses the names of the former files again.
    async fn restore(&mut self, table: &str) {
        let sql = format!("DROP TABLE {table}; RENAME TABLE backup TO {table}");
        self.execute_unlogged(&sql).await;
        self.database.reset_binlog().await;
    }
}
