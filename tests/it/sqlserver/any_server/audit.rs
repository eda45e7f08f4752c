//! `audit`, `find` and `replay` with a polled table.

use crate::sqlserver::server::TestServer;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

#[tokio::test(flavor = "multi_thread")]
async fn audit_finds_and_sends_missing_events() {
    let server = TestServer::with_messages().await;
    let topic = format!("claims-{}", uuid::Uuid::new_v4());
    let mut setup = server.setup();
    setup.set("outboxd.source.mode", "poll");
    setup.set("outboxd.topic.map", &format!("*={topic}"));
    let write = async || server.write("CLM-1", "ClaimSubmitted").await.id;

    // The first event is marked, but never reaches Kafka.
    let lost = write().await;
    setup.set("outboxd.sink.type", "stdout");
    let mut outboxd = setup.spawn();
    server.wait_until_all_marked().await;
    assert_eq!(outboxd.stop().await, 0);
    setup.connector.remove("outboxd.sink.type");

    let delivered = write().await;
    let mut outboxd = setup.spawn();
    server.wait_until_all_marked().await;
    let (code, body) = outboxd
        .get(&format!("/connectors/test/events?id={delivered}"))
        .await;
    assert!(code == 200 && body.contains(&topic), "{body}");
    assert_eq!(outboxd.stop().await, 0);
    let pending = write().await;

    let counts = "delivered      1\npending        1\nmissing        1\n";
    setup
        .run_command("audit", &["--all"])
        .assert_exit(1, &[counts, &lost]);
    for (id, code, expected) in [
        (&delivered, 0, "partition 0, offset 0"),
        (&pending, 0, "is pending"),
        (&lost, 1, "is not in any topic"),
    ] {
        setup
            .run_command("find", &[&id.to_lowercase()])
            .assert_exit(code, &[id, expected]);
    }
    setup
        .run_command("audit", &["--all", "--send"])
        .assert_exit(0, &["1 event sent"]);
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &["missing        0\n"]);
    let replay_args = ["--aggregate", "CLM-1", "--except", &lost, "--apply"];
    setup
        .run_command("replay", &replay_args)
        .assert_exit(0, &["2 events sent again"]);
    let records = topic::read_all(&Services::shared().kafka, &topic);
    let ids: Vec<String> = records.iter().map(Record::id).collect();
    assert_eq!(ids, [&*delivered, &lost, &delivered, &pending]);
    assert_eq!(records[0].value, records[2].value);
    assert!(!server.messages().await[2].2, "replay should not mark rows");
    server.assert_no_unknown_statements();
}
