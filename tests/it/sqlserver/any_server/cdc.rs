//! The CDC lifecycle of an outbox, from the first `check` to a premature cleanup.
//!
//! A real server runs its own capture job, which takes a few seconds for each step.

use crate::sqlserver::server::TestServer;
use crate::sqlserver_mock::application::{
    ADD_SECOND_INSTANCE, CLEAN_UP, COUNT_CAPTURED_CHANGES, DROP_FIRST_INSTANCE,
};
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::{eventually, topic};

pub fn cdc_setup(server: &TestServer, topic: &str) -> Setup {
    let mut setup = server.setup();
    for (key, value) in [
        ("transforms", "outbox"),
        (
            "transforms.outbox.type",
            "io.debezium.transforms.outbox.EventRouter",
        ),
        ("transforms.outbox.table.field.event.id", "MessageId"),
        ("transforms.outbox.table.field.event.key", "PartitionKey"),
        ("transforms.outbox.table.field.event.payload", "Payload"),
        ("transforms.outbox.route.by.field", "Type"),
        ("outboxd.topic.map", &format!("*={topic}")),
    ] {
        setup.set(key, value);
    }
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_arrive_once_and_in_order_across_capture_instances() {
    let server = TestServer::with_messages().await;
    server.enable_cdc().await;
    let kafka = Services::shared().kafka;
    let topic = format!("claims-{}", uuid::Uuid::new_v4().simple());
    let setup = cdc_setup(&server, &topic);
    let mut written = Vec::new();
    let submit = async |written: &mut Vec<String>| {
        for claim in 0..3 {
            let claim = format!("CLM-{claim}");
            written.push(server.write(&claim, "ClaimSubmitted").await.id);
        }
    };
    let arrived = |count: usize| {
        let records = topic::read_until(&kafka, &topic, |records| records.len() >= count);
        let ids = records.iter().map(topic::Record::id);
        ids.collect::<Vec<_>>()
    };

    submit(&mut written).await;
    let mut outboxd = setup.spawn();
    assert_eq!(arrived(3), written);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    submit(&mut written).await;
    let mut outboxd = setup.spawn();
    assert_eq!(arrived(6), written);
    server.run(ADD_SECOND_INSTANCE).await;
    submit(&mut written).await;
    outboxd
        .wait_for_problem(
            "requirement_unmet",
            "GRANT SELECT ON [cdc].[dbo_OutboxMessages_2_CT]",
        )
        .await;
    server.enable_cdc().await;
    assert_eq!(arrived(9), written);
    server.run(DROP_FIRST_INSTANCE).await;
    submit(&mut written).await;
    assert_eq!(arrived(12), written);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let before = server.query_number(COUNT_CAPTURED_CHANGES).await;
    submit(&mut written).await;
    eventually("the changes are captured", async || {
        (server.query_number(COUNT_CAPTURED_CHANGES).await == before + 3).then_some(())
    })
    .await;
    server.run(CLEAN_UP).await;
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &["were either removed from the change tables"]);
    assert_eq!(
        topic::count(&kafka, &topic),
        12,
        "there should be no duplicates"
    );
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_suggested_by_check_grants_access_to_cdc() {
    let server = TestServer::with_messages().await;
    let setup = cdc_setup(&server, "claims");
    server.run("EXEC sys.sp_cdc_enable_db").await;
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &["GRANT SELECT ON [cdc].[change_tables]"]);
    server.run(&output.suggested_sql()).await;

    let capture = "EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'OutboxMessages', \
                   @role_name = NULL, @supports_net_changes = 0";
    server.run(capture).await;
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &["GRANT VIEW DEFINITION"]);
    server.run(&output.suggested_sql()).await;

    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &["GRANT SELECT ON [cdc].[dbo_OutboxMessages_CT]"]);
    let fixes = output.suggested_sql();
    // The other fix changes the whole server.
    for grant in fixes.lines().filter(|line| line.starts_with("GRANT")) {
        server.run(grant).await;
    }
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["has capture instances dbo_OutboxMessages"]);
    assert!(!output.stdout.contains("GRANT"), "{output}");
    server.assert_no_unknown_statements();
}
