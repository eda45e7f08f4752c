//! `datetime2` columns on a server whose zone is not UTC, on the mock.

use serde_json::{Value, json};

use crate::sqlserver_mock::wire::SqlError;
use crate::sqlserver_mock::{DATABASE, MockSqlServer, PASSWORD, USER};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// Creates a table with a leased row, and a row that is ten minutes old and whose lease has ended.
fn create(utc_offset_hours: i64) -> (MockSqlServer, Setup) {
    let mock = MockSqlServer::start(Vec::new());
    mock.state().utc_offset = utc_offset_hours * 60;
    mock.run(
        "CREATE TABLE Outbox (Id int IDENTITY PRIMARY KEY, Type nvarchar(20) NOT NULL DEFAULT 'order',
             Payload nvarchar(max) NOT NULL, Attempts int NOT NULL DEFAULT 0,
             CreatedAt datetime2 NOT NULL DEFAULT GETDATE(), ProcessedAt datetime2 NULL, LockedUntil datetime2 NULL)",
    );
    for (payload, age, lease) in [("leased", 180, 60), ("expired", 10, -1)] {
        mock.run(&format!(
            "INSERT INTO Outbox (Payload, CreatedAt, LockedUntil)
             VALUES ('{payload}', DATEADD(minute, -{age}, GETDATE()), DATEADD(minute, {lease}, GETDATE()))"
        ));
    }
    let Value::Object(connector) = json!({
        "connector.class": "io.debezium.connector.sqlserver.SqlServerConnector",
        "database.hostname": "localhost",
        "database.port": mock.port.to_string(),
        "database.user": USER,
        "database.password": PASSWORD,
        "database.names": DATABASE,
        "driver.trustServerCertificate": "true",
        "table.include.list": "dbo.Outbox",
        "outboxd.source.mode": "poll",
        "outboxd.sink.type": "stdout",
        "outboxd.http.port": "0",
    }) else {
        unreachable!("the JSON literal is an object")
    };
    (mock, Setup::from_connector(connector, Services::shared()))
}

fn assert_ten_minutes_old(setup: &Setup) {
    let output = setup.run_command("status", &["--json"]);
    let status: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
    let age = status["tables"][0]["oldest_pending_seconds"].as_f64();
    assert!(
        age.is_some_and(|age| (599.0..3000.0).contains(&age)),
        "{output}"
    );
    output.assert_exit(1, &["is late"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ages_leases_marks_and_selections_follow_the_default() {
    for hours in [9, -8] {
        let (mock, setup) = create(hours);
        assert_ten_minutes_old(&setup);
        let mut outboxd = setup.spawn();
        let marked = "SELECT Payload FROM Outbox WHERE ProcessedAt BETWEEN DATEADD(minute, -30, GETDATE()) AND GETDATE()";
        let marked = eventually("a row is marked", async || {
            Some(mock.run(marked)).filter(|rows| !rows.is_empty())
        });
        assert_eq!(marked.await, [["expired"]]);
        assert_eq!(outboxd.stop().await, 0);
        let bound = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() - 2 * 3_600_000;
        let replay = |flag| setup.run_command("replay", &[flag, &bound.to_string()]);
        replay("--since").assert_exit(1, &["expired", "1 event"]);
        replay("--until").assert_exit(0, &["leased", "1 event"]);
        mock.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_default_is_reported_until_the_zone_is_set() {
    let (mock, mut setup) = create(9);
    mock.run("REVOKE VIEW DEFINITION FROM claims_relay");
    mock.run("UPDATE Outbox SET Attempts = 1, LockedUntil = NULL WHERE Payload = 'expired'");
    setup.run_command("check", &[]).assert_exit(
        0,
        &[
            "The time zone of CreatedAt",
            "UTC+09:00",
            "in the future",
            "Rejected rows in table dbo.Outbox: 1.",
        ],
    );
    setup.set("outboxd.poll.time.zone", "database");
    assert_ten_minutes_old(&setup);
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn own_mapping_sends_the_servers_times_in_utc() {
    let (mock, mut setup) = create(9);
    mock.run("UPDATE Outbox SET CreatedAt = '2026-07-01T19:33:00'");
    setup.set("outboxd.message.value", "'at {CreatedAt}'");

    let replay = setup.run_command("replay", &["--id", "2"]);
    replay.assert_exit(0, &["at 2026-07-01T10:33:00Z"]);

    // An older server cannot name its zone, which is no reason to stop.
    let unknown_function = SqlError {
        number: 195,
        message: "'CURRENT_TIMEZONE_ID' is not a recognized built-in function name.",
    };
    mock.state().refusals = Some(Box::new(move |sql: &str| {
        sql.contains("CURRENT_TIMEZONE_ID")
            .then_some(unknown_function)
    }));
    let replay = setup.run_command("replay", &["--id", "2"]);
    replay.assert_exit(0, &["at 2026-07-01T19:33:00Z"]);
    assert!(replay.stderr.contains("sys.time_zone_info"), "{replay}");
    mock.assert_no_unknown_statements();
}
