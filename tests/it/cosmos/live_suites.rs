//! Keeps the live suites of Cosmos DB and Service Bus working, by running them against the mocks.

use serde_json::json;

use super::access::READ_ONLY_KEY;
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::http;
use crate::support::outboxd::run_live_suite;
use crate::support::service_bus::MockServiceBus;

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_suite_passes_and_leaves_the_account_unchanged() {
    let cosmos = MockCosmos::start(1, &[]);
    let event = event_document("ORD-1", "OrderPlaced", "{}");
    cosmos.insert_documents(&[event]).await;
    let documents = cosmos.documents().await;
    let (endpoint, key) = (&cosmos.endpoint, &cosmos.key);
    let url = format!("AccountEndpoint={endpoint};AccountKey={key};");
    let output = run_live_suite("cosmos", &[("URL", &url), ("READ_ONLY_KEY", READ_ONLY_KEY)]);
    output.assert_exit(0, &[" 0 failed, 0 skipped"]);
    assert_eq!(cosmos.request_stats().await["databases"], json!(["shop"]));
    assert_eq!(cosmos.documents().await, documents);
}

#[tokio::test(flavor = "multi_thread")]
async fn service_bus_suite_passes_and_leaves_the_namespace_unchanged() {
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let port = bus.management_port();
    let address = format!("127.0.0.1:{port}");
    let entities = async || http::request(&address, "GET", "/entities", "").await;
    let before = entities().await;
    let variables = [("URL", &*bus.connection_string), ("MANAGEMENT_PORT", port)];
    run_live_suite("servicebus", &variables).assert_exit(0, &[" 0 failed, 0 skipped"]);
    assert_eq!(entities().await, before);
}

#[test]
fn report_of_a_failure_hides_the_key() {
    let cosmos = MockCosmos::start(1, &[]);
    // The server's response to a wrong key contains this word.
    let key = "expected";
    let url = format!("AccountEndpoint={};AccountKey={key}", cosmos.endpoint);
    let output = run_live_suite("cosmos", &[("URL", &url)]);
    assert!(!output.stdout.contains(key) && !output.stderr.contains(key));
    output.assert_exit(1, &["the [hidden] payload", "0 passed, 1 failed"]);
}
