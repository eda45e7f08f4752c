//! `init` and `run` deliver and mark exactly the pending rows of an existing table, on the mock.

use std::process::{Command, Stdio};

use crate::sqlserver_mock::{DATABASE, MockSqlServer, PASSWORD, USER};
use crate::support::eventually;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{Services, scratch_dir};

/// A table, and what its worker does. In `row`, `$n` is a row's number and `$time` its creation time.
struct Shape {
    columns: &'static str,
    /// The columns and values of a new row. Its payload is `{"n": $n}`.
    row: (&'static str, &'static str),
    payload: &'static str,
    /// The worker's assignments for a delivered row, and the condition that they make true.
    mark: Option<(&'static str, &'static str)>,
    /// Assignments that each make a row one that must not be sent.
    unsent: &'static [&'static str],
}

const ENTITY_FRAMEWORK: Shape = Shape {
    columns: "Id uniqueidentifier NOT NULL PRIMARY KEY, Type nvarchar(200) NOT NULL, Content nvarchar(max) NOT NULL, \
        OccurredOnUtc datetime2 NOT NULL, ProcessedOnUtc datetime2 NULL, Error nvarchar(max) NULL",
    row: ("Id, Type, OccurredOnUtc", "NEWID(), 'Placed', $time"),
    payload: "Content",
    mark: Some((
        "ProcessedOnUtc = SYSUTCDATETIME()",
        "ProcessedOnUtc IS NOT NULL",
    )),
    unsent: &[],
};

const STATUS_AND_SCHEDULE: Shape = Shape {
    columns: "Id varchar(40) NOT NULL PRIMARY KEY, AggregateId nvarchar(50) NOT NULL, Payload nvarchar(max) NOT NULL, \
        Status nvarchar(20) NOT NULL DEFAULT N'Pending', CreatedAt datetimeoffset NOT NULL, \
        PublishedAt datetimeoffset NULL, NextAttemptAt datetimeoffset NULL, LockedUntil datetimeoffset NULL, \
        RetryCount int NOT NULL DEFAULT 0, LastError nvarchar(200) NULL",
    row: ("Id, AggregateId, CreatedAt", "NEWID(), 'order-1', $time"),
    payload: "Payload",
    mark: Some((
        "Status = 'Published', PublishedAt = SYSDATETIMEOFFSET()",
        "Status = 'Published' AND PublishedAt IS NOT NULL",
    )),
    unsent: &[
        "Status = 'Failed', RetryCount = 5, LastError = 'timeout'",
        "NextAttemptAt = DATEADD(day, 1, SYSDATETIMEOFFSET())",
        "LockedUntil = DATEADD(hour, 1, SYSDATETIMEOFFSET())",
    ],
};

const FLAG_AND_COMPOSITE_KEY: Shape = Shape {
    columns: "TenantId int NOT NULL, EventId uniqueidentifier NOT NULL, Body nvarchar(max) NOT NULL, \
        CreatedDate datetime NOT NULL DEFAULT GETUTCDATE(), IsProcessed bit NOT NULL DEFAULT CONVERT([bit],(0)), \
        ProcessedDate datetime NULL, PRIMARY KEY (TenantId, EventId)",
    row: ("TenantId, EventId, CreatedDate", "1, NEWID(), $time"),
    payload: "Body",
    mark: Some((
        "IsProcessed = 1, ProcessedDate = GETUTCDATE()",
        "IsProcessed = 1 AND ProcessedDate IS NOT NULL",
    )),
    unsent: &[],
};

const WITHOUT_MARK: Shape = Shape {
    columns: "Id bigint IDENTITY PRIMARY KEY, Topic varchar(100) NOT NULL, Payload nvarchar(max) NOT NULL",
    row: ("Topic", "'orders'"),
    payload: "Payload",
    mark: None,
    unsent: &[],
};

