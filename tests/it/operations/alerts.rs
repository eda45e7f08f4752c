//! Triggers every alert rule in a real Prometheus by injecting the corresponding fault.
//!
//! The rules use much shorter durations and lower thresholds than in production.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::gaps::{lose_event, wait_until_no_gap};
use crate::log::holding_slot::holding_slot_of;
use crate::sqlserver::cdc::CdcFixture;
use crate::support::competing_reader::CompetingReader;
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::database::TestDatabase;
use crate::support::mysql::{Outbox, Server};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::prometheus::Prometheus;
use crate::support::proxy::{Framing, Proxy};
use crate::support::runbook::RunbookRunner;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services, scratch_dir};
use crate::support::worker::{WorkerSetup, example_connector};
use crate::support::{eventually, topic};

/// The delay between writes, which leaves CPU time for tests that run concurrently.
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the output of `outboxd alerts` for these limits, with durations shortened for testing.
fn shortened_rules(limits: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    command.arg("alerts");
    for limit in limits {
        command.args(["--limit", limit]);
    }
    let output = command.output().expect("the binary starts");
    assert!(output.status.success(), "{output:?}");
    let mut rules = String::from_utf8(output.stdout).expect("UTF-8 output");
    for (time, shorter) in [
        ("for: 30m", "for: 0s"),
        ("for: 15m", "for: 0s"),
        ("for: 10m", "for: 0s"),
        ("for: 5m", "for: 0s"),
        ("for: 2m", "for: 0s"),
        ("for: 1m", "for: 0s"),
        ("[5m:5s]", "[1s:1s]"),
        ("[1m:5s]", "[1s:1s]"),
        ("[375s:5s]", "[1s:1s]"),
        ("[75s:5s]", "[1s:1s]"),
        // In tests, outboxd polls the slot every second, but load can delay a poll.
        ("[30m]", "[12s]"),
        ("[1h]", "[12s]"),
        ("[2m]", "[10s]"),
        ("[5m]", "[10s]"),
        ("[10m]", "[10s]"),
        ("_seconds > 120", "_seconds > 3"),
        ("_seconds > 60", "_seconds > 8"),
        ("16 * 1024^2", "1024^2"),
    ] {
        assert!(rules.contains(time), "no rule contains {time}");
        rules = rules.replace(time, shorter);
    }
    rules
}

/// Waits until each of `alerts` has fired. Other alerts may fire too.
async fn wait_for_alerts(prometheus: &Prometheus, alerts: &[&str]) {
    let mut fired = BTreeSet::new();
    eventually(&format!("{alerts:?} fire"), async || {
        for rule in prometheus.rules().await {
            if rule["state"] == "firing" {
                fired.insert(rule["name"].as_str().expect("a rule name").to_owned());
            }
        }
        let have_all_fired = alerts.iter().all(|alert| fired.contains(*alert));
        have_all_fired.then_some(())
    })
    .await;
}

/// Waits until no general page fires, although the connector has long enough been not ready.
async fn wait_until_general_pages_are_silent(prometheus: &Prometheus) {
    let general = "Outboxd(EventsLate|NotReady|SlotInactive|NoProgress)";
    let query = format!(
        "max_over_time(outboxd_ready[3s]) == 0 unless on (connector) ALERTS{{alertname=~'{general}'}}"
    );
    prometheus.wait_for_series(&query).await;
}

/// Returns a proxy that provides a stable scrape address, since outboxd binds a different port on
/// each start. The Kafka framing also forwards other protocols.
async fn stable_address(outboxd: &Outboxd) -> Proxy {
    Proxy::with_target(&outboxd.wait_for_http_address().await, Framing::Kafka).await
}

/// Writes 1 MB of WAL without events, in separate transactions.
async fn write_wal(database: &TestDatabase) {
    let message = "SELECT pg_logical_emit_message(true, 'x', repeat('x', 250000))";
    for _ in 0..4 {
        database.execute(message).await;
    }
}

