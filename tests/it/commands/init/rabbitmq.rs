//! `init` writes a file for RabbitMQ that sends what the table's worker would.

use serde_json::json;

use super::NewUser;
use super::questions::{assert_lines, database_with};
use crate::support::outboxd::Setup;
use crate::support::rabbitmq::{PASSWORD, VirtualHost};

/// Returns a setup for the written file, which must not contain the password.
fn file_setup(user: &NewUser<'_>) -> Setup {
    let file = std::fs::read_to_string(user.file()).expect("the file");
    assert!(!file.contains(PASSWORD), "{file}");
    let mut setup = user.setup();
    setup.arguments.clear();
    (setup.environment).push(("RABBITMQ_PASSWORD".to_owned(), PASSWORD.to_owned()));
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn table_without_an_entity_keeps_its_order_across_exchanges() {
    let host = VirtualHost::new();
    host.declare_queue("orders", &json!({}));
    for exchange in ["step0", "step1", "step2"] {
        host.declare_exchange(exchange, "direct");
        host.bind(exchange, "order.paid", "orders");
    }
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, exchange text, routing_key text, payload text, sent_at timestamptz);
         INSERT INTO outbox SELECT n, 'step' || n % 3, 'order.paid', n FROM generate_series(1, 60) AS n",
    )
    .await;
    let user = NewUser::new(&database).with_brokers(host.url());
    let init = user.init_with("");
    let expected = [
        "routing key  guess     {routing_key}",
        "routing key  order.paid",
        "keeps the order of the whole table",
        "cannot be read back from RabbitMQ",
        "read -rs RABBITMQ_PASSWORD",
    ];
    init.assert_exit(0, &expected);
    assert!(!init.to_string().contains(PASSWORD), "{init}");

    let setup = file_setup(&user);
    let adopt = setup.run_command("adopt", &["--set", "outboxd.message.key=id|lower"]);
    adopt.assert_exit(1, &["No two rows", "outboxd.message.key='all'"]);
    assert_lines(&user, &["outboxd.message.key='all'"]);

    let _outboxd = setup.spawn();
    let messages = host.wait_for("orders", 60).await;
    let numbers = messages
        .iter()
        .map(|message| message.body_text().parse::<u32>().unwrap());
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(1..=60));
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
    let init = user.init_on_terminal("", &["1", "parcels", "2"]);
    init.assert_exit(
        0,
        &["To which exchange", "Which routing key", "reads the WAL"],
    );
    let lines = [
        "outboxd.rabbitmq.exchange=''",
        "outboxd.rabbitmq.routing.key=parcels",
        "outboxd.message.key=none",
    ];
    assert_lines(&user, &lines);
    let _outboxd = file_setup(&user).spawn();
    let message = host.wait_for("parcels", 1).await.remove(0);
    assert_eq!((&*message.exchange, message.body_text()), ("", "{}"));
}
