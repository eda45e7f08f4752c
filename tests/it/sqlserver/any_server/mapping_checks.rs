//! What `check` reports about a mapping.

use crate::sqlserver::events::{Events, UUID_KEY};
use crate::support::outboxd::Setup;

/// Selects a sink that needs no broker.
fn without_broker(mut setup: Setup) -> Setup {
    setup.set("outboxd.sink.type", "null");
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_sql_is_reported_without_changing_data() {
    let events = Events::create(UUID_KEY).await;
    events.insert("a").await;
    let before = events.select("*", "1 = 1").await;
    for (option, sql, expected) in [
        ("pending", "State = 'NEW'", "Invalid column name 'State'"),
        ("pending", "Status = = 'NEW'", "Incorrect syntax"),
        ("pending", "Tries", "non-boolean"),
        (
            "due",
            "AvailableAt < now()",
            "not a recognized built-in function",
        ),
        ("dead", "Payload = 1", "Conversion failed"),
        (
            "on.delivered",
            "Status = Sent",
            "Invalid column name 'Sent'",
        ),
        (
            "on.delivered",
            "Status = 'LONGER THAN TEN'",
            "does not fit its type, varchar(10)",
        ),
        ("on.failure", "Tries = 'many'", "Conversion failed"),
        ("on.retry", "Status = NULL", "column Status is NOT NULL"),
    ] {
        let (mut setup, option) = (
            without_broker(events.setup()),
            format!("outboxd.poll.{option}"),
        );
        setup.set(&option, sql);
        let output = setup.run_command("check", &[]);
        // A condition that fails on the data may do so for only one row.
        let code = if sql == "Payload = 1" { 0 } else { 3 };
        output.assert_exit(code, &[&format!("{option} is not valid"), expected]);
        assert!(
            !output.stdout.contains("\"order\""),
            "a payload is shown: {output}"
        );
    }
    let mut setup = without_broker(events.setup());
    setup.set(
        "outboxd.poll.on.delivered",
        "Status = 'NEW', Tries = Tries + 1",
    );
    setup
        .run_command("check", &[])
        .assert_exit(3, &["is still pending after it is marked"]);
    assert_eq!(events.select("*", "1 = 1").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn recommended_index_can_be_created_and_satisfies_check() {
    let events = Events::create(UUID_KEY).await;
    for (pending, expected) in [
        (
            "Status = 'NEW'",
            "[IX_Outbox_Pending] ON [dbo].[Events] ([CreatedAt], [EventId]) INCLUDE ([Status], [Reason]) WHERE [Status] = 'NEW';",
        ),
        (
            "status IN ('A', 'B') AND (SentAt IS NULL) AND Tries + 1 < 5 AND CreatedAt < GETDATE()",
            "WHERE [Status] IN ('A', 'B') AND [SentAt] IS NULL;",
        ),
        // A filter cannot convert its column.
        ("Status = N'A' AND Tries < 3", "WHERE [Tries] < 3;"),
        (
            "Status = 'A' OR Status = 'B' AND Tries < 5",
            "([Status], [Tries], [CreatedAt], [EventId]) INCLUDE ([Reason]);",
        ),
    ] {
        let mut setup = without_broker(events.setup());
        setup.set("outboxd.poll.pending", pending);
        let output = setup.run_command("check", &[]);
        let fix = output.suggested_sql();
        assert!(fix.contains(expected), "{output}");
        events.server.run(&fix).await;
        let output = setup.run_command("check", &[]);
        assert!(
            output.stdout.contains("errors: 0") && output.suggested_sql().is_empty(),
            "{output}"
        );
    }
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_column_is_named_instead_of_adding_a_second_mark() {
    let events = Events::with_columns(&format!("{UUID_KEY}, Status int NULL")).await;
    let mut setup = without_broker(events.plain_setup());
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &["state columns", "Status", "outboxd.poll.pending"]);
    assert!(!output.stdout.contains("ALTER TABLE"), "{output}");

    events
        .server
        .run("ALTER TABLE dbo.Events ADD ProcessedAt datetime2 NULL")
        .await;
    setup
        .run_command("check", &[])
        .assert_exit(0, &["state columns that outboxd does not use: Status"]);
    setup.set("outboxd.poll.column.processed", "Status");
    setup
        .run_command("check", &[])
        .assert_exit(3, &["Column 'Status'", "has a type that"]);
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_key_does_not_change_the_order() {
    let events = Events::with_columns("EventId varchar(40) NULL, ProcessedAt datetime2 NULL").await;
    events
        .server
        .run("CREATE UNIQUE INDEX Partial ON dbo.Events (CreatedAt) WHERE ProcessedAt IS NULL")
        .await;
    events.insert_many(&["a"], 2).await;
    let setup = without_broker(events.plain_setup());
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &["has no primary key or unique index"]);
    events.server.run(&output.suggested_sql()).await;
    setup
        .run_command("check", &[])
        .assert_exit(0, &["in order of CreatedAt, RowId"]);
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn tied_rows_of_a_key_need_a_chosen_order() {
    let events = Events::create(UUID_KEY).await;
    let create = format!(
        "CREATE TABLE dbo.Untimed ({UUID_KEY}, Type nvarchar(50) NOT NULL, AggregateId nvarchar(50) NULL, \
         Payload nvarchar(max) NOT NULL, ProcessedAt datetime2 NULL)"
    );
    let insert = |key: &str| {
        format!(
            "INSERT INTO dbo.Untimed (EventId, Type, AggregateId, Payload) VALUES (NEWID(), 'Placed', {key}, '1')"
        )
    };
    events.server.run(&create).await;
    for key in ["'a'", "'b'", "NULL", "NULL"] {
        events.server.run(&insert(key)).await;
    }

    let mut setup = without_broker(events.plain_setup());
    setup.set("table.include.list", "dbo.Untimed");
    setup.run_command("check", &[]).assert_exit(0, &[]);

    events.server.run(&insert("'a'")).await;
    let choice = r#""outboxd.poll.order.by": "EventId""#;
    setup.run_command("check", &[]).assert_exit(1, &[choice]);
    setup.set("outboxd.poll.order.by", "EventId");
    setup.run_command("check", &[]).assert_exit(0, &[]);
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn order_of_a_uniqueidentifier_is_explained() {
    let events = Events::create(UUID_KEY).await;
    let mut setup = without_broker(events.setup());
    setup.set("outboxd.poll.order.by", "EventId");
    let expected = [
        "in order of EventId and",
        "version 7 UUIDs are not read in order",
    ];
    setup.run_command("check", &[]).assert_exit(0, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_sql_adds_a_missing_unique_index_or_mark() {
    for (columns, expected) in [
        (
            "Id int IDENTITY, EventId uniqueidentifier NOT NULL, ProcessedAt datetime2 NULL",
            "CREATE UNIQUE INDEX",
        ),
        (UUID_KEY, "ADD [ProcessedOnUtc]"),
    ] {
        let events = Events::with_columns(columns).await;
        let setup = without_broker(events.plain_setup());
        let output = setup.run_command("check", &[]);
        output.assert_exit(3, &[expected]);
        events.server.run(&output.suggested_sql()).await;
        let output = setup.run_command("check", &[]);
        output.assert_exit(0, &["can be polled"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn adopt_compares_the_mapping_with_the_workers_rows() {
    let events = Events::create(UUID_KEY).await;
    events
        .insert_with("a", "Status = 'SENT', SentAt = SYSUTCDATETIME()")
        .await;
    let mut setup = without_broker(events.setup());
    setup.set("outboxd.poll.delivered", "Status = 'SENT'");
    setup.set(
        "outboxd.poll.due",
        "AvailableAt IS NULL OR CreatedAt <= SYSUTCDATETIME()",
    );

    for (edit, reason) in [
        ("pending=Status = 'PENDING'", "defaults is not pending"),
        (
            "on.delivered=Status = 'DONE', Tries = Tries + 1",
            "unlike the worker's in Status.",
        ),
        (
            "due=AvailableAt <= SYSDATETIMEOFFSET()",
            "would never be due",
        ),
        (
            "due=AvailableAt IS NULL OR AvailableAt >= SYSDATETIMEOFFSET()",
            "is long past",
        ),
    ] {
        let output = setup.run_command("adopt", &["--set", &format!("outboxd.poll.{edit}")]);
        output.assert_exit(1, &[reason]);
    }

    events.insert("a").await;
    let output = setup.run_command("adopt", &[]);
    output.assert_exit(
        1,
        &["of 1 pending row", "difference:\n- The worker's records"],
    );
    assert!(!output.stdout.contains("NOT safe"), "{output}");
}
