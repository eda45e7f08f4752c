//! Tables whose mark is detected by name, and whose other columns may also hold a row's state.

use crate::sqlserver::events::{Events, NUMBER_KEY, UUID_KEY};
use crate::support::outboxd::Setup;

const STATE_COLUMNS: &str = "ProcessedAt datetime2 NULL, NextAttemptAt datetime2 NULL, \
    Status varchar(20) NOT NULL DEFAULT 'Neu', IsSent bit NOT NULL DEFAULT 0, FailedAt datetime2 NULL, \
    SentAt datetime2 NULL DEFAULT SYSUTCDATETIME()";
const MARKED: &str = "ProcessedAt IS NOT NULL";

fn printing_setup(events: &Events) -> Setup {
    let mut setup = events.plain_setup();
    setup.set("outboxd.sink.type", "stdout");
    setup.set("outboxd.poll.interval.ms", "50");
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_stops_at_a_row_in_doubt_until_it_is_resolved() {
    for key in [NUMBER_KEY, UUID_KEY] {
        let events = Events::with_columns(&format!("{key}, {STATE_COLUMNS}")).await;
        let expired = events
            .insert_with("a", "ProcessedAt = '2020-01-01T00:00:00'")
            .await;
        let failed = "ProcessedAt = '2020-01-01T00:00:00', Status = 'FAILED'";
        let mut marked = vec![events.insert_with("a", failed).await];
        let mut setup = printing_setup(&events);
        setup.set("outboxd.poll.keep.days", "7");
        let mut outboxd = setup.spawn();
        for (column, doubtful, harmless) in [
            (
                "NextAttemptAt",
                "'2999-01-01T00:00:00'",
                "'2020-01-01T00:00:00'",
            ),
            ("Status", "'CANCELLED'", "'Pending'"),
            ("IsSent", "1", "0"),
            ("FailedAt", "SYSUTCDATETIME()", "NULL"),
        ] {
            marked.push(events.insert("a").await);
            let stopped = events
                .insert_with("a", &format!("{column} = {doubtful}"))
                .await;
            let later = events.insert("a").await;
            events.wait_for(MARKED, &marked).await;
            let cause = format!("column {column} ");
            setup.run_command("check", &[]).assert_exit(1, &[&cause]);
            if column == "NextAttemptAt" {
                assert!(outboxd.wait_for_ready_status(503).await.contains(&cause));
            }
            assert_eq!(events.ids(MARKED).await, marked);
            assert_eq!(outboxd.stdout().lines().count(), marked.len() - 1);

            events
                .update(&stopped, &format!("{column} = {harmless}"))
                .await;
            marked.extend([stopped, later]);
            events.wait_for(MARKED, &marked).await;
            outboxd.wait_for_ready_status(200).await;
        }
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        assert!(!events.ids("1 = 1").await.contains(&expired));
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn identity_column_with_a_filtered_unique_index_is_the_key() {
    let columns = "Id int IDENTITY, EventId uniqueidentifier NOT NULL, ProcessedAt datetime2 NULL";
    let events = Events::with_columns(columns).await;
    let index = "CREATE UNIQUE INDEX Pending ON dbo.Events (Id) WHERE ProcessedAt IS NULL";
    events.server.run(index).await;
    let (ids, setup) = (events.insert_many(&["a"], 2).await, printing_setup(&events));
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["Only a filtered index"]);
    let mut outboxd = setup.spawn();
    events.wait_for(MARKED, &ids).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    events.server.run(&output.suggested_sql()).await;
    let output = setup.run_command("check", &[]);
    assert!(!output.stdout.contains("filtered index"), "{output}");
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn constant_status_does_not_stop_delivery() {
    let columns = format!("{NUMBER_KEY}, ProcessedAt datetime2 NULL, Status int NULL");
    let events = Events::with_columns(&columns).await;
    let old = events
        .insert_with("a", "Status = 7, ProcessedAt = SYSUTCDATETIME()")
        .await;
    let new = events.insert_with("a", "Status = 7").await;
    let setup = printing_setup(&events);
    setup
        .run_command("check", &[])
        .assert_exit(0, &["does not use: Status"]);
    let _outboxd = setup.spawn();
    events.wait_for(MARKED, &[old, new]).await;
    events.server.assert_no_unknown_statements();
}
