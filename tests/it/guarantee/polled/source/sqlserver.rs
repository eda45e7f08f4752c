//! Polled tables on the SQL Server mock in `tests/mocks/sqlserver`.

use std::any::Any;

use async_trait::async_trait;

use super::{OUTBOX, SECOND, Source, Syntax};
use crate::guarantee::source::{ChangeTables, PositionStore, Source as _, print_setup_script};
use crate::support::outboxd::Setup;
use crate::support::statement_filter::StatementFilter;

/// The database and the user of the log's adapter, without any capture.
pub struct SqlServer(ChangeTables);

impl SqlServer {
    pub async fn new() -> Self {
        Self(ChangeTables::new(PositionStore::Topic).await)
    }
}

#[async_trait(?Send)]
impl Source for SqlServer {
    fn shows_address(&self) -> bool {
        false
    }

    fn shows_standbys(&self) -> bool {
        false
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn syntax(&self) -> Syntax {
        Syntax {
            time: "datetime2",
            now: "SYSUTCDATETIME()",
            meta_key: "JSON_VALUE(meta, '$.key')",
        }
    }

    fn connector(&self) -> Setup {
        let mut setup = self.0.connector();
        setup.use_polling();
        setup.set("table.include.list", &format!("dbo.{OUTBOX},dbo.{SECOND}"));
        setup
    }

    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        self.0.filter_statements(setup, filter).await
    }

    async fn grant(&self, setup: &mut Setup) {
        for table in [OUTBOX, SECOND] {
            self.0
                .mock
                .run(&print_setup_script(setup, &self.0.qualify(table)));
        }
    }

    async fn execute(&self, sql: &str) {
        self.0
            .mock
            .run(&sql.replace("payload text", "payload nvarchar(max)"));
    }

    async fn execute_as_application(&self, sql: &str) {
        self.0.execute_as_application(sql).await;
    }

    async fn application_rights(&self) -> Vec<String> {
        self.0.application_rights().await
    }

    /// The mock has no owners, and lets only the administrator change a table.
    async fn migrate(&self, table: &str, sql: &str) {
        self.execute(sql).await;
        self.execute(&format!(
            "GRANT SELECT, INSERT, UPDATE, DELETE ON dbo.{table} TO [application]"
        ))
        .await;
    }

    async fn refuse_writes(&self, id: usize) {
        self.0.mock.state().tables[0].protected_id = Some(id.try_into().unwrap());
    }

    async fn allow_writes(&self) {
        self.0.mock.state().tables[0].protected_id = None;
    }

    async fn lock(&self, id: usize) -> Box<dyn Any> {
        let transaction = self.0.mock.begin();
        transaction.run(&format!("UPDATE {OUTBOX} SET attempts = 0 WHERE id = {id}"));
        Box::new(transaction)
    }

    async fn set_default(&self, column: &str, value: &str) {
        let sql = format!("ALTER TABLE {OUTBOX} ADD DEFAULT {value} FOR {column}");
        self.execute(&sql).await;
    }

    async fn rename_column(&self, column: &str, new_name: &str) {
        let sql = format!("EXEC sp_rename 'dbo.{OUTBOX}.{column}', '{new_name}', 'COLUMN'");
        self.execute(&sql).await;
    }

    async fn count(&self, table: &str, condition: &str) -> usize {
        let sql = format!("SELECT COUNT(*) FROM {table} WITH (NOLOCK) WHERE {condition}");
        self.0.mock.run(&sql)[0][0].parse().unwrap()
    }
}
