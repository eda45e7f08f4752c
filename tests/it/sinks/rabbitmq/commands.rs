//! What `check`, `replay` and `run` send and declare.

use super::outbox::{EVENTS, Outbox, Source, wait_for_reason};

#[tokio::test(flavor = "multi_thread")]
async fn check_sends_and_declares_nothing_and_names_what_is_missing() {
    let mut outbox = Outbox::new(Source::Polling).await;
    outbox.write(1..=1, &[]).await;
    let (host, setup) = (&outbox.host, &mut outbox.setup);
    host.set_permissions(".*", ".*");
    setup.set("outboxd.rabbitmq.exchange", "orders");
    let objects = host.count_objects();
    let output = setup.run_command("check", &[]);
    output.assert_exit(1, &["orders", "does not exist"]);
    let output = setup.run_command("check", &["--set", "outboxd.rabbitmq.declare=exchanges"]);
    output.assert_exit(0, &["orders"]);
    assert_eq!(host.count_objects(), objects);

    host.declare_destination("orders");
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["orders", "outboxd.rabbitmq.unroutable"]);
    assert_eq!(host.read("orders"), []);

    // amqp-rs/lapin#470: connecting to an unknown virtual host never returned.
    setup.set("outboxd.rabbitmq.url", &format!("{}-unknown", host.url()));
    let output = setup.run_command("check", &[]);
    output.assert_exit(1, &[&format!("{}-unknown", host.name)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_exchange_is_declared_on_request_and_existing_one_is_kept() {
    let mut outbox = Outbox::new(Source::Wal).await;
    outbox.setup.set("outboxd.rabbitmq.declare", "exchanges");
    let host = &outbox.host;
    host.set_permissions("^invoices$", ".*");
    host.declare_exchange(EVENTS, "fanout");
    host.declare_queue(EVENTS, &serde_json::json!({}));
    host.bind(EVENTS, "", EVENTS);
    let outboxd = outbox.start().await;
    outbox.write(1..=1, &[]).await;
    outbox.write(2..=2, &[("exchange", "'invoices'")]).await;
    wait_for_reason(&outboxd, &["invoices", "bound"]).await;
    host.bind("invoices", "#", EVENTS);
    // This fails unless the exchange is a durable topic exchange.
    host.declare_exchange("invoices", "topic");
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), [1, 2]);
}

/// RabbitMQ does not deduplicate, and a delivered message cannot be read back.
#[tokio::test(flavor = "multi_thread")]
async fn replay_repeats_messages_and_audit_says_why_it_cannot_run() {
    let outbox = Outbox::new(Source::Wal).await;
    outbox.host.declare_destination(EVENTS);
    let outboxd = outbox.start().await;
    outbox.write(1..=2, &[("routing_key", "n")]).await;
    outbox.finish(outboxd).await;
    let output = outbox.setup.run_command("replay", &["--all", "--apply"]);
    output.assert_exit(0, &["2 events sent again"]);
    let messages = outbox.host.read(EVENTS);
    let sent = Vec::from_iter((messages.iter()).map(|it| (it.id(), &it.routing_key, &it.body)));
    assert_eq!(sent[..2], sent[2..]);

    let output = outbox.setup.run_command("audit", &["--all"]);
    assert_ne!(output.code, 0, "{output}");
    assert!(output.stderr.contains("RabbitMQ"), "{output}");
}
