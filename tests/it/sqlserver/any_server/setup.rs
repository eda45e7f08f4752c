//! The script of `outboxd setup`, and what `check` reports as its user.

use crate::sqlserver::events::{Events, NUMBER_KEY, UUID_KEY};
use crate::sqlserver::server::TestServer;
use crate::support::outboxd::Setup;

fn without_broker(mut setup: Setup) -> Setup {
    setup.set("outboxd.source.mode", "poll");
    setup.set("outboxd.sink.type", "stdout");
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn script_creates_only_the_outbox_and_leaves_nothing_to_fix() {
    let server = TestServer::empty().await;
    let setup = without_broker(server.unprepared_setup());
    let script = setup.run_command("setup", &[]).stdout;
    for _ in 0..2 {
        server.run(&script).await;
    }
    assert_eq!(
        server.query_rows("SELECT OBJECT_ID(N'dbo.Claims')").await,
        [[""]]
    );
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["can be polled"]);
    assert!(!output.stdout.contains("It is unknown"), "{output}");
    assert_eq!(output.suggested_sql(), "", "{output}");
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn script_grants_no_delete_if_rows_are_kept() {
    let server = TestServer::empty().await;
    let mut setup = without_broker(server.unprepared_setup());
    setup.set("outboxd.poll.keep.days", "forever");
    let script = setup.run_command("setup", &[]).stdout;
    assert!(!script.contains("DELETE"), "{script}");
    server.run(&script).await;
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["can be polled"]);
    assert_eq!(output.suggested_sql(), "", "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn script_leaves_an_existing_table_alone() {
    for columns in [
        format!("{UUID_KEY}, ProcessedAt datetime2 NULL"),
        format!("{NUMBER_KEY}, ProcessedOnUtc datetime2 NULL"),
    ] {
        let events = Events::with_columns(&columns).await;
        let setup = without_broker(events.plain_setup());
        events
            .server
            .run(&setup.run_command("setup", &[]).stdout)
            .await;
        let output = setup.run_command("check", &[]);
        output.assert_exit(0, &["CREATE INDEX [IX_Outbox_Pending] ON"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn index_for_a_processed_column_serves_the_query_and_has_a_free_name() {
    for (column, expected) in [
        ("bit NULL", "([Processed], [Id]);"),
        (
            "bit NOT NULL DEFAULT 0",
            "([Id]) INCLUDE ([Processed]) WHERE [Processed] = 0;",
        ),
    ] {
        let columns = format!("{NUMBER_KEY}, Attempts int NULL, Processed {column}");
        let events = Events::with_columns(&columns).await;
        let unsuitable = "CREATE INDEX IX_Outbox_Pending ON dbo.Events (Id) WHERE Processed = 1";
        events.server.run(unsuitable).await;
        let setup = without_broker(events.plain_setup());
        let output = setup.run_command("check", &[]);
        output.assert_exit(
            0,
            &[&format!(
                "[IX_Outbox_Pending_2] ON [dbo].[Events] {expected}"
            )],
        );
        events.server.run(&output.suggested_sql()).await;
        assert_eq!(setup.run_command("check", &[]).suggested_sql(), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn column_of_an_alias_type_needs_no_privilege_on_the_type() {
    let server = TestServer::with_messages().await;
    server
        .run("CREATE TYPE dbo.Document FROM nvarchar(4000)")
        .await;
    server
        .run("ALTER TABLE dbo.OutboxMessages ALTER COLUMN Payload dbo.Document NOT NULL")
        .await;
    // VIEW DEFINITION on the database would show the type.
    let grant = format!(
        "GRANT SELECT, UPDATE, DELETE ON dbo.OutboxMessages TO {}",
        server.user()
    );
    server.run(&grant).await;
    server.write("CLM-1", "ClaimSubmitted").await;
    let setup = without_broker(server.unprepared_setup());
    setup.run_command("peek", &[]).assert_exit(0, &["claimId"]);
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn misspelt_table_gets_a_warning() {
    let events = Events::create(NUMBER_KEY).await;
    let mut setup = events.plain_setup();
    // The first command other than `setup` grants the privileges.
    setup.run_command("status", &[]).assert_exit(0, &[]);
    for (name, is_misspelt) in [
        ("dbo.Events", false),
        ("dbo.events", false),
        ("dbo.Event", true),
    ] {
        setup.set("table.include.list", name);
        let output = setup.run_command("setup", &[]);
        assert_eq!(
            output.stderr.contains("nearly that of dbo.Events"),
            is_misspelt,
            "{output}"
        );
    }
}
