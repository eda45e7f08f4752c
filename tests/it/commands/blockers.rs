//! `status`, `find` and `skip` with several connectors or ambiguous ids. The guarantee suite has the
//! ordinary case for every source.

use std::process::Command;

use serde_json::{Deserializer, Value};

use super::message_options::connector;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::run_as_printed;
use crate::support::on_call::OnCall;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// Returns a polling connector whose event 7 has an invalid topic, and is an hour old.
async fn blocked_connector() -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    let sql = "CREATE TABLE outbox (
        id bigserial PRIMARY KEY, event_id int NOT NULL, aggregate_id text DEFAULT 'a', topic text DEFAULT '*',
        payload text DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now(), processed_at timestamptz)";
    database.execute(sql).await;
    let options = [("topic", "{topic}"), ("id", "event_id")];
    let setup = connector(&database, "poll", &options);

    let insert = "INSERT INTO outbox (event_id, created_at) VALUES (7, now() - interval '1 hour')";
    database.execute(insert).await;
    (database, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn blocker_outranks_lateness_and_is_not_skipped_while_it_shares_its_id() {
    let (database, setup) = blocked_connector().await;
    database
        .execute("INSERT INTO outbox (event_id) VALUES (7)")
        .await;
    let mut outboxd = setup.start().await;
    let address = outboxd.wait_for_http_address().await;
    eventually("the rejection is the verdict", async || {
        let output = setup.run_command("status", &["--json", "--http", &address]);
        let status: Value = serde_json::from_str(&output.stdout).ok()?;
        (status["verdict"]["cause"] == "event_rejected").then_some(())
    })
    .await;

    let skip = || {
        setup.run_command(
            "skip",
            &["--id", "7", "--reason", "test", "--http", &address],
        )
    };
    let pending = "SELECT count(*)::text FROM outbox WHERE processed_at IS NULL";
    skip().assert_exit(1, &[]);
    assert_eq!(outboxd.stop().await, 0);
    skip().assert_exit(1, &[]);
    assert_eq!(database.query_text(pending).await.unwrap(), "2");

    database
        .execute("UPDATE outbox SET event_id = 8 WHERE id = 2")
        .await;
    skip().assert_exit(0, &[]);
    assert_eq!(database.query_text(pending).await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_and_find_take_all_connectors_whatever_their_ids() {
    let (_polled, first) = blocked_connector().await;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let second = Setup::new(&database);
    assert_eq!(second.start().await.stop().await, 0);
    let uuid = database.insert_event("CLM-1", "{}").await.to_string();

    let files = std::env::join_paths([&first, &second].map(Setup::write_connector_file)).unwrap();
    let ask = |arguments: &[&str], key: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
        command.env("OUTBOXD_CONFIG", &files).args(arguments);
        let brokers = format!("bootstrap.servers={}", database.services.kafka);
        let output = command
            .args(["--json", "--set", &brokers])
            .output()
            .unwrap();
        assert!(
            output.status.success() || arguments == ["status"],
            "{output:?}"
        );

        let objects = Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        Vec::from_iter(objects.map(|object| object.unwrap()[key].take()))
    };

    assert_eq!(ask(&["status"], "pending_events"), [1, 1]);
    assert_eq!(ask(&["find", "7"], "id"), ["7"]);
    assert_eq!(ask(&["find", &uuid], "state"), ["pending"]);
    assert_eq!(ask(&["find", "7", &uuid], "id"), ["7", &uuid]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_is_reported_once_with_commands_that_work() {
    const ID: &str = "7\u{1b}[2J";
    let (database, setup) = blocked_connector().await;
    let kill_row = "UPDATE outbox SET attempts = 1000, processed_at = NULL";
    let rename = format!("ALTER TABLE outbox ALTER event_id TYPE text USING '{ID}'");
    database.execute(&rename).await;
    database.execute(kill_row).await;

    let mut outboxd = setup.start().await;
    let address = outboxd.wait_for_http_address().await;
    let on_call = OnCall {
        setup: &setup,
        outboxd: &outboxd,
    };
    on_call.wait_for_blocker(ID).await;

    let arguments = ["--http", &address];
    let [status, _] = ["status", "check"].map(|command| {
        let piped = setup.run_command(command, &arguments);
        assert!(!piped.stdout.contains('\u{1b}'), "{piped}");

        for output in [&piped, &setup.run_on_terminal(200, command, &arguments)] {
            assert_eq!(output.stdout.matches("dead list").count(), 1, "{output}");
        }
        piped.stdout
    });

    let pending = "SELECT count(*)::text FROM outbox WHERE processed_at IS NULL";
    let (_, rest) = status.split_once("up: outboxd ").expect(&status);
    run_as_printed(rest.lines().next().unwrap()).assert_exit(0, &[]);
    assert_eq!(database.query_text(pending).await.unwrap(), "0");

    assert_eq!(outboxd.stop().await, 0);
    database.execute(kill_row).await;
    let check = setup.run_command("check", &[]).stdout;
    let discard = check.split('`').find(|code| code.contains("dead discard"));
    run_as_printed(discard.expect(&check).trim_start_matches("outboxd ")).assert_exit(0, &[]);
    assert_eq!(database.query_text(pending).await.unwrap(), "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_that_was_revived_is_no_longer_a_blocker() {
    let (database, setup) = blocked_connector().await;
    database.execute("UPDATE outbox SET attempts = 1000").await;
    let outboxd = setup.start().await;
    let address = outboxd.wait_for_http_address().await;
    let on_call = OnCall {
        setup: &setup,
        outboxd: &outboxd,
    };
    on_call.wait_for_blocker("7").await;

    // There is still one dead row, and event 7 now merely waits for it.
    let sql = "UPDATE outbox SET attempts = 0;
        INSERT INTO outbox (id, event_id, attempts, created_at) VALUES (0, 6, 1000, now() - interval '2 hours')";
    database.execute(sql).await;

    let skip = ["--id", "7", "--reason", "test", "--http", &address];
    setup.run_command("skip", &skip).assert_exit(1, &[]);
    on_call.wait_for_blocker("6").await;
    let pending = "SELECT count(*)::text FROM outbox WHERE processed_at IS NULL";
    assert_eq!(database.query_text(pending).await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_row_is_not_hidden_by_a_discarded_one_with_its_id() {
    let (database, setup) = blocked_connector().await;

    let skip = setup.run_command("skip", &["--id", "7", "--reason", "test"]);
    skip.assert_exit(0, &[]);
    let audit = || setup.run_command("audit", &["--all"]);
    audit().assert_exit(0, &["discarded      1"]);

    let insert =
        "INSERT INTO outbox (event_id, topic, processed_at) VALUES (7, current_database(), now())";
    database.execute(insert).await;
    audit().assert_exit(1, &["unknown        2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_row_is_unknown_if_the_ledger_is_unreadable_or_its_id_is_shared() {
    let database = TestDatabase::empty(Services::shared()).await;
    let sql = "CREATE TABLE outbox (
        id bigserial PRIMARY KEY, event_id int, aggregate_id text DEFAULT 'a', topic text, payload text DEFAULT '{}')";
    database.execute(sql).await;
    let setup = connector(
        &database,
        "log",
        &[("topic", "{topic}"), ("id", "event_id")],
    );
    assert_eq!(setup.start().await.stop().await, 0);

    database
        .execute("INSERT INTO outbox (event_id, topic) VALUES (7, '*')")
        .await;
    let skip = setup.run_command("skip", &["--id", "7", "--reason", "test"]);
    skip.assert_exit(0, &[]);
    let audit = || setup.run_command("audit", &["--all"]);
    audit().assert_exit(0, &["discarded      1"]);

    // Without this function, the ledger cannot be read.
    let privilege = "EXECUTE ON FUNCTION pg_stat_get_archiver";
    database
        .execute(&format!("REVOKE {privilege} FROM PUBLIC"))
        .await;
    audit().assert_exit(1, &["missing        0", "unknown        1"]);
    database
        .execute(&format!("GRANT {privilege} TO PUBLIC"))
        .await;

    database
        .execute("INSERT INTO outbox (event_id, topic) VALUES (7, current_database())")
        .await;
    let advance = "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn())
        FROM pg_replication_slots WHERE database = current_database() AND NOT temporary";
    database.execute(advance).await;
    audit().assert_exit(1, &["unknown        2"]);

    // The remaining row differs from the skipped one only in its topic.
    database.execute("DELETE FROM outbox WHERE id = 1").await;
    database.execute(advance).await;
    audit().assert_exit(1, &["unknown        1"]);
}
