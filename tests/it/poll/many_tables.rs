//! `outboxd.poll.instances=keys` with more tables than the server has locks for their keys.
//!
//! `OUTBOXD_TEST_TABLES=1000` sets the number of tables.

use std::ops::Range;

use super::mapping::{MappedTable, Shape, sent};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};

/// The locks of all instances, as a released version takes them.
const LOCKS: &str = "pg_locks WHERE locktype = 'advisory' AND objsubid = 2
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

struct Tenants {
    template: MappedTable,
    count: usize,
}

impl Tenants {
    async fn create(options: &[(&str, &str)]) -> Self {
        let options = [options, &[("instances", "keys"), ("interval.ms", "1000")]].concat();
        let mut template = MappedTable::create(Shape::Sequence, &options).await;
        template.setup.set("table.include.list", "public.t[0-9]+");
        let count = std::env::var("OUTBOXD_TEST_TABLES");
        let count = count.map_or(34, |count| count.parse().expect("a number"));
        Self { template, count }
    }

    /// Runs a statement for each table, in which `$T` stands for its name.
    async fn for_each(&self, tables: Range<usize>, sql: &str) {
        for table in tables {
            let sql = sql.replace("$T", &format!("t{table}"));
            self.template.database.execute(&sql).await;
        }
    }

    async fn add(&self, tables: Range<usize>) {
        let create = format!(
            "CREATE TABLE $T (LIKE outbox INCLUDING ALL); GRANT SELECT, UPDATE ON $T TO r_{}",
            self.template.database.name
        );
        self.for_each(tables, &create).await;
    }

    async fn wait_for(&self, condition: &str) {
        let sql = format!("SELECT ({condition})::text");
        eventually(condition, async || {
            (self.template.database.query_text(&sql).await? == "true").then_some(())
        })
        .await;
    }

    /// Writes a row to each table, and checks that the instances send each once and all send some.
    async fn assert_shared_delivery(&self, instances: &mut [Outboxd]) {
        let insert = "INSERT INTO $T (aggregate_id, payload) VALUES ('a', '$T')";
        self.for_each(0..self.count, insert).await;
        for table in 0..self.count {
            let is_sent = format!("SELECT status = 'SENT' FROM t{table}");
            self.wait_for(&is_sent).await;
        }
        let mut total = 0;
        for instance in instances {
            assert_eq!(instance.stop().await, 0, "{}", instance.log());
            let count = sent(instance).split_whitespace().count();
            assert!(count > 0, "{}", instance.log());
            total += count;
        }
        assert_eq!(total, self.count);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_change_to_whole_tables_as_tenants_are_added() {
    let tenants = Tenants::create(&[]).await;
    tenants.add(0..2).await;
    let setups = [(); 2].map(|()| tenants.template.another_setup());
    let mut instances = setups.each_ref().map(Setup::spawn);
    let exclusive = format!("FROM {LOCKS} AND mode = 'ExclusiveLock'");
    let has_two_owners_and =
        |locks: usize| format!("SELECT count(*) = {locks} AND count(DISTINCT pid) = 2 {exclusive}");
    tenants.wait_for(&has_two_owners_and(2 * 64)).await;
    tenants.add(2..tenants.count).await;
    tenants
        .wait_for(&has_two_owners_and(2 * tenants.count))
        .await;
    tenants.assert_shared_delivery(&mut instances).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_assign_whole_tables() {
    let tenants = Tenants::create(&[("lease.table", "relay.leases")]).await;
    tenants.add(0..tenants.count).await;
    let setups = [(); 2].map(|()| tenants.template.another_setup());
    let mut instances = setups.each_ref().map(Setup::spawn);
    let is_divided = format!(
        "SELECT count(*) = {} AND count(DISTINCT instance) = 2 FROM relay.leases, unnest(parts) part WHERE part = -1",
        tenants.count
    );
    tenants.wait_for(&is_divided).await;
    tenants.assert_shared_delivery(&mut instances).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_is_left_to_a_released_version_that_holds_some_of_its_keys() {
    let tenants = Tenants::create(&[]).await;
    tenants.add(0..tenants.count).await;
    // The table lock and the first part.
    let old_instance = tenants.template.database.open_session().await;
    let locks = "SELECT pg_advisory_lock_shared('t0'::regclass::int, x'6f630000'::int),
        pg_advisory_lock('t0'::regclass::int, x'6f620000'::int)";
    old_instance.batch_execute(locks).await.unwrap();
    let insert = "INSERT INTO $T (aggregate_id, payload) VALUES ('a', '$T')";
    tenants.for_each(0..2, insert).await;
    let mut outboxd = tenants.template.setup.spawn();
    outboxd
        .wait_for_log("Another instance is publishing public.t0;")
        .await;
    tenants.wait_for("SELECT status = 'SENT' FROM t1").await;
    assert_eq!(sent(&outboxd), "t1");
    drop(old_instance);
    tenants.wait_for("SELECT status = 'SENT' FROM t0").await;
    assert_eq!(outboxd.stop().await, 0);
}
