//! The commands and polling with RabbitMQ's exchanges and routing keys.

use serde_json::{Value, json};

use super::message_options::connector;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::on_call::OnCall;
use crate::support::outboxd::Setup;
use crate::support::rabbitmq::VirtualHost;
use crate::support::services::Services;

const CREATE_TABLE: &str = "CREATE TABLE outbox (
    id bigserial PRIMARY KEY, aggregate_id text, exchange text, queue text, payload text DEFAULT '{}',
    processed_at timestamptz, attempts int NOT NULL DEFAULT 0, last_error text)";

/// Returns a connector that sends to each row's exchange, with this routing key. The queue `orders`
/// exists.
async fn outbox(mode: &str, routing_key: &str) -> (TestDatabase, VirtualHost, Setup) {
    let (database, host) = (
        TestDatabase::empty(Services::shared()).await,
        VirtualHost::new(),
    );
    database.execute(CREATE_TABLE).await;
    host.declare_queue("orders", &json!({}));
    let mut setup = connector(&database, mode, &[("topic", "unused")]);
    setup.connector.remove("outboxd.message.topic");
    host.configure_sink(&mut setup);
    setup.set("outboxd.rabbitmq.exchange", "{exchange}");
    setup.set("outboxd.rabbitmq.routing.key", routing_key);
    (database, host, setup)
}

async fn wait_for_pending(database: &TestDatabase, ids: &str) {
    let sql = "SELECT coalesce(string_agg(id::text, ',' ORDER BY id), '') FROM outbox
        WHERE processed_at IS NULL";
    let is_pending = async || (database.query_text(sql).await? == ids).then_some(());
    eventually(&format!("only rows [{ids}] are pending"), is_pending).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peek_and_replay_show_the_address_and_other_commands_say_what_they_lack() {
    let (database, host, mut setup) = outbox("log", "{queue}").await;
    let insert =
        "INSERT INTO outbox (exchange, queue) VALUES (NULL, 'orders'), ('amq.topic', NULL)";
    database.execute(insert).await;
    let addresses = [
        r#"1. exchange "", routing key "orders""#,
        r#"2. exchange "amq.topic", routing key """#,
    ];
    for (command, arguments) in [("peek", &[][..]), ("replay", &["--all"])] {
        let output = setup.run_command(command, arguments);
        output.assert_exit(0, &addresses);
        assert!(!output.stdout.contains("__outboxd"), "{output}");
    }
    let output = setup.run_command("peek", &["--json", "-n", "1"]);
    let record: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(
        [&record["exchange"], &record["routing_key"]],
        ["", "orders"]
    );

    setup.set("outboxd.rabbitmq.unroutable", "drop");
    let output = setup.run_command("replay", &["--all", "--apply"]);
    output.assert_exit(1, &[]);
    for fragment in ["1 of 2 events", "no queue received 1 event"] {
        assert!(output.stderr.contains(fragment), "{output}");
    }
    assert_eq!(host.read("orders").len(), 1);
    host.declare_destination("Shop:again");
    let output = setup.run_command("replay", &["--all", "--to-topic", "Shop:again", "--apply"]);
    output.assert_exit(0, &["2 events sent again"]);
    let mut keys = Vec::from_iter(host.read("Shop:again").into_iter().map(|it| it.routing_key));
    keys.sort();
    assert_eq!(keys, ["", "orders"]);

    let audit = setup.run_command("audit", &["--all"]);
    assert!(
        audit.code != 0 && audit.stderr.contains("cannot be audited"),
        "{audit}"
    );
    let output = setup.run_command("check", &["--set", "outboxd.cleanup.after=2 days"]);
    assert!(
        output.code != 0 && output.to_string().contains("reading records back"),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn row_with_an_incomplete_routing_key_is_dead_until_it_is_retried() {
    let (database, host, mut setup) = outbox("poll", "{queue}s").await;
    setup.set("outboxd.poll.max.attempts", "1");
    database
        .execute("INSERT INTO outbox (queue) VALUES (NULL), ('order')")
        .await;
    let mut outboxd = setup.spawn();
    wait_for_pending(&database, "1").await;
    let output = setup.run_subcommand(&["dead", "list"], &[]);
    output.assert_exit(0, &["outboxd.rabbitmq.routing.key", "NULL"]);
    database
        .execute("UPDATE outbox SET queue = 'order' WHERE id = 1")
        .await;
    let output = setup.run_subcommand(&["dead", "retry"], &["--all"]);
    output.assert_exit(0, &[]);
    wait_for_pending(&database, "").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(host.read("orders").len(), 2);
}

/// The producer's queue is far smaller than the backlog behind the unroutable row.
#[tokio::test(flavor = "multi_thread")]
async fn unroutable_row_holds_back_only_its_key_in_a_long_backlog() {
    let (database, host, mut setup) = outbox("poll", "(lower(queue))").await;
    setup.set("max.queue.size", "20");
    setup.set("outboxd.poll.max.attempts", "1");
    let insert = "INSERT INTO outbox (aggregate_id, queue) VALUES ('a', 'Later'), ('a', 'Orders');
        INSERT INTO outbox (aggregate_id, queue) SELECT n, 'Orders' FROM generate_series(1, 100) n";
    database.execute(insert).await;
    let mut outboxd = setup.spawn();
    wait_for_pending(&database, "1,2").await;
    assert_eq!(host.read("orders").len(), 100);
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(
        reason.contains("unroutable") && reason.contains("later"),
        "{reason}"
    );

    host.declare_queue("later", &json!({}));
    wait_for_pending(&database, "").await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(
        [host.read("later").len(), host.read("orders").len()],
        [1, 101]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unroutable_event_is_skipped_without_repeating_another() {
    for mode in ["log", "poll"] {
        let (database, host, mut setup) = outbox(mode, "{queue}").await;
        setup.set("outboxd.ready.max.unacknowledged.ms", "500");
        let mut outboxd = setup.start().await;
        let insert = "INSERT INTO outbox (aggregate_id, queue) VALUES ('a', 'mistyped'), ('a', 'orders');
            INSERT INTO outbox (aggregate_id, queue) SELECT n, 'orders' FROM generate_series(1, 50) n";
        database.execute(insert).await;
        host.wait_for("orders", 50).await;

        let on_call = OnCall {
            setup: &setup,
            outboxd: &outboxd,
        };
        let address = outboxd.wait_for_http_address().await;
        let other = setup.run_command(
            "skip",
            &["--id", "2", "--reason", "a typo", "--http", &address],
        );
        other.assert_exit(1, &[]);

        assert_eq!(on_call.release("1", "2").await["cause"], "unroutable");
        eventually("the follower is delivered", async || {
            (on_call.state_of("2") == "delivered").then_some(())
        })
        .await;
        outboxd.wait_for_ready_status(200).await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(host.read("orders").len(), 51, "{mode}");
    }
}
