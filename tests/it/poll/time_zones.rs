//! `timestamp` columns in a database whose zone is not UTC.

use super::conventional::ConventionalTable;
use crate::support::pgbouncer::PgBouncer;
use crate::support::services::Services;

const OPTION: &str = "outboxd.poll.time.zone";
const TOKYO: &str = "Asia/Tokyo";
const LOS_ANGELES: &str = "America/Los_Angeles";

/// Creates a table with a creation time, a mark and a lease that have no zone.
async fn create(database_zone: &str, default: &str) -> ConventionalTable {
    let columns = format!(
        "id bigserial PRIMARY KEY, created_at timestamp {default}, processed_at timestamp, locked_until timestamp"
    );
    let table = ConventionalTable::create(Services::shared(), &columns).await;
    set_zone(&table, database_zone).await;
    table
}

async fn set_zone(table: &ConventionalTable, zone: &str) {
    let name = &table.database.name;
    let sql = format!("ALTER DATABASE {name} SET TimeZone = '{zone}'; SET TimeZone = '{zone}'");
    table.database.execute(&sql).await;
}

fn assert_ten_minutes_old(table: &ConventionalTable) {
    let (_, status) = table.status();
    let age = status["tables"][0]["oldest_pending_seconds"].as_f64();
    assert!(
        age.is_some_and(|age| (600.0..3000.0).contains(&age)),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ages_leases_marks_and_selections_follow_the_default() {
    for (database_zone, default, zone) in [
        (TOKYO, "DEFAULT now()", TOKYO),
        (LOS_ANGELES, "DEFAULT LOCALTIMESTAMP", LOS_ANGELES),
        (
            TOKYO,
            "DEFAULT timezone('America/Los_Angeles', now())",
            LOS_ANGELES,
        ),
    ] {
        let mut table = create(database_zone, default).await;
        table.setup.set("outboxd.poll.instances", "any");
        let now = format!("(now() AT TIME ZONE '{zone}')");
        let insert = format!(
            "INSERT INTO outbox (payload, created_at, locked_until) VALUES
                 ('leased', {now} - interval '3 hours', {now} + interval '1 hour'),
                 ('expired', {now} - interval '10 minutes', {now} - interval '1 minute')"
        );
        table.database.execute(&insert).await;
        assert_ten_minutes_old(&table);
        table
            .check()
            .assert_exit(0, &[&format!("locked_until in {zone}")]);

        let mut outboxd = table.setup.spawn();
        table
            .wait_until_none("payload = 'expired' AND processed_at IS NULL")
            .await;
        assert_eq!(outboxd.stop().await, 0);
        let is_recent = format!("processed_at BETWEEN {now} - interval '30 minutes' AND {now}");
        assert_eq!(table.payloads(&is_recent).await, "expired", "{zone}");

        let in_utc = "SELECT (now() AT TIME ZONE 'UTC' - interval '2 hours')::text";
        let bound = table.database.query_text(in_utc).await.unwrap();
        let replay = |flag| table.setup.run_command("replay", &[flag, &bound]);
        replay("--since").assert_exit(0, &["expired", "1 event"]);
        replay("--until").assert_exit(0, &["leased", "1 event"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_or_contradicted_zone_is_reported_until_it_is_set() {
    let mut table = create(TOKYO, "").await;
    table.check().assert_exit(
        0,
        &[
            "warning: The time zone of created_at, processed_at, locked_until",
            OPTION,
        ],
    );
    let insert = "INSERT INTO outbox (created_at) VALUES (now() - interval '10 minutes')";
    table.database.execute(insert).await;
    table.setup.set(OPTION, "UTC");
    table
        .check()
        .assert_exit(0, &["minutes in the future if it is read in UTC"]);
    assert_eq!(table.status().0, 1);
    table.setup.set(OPTION, "Asia/Nowhere");
    table.check().assert_exit(3, &["Asia/Nowhere", OPTION]);
    for setting in ["database", "UTC, created_at=Asia/Tokyo"] {
        table.setup.set(OPTION, setting);
        table.check().assert_exit(0, &["created_at in Asia/Tokyo"]);
        assert_ten_minutes_old(&table);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn zone_of_the_connectors_role_is_not_taken_for_the_databases() {
    // As a setting, 9 is east of UTC. In `AT TIME ZONE`, it would be west.
    let table = create("9", "DEFAULT now()").await;
    let name = &table.database.name;
    let sql = format!(
        "ALTER ROLE r_{name} SET TimeZone = 'UTC'; INSERT INTO outbox (created_at) VALUES (now() - interval '10 minutes')"
    );
    table.database.execute(&sql).await;
    assert_ten_minutes_old(&table);
    let sql = format!("GRANT INSERT ON outbox TO r_{name}");
    table.database.execute(&sql).await;
    table
        .check()
        .assert_exit(0, &[&format!("these roles have their own: r_{name} (UTC)")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn inferred_zone_never_brings_a_deletion_forward() {
    for zone in [TOKYO, LOS_ANGELES] {
        let mut table = create(zone, "DEFAULT now()").await;
        let insert = "INSERT INTO outbox (payload, processed_at) VALUES
            ('local', LOCALTIMESTAMP - interval '165 hours'), ('old', LOCALTIMESTAMP - interval '8 days'),
            ('utc', now() AT TIME ZONE 'UTC' - interval '165 hours')";
        table.database.execute(insert).await;
        let mut outboxd = table.setup.spawn();
        table.wait_until_none("payload = 'old'").await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(table.payloads("true").await, "local utc", "{zone}");
        table.setup.set(OPTION, TOKYO);
        table.check().assert_exit(0, &["will delete"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_instance_follows_a_change_of_the_databases_zone() {
    let table = create(TOKYO, "DEFAULT now()").await;
    let outboxd = table.setup.spawn();
    outboxd.wait_until_publishing().await;
    set_zone(&table, LOS_ANGELES).await;
    outboxd
        .wait_for_log("Inspecting the outbox tables again")
        .await;
    table
        .database
        .execute("INSERT INTO outbox DEFAULT VALUES")
        .await;
    table.wait_until_none("processed_at IS NULL").await;
    let is_recent = "processed_at BETWEEN created_at - interval '1 minute' AND LOCALTIMESTAMP";
    assert_eq!(table.payloads(is_recent).await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn zone_is_found_through_a_transaction_pooler() {
    let mut table = create(TOKYO, "DEFAULT now()").await;
    let insert = "INSERT INTO outbox (created_at) VALUES (now() - interval '10 minutes')";
    table.database.execute(insert).await;
    let settings = ["pool_mode=transaction", "default_pool_size=1"];
    let pooler = PgBouncer::start(&table.database, &settings).await;
    let state = pooler.session_state().await;
    pooler.configure(&mut table.setup);
    table.setup.set("outboxd.poll.instances", "any");
    assert_ten_minutes_old(&table);
    assert!(table.status().1["open_transactions"].is_array());
    assert_eq!(pooler.session_state().await, state);
}
