//! Tests that each startup error is reported in one clear message.
//!
//! outboxd either exits with a code that identifies the kind of error, or retries without flooding
//! the log.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, warnings_and_errors};
use crate::support::proxy::{Framing, Proxy};
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// Asserts that `run` exits with code 3 and logs exactly one warning or error with the given text.
#[track_caller]
fn assert_fatal_error(setup: &Setup, fragments: &[&str]) {
    let (code, stderr) = setup.run_until_exit();
    assert_eq!(code, 3, "{stderr}");
    assert!(!stderr.contains("S3cr3t"), "{stderr}");
    let errors = warnings_and_errors(&stderr);
    let [error] = errors.as_slice() else {
        panic!("expected exactly one warning or error: {stderr}");
    };
    for fragment in fragments {
        assert!(error.contains(fragment), "{fragment} not found in {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn permanent_errors_exit_with_one_message() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    for (key, value, fragments) in [
        (
            "database.password",
            "S3cr3t-wrong",
            ["28P01", "check database.user, database.password"],
        ),
        (
            "database.dbname",
            "no_such_database",
            [
                r#"database "no_such_database" does not exist"#,
                "check database.dbname",
            ],
        ),
        (
            "table.include.list",
            "public.no_such_table",
            [
                "matches table.include.list",
                "create the table (`outboxd setup` prints the SQL), or correct table.include.list",
            ],
        ),
    ] {
        let mut setup = Setup::new(&database);
        setup.set(key, value);
        assert_fatal_error(&setup, &fragments);
        assert_eq!(database.slot_column("slot_name").await, None, "{key}");
    }
    database
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'test_decoding')"
        ))
        .await;
    assert_fatal_error(&Setup::new(&database), &[name, "test_decoding"]);
}

/// Starts outboxd and asserts that it is live but not ready, for the given reason, and
/// that `check` reports which side is unavailable.
async fn start_and_assert_not_ready(setup: &Setup, finding: &str, fragments: &[&str]) -> Outboxd {
    let outboxd = setup.spawn();
    for fragment in fragments {
        eventually(&format!("/health/ready reports '{fragment}'"), async || {
            let (code, body) = outboxd.get("/health/ready").await;
            (code == 503 && body.contains(fragment)).then_some(())
        })
        .await;
    }
    outboxd.wait_for_ready_status(503).await;
    let healthy_finding = match finding {
        "Cannot use the database" => "ok: Kafka is reachable",
        _ => "ok: wal_level is logical",
    };
    setup.run_command("check", &[]).assert_exit(
        1,
        &[&format!("waiting: {finding}"), healthy_finding, "errors: 0"],
    );
    outboxd
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_database_is_retried() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    for (key, value, fragments) in [
        (
            "database.hostname",
            "no-such-host.invalid",
            ["no-such-host.invalid", "resolving the host name"],
        ),
        // Nothing listens on port 1.
        ("database.port", "1", ["localhost:1", "Connection refused"]),
    ] {
        let mut setup = Setup::new(&database);
        setup.set(key, value);
        let mut outboxd =
            start_and_assert_not_ready(&setup, "Cannot use the database", &fragments).await;
        println!(
            "{key}={value}: {} warnings or errors",
            outboxd.warnings_and_errors().len()
        );
        assert_eq!(outboxd.stop().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_broker_is_retried() {
    for (servers, finding, fragments) in [
        (
            "no-such-host.invalid:9092",
            "Could not resolve the host name of a Kafka broker",
            [
                "no broker responded",
                "Failed to resolve 'no-such-host.invalid:9092'",
            ],
        ),
        (
            "127.0.0.1:1",
            "Kafka is unreachable",
            [
                "no broker responded",
                "127.0.0.1:1 failed: Connection refused",
            ],
        ),
    ] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let mut setup = Setup::new(&database);
        setup.arguments = vec!["--set".to_owned(), format!("bootstrap.servers={servers}")];
        setup
            .environment
            .push(("OUTBOXD_LOG".to_owned(), "info,outboxd=debug".to_owned()));
        let mut outboxd = start_and_assert_not_ready(&setup, finding, &fragments).await;
        // The connection is retried repeatedly, but the error is reported only once.
        eventually("five attempts to reach a broker fail", async || {
            (outboxd.log().matches("No broker responded").count() >= 5).then_some(())
        })
        .await;
        let errors = outboxd.warnings_and_errors();
        assert_eq!(errors.len(), 1, "{errors:?}");
        for fragment in fragments {
            assert!(errors[0].contains(fragment), "{errors:?}");
        }
        assert_eq!(outboxd.stop().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_connection_retries_do_not_flood_log() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    // A proxy without a target resets every connection.
    let proxy = Proxy::new(Framing::Kafka).await;
    let mut setup = Setup::new(&database);
    setup.use_kafka_proxy(&proxy);
    let outboxd = setup.spawn();
    outboxd.wait_for_log("Not delivering").await;
    database.insert_event("CLM-1", "{}").await;
    let (lines, attempts) = (outboxd.log().lines().count(), proxy.accepted_count());
    eventually("10 more connection attempts are made", async || {
        (proxy.accepted_count() >= attempts + 10).then_some(())
    })
    .await;
    let new_lines = outboxd.log().lines().count() - lines;
    println!("10 attempts to reach a broker: {new_lines} log lines");
    // On a busy machine, the attempts can outlast the first reminders.
    let mut warnings = outboxd.warnings_and_errors();
    warnings.retain(|line| !line.contains(" 1 min "));
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    // Errors from the client library are logged at most once a minute per error kind.
    assert!(new_lines <= 5, "{}", outboxd.log());

    proxy.set_target(&database.services.kafka);
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
}