/// Runs `outboxd init`, and returns its output and a setup that prints the records of its file.
fn init(mock: &MockSqlServer, arguments: &[&str]) -> (CommandOutput, Setup) {
    let (file, services) = (
        scratch_dir("init").join("connector.properties"),
        Services::shared(),
    );
    let url = format!(
        "sqlserver://{USER}@localhost:{}/{DATABASE}?trustServerCertificate=true",
        mock.port
    );
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .args(["init", "--database", &url, "--brokers", &services.kafka])
        .arg(&file)
        .args(arguments)
        .env("SQLCMDPASSWORD", PASSWORD)
        .stdin(Stdio::null())
        .output();
    let mut setup = Setup::from_connector(Default::default(), services);
    setup.file = Some(file);
    setup.arguments = ["--set", "outboxd.sink.type=stdout"]
        .map(String::from)
        .into();
    let environment = [("SQLCMDPASSWORD", PASSWORD), ("OUTBOXD_HTTP_PORT", "0")];
    setup
        .environment
        .extend(environment.map(|(name, value)| (name.to_owned(), value.to_owned())));
    (
        CommandOutput::from_output(output.expect("outboxd runs")),
        setup,
    )
}

async fn verify(shape: &Shape) {
    let mock = MockSqlServer::start(Vec::new());
    mock.run("CREATE TABLE Orders (Id int PRIMARY KEY, Status nvarchar(20) NULL)");
    mock.run(&format!("CREATE TABLE OutboxEvents ({})", shape.columns));
    let (payload, (columns, values)) = (shape.payload, shape.row);
    let write = |number: usize, assignments: Option<&str>| {
        let values = values.replace(
            "$time",
            &format!("DATEADD(minute, {number} - 60, SYSUTCDATETIME())"),
        );
        let json = format!(r#"'{{"n": {number}}}'"#);
        mock.run(&format!(
            "INSERT INTO OutboxEvents ({payload}, {columns}) VALUES ({json}, {values})"
        ));
        if let Some(assignments) = assignments {
            mock.run(&format!(
                "UPDATE OutboxEvents SET {assignments} WHERE {payload} = {json}"
            ));
        }
    };
    let others = shape
        .mark
        .iter()
        .flat_map(|(assignments, _)| [*assignments; 4]);
    (1..)
        .zip(others.chain(shape.unsent.iter().copied()))
        .for_each(|(number, it)| write(number, Some(it)));
    (20..28).for_each(|number| write(number, None));
    let select =
        |condition: &str| mock.run(&format!("SELECT * FROM OutboxEvents WHERE {condition}"));
    let is_pending = format!("JSON_VALUE({payload}, '$.n') >= 20");
    let (all, untouched) = (select("1 = 1"), select(&format!("NOT ({is_pending})")));

    let (output, setup) = init(
        &mock,
        if shape.mark.is_some() {
            &[]
        } else {
            &["--delete-delivered"]
        },
    );
    output.assert_exit(0, &["pending          8", "First message:"]);
    assert_eq!(select("1 = 1"), all, "init should change nothing");
    let mut outboxd = setup.spawn();
    write(28, None);
    let is_marked = shape.mark.map_or("1 = 0", |(_, condition)| condition);
    eventually("the pending rows are marked", async || {
        select(&format!("{is_pending} AND NOT ({is_marked})"))
            .is_empty()
            .then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let stdout = outboxd.stdout();
    let sent: Vec<&str> = stdout
        .lines()
        .filter_map(|line| line.rsplit("value=").next())
        .collect();
    let expected: Vec<String> = (20..29)
        .map(|number| format!(r#"{{"n": {number}}}"#))
        .collect();
    assert_eq!(sent, expected, "{output}");
    assert_eq!(select(&format!("NOT ({is_pending})")), untouched);
    assert_eq!(select(&is_pending).len(), shape.mark.map_or(0, |_| 9));
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn entity_framework_table_with_uuid_works_after_init() {
    verify(&ENTITY_FRAMEWORK).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_with_status_and_schedule_works_after_init() {
    verify(&STATUS_AND_SCHEDULE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_with_flag_and_composite_key_works_after_init() {
    verify(&FLAG_AND_COMPOSITE_KEY).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_without_mark_is_emptied_on_request() {
    verify(&WITHOUT_MARK).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_inferred_from_masked_values() {
    let mock = MockSqlServer::start(Vec::new());
    let columns = STATUS_AND_SCHEDULE.columns;
    mock.run(&format!("CREATE TABLE OutboxEvents ({columns})"));
    mock.run(&super::restrictions::mask_sql("OutboxEvents", "Status"));
    let (output, _) = init(&mock, &[]);
    output.assert_exit(3, &["definition alone", "GRANT UNMASK"]);
    let question = "outboxd.poll.on.delivered could not be inferred";
    assert!(output.stderr.contains(question), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_claim_with_binary_key_is_sent_after_init() {
    let mock = MockSqlServer::start(Vec::new());
    mock.run(
        "CREATE TABLE OutboxEvents (Id int IDENTITY PRIMARY KEY, MessageKey varbinary(20) NULL, \
         Payload nvarchar(max) NOT NULL, Status varchar(20) NOT NULL DEFAULT 'New', UpdatedAt datetimeoffset NOT NULL)",
    );
    for (status, age) in [("Sent", 60), ("Processing", 0), ("Processing", 60)] {
        mock.run(&format!(
            "INSERT INTO OutboxEvents (MessageKey, Payload, Status, UpdatedAt) \
             VALUES (0x6B31, '{status} {age}', '{status}', DATEADD(minute, -{age}, SYSDATETIMEOFFSET()))"
        ));
    }
    let (output, setup) = init(&mock, &[]);
    output.assert_exit(0, &["pending          1", "not yet due      1"]);
    let mut outboxd = setup.spawn();
    eventually("the row is marked", async || {
        (mock
            .run("SELECT Id FROM OutboxEvents WHERE Status = 'Sent'")
            .len()
            == 2)
            .then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    let record = outboxd.stdout();
    assert!(
        record.contains("key=k1 ") && record.ends_with("value=Processing 60\n"),
        "{record}"
    );
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_with_an_unusual_name_is_found_by_its_values() {
    let mock = MockSqlServer::start(Vec::new());
    mock.run(
        "CREATE TABLE OutboxEvents (Id int IDENTITY PRIMARY KEY, Payload nvarchar(max) NOT NULL, \
         SentAt datetimeoffset NULL, FireAt datetimeoffset NULL)",
    );
    for (payload, days) in [("past", -1), ("future", 1)] {
        mock.run(&format!(
            "INSERT INTO OutboxEvents (Payload, FireAt) VALUES ('{payload}', DATEADD(day, {days}, SYSDATETIMEOFFSET()))"
        ));
    }
    let (output, setup) = init(&mock, &[]);
    output.assert_error(3, &["until its FireAt?"]);

    let file = setup.file.clone().unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    let mut choices = output
        .stderr
        .lines()
        .filter_map(|line| line.trim().strip_prefix("possible value: "));
    let (waits, ignores) = (choices.next().unwrap(), choices.next_back().unwrap());

    std::fs::write(&file, text.replace("<set this line>", ignores)).unwrap();
    setup
        .run_command("adopt", &[])
        .assert_exit(1, &["until their FireAt"]);

    std::fs::write(&file, text.replace("<set this line>", waits)).unwrap();
    let peek = setup.run_command("peek", &[]);
    peek.assert_exit(0, &["past"]);
    assert!(!peek.stdout.contains("future"), "{peek}");
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn named_role_replaces_the_login() {
    let mock = MockSqlServer::start(Vec::new());
    let columns = WITHOUT_MARK.columns;
    mock.run(&format!("CREATE TABLE OutboxEvents ({columns})"));

    let (output, setup) = init(&mock, &["--delete-delivered", "--role", "relay"]);
    output.assert_exit(0, &["create relay as that SQL says"]);
    let file = std::fs::read_to_string(setup.file.unwrap()).unwrap();
    assert!(file.contains("database.user=relay"), "{file}");
    mock.assert_no_unknown_statements();
}
