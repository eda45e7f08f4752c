//! Permissions, passwords and TLS.

use serde_json::json;

use super::for_both_sources;
use super::outbox::{DEAD, EVENTS, Outbox, Source, wait_for_reason};
use crate::support::eventually;
use crate::support::rabbitmq::{NOTHING, PASSWORD};
use crate::support::services::scratch_dir;

/// amqp-rs/lapin#246: the confirm for a forbidden exchange was awaited forever.
async fn missing_or_forbidden_exchange_delays_no_other(source: Source) {
    let mut outbox = Outbox::new(source).await;
    outbox.setup.set("outboxd.poison.policy", "dead-letter");
    let host = &outbox.host;
    for destination in [EVENTS, DEAD] {
        host.declare_destination(destination);
    }
    let outboxd = outbox.start().await;
    let exchange = "CASE n % 2 WHEN 0 THEN 'invoices' ELSE 'events' END";
    let columns = [("exchange", exchange), ("aggregate_id", "n % 2")];
    outbox.write(1..=5, &columns).await;
    wait_for_reason(&outboxd, &["invoices", "does not exist"]).await;
    host.wait_for(EVENTS, 3).await;

    host.set_permissions(NOTHING, "^(events|dead)$");
    host.declare_destination("invoices");
    wait_for_reason(&outboxd, &["invoices", "permission"]).await;
    assert!(!outbox.is_settled().await);

    host.set_permissions(NOTHING, ".*");
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), [1, 3, 5]);
    assert_eq!(outbox.received("invoices"), [2, 4]);
    assert_eq!(host.read(DEAD), []);
}
for_both_sources!(missing_or_forbidden_exchange_delays_no_other);

/// The refusal closes the channel, and does not say which message caused it.
#[tokio::test(flavor = "multi_thread")]
async fn forbidden_routing_key_holds_back_only_its_key() {
    let outbox = Outbox::new(Source::Wal).await;
    outbox.host.declare_destination(EVENTS);
    let permit = |pattern: &str| {
        outbox.host.evaluate(&format!(
            r#"ok = rabbit_auth_backend_internal:set_topic_permissions(
                   Name, Name, <<"{EVENTS}">>, <<"{pattern}">>, <<"{NOTHING}">>, <<"admin">>)"#
        ))
    };
    permit("^bound$");
    let outboxd = outbox.start().await;
    let routing_key = "CASE n WHEN 3 THEN 'restricted' ELSE 'bound' END";
    let columns = [("routing_key", routing_key), ("aggregate_id", "n % 2")];
    outbox.write(1..=8, &columns).await;
    wait_for_reason(&outboxd, &[EVENTS, "permission"]).await;
    let has_last = async || outbox.received(EVENTS).contains(&8).then_some(());
    eventually("the other key's events arrive", has_last).await;
    assert_eq!(outbox.received_distinct(EVENTS), [1, 2, 4, 6, 8]);

    permit(".*");
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received_distinct(EVENTS), Vec::from_iter(1..=8));
}

#[tokio::test(flavor = "multi_thread")]
async fn rotated_password_is_used_and_never_shown() {
    let mut outbox = Outbox::new(Source::Wal).await;
    let file = scratch_dir("secrets").join("login.properties");
    let store = |password: &str| {
        std::fs::write(file.with_extension("new"), format!("password={password}")).unwrap();
        std::fs::rename(file.with_extension("new"), &file).unwrap();
    };
    store(PASSWORD);
    let placeholder = format!("${{file:{}:password}}", file.display());
    outbox.setup.set("outboxd.rabbitmq.password", &placeholder);
    let host = &outbox.host;
    host.declare_destination(EVENTS);
    let outboxd = outbox.start().await;
    outbox.write(1..=1, &[]).await;
    outbox.wait_until_settled().await;

    host.set_password("S3cr3t-2");
    host.close_connections().await;
    outbox.write(2..=2, &[]).await;
    wait_for_reason(&outboxd, &["authentication_failed"]).await;
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(1, &["password"]);
    let mut shown = check.to_string();
    for path in [
        "/health/ready",
        "/metrics",
        "/connectors/test/config",
        "/connectors/test/status",
    ] {
        shown += &outboxd.get(path).await.1;
    }
    store("S3cr3t-2");
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), [1, 2]);
    shown += &outbox.setup.combined_log();
    assert!(!shown.contains("S3cr3t"), "{shown}");
}

