//! The number of statements does not depend on the number of tenants.

use super::fixture::{Tenants, insert};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn start_and_inspection_run_no_statement_per_tenant() {
    let postgres = DedicatedPostgres::start_with(&["log_statement=all", "log_line_prefix=%a|"]);
    let count_statements = || {
        let log = postgres.log();
        log.lines()
            .filter(|line| line.starts_with("outboxd|LOG"))
            .count()
    };
    let mut counts = Vec::new();
    for tenant_count in [1, 30] {
        let services = Services::shared().with_postgres(&postgres);
        let mut tenants = Tenants::create(services, tenant_count).await;
        let name = &tenants.database.name;
        let drop_slot = format!(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{name}';
             COMMENT ON PUBLICATION {name} IS NULL"
        );
        tenants.database.execute(&drop_slot).await;
        tenants.setup.set("snapshot.mode", "initial");
        let before = count_statements();
        tenants.setup.run_command("check", &[]).assert_exit(0, &[]);
        counts.push(count_statements() - before);

        let start = postgres.log().len();
        assert_eq!(tenants.setup.start().await.stop().await, 0);
        let log = postgres.log().split_off(start);
        assert!(
            !log.contains(r#""t0"."outbox""#),
            "an empty table was read: {log}"
        );
    }
    assert!(counts[0] > 0 && counts[1] < counts[0] + 10, "{counts:?}");
}

/// `JsonConverter` needs each table's defaults from the catalog.
#[tokio::test(flavor = "multi_thread")]
async fn backlog_of_many_tenants_needs_few_catalog_queries() {
    const TENANTS: usize = 60;
    let postgres = DedicatedPostgres::start_with(&["log_statement=all"]);
    let mut tenants = Tenants::create(Services::shared().with_postgres(&postgres), TENANTS).await;
    let converter = "org.apache.kafka.connect.json.JsonConverter";
    tenants.setup.set("key.converter", converter);
    assert_eq!(tenants.setup.start().await.stop().await, 0);
    let inserts: Vec<String> = (0..TENANTS).map(|tenant| insert(tenant, 1, 1)).collect();
    tenants.run(&inserts).await;
    let start = postgres.log().len();
    let _outboxd = tenants.setup.start().await;
    tenants.database.wait_until_confirmed().await;
    let log = postgres.log().split_off(start);
    let is_one_table = |line: &&str| {
        let array = line
            .split_once("$1 = '{")
            .and_then(|(_, rest)| rest.strip_suffix("}'"));
        array.is_some_and(|array| array.parse::<u32>().is_ok())
    };
    let lookups = log.lines().filter(is_one_table).count();
    assert!((1..TENANTS / 2).contains(&lookups), "{lookups}");

    // A later transaction does not get the metadata that was read for the backlog.
    let change = "ALTER TABLE t59.outbox ALTER aggregate_id SET DEFAULT 'new default';
                  INSERT INTO t59.outbox VALUES (gen_random_uuid(), 'claim', NULL, 'T', '2');";
    tenants.run(&[change.to_owned()]).await;
    tenants.database.wait_until_confirmed().await;
    let records = topic::read_all(&tenants.database.services.kafka, &tenants.topic());
    assert_eq!(records.len(), TENANTS + 1);
    assert!(records[TENANTS].key_text().contains("new default"));
}
