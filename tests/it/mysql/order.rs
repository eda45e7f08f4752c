//! Tables with a random key and at most whole seconds, which record no order.

use super::polling::{EVENT, Polled, both_servers};
use crate::support::mysql::{Outbox, Server};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Framing, Proxy};
use crate::support::statement_filter::{Loss, StatementFilter};

const RANDOM_ID: &str = "INSERT(SHA2(n, 256), 33, 32, '')";
const VERSION_7_ID: &str = "CONCAT('019b7a3c-5e1', n, '-7c3a-9f00-3c1d2e4f5a6b')";
const TIME: &str = ", created_at timestamp NOT NULL DEFAULT '2026-01-01 12:00:00'";

/// Returns the statements that create a table with the payloads 1 to 4. `id` and `key` are
/// expressions of that number `n`.
fn create_sql(table: &str, id: &str, key: &str, columns: &str) -> String {
    format!(
        "CREATE TABLE {table} (id char(36) PRIMARY KEY, {EVENT}, processed_at datetime{columns});
         INSERT INTO {table} (id, aggregate_id, payload) SELECT {id}, {key}, n
         FROM (SELECT 1 AS n UNION SELECT 2 UNION SELECT 3 UNION SELECT 4) AS numbers"
    )
}

/// Returns a connector with outboxd's own mapping, which starts with a snapshot.
async fn read_binlog(sql: &str) -> Outbox {
    let mut outbox = Outbox::with_table(&Server::shared(), sql).await;
    let topic = outbox.topic.clone();
    let setup = &mut outbox.setup;
    setup
        .connector
        .retain(|option, _| !option.starts_with("transforms"));
    setup.set("snapshot.mode", "initial");
    setup.set("outboxd.message.topic", &topic);
    setup.set("outboxd.message.key", "aggregate_id");
    setup.set("outboxd.message.value", "payload");
    outbox
}

