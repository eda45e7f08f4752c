//! PostgreSQL's WAL, on a real server.

use std::any::Any;

use async_trait::async_trait;

use super::{Loss, Source};
use crate::guarantee::form::Form;
use crate::guarantee::writer::postgres_table_sql;
use crate::log::gap_matrix::comment;
use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::role::{Role, empty_publication};
use crate::support::services::{Services, postgres_version, skip_test};
use crate::support::statement_filter::StatementFilter;

const PASSWORD: &str = "relay-password";

/// The publication that exists before the first start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Publication {
    /// The administrator adds each outbox to it.
    OfOutboxes,
    ForAllTables,
    /// None. The file says `all_tables`, for which PostgreSQL requires a superuser.
    CreatedByConnector,
    /// None. The file says `filtered`, and the role is a member of the application's, so that the
    /// connector adds each outbox by itself.
    ExtendedByConnector,
}

/// A database whose name is also that of the connector's role, publication and slot.
pub struct Wal {
    pub database: TestDatabase,
    publication: Publication,
    role: Role,
    form: Form,
}

impl Wal {
    /// Creates a database for a scenario that must pass with every kind of role.
    pub async fn new(publication: Publication) -> Self {
        Self::with_role(publication, Role::for_this_test()).await
    }

    /// Creates a database for a scenario about the mapping of events, which change events do not have.
    pub async fn routed() -> Self {
        Self::with_form(Publication::OfOutboxes, Role::for_this_test(), Form::Routed).await
    }

    pub async fn with_role(publication: Publication, role: Role) -> Self {
        Self::with_form(publication, role, Form::requested()).await
    }

    pub async fn with_form(publication: Publication, role: Role, form: Form) -> Self {
        let database = TestDatabase::empty(Services::shared()).await;
        database.create_application_role().await;
        let wal = Self {
            database,
            publication,
            role,
            form,
        };

        let name = wal.name();
        let login = format!("CREATE ROLE {name} LOGIN REPLICATION PASSWORD '{PASSWORD}'");
        wal.execute(&login).await;

        if role == Role::WithEmptyPublication {
            let empty = empty_publication(&wal.database);
            let sql =
                format!("CREATE PUBLICATION {empty}; ALTER PUBLICATION {empty} OWNER TO {name}");
            wal.execute(&sql).await;
        }

        match publication {
            Publication::OfOutboxes => wal.create_publication("").await,
            Publication::ForAllTables => wal.create_publication("FOR ALL TABLES").await,
            Publication::CreatedByConnector => {
                wal.execute(&format!("ALTER ROLE {name} SUPERUSER")).await;
            }
            Publication::ExtendedByConnector => {
                let application = wal.database.application_role();
                wal.execute(&format!("GRANT {application} TO {name}")).await;
            }
        }
        wal
    }

    async fn create_publication(&self, tables: &str) {
        let name = self.name();
        let operations = self.form.published_operations();
        let sql = format!("CREATE PUBLICATION {name} {tables} WITH (publish = '{operations}')");
        self.execute(&sql).await;

        let owner = match (self.role, self.publication) {
            (Role::Owner, _) => name.to_owned(),
            (_, Publication::OfOutboxes) => self.database.application_role(),
            _ => "CURRENT_USER".to_owned(),
        };
        self.alter_publication(&format!("OWNER TO {owner}")).await;
    }

    pub async fn alter_publication(&self, change: &str) {
        let sql = format!("ALTER PUBLICATION {} {change}", self.name());
        self.execute(&sql).await;
    }

    async fn drop_slot(&self) {
        let sql = format!("SELECT pg_drop_replication_slot('{}')", self.name());
        self.execute(&sql).await;
    }
}

#[async_trait(?Send)]
impl Source for Wal {
    fn name(&self) -> &str {
        &self.database.name
    }

    fn connector(&self) -> Setup {
        let mut setup = Setup::minimal(&self.database);
        self.role.configure(&mut setup, &self.database);
        setup.set("database.password", PASSWORD);

        let mode = match self.publication {
            Publication::CreatedByConnector => "all_tables",
            Publication::ExtendedByConnector => "filtered",
            Publication::OfOutboxes | Publication::ForAllTables => "disabled",
        };
        setup.set("publication.autocreate.mode", mode);
        setup
    }

    fn form(&self) -> Form {
        self.form
    }

    fn qualify(&self, table: &str) -> String {
        format!("public.{table}")
    }

    async fn log_updates(&self) {
        self.alter_publication("SET (publish = 'insert, update')")
            .await;
    }

    fn resumes_with_rows(&self) -> bool {
        true
    }

    fn can_prove_repairs(&self) -> bool {
        true
    }

