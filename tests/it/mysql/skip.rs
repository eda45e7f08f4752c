//! `outboxd skip`, for events and for the places at which the binlog cannot be read.

use super::gaps::{find_gap, send_missing};
use crate::support::mysql::{Outbox, Server, insert_sql};
use crate::support::outboxd::CommandOutput;

/// Runs a command as a message prints it, between backticks.
fn run_printed(outbox: &Outbox, message: &str, name: &str, first_flag: &str) -> CommandOutput {
    let (_, command) = message
        .split_once(&format!("`outboxd {name} "))
        .expect(message);
    let (command, _) = command.split_once('`').unwrap();
    let flags = &command[command.find(first_flag).expect(command)..];
    let parts = flags.split('\'').enumerate();
    let arguments = parts.flat_map(|(index, part)| match index % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    outbox.setup.run_command(name, &Vec::from_iter(arguments))
}

const DDL: &str = "CREATE TABLE outbox (id bigint AUTO_INCREMENT PRIMARY KEY, aggregatetype varchar(64), \
    aggregateid varchar(64), payload json, created_at timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6))";

#[tokio::test(flavor = "multi_thread")]
async fn printed_commands_pass_a_statement_and_a_poison_event_while_the_connector_runs() {
    let outbox = Outbox::with_table(&Server::dedicated().start(), DDL).await;
    let mut outboxd = outbox.start().await;
    let [first, hidden, poison, last] = [1, 2, 3, 4].map(|id| insert_sql(id, "k", "{}"));
    let poison = poison.replace("'order'", "'no topic!'");
    let statement = format!("SET binlog_format = STATEMENT; {hidden}; SET binlog_format = ROW");
    outbox
        .execute(&[first, statement, poison, last].join("; "))
        .await;
    outboxd.wait_for_ready_status(503).await;
    let peek = outbox.setup.run_command("peek", &[]);
    assert_ne!(peek.code, 0, "{peek}");

    let elsewhere = [
        "--transaction",
        "--position",
        "binlog.000001:4",
        "--reason",
        "test",
    ];
    let refused = outbox.setup.run_command("skip", &elsewhere);
    assert_eq!(refused.code, 1, "{refused}");
    let skip = run_printed(&outbox, &peek.stderr, "skip", "--transaction");
    skip.assert_exit(0, &[]);
    assert_eq!(outbox.delivered_ids(), [1]);
    let again = run_printed(&outbox, &peek.stderr, "skip", "--transaction");
    assert_eq!(again.code, 1, "{again}");

    send_missing(&outbox, &find_gap(&skip.stdout)).assert_exit(0, &["1 event sent"]);
    let event = outbox
        .setup
        .run_command("skip", &["--id", "3", "--reason", "test"]);
    event.assert_exit(0, &[]);
    assert_eq!(outbox.wait_for_id(4).await, [1, 2, 4]);
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Debezium's example table has neither an ascending key nor a time.
#[tokio::test(flavor = "multi_thread")]
async fn missing_event_of_a_table_without_order_is_sent_by_an_audit() {
    let ddl = "CREATE TABLE outbox (id varchar(36) PRIMARY KEY, aggregatetype varchar(64), \
        aggregateid varchar(64), payload json)";
    let outbox = Outbox::with_table(&Server::shared(), ddl).await;
    let mut outboxd = outbox.start().await;
    let [hidden, logged] = [1, 2].map(|id| insert_sql(id, "k", "{}"));
    let sql = format!("SET sql_log_bin = 0; {hidden}; SET sql_log_bin = 1; {logged}");
    outbox.execute(&sql).await;
    outbox.wait_until_stored().await;

    let by_time = outbox
        .setup
        .run_command("audit", &["--since", "2026-01-01", "--send"]);
    assert!(by_time.stderr.contains("use --all"), "{by_time}");
    let audit = outbox.setup.run_command("audit", &["--all", "--send"]);
    audit.assert_exit(0, &["1 event sent"]);
    assert!(audit.stderr.contains("in another order"), "{audit}");
    assert_eq!(
        (outboxd.stop().await, outbox.delivered_ids()),
        (0, vec![2, 1])
    );
}

/// The binlog and `SELECT` spell a document differently.
#[tokio::test(flavor = "multi_thread")]
async fn audit_recognises_a_skipped_row_with_a_json_payload() {
    let outbox = Outbox::new().await;
    assert_eq!(outbox.start().await.stop().await, 0);
    let id = outbox.insert("k", r#"{"a": [1, 0.1], "b": "c"}"#).await;

    let arguments = ["--id", &id.to_string(), "--reason", "test"];
    let skip = outbox.setup.run_command("skip", &arguments);
    skip.assert_exit(0, &[]);

    let audit = || outbox.setup.run_command("audit", &["--all"]);
    audit().assert_exit(0, &["discarded      1"]);

    outbox.execute("UPDATE outbox SET payload = '{}'").await;
    audit().assert_exit(1, &["unknown        1"]);
}