/// The broker closes no connection in either case.
#[tokio::test(flavor = "multi_thread")]
async fn new_user_and_recreated_destination_need_no_restart() {
    let mut outbox = Outbox::new(Source::Wal).await;
    let secrets = scratch_dir("secrets");
    std::fs::write(secrets.join("user"), &outbox.host.name).unwrap();
    let placeholder = format!("${{dir:{}:user}}", secrets.display());
    outbox.setup.set("outboxd.rabbitmq.username", &placeholder);
    let host = &outbox.host;
    host.declare_destination(EVENTS);
    let outboxd = outbox.start().await;
    outbox.write(1..=1, &[]).await;
    outbox.wait_until_settled().await;
    host.wait_for(EVENTS, 1).await;

    // The new user does not exist yet, so the old one must stay in use.
    let user = format!("{}-next", host.name);
    std::fs::write(secrets.join("user"), &user).unwrap();
    host.call("queue_delete", &json!({"queue": EVENTS}));
    host.call("exchange_delete", &json!({"exchange": EVENTS}));
    host.declare_destination(EVENTS);
    outbox.write(2..=2, &[]).await;
    outbox.wait_until_settled().await;

    // A channel caches its permissions, so only another exchange shows that they are gone.
    host.evaluate(&format!(
        r#"Admin = <<"admin">>, User = <<"{user}">>, None = <<"{NOTHING}">>,
           ok = rabbit_auth_backend_internal:add_user(User, <<"{PASSWORD}">>, Admin),
           ok = rabbit_auth_backend_internal:set_permissions(User, Name, None, <<".*">>, None, Admin),
           ok = rabbit_auth_backend_internal:set_permissions(Name, Name, None, None, None, Admin)"#
    ));
    host.declare_destination("invoices");
    outbox.write(3..=3, &[("exchange", "'invoices'")]).await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), [1, 2]);
    assert_eq!(outbox.received("invoices"), [3]);
}

/// The node's certificate is for localhost and 127.0.0.1.
#[tokio::test(flavor = "multi_thread")]
async fn tls_verifies_ca_and_host_name_and_logs_in_with_a_certificate() {
    const CA: &str = "outboxd.rabbitmq.ssl.ca.location";
    const URL: &str = "outboxd.rabbitmq.url";
    let mut outbox = Outbox::new(Source::Wal).await;
    let (host, setup) = (&outbox.host, &mut outbox.setup);
    let port = host.node.tls_port();
    host.declare_destination(EVENTS);
    for (name, ca, code) in [
        ("localhost", "other-ca.pem", 1),
        ("127.0.0.2", "ca.pem", 1),
        ("127.0.0.1", "ca.pem", 0),
    ] {
        setup.set(URL, &host.url_with("amqps", &format!("{name}:{port}")));
        setup.set(CA, &host.node.certificate(ca));
        let fragments: &[&str] = if code == 0 { &[] } else { &["certificate"] };
        setup.run_command("check", &[]).assert_exit(code, fragments);
    }

    // This user has no password, and the name in the client certificate.
    host.evaluate(
        r#"Admin = <<"admin">>, User = <<"client">>, None = <<"^$">>,
           ok = rabbit_auth_backend_internal:add_user(User, Name, Admin),
           ok = rabbit_auth_backend_internal:clear_password(User, Admin),
           ok = rabbit_auth_backend_internal:set_permissions(User, Name, None, <<".*">>, None, Admin)"#,
    );
    setup.set(URL, &format!("amqps://localhost:{port}/{}", host.name));
    for (part, file) in [("certificate", "client.pem"), ("key", "client.key")] {
        let option = format!("outboxd.rabbitmq.ssl.{part}.location");
        setup.set(&option, &host.node.certificate(file));
    }
    let outboxd = outbox.start().await;
    // The second body spans several frames and TLS records.
    let payload = [("payload", "repeat('x', 200000 * (n - 1))")];
    outbox.write(1..=2, &payload).await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), [1, 2]);
}
