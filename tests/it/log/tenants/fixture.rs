//! A database with a schema per tenant, and the role that `outboxd setup` creates for it.

use serde_json::Value;

use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;
use crate::support::{eventually, topic};

pub struct Tenants {
    pub database: TestDatabase,
    pub setup: Setup,
}

/// Returns the statements that create a tenant's schema and outbox.
pub fn create(tenant: usize) -> String {
    format!(
        "CREATE SCHEMA t{tenant};
         CREATE TABLE t{tenant}.outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, type text, payload text);"
    )
}

/// Returns the statement that writes events with the tenant's key and these numbers as payloads.
pub fn insert(tenant: usize, first: usize, last: usize) -> String {
    format!(
        "INSERT INTO t{tenant}.outbox SELECT gen_random_uuid(), 'claim', 't{tenant}', 'T', n
         FROM generate_series({first}, {last}) n;"
    )
}

impl Tenants {
    /// Creates tenants 0 and 1 on the shared servers.
    pub async fn new() -> Self {
        Self::create(Services::shared(), 2).await
    }

    pub async fn create(services: Services, count: usize) -> Self {
        let database = TestDatabase::empty(services).await;
        let schemas: String = (0..count).map(create).collect();
        database.execute(&schemas).await;
        let mut setup = Setup::new(&database);
        setup.set("table.include.list", r"t\d+\.outbox");
        setup.set("database.user", &database.name);
        setup.set("database.password", "relay-password");
        let port = database.services.pg_port;
        let url = format!("postgres://postgres:postgres@localhost:{port}");
        let output = setup.run_command("setup", &["--apply", "--as", &url]);
        output.assert_exit(0, &[]);
        let tenants = Self { database, setup };
        topic::create(&tenants.database.services.kafka, &tenants.topic(), 1).await;
        tenants
    }

    pub fn topic(&self) -> String {
        format!("{}.claim.events", self.database.name)
    }

    /// Returns the statements that create a tenant whose outbox the role can read but not publish.
    pub fn readable(&self, tenant: usize) -> String {
        let role = &self.database.name;
        format!(
            "{} GRANT USAGE ON SCHEMA t{tenant} TO {role}; GRANT SELECT ON t{tenant}.outbox TO {role};",
            create(tenant)
        )
    }

    /// Returns the statements that create a tenant whose outbox the role owns.
    pub fn owned(&self, tenant: usize) -> String {
        let (tenant_sql, role) = (self.readable(tenant), &self.database.name);
        format!("{tenant_sql} ALTER TABLE t{tenant}.outbox OWNER TO {role};")
    }

    pub fn publish(&self, tenant: usize) -> String {
        let name = &self.database.name;
        format!("ALTER PUBLICATION {name} ADD TABLE t{tenant}.outbox;")
    }

    /// Runs the statements as one transaction, in a session that then reports its statistics.
    pub async fn run(&self, statements: &[String]) {
        execute(&self.database.open_session().await, &statements.concat()).await;
    }

    pub async fn is_published(&self, tenant: usize) -> bool {
        let sql = format!(
            "SELECT count(*)::text FROM pg_publication_rel WHERE prrelid = 't{tenant}.outbox'::regclass"
        );
        self.database.query_text(&sql).await.as_deref() == Some("1")
    }

    pub async fn wait_until_published(&self, tenant: usize) {
        eventually("the tenant is published", async || {
            self.is_published(tenant).await.then_some(())
        })
        .await;
    }

    /// Waits until the stored list of gaps is empty. It includes those that are not shown.
    pub async fn wait_until_no_gap_is_stored(&self) {
        let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
        let prefix = format!("outboxd gaps of {}: ", self.database.name);
        eventually("no gap is stored", async || {
            let comment = self.database.query_text(comment).await?;
            let mut parts = comment.split("; ");
            let stored: Value =
                serde_json::from_str(parts.find_map(|it| it.strip_prefix(&prefix))?).ok()?;
            stored["open"].as_array()?.is_empty().then_some(())
        })
        .await;
    }

    /// Waits until everything written is confirmed, and returns the tenant's delivered numbers.
    pub async fn delivered(&self, tenant: usize) -> Vec<usize> {
        // The slot passes this write only after any backfill that has begun.
        self.database.execute("SELECT pg_current_xact_id()").await;
        self.database.wait_until_confirmed().await;
        let records = topic::read_all(&self.database.services.kafka, &self.topic());
        let records = records
            .iter()
            .filter(|record| record.key_text() == format!("t{tenant}"));
        records
            .map(|record| record.value_text().parse().unwrap())
            .collect()
    }

    /// Asserts that a new event of tenant 0 is delivered and that outboxd is ready.
    pub async fn assert_delivers(&self, outboxd: &Outboxd, number: usize) {
        self.run(&[insert(0, number, number)]).await;
        assert_eq!(self.delivered(0).await.last(), Some(&number));
        outboxd.wait_for_ready_status(200).await;
    }
}
