//! The catalog is read again only after a change that concerns the outboxes.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services, postgres_version};

/// Parts of the statements that list all tables, follow that list in an inspection, and end a check.
const LISTING: &str = "ORDER BY n.nspname, c.relname";
const INSPECTION: &str = "TABLE descendants UNION TABLE ancestors";
const CHECK: &str = "'published_at_creation'";

/// A database whose server logs every statement.
struct Logged {
    database: TestDatabase,
    postgres: DedicatedPostgres,
}

impl Logged {
    async fn with_partitioned_outbox(partitions: usize, is_via_root: bool) -> Self {
        let postgres = DedicatedPostgres::start_with(&["log_min_duration_statement=0"]);
        let database = TestDatabase::empty(Services::shared().with_postgres(&postgres)).await;

        let mut sql = format!(
            "CREATE TABLE outbox (id uuid, aggregate_type text, aggregate_id text, type text, payload jsonb,
                                  PRIMARY KEY (id, aggregate_id)) PARTITION BY LIST (aggregate_id);
             CREATE TABLE other (LIKE outbox INCLUDING ALL);
             CREATE PUBLICATION {} FOR TABLE outbox WITH (publish_via_partition_root = {is_via_root});",
            database.name
        );
        sql.extend((0..partitions).map(|number| {
            format!("CREATE TABLE part_{number} PARTITION OF outbox FOR VALUES IN ('{number}');")
        }));
        database.execute(&sql).await;
        Self { database, postgres }
    }

    /// Returns the server's log without the entries for parsing and binding, which repeat a statement.
    fn statements(&self) -> String {
        let log = self.postgres.log();
        let is_run =
            |entry: &&str| entry.starts_with("execute ") || entry.starts_with("statement: ");
        log.split(" ms  ").filter(is_run).collect()
    }

    fn count(&self, statement: &str) -> usize {
        self.statements().matches(statement).count()
    }

    /// Waits until a whole check has run.
    async fn wait_for_check(&self) {
        let target = self.count(CHECK) + 2;
        eventually("a check has run", async || {
            (self.count(CHECK) >= target).then_some(())
        })
        .await;
    }

    /// Waits for the first inspection. Until the stream starts, a check has none.
    async fn wait_for_inspection(&self) {
        eventually("the tables are inspected", async || {
            (self.count(INSPECTION) > 0).then_some(())
        })
        .await;
        self.wait_for_check().await;
    }

    async fn assert_ignored(&self, change: &str) {
        let start = self.statements().len();
        self.database.execute(change).await;
        self.wait_for_check().await;

        let log = self.statements().split_off(start);
        assert!(!log.contains(LISTING), "{log}");

        let runs = log.split("execute ").filter(|run| run.contains(CHECK));
        let names: HashSet<_> = runs
            .filter_map(|run| Some(run.split_once(':')?.0))
            .collect();
        assert_eq!(names.len(), 1, "a statement was prepared again: {log}");
    }

    async fn assert_noticed(&self, change: &str) {
        let before = self.count(INSPECTION);
        self.database.execute(change).await;

        let awaited = format!("an inspection follows {change}");
        eventually(&awaited, async || {
            (self.count(INSPECTION) > before).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_outbox_is_inspected_only_after_its_own_changes() {
    let logged = Logged::with_partitioned_outbox(1, true).await;
    let _outboxd = Setup::new(&logged.database).start().await;
    logged.wait_for_inspection().await;

    let unrelated = "CREATE TABLE outbox_archive AS SELECT 1 AS id; TRUNCATE other";
    logged.assert_ignored(unrelated).await;

    let alter = format!("ALTER PUBLICATION {}", logged.database.name);
    for change in [
        "CREATE TABLE part_1 PARTITION OF outbox FOR VALUES IN ('1')",
        "ALTER TABLE part_1 REPLICA IDENTITY FULL",
        "ALTER TABLE outbox ALTER type SET NOT NULL",
        "CREATE POLICY everything ON outbox USING (true)",
        "GRANT USAGE ON SCHEMA public TO pg_monitor",
        &format!("{alter} SET (publish = 'insert')"),
        &format!("{alter} ADD TABLE other"),
        r#"ALTER TABLE other RENAME TO "OutBox""#,
    ] {
        logged.assert_noticed(change).await;
    }
    if postgres_version() >= 15 {
        let filter = format!(r#"{alter} SET TABLE outbox WHERE (type <> ''), "OutBox""#);
        logged.assert_noticed(&filter).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pattern_is_matched_again_only_after_a_name_changes() {
    let logged = Logged::with_partitioned_outbox(1, true).await;
    let schema = "CREATE SCHEMA staging; ALTER TABLE other SET SCHEMA staging";
    logged.database.execute(schema).await;
    let mut setup = Setup::new(&logged.database);
    setup.set("table.include.list", r"public.outbox,tenant_.*\.events");
    let _outboxd = setup.start().await;
    logged.wait_for_inspection().await;

    let unrelated = "TRUNCATE staging.other; CREATE TEMPORARY TABLE scratch ()";
    logged.assert_ignored(unrelated).await;

    for change in [
        "ALTER TABLE staging.other RENAME TO events",
        "ALTER SCHEMA staging RENAME TO tenant_1",
    ] {
        logged.assert_noticed(change).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_is_looked_up_alone_and_only_for_its_own_rows() {
    const PARTITIONS: usize = 10;
    for (is_via_root, expected) in [(true, 0), (false, PARTITIONS)] {
        let logged = Logged::with_partitioned_outbox(PARTITIONS, is_via_root).await;
        let mut setup = Setup::new(&logged.database);
        setup.set("publication.autocreate.mode", "disabled");
        let mut outboxd = setup.start().await;

        for number in 0..PARTITIONS {
            logged
                .database
                .insert_event(&number.to_string(), "{}")
                .await;
        }
        logged.database.wait_until_confirmed().await;

        let log = logged.statements();
        let lookups = log.split("SELECT slot.horizon").skip(1);
        let tables =
            lookups.filter_map(|rest| Some(rest.split_once("$1 = '{")?.1.split_once('}')?.0));
        let count: usize = tables.map(|oids| oids.split(',').count()).sum();
        assert_eq!(count, expected, "{log}");
        assert_eq!(outboxd.stop().await, 0);
    }
}
