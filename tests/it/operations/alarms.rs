//! Every alert rule fires by a fault of its kind, in a real Prometheus, with shorter times and lower
//! limits than anybody would set.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::sqlserver::changes::Captured;
use crate::support::cosmos::{Cosmos, event};
use crate::support::database::TestDatabase;
use crate::support::other_reader::OtherReader;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::Polled;
use crate::support::prometheus::Prometheus;
use crate::support::proxy::{Framing, Proxy};
use crate::support::runbook::Runbook;
use crate::support::service_bus::ServiceBus;
use crate::support::services::{OwnKafka, OwnPostgres, Services, scratch};
use crate::support::{eventually, topic};

/// Between two writes: the tests beside these need the machine, too.
const PACE: Duration = Duration::from_millis(200);

/// What `outboxd alerts` prints with these limits, with times that a test can wait for.
fn hurried(limits: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    command.arg("alerts");
    for limit in limits {
        command.args(["--limit", limit]);
    }
    let output = command.output().expect("the binary starts");
    assert!(output.status.success(), "{output:?}");
    let mut rules = String::from_utf8(output.stdout).expect("text");
    for (time, shorter) in [
        ("for: 30m", "for: 0s"),
        ("for: 15m", "for: 0s"),
        ("for: 10m", "for: 0s"),
        ("for: 5m", "for: 0s"),
        ("for: 2m", "for: 0s"),
        ("for: 1m", "for: 0s"),
        // A test's outboxd looks at the slot every second, if it comes to it.
        ("[30m]", "[12s]"),
        ("[1h]", "[12s]"),
        ("[5m]", "[10s]"),
        ("[10m]", "[10s]"),
        ("_seconds > 120", "_seconds > 3"),
        ("_seconds > 60", "_seconds > 8"),
        ("16 * 1024^2", "1024^2"),
    ] {
        assert!(rules.contains(time), "no rule has {time}");
        rules = rules.replace(time, shorter);
    }
    rules
}

/// Waits until each of these has fired; others may.
async fn fire(prometheus: &Prometheus, alerts: &[&str]) {
    let mut fired = BTreeSet::new();
    eventually(&format!("{alerts:?} fire"), async || {
        for rule in prometheus.rules().await {
            if rule["state"] == "firing" {
                fired.insert(rule["name"].as_str().expect("a name").to_owned());
            }
        }
        let all = alerts.iter().all(|alert| fired.contains(*alert));
        all.then_some(())
    })
    .await;
}

/// Where a process is scraped that takes another free port each time it starts. What passes does
/// not have to be Kafka's protocol.
async fn one_address(outboxd: &Outboxd) -> Proxy {
    Proxy::to(&outboxd.listens_at().await, Framing::Kafka).await
}

/// A megabyte of log that no event is in, in transactions of its own.
async fn write_log(database: &TestDatabase) {
    let message = "SELECT pg_logical_emit_message(true, 'x', repeat('x', 250000))";
    for _ in 0..4 {
        database.execute(message).await;
    }
}

