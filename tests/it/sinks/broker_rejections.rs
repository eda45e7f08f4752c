//! Delivery failures are reported until the event is delivered.
//!
//! A broker that responds but does not accept the event is not considered healthy.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::Fault;
use crate::support::restricted_kafka::login_options;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic;

/// Returns a setup with a short acknowledgement timeout, so that failures are reported quickly.
fn setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::new(database);
    setup.set("outboxd.ready.max.unacknowledged.ms", "250");
    setup
        .environment
        .push(("OUTBOXD_LOG".to_owned(), "info,outboxd=debug".to_owned()));
    setup
}

/// Asserts that readiness, status and the log all report why the only event cannot be delivered,
/// then applies the fix and asserts that the event arrives.
async fn assert_reported_until_delivered(
    outboxd: &mut Outboxd,
    database: &TestDatabase,
    expected: &[&str],
    fix: impl AsyncFnOnce(),
) {
    let contains_expected = |body: &str| expected.iter().all(|fragment| body.contains(fragment));
    eventually(&format!("readiness fails with {expected:?}"), async || {
        let (code, body) = outboxd.get("/health/ready").await;
        (code == 503 && contains_expected(&body)).then_some(())
    })
    .await;
    // The error must persist although probes succeed. On a busy machine, one can also time out.
    let probe_count = || {
        let log = outboxd.log();
        log.matches("A broker responded").count() + log.matches("No broker responded").count()
    };
    let before = probe_count();
    eventually("the brokers are probed several times", async || {
        let (code, body) = outboxd.get("/health/ready").await;
        assert!(
            code == 503 && (contains_expected(&body) || is_slow_broker(&body)),
            "{body}\n{}",
            outboxd.log()
        );
        (probe_count() >= before + 8).then_some(())
    })
    .await;
    eventually("the status gives the reason", async || {
        let (_, status) = outboxd.get("/connectors/test/status").await;
        contains_expected(&status).then_some(())
    })
    .await;
    let warnings = eventually("the reason is logged", async || {
        let mut warnings = outboxd.warnings_except_timeouts();
        warnings.retain(|warning| contains_expected(warning) || !is_slow_broker(warning));
        (!warnings.is_empty()).then_some(warnings)
    })
    .await;
    // One warning for the delivery failure, and one for the retry if the producer failed.
    assert!(warnings.len() <= 2, "{warnings:#?}");
    assert!(
        warnings.iter().all(|warning| contains_expected(warning)),
        "{warnings:#?}"
    );
    assert!(!outboxd.log().contains("Delivery has resumed"));

    fix().await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    outboxd.wait_for_log("Delivery has resumed").await;
    let kafka = &database.services.kafka;
    assert_eq!(topic::count(kafka, &topic_name(database)), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Returns whether the text reports a broker that has not yet said why it rejects the event.
fn is_slow_broker(text: &str) -> bool {
    text.contains("no broker responded") || text.contains("has not reported an error")
}

fn topic_name(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// Such names collide in the broker's metrics, so the broker does not create the second topic.
/// Clients are only informed that the topic does not exist.
#[tokio::test(flavor = "multi_thread")]
async fn topic_name_collision_is_reported_until_fixed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let other = topic_name(&database).replace('.', "_");
    topic::create(kafka, &other, 1).await;
    let mut outboxd = setup(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    let expected = [topic_name(&database), other.clone()];
    let expected = expected.each_ref().map(String::as_str);
    assert_reported_until_delivered(&mut outboxd, &database, &expected, async || {
        topic::delete(kafka, &other).await;
    })
    .await;
}

/// The bootstrap address is reachable, but the broker advertises an unreachable address.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_advertised_address_is_reported_until_fixed() {
    let (kafka, advertised_proxy) = DedicatedKafka::borrow_behind_proxy().await;
    advertised_proxy.set_fault(Fault::Cut);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    topic::create(&kafka.address(), &topic_name(&database), 1).await;
    // Wait for the broker to accept writes, or its startup would be reported as another error.
    topic::create(&kafka.address(), "started", 1).await;
    topic::write(&kafka.address(), "started", "yes");
    let mut setup = setup(&database);
    setup.set_kafka_address(&kafka.second_address());
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    let address = advertised_proxy.address();
    assert_reported_until_delivered(&mut outboxd, &database, &[&address], async || {
        advertised_proxy.set_fault(Fault::None);
    })
    .await;
}

/// A client without Write permission on any topic cannot obtain a producer id.
#[tokio::test(flavor = "multi_thread")]
async fn missing_write_permission_is_reported_until_fixed() {
    let kafka = DedicatedKafka::shared_restricted();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    topic::create(&kafka.address(), &topic_name(&database), 1).await;
    let resource = format!("--topic {}", topic_name(&database));
    kafka.allow("reader", "Read", &resource);

    let mut setup = setup(&database);
    setup.set_kafka_address(&kafka.restricted_address());
    for (key, value) in login_options("producer.override.", "reader") {
        setup.set(&key, &value);
    }
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;

    let expected = ["grant the client Write on"];
    assert_reported_until_delivered(&mut outboxd, &database, &expected, async || {
        kafka.allow("reader", "Write", &resource);
    })
    .await;
}
