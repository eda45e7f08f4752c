use super::{READY, delivers, keys, setup};
use crate::support::database::TestDatabase;
use crate::support::runbook::Runbook;
use crate::support::services::{OwnPostgres, Services, postgres_version};
use crate::support::{eventually, first_copies};

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_nobody_reads() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut runbook = Runbook::open("slot-inactive", &database, &setup);
    runbook.about(&outboxd).await;
    outboxd.order("pause").await;
    eventually("nobody reads", async || {
        (database.slot("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    database.event("CLM-1", "{}").await;
    runbook.follow_and_see("/health/ready", &["paused", "PAUSED", "restart_lsn"]);
    runbook.follow("/resume");
    delivers(&outboxd, &database).await;
    runbook.follow("/restart");
    eventually("it starts again", async || {
        (outboxd.log().matches("Streaming ").count() == 3).then_some(())
    })
    .await;
    database.event("CLM-2", "{}").await;
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("SELECT active", &["t\n"]);
    runbook.ends();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_is_lost() {
    let postgres = OwnPostgres::start_with(&["max_slot_wal_keep_size=1MB"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut runbook = Runbook::open("slot-lost", &database, &setup);
    runbook.about(&outboxd).await;
    database.event("CLM-1", "{}").await;
    delivers(&outboxd, &database).await;
    outboxd.order("pause").await;
    eventually("nobody reads", async || {
        (database.slot("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    database.event("CLM-2", "{}").await;
    for _ in 0..3 {
        let log = "SELECT pg_logical_emit_message(false, 'x', repeat('x', 1000000)); SELECT pg_switch_wal()";
        database.execute(log).await;
    }
    database.execute("CHECKPOINT").await;
    outboxd.order("resume").await;
    eventually("the loss is told", async || {
        let (_, said) = outboxd.get("/health/ready").await;
        said.contains("is lost").then_some(())
    })
    .await;

    runbook.follow_and_see("outboxd audit", &["lost", "missing        1\n"]);
    runbook.follow("/pause");
    runbook.follow("pg_create_logical_replication_slot");
    database.event("CLM-3", "{}").await;
    runbook.follow_and_see("--send", &["waiting        1\n", "1 event sent"]);
    runbook.follow("/resume");
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd health", &["delivered      3\n"]);
    runbook.ends();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2", "CLM-3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_fills_since_a_transaction_is_open() {
    let postgres = OwnPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    database.execute("CREATE TABLE other (n int)").await;
    let open = database.session().await;
    let row = open.query_one("SELECT pg_backend_pid()", &[]).await;
    let pid: i32 = row.expect("its process").get(0);
    let begin = "BEGIN; INSERT INTO other VALUES (1)";
    open.batch_execute(begin).await.expect("it begins");
    database.event("CLM-1", "{}").await;
    delivers(&outboxd, &database).await;

    let mut runbook = Runbook::open("disk-filling", &database, &setup);
    runbook.follow_and_see("pg_ls_waldir", &["retained", "read by         outboxd"]);
    let seen = [pid.to_string(), "idle in transaction".to_owned()];
    runbook.follow_and_see("pg_stat_activity", &seen.each_ref().map(String::as_str));
    runbook.with("TRANSACTION_PID", &pid.to_string());
    runbook.follow("pg_terminate_backend");
    runbook.follow("max_slot_wal_keep_size");
    // The test's server has a limit on its command line, which goes before.
    let written = "SELECT setting FROM pg_file_settings
                   WHERE name = 'max_slot_wal_keep_size' AND sourcefile LIKE '%postgresql.auto.conf'";
    assert_eq!(database.ask(written).await.as_deref(), Some("50GB"));
    runbook.follow("CHECKPOINT");
    runbook.ends();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover() {
    let postgres = OwnPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = setup(&database);
    let mut outboxd = setup.start().await;
    let mut runbook = Runbook::open("failover", &database, &setup);
    if postgres_version() >= 17 {
        assert_eq!(outboxd.stop().await, 0);
        runbook.follow_and_see("ALTER_REPLICATION_SLOT", &["t\n"]);
        outboxd = setup.start().await;
    } else {
        runbook.pass_over("ALTER_REPLICATION_SLOT");
    }
    runbook.about(&outboxd).await;
    database.event("CLM-1", "{}").await;
    delivers(&outboxd, &database).await;
    // Another timeline, and the slot is there.
    postgres.become_standby();
    database.reconnect().await;
    database.execute("SELECT pg_promote()").await;
    database.event("CLM-2", "{}").await;
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("pg_is_in_recovery", &["f|2", "restart_lsn", READY]);
    runbook.follow("outboxd health");
    runbook.ends();
    assert_eq!(first_copies(keys(&database)), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_relays() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let mut other = setup.start().await;
    let second = super::setup(&database);
    let waiting = second.spawn();
    let mut runbook = Runbook::open("two-relays", &database, &second);
    runbook.about(&waiting).await;
    runbook.with("OTHER_PID", &other.id().to_string());
    waiting.ready_becomes(503).await;
    runbook.follow_and_see("pg_stat_replication", &["outboxd", "127.0.0.1"]);
    runbook.follow("kill -TERM");
    assert_eq!(other.exit_code().await, 0);
    waiting.ready_becomes(200).await;
    // It reads now, and takes its place again.
    runbook.follow("pg_terminate_backend");
    database.event("CLM-1", "{}").await;
    delivers(&waiting, &database).await;
    runbook.follow("outboxd health");
    runbook.ends();
    assert_eq!(keys(&database), ["CLM-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connector_is_taken_away() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = format!("{}_role", database.name);
    database
        .execute(&format!(
            "CREATE ROLE {role} SUPERUSER LOGIN PASSWORD 'S3cr3t'"
        ))
        .await;
    let mut setup = setup(&database);
    setup.set("database.user", &role);
    setup.set("database.password", "S3cr3t");
    let mut outboxd = setup.start().await;
    let mut runbook = Runbook::open("decommission", &database, &setup);
    runbook.about(&outboxd).await;
    runbook.follow("outboxd status");
    runbook.follow("kill -TERM");
    assert_eq!(outboxd.exit_code().await, 0);
    runbook.follow("DROP PUBLICATION");
    runbook.follow("DROP ROLE");
    let roles = format!("SELECT count(*)::text FROM pg_roles WHERE rolname = '{role}'");
    assert_eq!(database.ask(&roles).await.as_deref(), Some("0"));
    runbook.follow_and_see("count(*)", &["0\n"]);
    runbook.ends();
}
