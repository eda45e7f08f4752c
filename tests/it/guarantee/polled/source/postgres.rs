//! Polled tables on a real PostgreSQL server.

use std::any::Any;

use async_trait::async_trait;

use super::{OUTBOX, SECOND, Source, Syntax};
use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::services::Services;
use crate::support::statement_filter::StatementFilter;

pub struct Postgres(TestDatabase);

impl Postgres {
    pub async fn new() -> Self {
        let database = TestDatabase::empty(Services::shared()).await;
        database.create_application_role().await;
        Self(database)
    }
}

#[async_trait(?Send)]
impl Source for Postgres {
    fn name(&self) -> &str {
        &self.0.name
    }

    fn syntax(&self) -> Syntax {
        Syntax {
            time: "timestamptz",
            now: "now()",
            meta_key: "(meta::jsonb->>'key')",
        }
    }

    fn connector(&self) -> Setup {
        let mut setup = Setup::minimal(&self.0);
        setup.use_polling();
        setup.set(
            "table.include.list",
            &format!("public.{OUTBOX},public.{SECOND}"),
        );
        setup
    }

    async fn grant(&self, setup: &mut Setup) {
        setup.use_role_from_setup(&self.0, &format!("r_{}", self.name()), "relay-password");
    }

    async fn execute(&self, sql: &str) {
        self.0.execute(sql).await;
    }

    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        let proxy = Proxy::with_postgres_target(self.0.services.pg_port).await;
        proxy.set_filter(filter);
        setup.use_database_proxy(&proxy);
        Box::new(proxy)
    }

    async fn execute_as_application(&self, sql: &str) {
        execute(&self.0.open_application_session().await, sql).await;
    }

    async fn application_rights(&self) -> Vec<String> {
        self.0.application_rights().await
    }

    async fn expect_error(&self, sql: &str) -> String {
        let session = self.0.open_session().await;
        format!("{:?}", session.batch_execute(sql).await.expect_err(sql))
    }

    async fn refuse_writes(&self, id: usize) {
        let sql = format!(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no: %', OLD.payload; END$$;
             CREATE TRIGGER refuse BEFORE UPDATE OR DELETE ON {OUTBOX} FOR EACH ROW WHEN (OLD.id = {id})
             EXECUTE FUNCTION refuse()"
        );
        self.execute(&sql).await;
    }

    async fn allow_writes(&self) {
        self.execute("DROP FUNCTION refuse CASCADE").await;
    }

    async fn lock(&self, id: usize) -> Box<dyn Any> {
        let session = self.0.open_session().await;
        let sql = format!("BEGIN; UPDATE {OUTBOX} SET attempts = 0 WHERE id = {id}");
        execute(&session, &sql).await;
        Box::new(session)
    }

    async fn count(&self, table: &str, condition: &str) -> usize {
        let sql = format!("SELECT count(*)::text FROM {table} WHERE {condition}");
        self.0.query_text(&sql).await.unwrap().parse().unwrap()
    }
}