/// Asserts that `check` fails and that `run` waits, and that both offer this line.
async fn start_waiting(setup: &Setup, choice: &str) -> Outboxd {
    let (option, value) = choice.split_once('=').unwrap();
    let line = format!(r#""{option}": "{value}""#);
    let check = setup.run_command("check", &[]);
    check.assert_exit(1, &["records no order among some rows", &line]);

    let outboxd = setup.spawn();
    outboxd.wait_for_problem("requirement_unmet", &line).await;
    outboxd
}

fn follow(setup: &mut Setup, choice: &str) {
    let (option, value) = choice.split_once('=').unwrap();
    setup.set(option, value);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_tied_rows_waits_for_a_choice_and_loses_nothing() {
    for (columns, choice, expected) in [
        (TIME, "outboxd.snapshot.order.by=created_at,id", "1 2 3 4 5"),
        ("", "outboxd.snapshot.filter=FALSE", "5"),
    ] {
        let mut outbox = read_binlog(&create_sql("outbox", RANDOM_ID, "'a'", columns)).await;
        let mut outboxd = start_waiting(&outbox.setup, choice).await;

        // Only the binlog has this event.
        let short_lived = "INSERT INTO outbox (id, aggregate_id, payload) VALUES ('5', 'a', '5');
            DELETE FROM outbox WHERE id = '5'";
        outbox.execute(short_lived).await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        assert!(outbox.delivered().is_empty());

        follow(&mut outbox.setup, choice);
        let _outboxd = outbox.start().await;
        outbox.wait_until_stored().await;
        let mut sent = Vec::from_iter(outbox.delivered().iter().map(|record| record.value_text()));
        sent.sort();
        assert_eq!(sent.join(" "), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_outbox_with_tied_rows_waits_for_a_choice() {
    let tables = [
        create_sql("outbox", VERSION_7_ID, "'a'", TIME),
        create_sql("tenant", RANDOM_ID, "'b'", TIME),
    ];
    let mut outbox = read_binlog(&tables.join(";")).await;
    let mut outboxd = outbox.start().await;
    outbox.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let list = format!("{0}.outbox,{0}.tenant", outbox.name);
    outbox.setup.set("table.include.list", &list);
    let choice = "outboxd.snapshot.order.by=created_at,id";
    let mut outboxd = start_waiting(&outbox.setup, choice).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    outbox.setup.set("outboxd.snapshot.order.by", "payload");
    let _outboxd = outbox.start().await;
    let records = outbox.wait_for(8).await;
    let sent = Vec::from_iter(records.iter().map(|record| record.value_text()));
    assert_eq!(sent.join(" "), "1 2 3 4 1 2 3 4");
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_rows_follow_a_date_and_a_time_rather_than_assigned_numbers() {
    for (id_type, time_type) in [("char(36)", "date"), ("bigint", "datetime")] {
        let sql = format!(
            "{}; ALTER TABLE outbox MODIFY id {id_type}, ADD created_at {time_type};
             UPDATE outbox SET created_at = '2026-01-01' + INTERVAL payload DAY",
            create_sql("outbox", "9 - n", "'a'", "")
        );
        let outbox = read_binlog(&sql).await;
        let _outboxd = outbox.start().await;

        let records = outbox.wait_for(4).await;
        let sent = Vec::from_iter(records.iter().map(|record| record.value_text()));
        assert_eq!(sent.join(" "), "1 2 3 4", "{time_type}");

        let table = Polled::create(&Server::shared(), &sql).await;
        let _outboxd = table.setup.spawn();
        table.wait_until_marked().await;
        assert_eq!(table.sent(), "1 2 3 4", "{time_type}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sorted_snapshot_begins_again_if_its_cursor_goes_silent() {
    let mut outbox = read_binlog(&create_sql("outbox", RANDOM_ID, "'a'", "")).await;
    let server = format!("127.0.0.1:{}", outbox.server.port());
    let proxy = Proxy::with_target(&server, Framing::MySql).await;
    let filter = StatementFilter::default();
    filter.silence_once(Loss::Request, |sql| sql.contains("ORDER BY"));
    proxy.set_filter(filter);

    outbox.setup.set("outboxd.snapshot.order.by", "payload");
    outbox.setup.set("database.port", &proxy.port().to_string());
    outbox.setup.set("database.ssl.mode", "disabled");
    let _outboxd = outbox.start().await;

    let records = outbox.wait_for(4).await;
    let sent = Vec::from_iter(records.iter().map(|record| record.value_text()));
    assert_eq!(sent.join(" "), "1 2 3 4");
    assert_eq!(proxy.silent_links().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_ties_within_a_record_key_need_a_choice() {
    let numbered = format!("{TIME}, seq bigint AUTO_INCREMENT UNIQUE");
    for (id, key, columns, record_key, is_tied) in [
        (RANDOM_ID, "n", TIME, "aggregate_id", false),
        (RANDOM_ID, "NULL", TIME, "aggregate_id", false),
        (RANDOM_ID, "'a'", TIME, "none", false),
        (RANDOM_ID, "'a'", TIME, "{aggregate_id}-{payload}", false),
        (RANDOM_ID, "'a'", &numbered, "aggregate_id", false),
        (VERSION_7_ID, "'a'", "", "aggregate_id", false),
        (RANDOM_ID, "'a'", ", created_at date", "aggregate_id", true),
        (RANDOM_ID, "n", TIME, "'constant'", true),
        (
            RANDOM_ID,
            "JSON_OBJECT('k', 1, 'n', n)",
            TIME,
            "aggregate_id->k",
            true,
        ),
    ] {
        let sql = create_sql("outbox", id, key, columns);
        let mut outbox = read_binlog(&sql).await;
        let mut polled = Polled::without_topic(&Server::shared(), &sql).await;

        for setup in [&mut outbox.setup, &mut polled.setup] {
            setup.set("outboxd.message.key", record_key);
            let check = setup.run_command("check", &[]);
            assert!(
                !check.stdout.contains("Could not check the order"),
                "{check}"
            );
            if is_tied {
                check.assert_exit(1, &["records no order among some rows"]);
            } else {
                check.assert_exit(0, &[]);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_poll_of_tied_rows_waits_for_a_choice_and_a_restart_does_not() {
    for server in both_servers() {
        let sql = create_sql("outbox", RANDOM_ID, "'a'", TIME);
        let mut table = Polled::create(&server, &sql).await;
        let choice = "outboxd.poll.order.by=created_at,id";
        let mut outboxd = start_waiting(&table.setup, choice).await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        assert_eq!(table.sent(), "");

        follow(&mut table.setup, choice);
        let mut outboxd = table.setup.spawn();
        table.wait_until_marked().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

        table.set("order.by", "payload");
        let replay = table.setup.run_command("replay", &["--all", "--apply"]);
        replay.assert_exit(0, &[]);
        assert!(table.sent().ends_with(" 1 2 3 4"), "{}", table.sent());

        table.setup.connector.remove("outboxd.poll.order.by");
        let backlog = "UPDATE outbox SET processed_at = NULL WHERE payload <> '1'";
        table.execute(backlog).await;
        let _outboxd = table.setup.spawn();
        table.wait_until_marked().await;
    }
}
