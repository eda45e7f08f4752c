//! Masks and row-level security on the outbox table.

use super::cdc::cdc_setup;
use crate::sqlserver::restrictions::{MASKED, mask_sql};
use crate::sqlserver::server::TestServer;
use crate::support::eventually;
use crate::support::outboxd::Setup;

const HIDDEN: &str =
    "Row-level security policy dbo.Tenants on table dbo.OutboxMessages can hide rows";

fn polling_setup(server: &TestServer) -> Setup {
    let mut setup = server.setup();
    setup.set("outboxd.source.mode", "poll");
    setup.set("outboxd.poll.interval.ms", "50");
    setup.set("outboxd.sink.type", "stdout");
    setup
}

/// Hides the rows with the key `hidden` from everybody but the administrator and the given user.
async fn create_policy(server: &TestServer, exempt_user: &str) {
    let function = format!(
        "CREATE FUNCTION dbo.IsAccepted(@key nvarchar(max)) RETURNS TABLE WITH SCHEMABINDING AS RETURN \
         SELECT 1 AS accepted WHERE @key <> N'hidden' OR USER_NAME() IN (N'dbo', N'{exempt_user}')"
    );
    server.run(&function).await;
    let policy = "CREATE SECURITY POLICY dbo.Tenants ADD FILTER PREDICATE dbo.IsAccepted(PartitionKey) ON dbo.OutboxMessages";
    server.run(policy).await;
}

#[track_caller]
fn assert_refused(setup: &Setup, commands: &[&str], reason: &str) {
    for command in commands {
        let words: Vec<&str> = command.split(' ').collect();
        let output = setup.run_command(words[0], &words[1..]);
        let text = output.to_string();
        assert!(
            output.code != 0 && text.contains(reason),
            "{command}: {text}"
        );
        assert!(!text.contains("xxxx"), "{command}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn masked_payload_is_never_sent_or_marked() {
    let server = TestServer::with_messages().await;
    let setup = polling_setup(&server);
    server.write("CLM-1", "ClaimSubmitted").await;
    let mut outboxd = setup.spawn();
    server.wait_until_all_marked().await;
    server.run(&mask_sql("dbo.OutboxMessages", "Payload")).await;
    server.write("CLM-2", "ClaimSubmitted").await;
    outboxd.wait_for_problem("table_unusable", MASKED).await;
    outboxd.wait_for_ready_status(503).await;
    assert_refused(&setup, &["status", "peek", "replay --all --apply"], MASKED);
    let (code, log) = setup.run_until_exit();
    assert!(code == 3 && log.contains(MASKED), "{log}");
    assert!(!server.messages().await[1].2, "the row should be pending");

    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &[MASKED]);
    server.run(&output.suggested_sql()).await;
    server.wait_until_all_marked().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let printed = outboxd.stdout();
    assert_eq!(printed.matches("claimId").count(), 2, "{printed}");
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_stops_polling_until_it_is_trusted() {
    let server = TestServer::with_messages().await;
    let mut setup = polling_setup(&server);
    let mut outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;
    // No read returns a row, so only the catalog shows the policy.
    create_policy(&server, "nobody").await;
    server.write("hidden", "ClaimSubmitted").await;
    outboxd.wait_for_problem("table_unusable", HIDDEN).await;
    outboxd.wait_for_ready_status(503).await;
    outboxd.kill();
    assert_refused(&setup, &["check", "status", "replay --all"], HIDDEN);
    assert_eq!(setup.run_until_exit().0, 3);

    server
        .run("ALTER SECURITY POLICY dbo.Tenants WITH (STATE = OFF)")
        .await;
    setup
        .run_command("check", &[])
        .assert_exit(0, &["1 pending row"]);
    server
        .run("DROP SECURITY POLICY dbo.Tenants; DROP FUNCTION dbo.IsAccepted")
        .await;
    create_policy(&server, server.user()).await;
    setup.set(
        "outboxd.trusted.security.policies",
        "dbo.Other, dbo.tenants",
    );
    let _outboxd = setup.spawn();
    server.wait_until_all_marked().await;
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_and_mask_stop_audit_but_not_change_data_capture() {
    let server = TestServer::with_messages().await;
    server.enable_cdc().await;
    create_policy(&server, "nobody").await;
    let mut setup = cdc_setup(&server, "claims");
    let commands = ["audit --all", "replay --all --apply"];
    assert_refused(&setup, &commands, HIDDEN);
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &[HIDDEN, "but not delivery"]);

    setup.set("outboxd.sink.type", "stdout");
    let id = server.write("hidden", "ClaimSubmitted").await.id;
    let outboxd = setup.spawn();
    eventually("the event is printed", async || {
        outboxd.stdout().contains(&id).then_some(())
    })
    .await;
    server.run("DROP SECURITY POLICY dbo.Tenants").await;
    server.run(&mask_sql("dbo.OutboxMessages", "Payload")).await;
    assert_refused(&setup, &commands[1..], MASKED);
    server.assert_no_unknown_statements();
}