    async fn wait_until_released(&self) {
        eventually("the slot is inactive or missing", async || {
            let is_active = self.database.slot_column("active").await;
            (is_active.as_deref() != Some("true")).then_some(())
        })
        .await;
    }

    async fn wait_until_cluster_is_recorded(&self) {
        eventually("the cluster is on record", async || {
            comment::read(&self.database)
                .await?
                .get("cluster")
                .map(|_| ())
        })
        .await;
    }

    /// Uses a new session, because its end reports the statistics from which audits learn of deleted
    /// rows. An idle session can delay them for longer than the tests' shortened timers wait.
    async fn execute(&self, sql: &str) {
        execute(&self.database.open_session().await, sql).await;
    }

    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any> {
        let proxy = Proxy::with_postgres_target(self.database.services.pg_port).await;
        proxy.set_filter(filter);
        setup.use_database_proxy(&proxy);
        Box::new(proxy)
    }

    async fn execute_as_application(&self, sql: &str) {
        execute(&self.database.open_application_session().await, sql).await;
    }

    async fn application_rights(&self) -> Vec<String> {
        self.database.application_rights().await
    }

    async fn create_table(&self, table: &str) {
        self.execute_as_application(&postgres_table_sql(table))
            .await;
    }

    async fn create_table_with_uuids(&self, table: &str) {
        let sql = format!(
            "CREATE TABLE {table} (id uuid PRIMARY KEY, aggregatetype text, aggregateid text, \
             payload text, event_date timestamptz NOT NULL DEFAULT now())"
        );
        self.execute_as_application(&sql).await;
    }

    async fn reclaim_space(&self, table: &str) {
        self.execute(&format!("VACUUM {table}")).await;
    }

    async fn rewrite_table(&self, table: &str) {
        let sql = format!("ALTER TABLE {table} ADD token uuid DEFAULT gen_random_uuid()");
        self.execute_as_application(&sql).await;
    }

    async fn enable(&self, table: &str, _setup: &Setup) {
        let grant = format!("GRANT SELECT ON {table} TO {}", self.name());
        self.execute(&grant).await;

        let listed =
            format!("SELECT max(pubname) FROM pg_publication_tables WHERE tablename = '{table}'");
        let is_published = self.database.query_text(&listed).await.is_some();
        if self.publication == Publication::OfOutboxes && !is_published {
            self.alter_publication(&format!("ADD TABLE {table}")).await;
        }
    }

    async fn revoke_privilege(&self, table: &str) {
        let sql = format!("REVOKE SELECT ON {table} FROM {}", self.name());
        self.execute(&sql).await;
    }

    async fn commit_and_lose(&self, loss: Loss, table: &str, transactions: &[String]) {
        match loss {
            // The server keeps its WAL only for a slot.
            Loss::Purged => self.drop_slot().await,
            Loss::Unreadable if postgres_version() < 15 => skip_test("requires PostgreSQL 15"),
            // The server applies the filter that was in force when a row was written, and fails.
            Loss::Unreadable => {
                let change = format!("SET TABLE {table} WHERE (1 / (id - id) = 0)");
                self.alter_publication(&change).await;
            }
            Loss::Bypassed => self.alter_publication(&format!("DROP TABLE {table}")).await,
        }

        let transactions = transactions
            .iter()
            .map(|sql| format!("BEGIN; {sql}; COMMIT;"));
        self.execute_as_application(&String::from_iter(transactions))
            .await;

        if !matches!(loss, Loss::Purged) {
            self.alter_publication(&format!("SET TABLE {table}")).await;
        }
    }

    /// Copies what `pg_dump` does: the rows, and the publications' comments.
    async fn back_up(&mut self, table: &str) {
        let sql = format!(
            "CREATE SCHEMA backup;
             CREATE TABLE backup.rows AS TABLE {table};
             CREATE TABLE backup.comment AS SELECT pubname, obj_description(oid, 'pg_publication') AS text FROM pg_publication"
        );
        self.execute(&sql).await;
    }

    async fn restore(&mut self, table: &str) {
        let name = self.name();
        self.drop_slot().await;
        let remove = format!("DROP PUBLICATION {name}; DROP TABLE {table}");
        self.execute(&remove).await;

        self.create_table(table).await;
        let load =
            format!("INSERT INTO {table} TABLE backup.rows; GRANT SELECT ON {table} TO {name}");
        self.execute(&load).await;

        self.create_publication(&format!("FOR TABLE {table}")).await;
        let comments =
            "SELECT string_agg(format('COMMENT ON PUBLICATION %I IS %L', pubname, text), ';')
                        FROM backup.comment";
        let comments = self.database.query_text(comments).await.unwrap();
        self.execute(&comments).await;
    }
}
