//! The number of statements does not depend on the number of tenants.

use super::fixture::Tenants;
use crate::support::services::{DedicatedPostgres, Services};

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