/// Every alert must be mentioned by a test in this file. "OutboxdSlotUnread" reads postgres_exporter's
/// metrics, so only alerts_test.yml tests it.
#[test]
fn every_alert_has_a_test() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/operations/alerts.rs");
    let source = std::fs::read_to_string(source).expect("this source file is readable");
    for line in shortened_rules(&[]).lines() {
        if let Some(alert) = line.trim().strip_prefix("- alert: ") {
            assert!(source.contains(&format!("\"{alert}\"")), "{alert}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_relay_under_write_load_fires_alerts() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::new(&database).start().await;
    let rules = shortened_rules(&[
        "retained-wal=1MiB",
        "wal-budget=2MiB",
        "lag=1MiB",
        "xmin-age=10",
    ]);
    // Each general page must show that it can fire, so none may silence another.
    let rules = rules.replace("ALERTS{", "NO_ALERTS{");
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.send_control("pause").await;
    let writer = async {
        loop {
            write_wal(&database).await;
            tokio::time::sleep(WRITE_INTERVAL).await;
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
        () = wait_for_alerts(&prometheus, &alerts) => {}
        () = writer => {}
    }
    outboxd.send_control("resume").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_at_risk_and_lost_slot_fire_alerts() {
    let postgres = DedicatedPostgres::start_with(&["max_slot_wal_keep_size=64MB"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = Setup::new(&database);
    setup.set("outboxd.on.lost.slot", "wait");
    let outboxd = setup.start().await;
    let rules = shortened_rules(&["safe-wal=60MiB"]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.send_control("pause").await;
    eventually("the slot is inactive", async || {
        (database.slot_column("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    eventually("less than a quarter of the limit is left", async || {
        write_wal(&database).await;
        let remaining = database.slot_column("safe_wal_size").await?;
        (remaining.parse::<i64>().ok()? < 16_000_000).then_some(())
    })
    .await;
    wait_for_alerts(&prometheus, &["OutboxdSafeWalLow"]).await;
    eventually("the slot is lost", async || {
        for _ in 0..20 {
            write_wal(&database).await;
        }
        database.execute("SELECT pg_switch_wal(); CHECKPOINT").await;
        (database.slot_column("wal_status").await.as_deref() == Some("lost")).then_some(())
    })
    .await;
    wait_for_alerts(&prometheus, &["OutboxdSlotLost"]).await;
    wait_until_general_pages_are_silent(&prometheus).await;
    outboxd.send_control("resume").await;
    // This error requires manual intervention.
    wait_for_alerts(&prometheus, &["OutboxdPublishErrors"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unresolved_gap_and_missing_event_fire_alerts() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let outboxd = Setup::new(&database).start().await;
    let rules = shortened_rules(&[]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    wait_until_no_gap(&outboxd).await;
    // The gap cannot be audited while this transaction is open.
    let open = database.open_session().await;
    let begin = "BEGIN; INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-2', 'T', '{}')";
    open.batch_execute(begin).await.expect("BEGIN succeeds");
    lose_event(&database, "CLM-3").await;
    wait_for_alerts(&prometheus, &["OutboxdGapUnresolved"]).await;
    open.batch_execute("COMMIT").await.expect("COMMIT succeeds");
    wait_for_alerts(&prometheus, &["OutboxdGapOpen"]).await;

    let holding_slot = holding_slot_of(&database, &database.name).await;
    let create = format!("SELECT pg_create_logical_replication_slot('{holding_slot}', 'pgoutput')");
    database.execute(&create).await;
    write_wal(&database).await;
    wait_for_alerts(&prometheus, &["OutboxdNeedsAction"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_and_throttling_broker_fire_alerts() {
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set("producer.override.client.id", &database.name);
    // The metric shows a throttled response for one statistics interval, which must be longer than
    // the scrape interval.
    setup.set("producer.override.statistics.interval.ms", "2000");
    let outboxd = setup.start().await;
    let rules = shortened_rules(&["oldest=2", "delay=2", "latency=1", "throttle=0.001"]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    kafka.suspend();
    database.insert_event("CLM-2", "{}").await;
    wait_for_alerts(&prometheus, &["OutboxdLagHigh", "OutboxdEventsLate"]).await;
    kafka.resume();
    database.wait_until_confirmed().await;
    wait_for_alerts(&prometheus, &["OutboxdLatencyHigh"]).await;

    kafka.limit_producers(&database.name, 20_000);
    let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(20_000));
    let writer = async {
        loop {
            database.insert_event("CLM-1", &payload).await;
            // A backlog would be sent in increasingly large requests, with fewer responses.
            database.wait_until_confirmed().await;
        }
    };
    tokio::select! {
        () = wait_for_alerts(&prometheus, &["OutboxdBrokerThrottles"]) => {}
        () = writer => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn poison_event_and_dead_letter_fire_alerts() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let insert_poison = "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}')";
    let mut setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    let address = stable_address(&outboxd).await;
    let prometheus = Prometheus::start(&address.address(), &shortened_rules(&[])).await;
    // Prometheus must scrape the counter at zero to detect an increase.
    prometheus
        .wait_for_series("outboxd_poison_events_total == 0")
        .await;
    database.execute(insert_poison).await;
    wait_for_alerts(&prometheus, &["OutboxdPoisonEvent"]).await;
    wait_until_general_pages_are_silent(&prometheus).await;
    assert_eq!(outboxd.stop().await, 0);

    // Retry the same event, now with a dead-letter topic.
    setup.set("outboxd.poison.policy", "dead-letter");
    let dead = format!("{}.dead", database.name);
    setup.set("outboxd.poison.topic", &dead);
    let outboxd = setup.start().await;
    address.set_target(&outboxd.wait_for_http_address().await);
    database.wait_until_confirmed().await;
    prometheus
        .wait_for_series("outboxd_poison_events_total == 0")
        .await;
    database.execute(insert_poison).await;
    wait_for_alerts(&prometheus, &["OutboxdDeadLetters"]).await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(topic::count(&database.services.kafka, &dead), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_reader_and_crash_loop_fire_alerts() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    let _first = CompetingReader::start(&database).await;
    let mut second = setup.spawn();
    let address = stable_address(&second).await;
    let prometheus = Prometheus::start(&address.address(), &shortened_rules(&[])).await;
    wait_for_alerts(&prometheus, &["OutboxdTwoReaders"]).await;
    for restarts in 1..=4 {
        second.kill();
        // The start time has a resolution of one second, so wait to ensure that it changes.
        prometheus.wait_for_series("up == 0").await;
        wait_for_alerts(&prometheus, &["OutboxdDown"]).await;
        second = setup.spawn();
        address.set_target(&second.wait_for_http_address().await);
        let query = format!("changes(process_start_time_seconds[15m]) >= {restarts}");
        prometheus.wait_for_series(&query).await;
    }
    wait_for_alerts(&prometheus, &["OutboxdCrashLoop"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_replica_warns_and_losing_both_pages() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut active = setup.start().await;
    let mut standby = setup.spawn();
    standby.wait_for_cause("standby").await;
    let active_address = active.wait_for_http_address().await;
    let standby_address = standby.wait_for_http_address().await;
    let rules = shortened_rules(&[]);
    let prometheus = Prometheus::start_for(&[&active_address, &standby_address], &rules).await;
    prometheus.wait_for_series("sum(up) == 2").await;

    active.kill();
    wait_for_alerts(&prometheus, &["OutboxdReplicaDown"]).await;
    let only_warns = "ALERTS{alertname='OutboxdReplicaDown'} unless on () ALERTS{severity='page'}";
    prometheus.wait_for_series(only_warns).await;

    standby.kill();
    let pages = "ALERTS{alertname='OutboxdDown',alertstate='firing',connector!=''}";
    prometheus.wait_for_series(pages).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unmonitored_slot_and_expiring_token_fire_alerts() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let token = scratch_dir("token").join("file");
    let content = r#"{"token": "postgres", "expires_in": 3}"#;
    std::fs::write(&token, content).expect("write the token");
    database
        .execute("CREATE ROLE relay SUPERUSER LOGIN PASSWORD 'postgres'")
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", "relay");
    setup.connector.remove("database.password");
    setup.set("outboxd.database.login", "file");
    setup.set(
        "outboxd.database.login.file",
        token.to_str().expect("a UTF-8 path"),
    );
    let outboxd = setup.start().await;
    std::fs::remove_file(&token).expect("remove the token");
    let rules = shortened_rules(&[]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    wait_for_alerts(&prometheus, &["OutboxdTokenExpiring"]).await;
    std::fs::write(&token, content).expect("restore the token");

    postgres.set_hba_rules(&["host all relay all reject"]).await;
    let terminate_sessions = "SELECT count(pg_terminate_backend(pid))::text FROM pg_stat_activity
                    WHERE application_name LIKE 'outboxd%' AND backend_type = 'client backend'";
    database.query_text(terminate_sessions).await;
    wait_for_alerts(
        &prometheus,
        &["OutboxdSlotUnobserved", "OutboxdCheckFailing"],
    )
    .await;
    // The replication stream was not interrupted.
    assert_eq!(outboxd.reconnects().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_in_polled_table_fires_alerts() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let mut setup = polled.instance_setup("single");
    setup.set("outboxd.poll.max.attempts", "1");
    setup.set("outboxd.poll.due", "type <> 'never'");
    let outboxd = setup.spawn();
    let rules = shortened_rules(&["table-lag=1", "cleanup=0"]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    // `*` is invalid in a topic name, so the first row blocks the next row with the same key.
    let rows = "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}'),
                (gen_random_uuid(), 'claim', 'CLM-2', 'never', '{}'),
                (gen_random_uuid(), 'claim', 'CLM-1', 't', '{}')";
    polled.database.execute(rows).await;
    let alerts = [
        "OutboxdDeadRows",
        "OutboxdStrandedRows",
        "OutboxdRowsWait",
        "OutboxdNoCleanup",
    ];
    wait_for_alerts(&prometheus, &alerts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_row_fires_alert() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let mut setup = polled.instance_setup("single");
    setup.set("outboxd.poll.max.attempts", "1000");
    let outboxd = setup.spawn();
    let rules = shortened_rules(&[]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    let row = "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}')";
    polled.database.execute(row).await;
    wait_for_alerts(&prometheus, &["OutboxdNeedsAttention"]).await;
}

/// Also covers an event that the broker always rejects.
#[tokio::test(flavor = "multi_thread")]
async fn throttled_cosmos_container_fires_alerts() {
    let cosmos = MockCosmos::start(1, &[]);
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.poll.max.attempts", "1");
    let outboxd = setup.spawn();
    let rules = shortened_rules(&["table-lag=1", "throttled=0.1"]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    let long_key = "x".repeat(130);
    cosmos
        .insert_documents(&[event_document(&long_key, "OrderPlaced", "{}")])
        .await;
    let busy = json!({"status": 429, "substatus": 3200, "retry_after_ms": 5, "count": 1_000_000, "share": 0.5});
    cosmos.send_control("faults", busy).await;
    let writer = async {
        loop {
            cosmos
                .insert_documents(&[event_document("ORD-1", "OrderChanged", "{}")])
                .await;
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
    };
    let alerts = [
        "OutboxdRequestUnitsShort",
        "OutboxdRowsWait",
        "OutboxdDeadRows",
    ];
    tokio::select! {
        () = wait_for_alerts(&prometheus, &alerts) => {}
        () = writer => {}
    }
    let arguments = ["--all", "--reason", "known"];
    setup
        .run_subcommand(&["dead", "discard"], &arguments)
        .assert_exit(0, &[]);
    let database = TestDatabase::empty(Services::shared()).await;
    let mut runbook = RunbookRunner::open(
        "database-unavailable#cosmos-db-is-throttling",
        &database,
        &setup,
    );
    runbook.set_instance(&outboxd).await;
    runbook.run_next_until("throttled", &["throttled_requests_total", "shop.orders"]);
    cosmos.clear_faults().await;
    runbook.run_next_until("outboxd check", &["request units"]);
    outboxd.wait_for_ready_status(200).await;
    runbook.run_next_until("outboxd status", &["dead            0 rows"]);
    runbook.assert_finished();
}

#[tokio::test(flavor = "multi_thread")]
async fn late_and_stopped_cdc_capture_fire_alerts() {
    let mut captured = CdcFixture::with_changes();
    captured.mock.state().cdc.retention_minutes = Some(0);
    let outboxd = captured.setup.spawn();
    let rules = shortened_rules(&["capture=1", "no-capture=4"]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    captured.submit(0..1);
    captured.wait_for_ids();
    outboxd.send_control("pause").await;
    prometheus.wait_for_series("outboxd_paused == 1").await;

    // A commit that arrives while the measuring session is replaced has no latency.
    eventually("a late capture is measured", async || {
        captured.mock.write("CLM-1", "ClaimSubmitted");
        captured.mock.backdate_uncaptured_commits(3);
        captured.mock.write("CLM-2", "ClaimSubmitted");
        captured.mock.backdate_uncaptured_commits(3);
        captured.mock.run_capture();

        let (_, overview) = outboxd.get("/overview").await;
        let overview: serde_json::Value = serde_json::from_str(&overview).ok()?;
        (overview["connectors"][0]["capture"]["latency_seconds"].as_u64()? > 1).then_some(())
    })
    .await;

    let alerts = [
        "OutboxdCaptureLate",
        "OutboxdChangesExpire",
        "OutboxdCaptureStopped",
    ];
    wait_for_alerts(&prometheus, &alerts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expiring_binlog_fires_alert_until_its_runbook_is_followed() {
    // The server removes files only when it starts a new one.
    let server = Server::dedicated().option("--binlog-expire-logs-seconds=4");
    let outbox = Outbox::on(&server.start()).await;
    let outboxd = outbox.start().await;
    let rules = shortened_rules(&[]);
    let prometheus = Prometheus::start(&outboxd.wait_for_http_address().await, &rules).await;
    outboxd.send_control("pause").await;
    prometheus.wait_for_series("outboxd_paused == 1").await;
    let id = outbox.insert("A-1", "{}").await;
    wait_for_alerts(&prometheus, &["OutboxdBinlogExpires"]).await;

    let runbook = include_str!("../../../docs/runbooks/behind.md").lines();
    let mut statements = runbook.filter(|line| line.trim().starts_with("SET PERSIST"));
    outbox.execute(statements.next().expect("the fix")).await;
    let is_safe = "outboxd_binlog_headroom_seconds > 86400 and outboxd_binlog_lag_seconds > 0";
    prometheus.wait_for_series(is_safe).await;
    outboxd.send_control("resume").await;
    outbox.wait_for_id(id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_connector_and_lost_config_topic_fire_alerts() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    let prometheus = Prometheus::start(&worker.api.address, &shortened_rules(&[])).await;
    worker
        .api
        .register("test", &example_connector(&database))
        .await;
    worker.api.wait_for_state("test", "RUNNING").await;
    worker
        .api
        .expect("DELETE", "/connectors/test", &Value::Null)
        .await;
    let configs = &setup.environment["CONFIG_STORAGE_TOPIC"];
    topic::delete(&database.services.kafka, configs).await;
    wait_for_alerts(
        &prometheus,
        &["OutboxdSlotAbandoned", "OutboxdWorkerNotReady"],
    )
    .await;
}
