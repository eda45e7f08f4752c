//! What `check` reports about a polled table and its server.

use super::{EVENT, Polled, both_servers};
use crate::support::eventually;
use crate::support::mysql::Server;

#[tokio::test(flavor = "multi_thread")]
async fn suggested_sql_makes_a_table_fit_for_polling() {
    for server in both_servers() {
        let ddl = format!(
            "CREATE TABLE outbox (id bigint NOT NULL, {EVENT}, created_at bigint) ENGINE = MyISAM"
        );
        let mut table = Polled::create(&server, &ddl).await;
        table.set("keep.days", "7");
        let name = &table.name;
        let revoke = format!("REVOKE UPDATE, DELETE ON outbox FROM {name}");
        table.execute(&revoke).await;
        for (code, findings) in [
            (
                3,
                &["no single-column unique index", "no column that marks"][..],
            ),
            (
                3,
                &[
                    "uses MyISAM",
                    "UPDATE, DELETE",
                    "no creation time",
                    "counting delivery attempts",
                    "no index that returns the pending rows",
                ],
            ),
            // The new creation time is a better order than the application's IDs.
            (0, &["no index that returns the pending rows"]),
        ] {
            let check = table.setup.run_command("check", &[]);
            check.assert_exit(code, findings);
            table.execute(&check.suggested_sql()).await;
        }
        let check = table.setup.run_command("check", &[]);
        assert_eq!((check.code, &*check.suggested_sql()), (0, ""), "{check}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mapping_that_cannot_work_is_refused() {
    let ddl = format!(
        "CREATE TABLE outbox (id serial, {EVENT}, status enum('NEW', 'SENT'), created_at datetime,
            processed_at timestamp NULL);
         INSERT INTO outbox (aggregate_id, payload, status) VALUES ('a', 'a1', 'NEW')"
    );
    for server in both_servers() {
        let mut table = Polled::without_topic(&server, &ddl).await;
        table.setup.set("outboxd.sink.type", "null");
        for (pending, mark, zone, findings) in [
            (
                "state = 'NEW'",
                "status = 'DONE'",
                "Mars/Olympus",
                &[
                    "Unknown column 'state'",
                    "does not fit its type",
                    "does not know Mars/Olympus",
                ][..],
            ),
            (
                "status IS NOT NULL",
                "status = 'SENT'",
                "UTC",
                &["still pending"],
            ),
        ] {
            table.set("pending", pending);
            table.set("on.delivered", mark);
            table.set("time.zone", zone);
            table
                .setup
                .run_command("check", &[])
                .assert_exit(3, findings);
        }
    }
}

/// Defines a zone that is two hours ahead of UTC from April to October of this year, and one hour
/// otherwise. The clocks go back at 01:00 UTC on 30 October.
const DEFINE_ZONE: &str = "USE mysql; SET time_zone = '+00:00';
    INSERT INTO time_zone VALUES (9999, 'N'); INSERT INTO time_zone_name VALUES ('Test/Summer', 9999);
    INSERT INTO time_zone_transition_type VALUES (9999, 0, 3600, 0, 'W'), (9999, 1, 7200, 1, 'S');
    INSERT INTO time_zone_transition VALUES (9999, UNIX_TIMESTAMP(CONCAT(YEAR(NOW()), '-04-01')), 1),
        (9999, UNIX_TIMESTAMP(CONCAT(YEAR(NOW()), '-10-30 01:00')), 0),
        (9999, UNIX_TIMESTAMP(CONCAT(YEAR(NOW()) + 1, '-04-01')), 1),
        (9999, UNIX_TIMESTAMP(CONCAT(YEAR(NOW()) + 1, '-10-30 01:00')), 0);
    SET GLOBAL time_zone = 'Test/Summer'";

#[tokio::test(flavor = "multi_thread")]
async fn server_settings_and_time_zones_are_respected() {
    for server in [
        Server::dedicated(),
        Server::dedicated().mariadb().option("--log-bin"),
    ] {
        let server = server.start();
        server.root().await.execute(DEFINE_ZONE).await;
        let ddl = format!(
            "CREATE TABLE outbox (id serial, {EVENT}, processed_at datetime,
                created_at datetime NOT NULL DEFAULT CURRENT_TIMESTAMP);
             INSERT INTO outbox (payload, created_at) VALUES ('a1', NOW() - INTERVAL 10 MINUTE)"
        );
        let mut table = Polled::create(&server, &ddl).await;
        let age = table.status()["oldest_pending_seconds"].as_f64().unwrap();
        assert!((590.0..1800.0).contains(&age), "{age}");

        table.execute("SET GLOBAL binlog_format = STATEMENT").await;
        let check = table.setup.run_command("check", &[]);
        check.assert_exit(3, &["binlog_format=STATEMENT"]);
        assert_ne!(table.setup.run_until_exit().0, 0);

        let demote = "SET GLOBAL binlog_format = MIXED, GLOBAL read_only = ON";
        table.execute(demote).await;
        let check = table.setup.run_command("check", &[]);
        assert!(check.stdout.contains("is read-only"), "{check}");
        let mut outboxd = table.setup.spawn();
        eventually("outboxd waits for a writable server", async || {
            outboxd.http_address()?;
            let (code, body) = outboxd.get("/health/ready").await;
            (code == 503 && body.contains("read-only")).then_some(())
        })
        .await;
        assert_eq!(table.sent(), "");
        table.execute("SET GLOBAL read_only = OFF").await;
        let is_local = "SELECT ABS(TIMESTAMPDIFF(MINUTE, processed_at, NOW())) < 30 FROM outbox";
        table.wait_until(is_local, "1").await;
        assert_eq!((outboxd.stop().await, &*table.sent()), (0, "a1"));
        let since = table.query_text("SELECT UTC_TIMESTAMP() - INTERVAL 20 MINUTE");
        let since = since.await.unwrap();
        let replay = |bound| table.setup.run_command("replay", &[bound, &since]);
        replay("--since").assert_exit(1, &["1 event would be sent"]);
        replay("--since").assert_error(1, &["begins before the oldest row"]);
        replay("--until").assert_error(1, &["no matching outbox rows"]);

        // The first and the last row have the same local time.
        let rekey = "TRUNCATE outbox; SET time_zone = '+00:00';
            ALTER TABLE outbox MODIFY id bigint NOT NULL, DROP INDEX id, MODIFY created_at timestamp NOT NULL,
                ADD PRIMARY KEY (created_at, id);
            INSERT INTO outbox (id, payload, created_at) SELECT 0, n, CONCAT(YEAR(NOW()), '-10-30 ', n)
            FROM (SELECT '00:30' AS n UNION SELECT '01:10' UNION SELECT '01:30') AS times";
        table.execute(rekey).await;
        table.set("order.by", "created_at");
        let check = table.setup.run_command("check", &[]);
        check.assert_exit(3, &["an hour occurs twice each year"]);
        let replay = table.setup.run_command("replay", &["--all", "--apply"]);
        replay.assert_exit(0, &[]);
        assert_eq!(table.sent(), "a1 00:30 01:10 01:30");
        defaults_of_sessions_are_overridden(&server).await;
    }
}

async fn defaults_of_sessions_are_overridden(server: &Server) {
    let ddl = format!(
        "CREATE TABLE outbox (id serial, {EVENT}); INSERT INTO outbox (payload) VALUES ('a1')"
    );
    let mut table = Polled::create(server, &ddl).await;
    table.set("keep.days", "0");
    let defaults = "SET GLOBAL sql_safe_updates = 1, GLOBAL completion_type = 'CHAIN', GLOBAL sql_mode = 'ANSI'";
    table.execute(defaults).await;
    let mut outboxd = table.setup.spawn();
    table.wait_until("SELECT COUNT(*) FROM outbox", "0").await;
    // This would wait for a transaction that a commit has left open.
    let migration = "SET lock_wait_timeout = 20; ALTER TABLE outbox ADD note text";
    table.execute(migration).await;
    assert_eq!((outboxd.stop().await, &*table.sent()), (0, "a1"));
}
