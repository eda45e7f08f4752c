//! An idle outbox does not retain WAL, however busy the rest of the server is (rule R2).

use std::time::Instant;

use serde_json::Value;

use crate::support::database::{OUTBOX_DDL, TestDatabase};
use crate::support::eventually;
use crate::support::memory::is_full_size;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services, postgres_version};

/// The maximum amount of WAL that may be unconfirmed or retained by the slot, in MB.
const MAX_LAG_MB: i64 = 32;

/// Compression is disabled so that the WAL grows by the amount of data written.
const CREATE_UNRELATED_TABLE: &str = "CREATE TABLE elsewhere (content text);
     ALTER TABLE elsewhere ALTER content SET STORAGE EXTERNAL";

/// Writes about 1 MB of WAL to an unrelated table in this database.
async fn write_unrelated_wal(database: &TestDatabase) {
    let sql = "INSERT INTO elsewhere SELECT repeat('x', 100000) FROM generate_series(1, 10)";
    database.execute(sql).await;
}

/// The LSN up to which the server has decoded the WAL for outboxd.
const DECODED_LSN: &str = "(SELECT sent_lsn FROM pg_stat_replication WHERE pid = active_pid)";

/// Returns the distance between two LSN expressions in KiB.
async fn lsn_diff_kib(database: &TestDatabase, later: &str, earlier: &str) -> i64 {
    let sql = format!(
        "SELECT (pg_wal_lsn_diff({later}, {earlier}) / 1024)::bigint::text FROM pg_replication_slots WHERE slot_name = '{}'",
        database.name
    );
    database.query_text(&sql).await.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_outbox_does_not_retain_wal_on_busy_server() {
    // Use a dedicated server so that no other test writes WAL or triggers checkpoints.
    let postgres = DedicatedPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let database = TestDatabase::empty(services.clone()).await;
    let other = TestDatabase::empty(services).await;
    database.execute(OUTBOX_DDL).await;
    for written in [&database, &other] {
        written.execute(CREATE_UNRELATED_TABLE).await;
    }
    // The role has minimal privileges, so outboxd cannot write a heartbeat.
    database
        .execute(&format!(
            "CREATE ROLE reader LOGIN REPLICATION PASSWORD 'reader';
             GRANT SELECT ON outbox TO reader;
             CREATE PUBLICATION {} FOR TABLE outbox",
            database.name
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", "reader");
    setup.set("database.password", "reader");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;

    // Even the smaller amount is twice the limit in either database.
    let unrelated_mb = if is_full_size() { 500 } else { 4 * MAX_LAG_MB };
    let start_lsn = database.wal_end().await;
    let started = Instant::now();
    let (mut samples, mut max_unconfirmed, mut max_retained) = (0, 0, 0);
    let end = "pg_current_wal_lsn()";
    while lsn_diff_kib(&database, end, &format!("'{start_lsn}'")).await < unrelated_mb * 1024 {
        write_unrelated_wal(if samples % 2 == 0 { &database } else { &other }).await;
        let unconfirmed = lsn_diff_kib(&database, end, "confirmed_flush_lsn").await;
        assert!(
            unconfirmed < MAX_LAG_MB * 1024,
            "{unconfirmed} KiB are unconfirmed after {samples} MB"
        );
        // The server reports its position once it has decoded the available WAL. On a busy machine
        // decoding is slower than writing, which is not under test, so wait for it to catch up.
        eventually("decoding catches up", async || {
            (lsn_diff_kib(&database, end, DECODED_LSN).await < MAX_LAG_MB * 1024 / 8).then_some(())
        })
        .await;
        max_unconfirmed = max_unconfirmed.max(unconfirmed);
        max_retained = max_retained.max(lsn_diff_kib(&database, end, "restart_lsn").await);
        samples += 1;
    }
    let written = started.elapsed();

    // The server advances `restart_lsn` only after a running-transactions record, which it writes
    // every 15 s or at a checkpoint.
    let started = Instant::now();
    let retained = eventually("the slot releases the WAL", async || {
        let retained = lsn_diff_kib(&database, end, "restart_lsn").await;
        (retained < MAX_LAG_MB * 1024).then_some(retained)
    })
    .await;
    println!(
        "{unrelated_mb} MB of unrelated WAL written in {written:.1?} ({samples} samples): \
         at most {max_unconfirmed} KiB unconfirmed and {max_retained} KiB retained; \
         {retained} KiB retained {:.1?} after the last write",
        started.elapsed()
    );
    assert_eq!(outboxd.reconnects().await, 0);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The WAL contains only the server's own records, and no heartbeat advances the slot.
#[tokio::test(flavor = "multi_thread")]
async fn idle_outbox_does_not_retain_wal_on_idle_server() {
    const SEGMENT_KIB: i64 = 16 * 1024;
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    let start_lsn = database.wal_end().await;
    let end = "pg_current_wal_lsn()";
    while lsn_diff_kib(&database, end, &format!("'{start_lsn}'")).await < 30 * SEGMENT_KIB {
        database.execute("SELECT pg_switch_wal(); CHECKPOINT").await;
    }
    eventually("the slot releases the WAL", async || {
        database.execute("CHECKPOINT").await;
        (lsn_diff_kib(&database, end, "restart_lsn").await < 10 * SEGMENT_KIB).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // This setting was added in PostgreSQL 18.
    if postgres_version() >= 18 {
        assert_status_names_the_deadline(&database).await;
    }
}

/// Has the server expire inactive slots, and compares the deadline in `status` with the server's own.
async fn assert_status_names_the_deadline(database: &TestDatabase) {
    let setup = Setup::new(database);
    let read_expiry = || {
        let output = setup.run_command("status", &["--json"]);
        let status: Value = serde_json::from_str(&output.stdout).unwrap();
        Some(status["slot_expiry"].clone()).filter(Value::is_object)
    };
    database.wait_until_slot_is_free().await;
    assert_eq!(read_expiry(), None);

    database
        .execute("ALTER SYSTEM SET idle_replication_slot_timeout = '1d'")
        .await;
    database.execute("SELECT pg_reload_conf()").await;
    let expiry = eventually("the server has the timeout", async || read_expiry()).await;

    let deadline =
        "to_char(inactive_since AT TIME ZONE 'UTC' + interval '1 day', 'YYYY-MM-DD HH24:MI:SS')";
    let deadline = database.slot_column(deadline).await.unwrap();
    assert_eq!(expiry["at"], format!("{}Z", deadline.replace(' ', "T")));
    let line = format!("expires         {deadline} UTC (in ");
    setup.run_command("status", &[]).assert_exit(0, &[&line]);
}
