//! `audit`, `find` and `replay`, which read the outbox table itself.

use super::polling::{EVENT, Polled, both_servers};
use crate::support::mysql::{Outbox, Server};
use crate::support::topic::Record;

#[tokio::test(flavor = "multi_thread")]
async fn commands_read_a_polled_table() {
    let ddl = format!(
        "CREATE TABLE outbox (id char(36) PRIMARY KEY, {EVENT}, processed_at datetime,
            created_at timestamp(6) NULL);
         SET time_zone = '+00:00';
         INSERT INTO outbox VALUES ('4', 'a', 'a1', NULL, '2026-01-01'), ('3', 'A', 'A1', NULL, '2026-01-02'),
            ('2', 'a', 'a2', NULL, '2026-01-03 00:00:00.5')"
    );
    for server in both_servers() {
        let mut table = Polled::create(&server, &ddl).await;
        table.set("keep.days", "forever");
        let mut outboxd = table.setup.spawn();
        table.wait_until_marked().await;
        assert_eq!(outboxd.stop().await, 0);
        let insert = "INSERT INTO outbox VALUES ('lost', 'b', 'b1', NOW(), NOW()), ('new', 'b', 'b2', NULL, NOW())";
        table.execute(insert).await;

        let audit = table.setup.run_command("audit", &["--all", "--send"]);
        let counts = ["delivered      3", "pending        1", "missing        1"];
        audit.assert_exit(0, &[&counts[..], &["lost", "1 event sent"]].concat());
        let find = table.setup.run_command("find", &["3"]);
        find.assert_exit(0, &[&table.name]);
        for selection in [
            &["--aggregate", "a"][..],
            &[
                "--since",
                "2026-01-02 02:00+02",
                "--until",
                "2026-01-03 00:00:00.5",
            ],
        ] {
            let replay = table
                .setup
                .run_command("replay", &[selection, &["--apply"]].concat());
            replay.assert_exit(0, &[]);
        }
        assert_eq!(table.sent(), "a1 A1 a2 b1 a1 a2 A1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_read_the_table_behind_a_binlog() {
    let ddl = "CREATE TABLE outbox (id binary(16) PRIMARY KEY, aggregatetype varchar(64) NOT NULL,
        aggregateid varchar(64) NOT NULL, payload json, written datetime(6))";
    let mut outbox = Outbox::with_table(&Server::shared(), ddl).await;
    outbox.setup.use_small_limits();
    let insert = |id: u8| {
        format!(
            "INSERT INTO outbox VALUES (X'{id:02x}', 'order', 'k', '{{\"id\": {id}, \"total\": 1.50}}', UTC_TIMESTAMP(6))"
        )
    };
    let mut outboxd = outbox.start().await;
    outbox.execute(&insert(9)).await;
    let unlogged = format!("SET sql_log_bin = 0; {}; SET sql_log_bin = 1", insert(8));
    outbox.execute(&unlogged).await;
    outbox.execute(&insert(7)).await;
    let sent = outbox.wait_for(2).await;
    assert_eq!(outboxd.stop().await, 0);

    let audit = outbox.setup.run_command("audit", &["--all", "--send"]);
    audit.assert_exit(0, &["delivered      2", "missing        1", "1 event sent"]);
    for id in [&sent[0].id(), "09000000-0000-0000-0000-000000000000"] {
        let find = outbox.setup.run_command("find", &[id]);
        find.assert_exit(0, &[&outbox.topic]);
    }
    let replay = ["--aggregate", "k", "--except", &sent[0].id(), "--apply"];
    outbox
        .setup
        .run_command("replay", &replay)
        .assert_exit(0, &[]);
    let id = |record: &Record| {
        record
            .value_text()
            .split([':', ','])
            .nth(1)
            .unwrap()
            .trim()
            .to_owned()
    };
    let ids = Vec::from_iter(outbox.delivered().iter().map(id));
    assert_eq!(ids, ["9", "7", "8", "8", "7"]);
}

/// The lists of the scan are shorter than the table, and end among NULLs and among equal times.
#[tokio::test(flavor = "multi_thread")]
async fn replay_pages_through_a_table_in_order_with_or_without_a_key() {
    const ROWS: usize = 2500;
    let rows = (0..ROWS).map(|it| {
        let time = format!(
            "IF({it} < 1100, NULL, '2026-01-01' + INTERVAL {} DAY)",
            it / 700
        );
        format!("('{:04}', 'order', 'k', '{it}', {time})", (it + 400) % ROWS)
    });
    let insert = format!(
        "INSERT INTO outbox VALUES {}",
        Vec::from_iter(rows).join(", ")
    );
    for key in ["PRIMARY KEY", ""] {
        let ddl = format!(
            "CREATE TABLE outbox (id char(4) {key}, aggregatetype text, aggregateid text, payload text, written datetime)"
        );
        let mut outbox = Outbox::with_table(&Server::shared(), &ddl).await;
        outbox.setup.use_small_limits();
        outbox.execute(&insert).await;
        let replay = outbox.setup.run_command("replay", &["--all", "--apply"]);
        replay.assert_exit(0, &[]);
        let sent = Vec::from_iter(
            outbox
                .delivered()
                .iter()
                .map(|it| it.value_text().parse::<usize>().unwrap()),
        );
        assert_eq!(sent, Vec::from_iter(0..ROWS), "{key}");
    }
}
