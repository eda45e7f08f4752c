//! `init` writes a file for RabbitMQ that sends what the table's worker would.

use serde_json::json;

use super::NewUser;
use super::questions::{assert_lines, database_with};
use crate::support::outboxd::Outboxd;
use crate::support::rabbitmq::{PASSWORD, VirtualHost};

/// Runs the written file, which must not contain the password.
fn run_file(user: &NewUser<'_>) -> Outboxd {
    let file = std::fs::read_to_string(user.file()).expect("the file");
    assert!(!file.contains(PASSWORD), "{file}");
    let mut setup = user.setup();
    setup.arguments.clear();
    (setup.environment).push(("RABBITMQ_PASSWORD".to_owned(), PASSWORD.to_owned()));
    setup.spawn()
}

#[tokio::test(flavor = "multi_thread")]
async fn exchange_and_routing_key_come_from_their_columns() {
    let host = VirtualHost::new();
    host.declare_destination("orders");
    let database = database_with(
        "CREATE TABLE outbox (id uuid PRIMARY KEY, exchange text, routing_key text, payload text, sent_at timestamptz);
         INSERT INTO outbox VALUES (gen_random_uuid(), 'orders', 'order.paid', '{}')",
    )
    .await;
    let user = NewUser::new(&database).with_brokers(host.url());
    let init = user.init_with("");
    let expected = [
        "routing key  guess     {routing_key}",
        "routing key  order.paid",
        "cannot be read back from RabbitMQ",
        "read -rs RABBITMQ_PASSWORD",
    ];
    init.assert_exit(0, &expected);
    assert!(!init.to_string().contains(PASSWORD), "{init}");
    let _outboxd = run_file(&user);
    let message = host.wait_for("orders", 1).await.remove(0);
    assert_eq!(
        (&*message.routing_key, message.body_text()),
        ("order.paid", "{}")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_select_the_default_exchange_and_a_queue() {
    let host = VirtualHost::new();
    host.declare_queue("parcels", &json!({}));
    let database = database_with(
        "CREATE TABLE outbox (id uuid PRIMARY KEY, type text, payload text);
         INSERT INTO outbox VALUES (gen_random_uuid(), 'Shipped', '{}')",
    )
    .await;
    let user = NewUser::new(&database).with_brokers(host.url());
    let init = user.init_on_terminal("", &["1", "parcels"]);
    init.assert_exit(
        0,
        &["To which exchange", "Which routing key", "reads the WAL"],
    );
    let lines = [
        "outboxd.rabbitmq.exchange=''",
        "outboxd.rabbitmq.routing.key=parcels",
    ];
    assert_lines(&user, &lines);
    let _outboxd = run_file(&user);
    let message = host.wait_for("parcels", 1).await.remove(0);
    assert_eq!((&*message.exchange, message.body_text()), ("", "{}"));
}
