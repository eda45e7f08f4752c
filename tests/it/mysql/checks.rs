//! The findings about a server's binlog and the account, their fixes, and the measurement of lag.

use serde_json::Value;

use super::gaps::{find_gap, list_gaps, send_missing};
use super::resume::{deliver, insert, wait_for_cause};
use crate::support::mysql::{Outbox, Server, insert_sql};
use crate::support::outboxd::CommandOutput;
use crate::support::{eventually, free_port};

fn check(outbox: &Outbox) -> CommandOutput {
    outbox.setup.run_command("check", &[])
}

/// Requires a finding, and applies the statements that `check` suggests.
async fn fix(outbox: &Outbox, code: i32, fragments: &[&str]) {
    let output = check(outbox);
    output.assert_exit(code, fragments);
    outbox.execute(&output.suggested_sql()).await;
}

async fn restart(outbox: &mut Outbox, options: &[&str]) {
    outbox.server.stop();
    outbox.server.restart(options);
    outbox.reconnect().await;
}

fn status(outbox: &Outbox) -> Value {
    let output = outbox.setup.run_command("status", &["--json"]);
    serde_json::from_str(&output.stdout).expect(&output.stderr)
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_statements_fix_the_privileges_and_the_settings() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    let account = "CREATE USER relay IDENTIFIED BY 'secret'";
    outbox.execute(account).await;
    outbox.setup.set("database.user", "relay");
    outbox.setup.set("database.password", "secret");
    fix(&outbox, 3, &["REPLICATION SLAVE and REPLICATION CLIENT"]).await;
    fix(&outbox, 0, &["No outbox table is visible", "sync_binlog=0"]).await;
    outbox.execute("GRANT SELECT (id) ON outbox TO relay").await;
    let settings = "SET GLOBAL binlog_format = MIXED, GLOBAL binlog_row_image = MINIMAL, \
        GLOBAL binlog_expire_logs_seconds = 600";
    outbox.execute(settings).await;
    let findings = ["cannot read all columns", "=MIXED", "=MINIMAL", "for 600 s"];
    fix(&outbox, 3, &findings).await;
    let output = check(&outbox);
    output.assert_exit(0, &["keeps its binlog for 7 days"]);
    assert_eq!(output.suggested_sql(), "");

    // A snapshot must not omit a table that the account cannot see.
    let name = outbox.name.clone();
    outbox.execute("CREATE TABLE second LIKE outbox").await;
    let tables = format!("{name}.outbox,{name}.second");
    outbox.setup.set("table.include.list", &tables);
    check(&outbox).assert_exit(0, &["No visible table matches"]);
    outbox.setup.set("snapshot.mode", "initial");
    fix(&outbox, 3, &["cannot read all columns"]).await;
    assert_eq!(check(&outbox).code, 0);
    outbox.setup.set("snapshot.mode", "no_data");

    insert(&outbox, [1]).await;
    let own_id = outbox.server.port().to_string();
    outbox.setup.set("database.server.id", &own_id);
    check(&outbox).assert_exit(0, &["Nothing proves", "the server's own id"]);

    // A setting that changes later stops delivery until it is corrected.
    let outboxd = outbox.start().await;
    outbox.execute("SET GLOBAL binlog_format = STATEMENT").await;
    wait_for_cause(&outboxd, "requirement_unmet").await;
    insert(&outbox, [2]).await;
    outbox.execute("SET GLOBAL binlog_format = ROW").await;
    assert_eq!(outbox.wait_for_id(2).await, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_reports_what_it_would_pass_over() {
    let mut outbox = Outbox::new().await;
    let (session, name) = (outbox.open_session().await, outbox.name.clone());
    let insert = insert_sql(1, "k", "{}");
    let prepare = format!("XA START '{name}'; {insert}; XA END '{name}'; XA PREPARE '{name}'");
    session.execute(&prepare).await;
    let output = check(&outbox);
    session.execute(&format!("XA COMMIT '{name}'")).await;
    output.assert_exit(0, &["Nothing proves"]);

    outbox.setup.set("snapshot.mode", "recovery");
    check(&outbox).assert_exit(3, &["needs a stored position"]);
    assert_eq!(outbox.setup.run_until_exit().0, 3);
    outbox.setup.set("snapshot.mode", "initial");
    assert_eq!(deliver(&outbox, &[2]).await.first(), Some(&1));
    outbox.setup.set("snapshot.mode", "recovery");
    check(&outbox).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_reports_events_that_have_no_rows() {
    let mut outbox = Outbox::new().await;
    outbox.setup.set("snapshot.mode", "initial");
    assert!(!check(&outbox).stdout.contains("other brokers"));

    insert(&outbox, [1]).await;
    outbox
        .execute("DELETE FROM outbox; ANALYZE TABLE outbox")
        .await;
    check(&outbox).assert_exit(0, &["other brokers"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_server_is_awaited() {
    let mut outbox = Outbox::new().await;
    outbox.setup.set("database.port", &free_port().to_string());
    check(&outbox).assert_exit(1, &["Connection refused"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_does_not_log_the_outbox_is_refused() {
    let server = Server::dedicated().option("--binlog-do-db=other").start();
    let mut outbox = Outbox::on(&server).await;
    check(&outbox).assert_exit(3, &["binlog-do-db keeps database"]);
    let option = format!("--binlog-do-db={}", outbox.name);
    restart(&mut outbox, &[&option]).await;
    fix(&outbox, 0, &["has a database filter"]).await;
    assert_eq!(check(&outbox).suggested_sql(), "");

    // The binlog has no trace of an event that was written under the wrong filter.
    deliver(&outbox, &[1]).await;
    restart(&mut outbox, &[]).await;
    insert(&outbox, [2]).await;
    assert_eq!(outbox.setup.run_until_exit().0, 3);
    restart(&mut outbox, &[&option]).await;
    deliver(&outbox, &[3]).await;
    let gaps = list_gaps(&outbox);
    gaps.assert_exit(1, &["binlog-do-db"]);
    send_missing(&outbox, &find_gap(&gaps.stdout));
    assert_eq!(outbox.delivered_ids(), [1, 3, 2]);

    restart(&mut outbox, &["--skip-log-bin"]).await;
    check(&outbox).assert_exit(3, &["log_bin=OFF", "outboxd.source.mode=poll"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_of_rds_is_read_from_its_table() {
    let server = Server::dedicated().start();
    let mut outbox = Outbox::on(&server).await;
    // RDS is recognised by its installation directory.
    let home = server.data_dir().with_file_name("rdsdbbin");
    let real = outbox.query_text("SELECT @@basedir").await.unwrap();
    std::fs::create_dir(&home).unwrap();
    for name in ["lib", "share"] {
        std::os::unix::fs::symlink(format!("{real}/{name}"), home.join(name)).unwrap();
    }
    restart(&mut outbox, &[&format!("--basedir={}", home.display())]).await;
    check(&outbox).assert_exit(0, &["It is unknown how long"]);
    let imitation = "CREATE TABLE mysql.rds_configuration (name text, value text); \
        INSERT INTO mysql.rds_configuration VALUES ('binlog retention hours', NULL); \
        CREATE PROCEDURE mysql.rds_set_configuration (setting text, hours int) \
        UPDATE mysql.rds_configuration SET value = hours WHERE name = setting";
    outbox.execute(imitation).await;
    fix(&outbox, 0, &["may remove its binlog at any time"]).await;
    check(&outbox).assert_exit(0, &["keeps its binlog for 7 days"]);
}

/// Its compressed events and its positions inside transactions would be misread.
#[tokio::test(flavor = "multi_thread")]
async fn binlog_of_mariadb_is_refused_by_name() {
    let outbox = Outbox::on(&Server::shared_mariadb()).await;
    check(&outbox).assert_exit(3, &["MariaDB's binlog", "outboxd.source.mode=poll"]);
    assert_ne!(outbox.setup.run_until_exit().0, 0);
    assert_eq!(outbox.stored_offset(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn headroom_counts_from_the_oldest_unread_transaction() {
    const DAY: u64 = 86_400;
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    outbox.setup.set("snapshot.mode", "never");
    insert(&outbox, [1]).await;
    outbox.rotate_binlog().await;
    let commit_days_ago = async |days: u64, id| {
        let micros = format!("(UNIX_TIMESTAMP() - {}) * 1000000", days * DAY);
        let sql = format!("SET original_commit_timestamp = {micros}");
        outbox.execute(&sql).await;
        insert(&outbox, [id]).await;
    };
    commit_days_ago(25, 2).await;
    let mut outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(2).await, [1, 2]);
    eventually("an idle connector has all its headroom", async || {
        let headroom = outboxd.metric("outboxd_binlog_headroom_seconds").await?;
        (headroom == (30 * DAY) as f64).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);

    commit_days_ago(20, 3).await;
    outbox.rotate_binlog().await;
    insert(&outbox, [4]).await;
    let status = status(&outbox);
    let days = |field: &str| (status["binlog"][field].as_u64().unwrap() + DAY / 2) / DAY;
    assert_eq!((days("lag_seconds"), days("headroom_seconds")), (20, 10));
    assert_eq!(status["binlog"]["older_files"], 1, "{status}");
    assert_eq!(status["pending_events"], 2, "{status}");

    outbox.purge_binlogs().await;
    let status = self::status(&outbox);
    assert_eq!(
        status["binlog"]["headroom_seconds"],
        Value::Null,
        "{status}"
    );
}

/// The statements that show the binlog's end and the replicas differ between the versions.
#[tokio::test(flavor = "multi_thread")]
async fn oldest_and_newest_versions_start_and_resume() {
    for version in ["8.0", "9"] {
        let server = Server::dedicated().version(version);
        let outbox = Outbox::on(&server.option("--log-replica-updates=OFF").start()).await;
        check(&outbox).assert_exit(0, &["keeps its binlog for 30 days"]);
        deliver(&outbox, &[1]).await;
        insert(&outbox, [2]).await;
        assert_eq!(deliver(&outbox, &[3]).await, [1, 2, 3]);
    }
}
