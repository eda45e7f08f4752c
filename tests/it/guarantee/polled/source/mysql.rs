//! Polled tables on a real MySQL server.

use std::any::Any;

use async_trait::async_trait;

use super::{OUTBOX, SECOND, Source, Syntax};
use crate::guarantee::source::{Binlog, PositionStore, Source as _};
use crate::support::mysql::Server;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::statement_filter::StatementFilter;

const PASSWORD: &str = "relay-password";

/// The database and the accounts of the log's adapter, without the privileges for the binlog.
pub struct MySql(Binlog);

impl MySql {
    pub async fn new() -> Self {
        let binlog = Binlog::on(&Server::shared(), PositionStore::Topic).await;
        let sql = format!(
            "REVOKE REPLICATION SLAVE, REPLICATION CLIENT ON *.* FROM {}",
            binlog.name()
        );
        binlog.execute(&sql).await;
        Self(binlog)
    }
}

#[async_trait(?Send)]
impl Source for MySql {
    fn name(&self) -> &str {
        &self.0.database.name
    }

    fn syntax(&self) -> Syntax {
        Syntax {
            time: "datetime(6)",
            now: "(UTC_TIMESTAMP(6))",
            meta_key: "JSON_UNQUOTE(JSON_EXTRACT(meta, '$.key'))",
        }
    }

    fn connector(&self) -> Setup {
        let name = self.name();
        let mut setup = self.0.database.minimal_setup(Services::without_postgres());
        setup.use_polling();
        setup.set("database.user", name);
        setup.set("database.password", PASSWORD);
        setup.set(
            "table.include.list",
            &format!("{name}.{OUTBOX},{name}.{SECOND}"),
        );
        setup
    }

    async fn grant(&self, setup: &mut Setup) {
        let script = setup.run_command("setup", &[]);
        script.assert_exit(0, &[]);
        self.0.database.execute(&script.stdout).await;
    }

    async fn execute(&self, sql: &str) {
        self.0.database.execute(sql).await;
    }

    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        self.0.filter_statements(setup, filter).await
    }

    async fn execute_as_application(&self, sql: &str) {
        self.0.execute_as_application(sql).await;
    }

    async fn application_rights(&self) -> Vec<String> {
        self.0.application_rights().await
    }

    async fn expect_error(&self, sql: &str) -> String {
        let session = self.0.database.open_session().await;
        session.try_execute(sql).await.expect_err(sql).to_string()
    }

    async fn refuse_writes(&self, id: usize) {
        for write in ["UPDATE", "DELETE"] {
            let sql = format!(
                "CREATE TRIGGER refuse_{write} BEFORE {write} ON {OUTBOX} FOR EACH ROW
                 IF OLD.id = {id} THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = OLD.payload; END IF"
            );
            self.execute(&sql).await;
        }
    }

    async fn allow_writes(&self) {
        self.execute("DROP TRIGGER refuse_UPDATE; DROP TRIGGER refuse_DELETE")
            .await;
    }

    async fn lock(&self, id: usize) -> Box<dyn Any> {
        let session = self.0.database.open_session().await;
        let sql = format!("BEGIN; UPDATE {OUTBOX} SET attempts = 0 WHERE id = {id}");
        session.execute(&sql).await;
        Box::new(session)
    }

    async fn count(&self, table: &str, condition: &str) -> usize {
        let sql = format!("SELECT COUNT(*) FROM {table} WHERE {condition}");
        self.0
            .database
            .query_text(&sql)
            .await
            .unwrap()
            .parse()
            .unwrap()
    }
}