/// Every alert has a test here.
#[test]
fn no_alert_is_forgotten() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/operations/alarms.rs");
    let source = std::fs::read_to_string(source).expect("this file");
    for line in hurried(&[]).lines() {
        if let Some(alert) = line.trim().strip_prefix("- alert: ") {
            assert!(source.contains(&format!("\"{alert}\"")), "{alert}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_that_is_paused_while_the_database_is_written_to() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::of(&database).start().await;
    let rules = hurried(&[
        "retained-wal=1MiB",
        "wal-budget=2MiB",
        "lag=1MiB",
        "xmin-age=10",
    ]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    outboxd.order("pause").await;
    let writing = async {
        loop {
            write_log(&database).await;
            tokio::time::sleep(PACE).await;
        }
    };
    let alerts = [
        "OutboxdPaused",
        "OutboxdNotReady",
        "OutboxdSlotInactive",
        "OutboxdRetainedWalHigh",
        "OutboxdRetainedWalGrowing",
        "OutboxdLagHigh",
        "OutboxdNoProgress",
        "OutboxdCatalogXminHeld",
    ];
    tokio::select! {
        () = fire(&prometheus, &alerts) => {}
        () = writing => {}
    }
    outboxd.order("resume").await;
    database.all_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_that_is_endangered_and_then_lost() {
    let postgres = OwnPostgres::start_with(&["max_slot_wal_keep_size=64MB"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let outboxd = Setup::of(&database).start().await;
    let rules = hurried(&["safe-wal=60MiB"]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    outboxd.order("pause").await;
    eventually("nobody reads", async || {
        (database.slot("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    eventually("less than a quarter of the limit is left", async || {
        write_log(&database).await;
        let left = database.slot("safe_wal_size").await?;
        (left.parse::<i64>().ok()? < 16_000_000).then_some(())
    })
    .await;
    fire(&prometheus, &["OutboxdSafeWalLow"]).await;
    eventually("the slot is lost", async || {
        for _ in 0..20 {
            write_log(&database).await;
        }
        database.execute("SELECT pg_switch_wal(); CHECKPOINT").await;
        (database.slot("wal_status").await.as_deref() == Some("lost")).then_some(())
    })
    .await;
    fire(&prometheus, &["OutboxdSlotLost"]).await;
    outboxd.order("resume").await;
    // Only a person can fix that.
    fire(&prometheus, &["OutboxdPublishErrors"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_stands_and_then_throttles() {
    let kafka = OwnKafka::start_to_halt();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::of(&database);
    // The metric shows a throttled response for one interval, which must be longer than the scrape interval.
    setup.set("producer.override.statistics.interval.ms", "2000");
    let outboxd = setup.start().await;
    let rules = hurried(&["oldest=2", "latency=1", "throttle=0.001"]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    kafka.halt();
    database.event("CLM-2", "{}").await;
    fire(&prometheus, &["OutboxdLagHigh"]).await;
    kafka.go_on();
    database.all_confirmed().await;
    fire(&prometheus, &["OutboxdLatencyHigh"]).await;

    let quota = ["--alter", "--add-config", "producer_byte_rate=20000"];
    let everybody = ["--entity-type", "clients", "--entity-default"];
    kafka.tool("configs", &[quota.as_slice(), &everybody].concat());
    let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(20_000));
    let writing = async {
        loop {
            database.event("CLM-1", &payload).await;
            // A backlog would go out in ever larger requests, with ever rarer responses.
            database.all_confirmed().await;
        }
    };
    tokio::select! {
        () = fire(&prometheus, &["OutboxdBrokerThrottles"]) => {}
        () = writing => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_stops_and_one_that_becomes_a_dead_letter() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let empty = "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}')";
    let mut setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    let address = one_address(&outboxd).await;
    let prometheus = Prometheus::start(&address.address(), &hurried(&[])).await;
    // A counter has to be seen before it counts.
    prometheus.answers("outboxd_poison_events_total == 0").await;
    database.execute(empty).await;
    fire(&prometheus, &["OutboxdPoisonEvent"]).await;
    assert_eq!(outboxd.stop().await, 0);

    // The same event, now that there is somewhere to put it.
    setup.set("outboxd.poison.policy", "dead-letter");
    let dead = format!("{}.dead", database.name);
    setup.set("outboxd.poison.topic", &dead);
    let outboxd = setup.start().await;
    address.aim(&outboxd.listens_at().await);
    database.all_confirmed().await;
    prometheus.answers("outboxd_poison_events_total == 0").await;
    database.execute(empty).await;
    fire(&prometheus, &["OutboxdDeadLetters"]).await;
    outboxd.ready_becomes(200).await;
    assert_eq!(topic::count(&database.services.kafka, &dead), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_relay_and_a_process_that_ends_again_and_again() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    let _first = OtherReader::start(&database).await;
    let mut second = setup.spawn();
    let address = one_address(&second).await;
    let prometheus = Prometheus::start(&address.address(), &hurried(&[])).await;
    fire(&prometheus, &["OutboxdTwoReaders"]).await;
    for times in 1..=4 {
        second.kill();
        // Its start is told in whole seconds, and so has to be another one.
        prometheus.answers("up == 0").await;
        fire(&prometheus, &["OutboxdDown"]).await;
        second = setup.spawn();
        address.aim(&second.listens_at().await);
        let seen = format!("changes(process_start_time_seconds[15m]) >= {times}");
        prometheus.answers(&seen).await;
    }
    fire(&prometheus, &["OutboxdCrashLoop"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_cannot_be_looked_at_and_a_token_that_is_not_renewed() {
    let postgres = OwnPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let token = scratch("token").join("file");
    let content = r#"{"token": "postgres", "expires_in": 3600}"#;
    std::fs::write(&token, content).expect("write the token");
    database
        .execute("CREATE ROLE relay SUPERUSER LOGIN PASSWORD 'postgres'")
        .await;
    let mut setup = Setup::of(&database);
    setup.set("database.user", "relay");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "file");
    setup.set(
        "outboxd.database.login.file",
        token.to_str().expect("a path"),
    );
    let outboxd = setup.start().await;
    // As two minutes before its end with the limit that holds without one.
    let rules = hurried(&["token=3600"]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    fire(&prometheus, &["OutboxdTokenExpiring"]).await;

    postgres.hba(&["host all relay all reject"]).await;
    let ordinary = "SELECT count(pg_terminate_backend(pid))::text FROM pg_stat_activity
                    WHERE application_name LIKE 'outboxd%' AND backend_type = 'client backend'";
    database.ask(ordinary).await;
    fire(&prometheus, &["OutboxdSlotUnobserved"]).await;
    // The stream was not touched.
    assert_eq!(outboxd.log().matches("Streaming ").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_polled_table_with_a_dead_row() {
    let polled = Polled::outbox(Services::shared()).await;
    let mut setup = polled.instance("single");
    setup.set("outboxd.poll.max.attempts", "1");
    let outboxd = setup.spawn();
    let rules = hurried(&["table-lag=1", "cleanup=0"]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    // No topic can be called *, and the next row of the key waits.
    let rows = "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}'),
                (gen_random_uuid(), 'claim', 'CLM-1', 't', '{}')";
    polled.database.execute(rows).await;
    let alerts = ["OutboxdDeadRows", "OutboxdRowsWait", "OutboxdNoCleanup"];
    fire(&prometheus, &alerts).await;
}

/// And with an event that the broker never takes.
#[tokio::test(flavor = "multi_thread")]
async fn a_container_without_request_units() {
    let cosmos = Cosmos::start(1, &[]);
    let bus = ServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.read_by();
    bus.receives_from(&mut setup);
    setup.set("outboxd.poll.max.attempts", "1");
    let outboxd = setup.spawn();
    let rules = hurried(&["table-lag=1", "throttled=0.1"]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    let long = "x".repeat(130);
    cosmos.put(&[event(&long, "OrderPlaced", "{}")]).await;
    let busy = json!({"status": 429, "substatus": 3200, "retry_after_ms": 5, "count": 1_000_000, "share": 0.5});
    cosmos.order("faults", busy).await;
    let writing = async {
        loop {
            cosmos.put(&[event("ORD-1", "OrderChanged", "{}")]).await;
            tokio::time::sleep(PACE).await;
        }
    };
    let alerts = [
        "OutboxdRequestUnitsShort",
        "OutboxdRowsWait",
        "OutboxdDeadRows",
    ];
    tokio::select! {
        () = fire(&prometheus, &alerts) => {}
        () = writing => {}
    }
    let known = ["--all", "--reason", "known"];
    setup.order(&["dead", "discard"], &known).expect(0, &[]);
    let database = TestDatabase::empty(Services::shared()).await;
    let mut runbook = Runbook::open("request-units", &database, &setup);
    runbook.about(&outboxd).await;
    runbook.follow_and_see("throttled", &["throttled_requests_total", "shop.orders"]);
    cosmos.forget_faults().await;
    runbook.follow_and_see("outboxd check", &["request units"]);
    runbook.follow_and_see("outboxd status", &["dead            0 rows"]);
    runbook.ends();
}

#[tokio::test(flavor = "multi_thread")]
async fn change_tables_that_are_captured_late_and_then_not_at_all() {
    let mut captured = Captured::with_changes();
    captured.model.state().cdc.retention = Some(0);
    let outboxd = captured.setup.spawn();
    let rules = hurried(&["capture=1", "no-capture=4"]);
    let prometheus = Prometheus::start(&outboxd.listens_at().await, &rules).await;
    captured.submit(0..1);
    captured.arrived();
    outboxd.order("pause").await;
    prometheus.answers("outboxd_paused == 1").await;
    for claim in ["CLM-1", "CLM-2"] {
        captured.model.write(claim, "ClaimSubmitted");
        captured.model.waits_longer(3);
    }
    captured.model.run_capture();
    let alerts = [
        "OutboxdCaptureLate",
        "OutboxdChangesExpire",
        "OutboxdCaptureStopped",
    ];
    fire(&prometheus, &alerts).await;
}
