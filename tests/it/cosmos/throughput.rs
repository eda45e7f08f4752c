//! The request-unit budget.

use serde_json::Value;

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::run_dev_script;

/// Starts a container with 400 request units per second and a backlog.
async fn start_with_backlog(events: usize, options: &[&str]) -> MockCosmos {
    let cosmos = MockCosmos::start_with("ttl=-1,throughput=400", options);
    let event = |n| event_document(&format!("OLD-{}", n % 100), "OrderPlaced", "{}");
    let events: Vec<Value> = (0..events).map(event).collect();
    cosmos.insert_documents(&events).await;
    cosmos
}

fn setup_with_control(cosmos: &MockCosmos, options: &[(&str, &str)]) -> Setup {
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    for (key, value) in [("enabled", "true")].iter().chain(options) {
        setup.set(&format!("azure.cosmos.throughputControl.{key}"), value);
    }
    setup
}

/// `OUTBOXD_TEST_EVENTS=3000` sets the size of the backlog.
///
/// No schedule can exceed 400 request units in a second: the budget allows 180, another 100 can be
/// in flight, and the application uses 76.
#[tokio::test(flavor = "multi_thread")]
async fn backlog_within_budget_does_not_throttle_the_application() {
    let events = std::env::var("OUTBOXD_TEST_EVENTS").map_or(150, |it| it.parse().unwrap());
    let cosmos = start_with_backlog(events, &[]).await;
    let options = [("targetThroughput", "150"), ("priorityLevel", "Low")];
    let mut outboxd = setup_with_control(&cosmos, &options).spawn();
    // The application writes for as long as the backlog lasts, and fails if a write does.
    let orders = (events / 4).min(800);
    let mut arguments = vec![
        "write",
        &cosmos.endpoint,
        &cosmos.key,
        MockCosmos::CONTAINER,
    ];
    let count = orders.to_string();
    arguments.extend(["--orders", &count, "--events", "1", "--pause", "0.2"]);
    run_dev_script("servers/cosmos", &arguments);
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(outboxd.stdout().lines().count(), events + orders);
    let stats = cosmos.request_stats().await;
    let mut responses = stats["requests"].as_object().unwrap().keys();
    assert!(!responses.any(|it| it.ends_with("429")), "{stats}");
    assert!(stats["priorities"]["Low"].as_u64().unwrap() > events as u64);
}

/// Behind the waiting marks, a renewal would come after its deadline.
#[tokio::test(flavor = "multi_thread")]
async fn lease_is_renewed_while_marks_wait_for_the_budget() {
    let cosmos = start_with_backlog(100, &[]).await;
    let outboxd = setup_with_control(&cosmos, &[("targetThroughput", "3")]).spawn();
    // The rest of the first batch now waits for about 40 s.
    eventually("an event is marked", async || {
        (cosmos.pending_count().await < 100).then_some(())
    })
    .await;
    let mut etags = Vec::new();
    eventually("the lease is renewed", async || {
        let documents = cosmos.documents().await.into_iter();
        let leases = documents.filter(|it| it["Type"] == "OutboxdLease");
        etags.extend(leases.map(|lease| lease["_etag"].clone()));
        (etags.first() != etags.last()).then_some(())
    })
    .await;
    assert!(cosmos.pending_count().await > 0);
    assert!(!outboxd.log().contains("taken over"), "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn threshold_is_a_fraction_of_the_provisioned_throughput() {
    let cosmos = start_with_backlog(1, &["--token", "t"]).await;
    let mut setup = setup_with_control(&cosmos, &[("targetThroughputThreshold", "0.5")]);
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["The budget is 200 request units"]);

    setup.set("azure.cosmos.throughputControl.targetThroughput", "150");
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["The budget is 150 request units"]);

    setup.set("outboxd.cosmos.login", "command");
    setup.set("outboxd.cosmos.login.command", "echo t");
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["throughput is unknown", "The budget is 150"]);
}
