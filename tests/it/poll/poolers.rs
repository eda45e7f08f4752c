//! Polling through PgBouncer in transaction mode, where instances coordinate through leases.

use super::mapping::{MappedTable, Shape, sent};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::pgbouncer::PgBouncer;
use crate::support::proxy::Proxy;
use crate::support::statement_filter::{Loss, StatementFilter};

const LEASES: (&str, &str) = ("lease.table", "public.outboxd_leases");

/// Starts a pooler for the connector's role, whose defaults differ from what outboxd needs.
async fn start_pooler(table: &MappedTable, size: u32) -> PgBouncer {
    let role = format!("r_{}", table.database.name);
    let defaults = format!(
        "ALTER ROLE {role} PASSWORD 'pooled'; ALTER ROLE {role} SET default_transaction_isolation = serializable;
         ALTER ROLE {role} SET default_transaction_read_only = on; ALTER ROLE {role} SET DateStyle = German"
    );
    table.database.execute(&defaults).await;
    let size = format!("default_pool_size={size}");
    let settings = ["pool_mode=transaction", "server_round_robin=1", &size];
    PgBouncer::start_as(&table.database, &role, "pooled", &settings).await
}

fn pooled_setup(table: &MappedTable, pooler: &PgBouncer) -> Setup {
    let mut setup = table.another_setup();
    pooler.configure(&mut setup);
    setup
}

async fn start_active(setup: &Setup) -> Outboxd {
    let outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    outboxd
}

async fn start_standby(setup: &Setup) -> Outboxd {
    let outboxd = setup.spawn();
    outboxd.wait_for_cause("standby").await;
    outboxd
}

async fn deliver(table: &MappedTable, labels: &str) {
    table.insert(labels).await;
    for label in labels.split(' ') {
        table.wait_until(label, "status = 'SENT'").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_mode_delivers_through_one_connection_and_leaves_no_state() {
    for (instances, shape) in [
        ("single", Shape::Sequence),
        ("keys", Shape::Partitioned),
        ("any", Shape::Uuid),
    ] {
        let table = MappedTable::create(shape, &[LEASES, ("instances", instances)]).await;
        let pooler = start_pooler(&table, 1).await;
        let before = pooler.session_state().await;
        let setup = pooled_setup(&table, &pooler);
        setup
            .run_command("check", &[])
            .assert_exit(0, &["notifications do not pass"]);
        let mut outboxd = start_active(&setup).await;
        deliver(&table, "a1 b1 a2").await;
        assert_eq!(pooler.session_state().await, before, "{instances}");
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        assert_eq!(sent(&outboxd), "a1 b1 a2", "{instances}");
        assert_eq!(pooler.session_state().await, before, "{instances}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_leads_from_refusal_to_delivery() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let pooler = start_pooler(&table, 2).await;
    let mut setup = pooled_setup(&table, &pooler);
    let advice = r#"set "outboxd.poll.lease.table": "public.outboxd_leases""#;
    setup.run_command("check", &[]).assert_exit(3, &[advice]);
    let (code, log) = setup.run_until_exit();
    assert!(code == 3 && log.replace('\\', "").contains(advice), "{log}");

    setup.set("outboxd.poll.lease.table", LEASES.1);
    // The lease table must not be taken for an outbox.
    setup.set("table.include.list", "public.outbox.*");
    let check = setup.run_command("check", &[]);
    check.assert_exit(3, &["Lease table public.outboxd_leases does not exist"]);
    table.database.execute(&check.suggested_sql()).await;
    let mut outboxd = start_active(&setup).await;
    deliver(&table, "a1").await;
    setup
        .run_command("status", &[])
        .assert_exit(0, &["published by    outboxd (lease"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_takes_over_an_expired_or_surrendered_lease() {
    let table = MappedTable::create(Shape::Sequence, &[LEASES]).await;
    let pooler = start_pooler(&table, 3).await;
    let setups = [(); 2].map(|()| pooled_setup(&table, &pooler));
    let mut first = start_active(&setups[0]).await;
    let mut second = start_standby(&setups[1]).await;
    deliver(&table, "a1").await;

    first.signal("STOP");
    // A renewal that is on its way can undo this, so it is repeated.
    let expire = "UPDATE outboxd_leases SET expires_at = now() WHERE instance IN (
        SELECT instance FROM outboxd_leases WHERE started_at < '$1' FOR UPDATE SKIP LOCKED)";
    let second_start = "SELECT max(started_at)::text FROM outboxd_leases";
    let second_start = table.database.query_text(second_start).await.unwrap();
    eventually("the standby takes over", async || {
        let expire = expire.replace("$1", &second_start);
        table.database.execute(&expire).await;
        second.is_publishing().await.then_some(())
    })
    .await;
    deliver(&table, "a2").await;
    first.signal("CONT");
    first.wait_for_cause("standby").await;
    deliver(&table, "a3").await;

    assert_eq!(second.stop().await, 0, "{}", second.log());
    let leases = "SELECT count(*)::text FROM outboxd_leases";
    assert_eq!(table.database.query_text(leases).await.unwrap(), "1");
    deliver(&table, "a4").await;
    assert_eq!(first.stop().await, 0, "{}", first.log());
    assert!(sent(&first).starts_with("a1") && sent(&first).ends_with("a4"));
    assert_eq!(sent(&second), "a2 a3");
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_is_not_claimed_while_an_instance_holds_locks() {
    let table = MappedTable::create(Shape::Uuid, &[LEASES]).await;
    let mut direct_setup = table.another_setup();
    direct_setup.connector.remove("outboxd.poll.lease.table");
    let mut direct = start_active(&direct_setup).await;
    let pooler = start_pooler(&table, 2).await;
    let setup = pooled_setup(&table, &pooler);
    let mut pooled = start_standby(&setup).await;
    deliver(&table, "a1").await;
    assert_eq!(direct.stop().await, 0);
    deliver(&table, "a2").await;
    assert_eq!(pooled.stop().await, 0);
    assert_eq!([sent(&direct), sent(&pooled)], ["a1", "a2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn server_ends_a_reader_that_has_gone_silent_in_front_of_the_pooler() {
    let table = MappedTable::create(Shape::Sequence, &[LEASES]).await;
    table.insert("a1").await;
    let pooler = start_pooler(&table, 2).await;
    let proxy = Proxy::with_postgres_target(pooler.port()).await;
    let filter = StatementFilter::default();
    filter.silence_once(Loss::Response, |sql| sql.contains("DECLARE outboxd_rows"));
    proxy.set_filter(filter);

    let mut setup = pooled_setup(&table, &pooler);
    setup.use_database_proxy(&proxy);
    let _replay = setup.spawn_command("replay", &["--all"]);
    let is_locked = "SELECT max(1)::text FROM pg_locks JOIN pg_stat_activity USING (pid)
                     WHERE relation = 'outbox'::regclass AND datname = current_database()
                       AND query ~ 'DECLARE outboxd_rows' AND state = 'idle in transaction'";
    eventually("the reader has its lock", async || {
        table.database.query_text(is_locked).await
    })
    .await;

    let migration = "SET LOCAL lock_timeout = '60s'; ALTER TABLE outbox ADD note text";
    table.database.execute(migration).await;
}
