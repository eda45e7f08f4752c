//! CDC events that are in flight when a session closes or the process exits.

use serde_json::json;

use super::cdc::{CdcFixture, cdc_setup};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::service_bus::MockServiceBus;
use crate::support::topic;

fn queue_setup(bus: &MockServiceBus, fixture: &CdcFixture) -> Setup {
    let mut setup = cdc_setup(&fixture.mock);
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "claims");
    setup
}

fn ids(bus: &MockServiceBus) -> Vec<String> {
    bus.accepted()
        .into_iter()
        .map(|message| message.id)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn in_flight_events_are_not_sent_after_takeover() {
    assert_not_sent_after_takeover(10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_with_full_queue_does_not_send_after_takeover() {
    assert_not_sent_after_takeover(5).await;
}

/// Runs a takeover with ten events and the given queue size on the first instance.
async fn assert_not_sent_after_takeover(queue_size: u8) {
    let mut fixture = CdcFixture::with_changes();
    let buses = [(), ()].map(|()| MockServiceBus::start(&["--queue", "claims"]));
    let [mut first, second] = buses.each_ref().map(|bus| queue_setup(bus, &fixture));
    let [unreachable_bus, reachable_bus] = buses;
    let address = format!("127.0.0.1:{}", fixture.mock.port);
    let proxy = Proxy::with_target(&address, Framing::Kafka).await;
    first.set("database.port", &proxy.port().to_string());
    first.set("max.queue.size", &queue_size.to_string());
    let mut first = first.spawn();
    first.wait_for_ready_status(200).await;
    unreachable_bus.make_unavailable().await;
    fixture.submit(0..10);
    first.wait_for_in_flight(queue_size.into()).await;

    let mut second = second.spawn();
    second
        .wait_for_log("this instance will take over when that one stops")
        .await;
    proxy.set_fault_for_new_connections(Fault::Cut);
    proxy.cut();
    eventually("the other instance delivers", async || {
        (ids(&reachable_bus) == fixture.written).then_some(())
    })
    .await;
    first.wait_for_in_flight(0.0).await;
    unreachable_bus.clear_faults().await;
    proxy.set_fault_for_new_connections(Fault::None);

    first
        .wait_for_log("this instance will take over when that one stops")
        .await;
    assert_eq!(second.stop().await, 0, "{}", second.log());
    fixture.submit(10..11);
    eventually("the first instance delivers again", async || {
        (unreachable_bus.accepted_count() > 0).then_some(())
    })
    .await;
    assert_eq!(ids(&unreachable_bus), fixture.written[10..]);
    assert_eq!(first.stop().await, 0, "{}", first.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_drains_in_flight_events_and_restart_resumes_after_them() {
    let mut fixture = CdcFixture::with_changes();
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = queue_setup(&bus, &fixture);
    setup.set("outboxd.shutdown.timeout.ms", "60000");
    // Keep periodic position updates from masking the update at shutdown.
    setup.use_real_timers();
    fixture.submit(0..3);
    let mut outboxd = setup.spawn();
    eventually("the first events arrive", async || {
        (bus.accepted_count() == 3).then_some(())
    })
    .await;
    outboxd.wait_for_in_flight(0.0).await;
    bus.make_unavailable().await;
    fixture.submit(3..6);
    outboxd.wait_for_in_flight(3.0).await;
    outboxd.signal("TERM");
    outboxd
        .wait_for_log("Shutting down; waiting for in-flight events")
        .await;
    bus.clear_faults().await;
    assert_eq!(outboxd.wait_for_exit().await, 0, "{}", outboxd.log());
    assert_eq!(ids(&bus), fixture.written);

    fixture.submit(6..8);
    let mut outboxd = setup.spawn();
    eventually("the remaining events arrive", async || {
        (bus.accepted_count() >= 8).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(ids(&bus), fixture.written);
    fixture.mock.assert_no_unknown_statements();
}

/// Events after the stored position are duplicated by a crash, so the position must be stored
/// without waiting for the end of a fetch.
#[tokio::test(flavor = "multi_thread")]
async fn position_is_stored_every_second_despite_slow_broker() {
    let mut fixture = CdcFixture::with_changes();
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = queue_setup(&bus, &fixture);
    setup.use_real_timers();
    // One fetch returns all events. They are sent one at a time, and each takes over a second.
    setup.set("max.queue.size", "1");
    let delay = json!({"fault": "delay-disposition", "seconds": 1.1, "count": 100});
    bus.send_control("/faults", &delay).await;
    let commits: Vec<_> = (0..8)
        .map(|claim| {
            fixture.submit(claim..claim + 1);
            fixture.mock.state().cdc.last_lsn
        })
        .collect();

    let _outboxd = setup.spawn();
    for (event, commit) in commits.iter().enumerate().take(3) {
        // The next acknowledgement takes over a second, so the position must be stored before the
        // one after that.
        let later = &fixture.written[event + 3];
        eventually("the broker receives three more events", async || {
            ids(&bus).contains(later).then_some(())
        })
        .await;
        let positions = fixture.mock.state().cdc.positions.clone();
        let stored = positions.and_then(|all| all.into_values().next());
        assert!(stored >= Some(*commit), "event {event}: {stored:?}");
    }
}

/// Retries must not resend earlier events that the broker has already acknowledged.
#[tokio::test(flavor = "multi_thread")]
async fn events_before_poison_event_are_not_resent_on_retry() {
    let mut fixture = CdcFixture::with_changes();
    topic::create_with_max_message_bytes(&fixture.kafka, &fixture.topic, "3000").await;
    fixture.submit(0..5);
    let transaction = fixture.mock.begin();
    for claim in ["CLM-5", &"x".repeat(5000), "CLM-7"] {
        fixture
            .written
            .push(transaction.write(claim, "ClaimSubmitted").id);
    }
    transaction.commit();
    fixture.submit(8..10);
    let mut outboxd = fixture.setup.spawn();
    let wait_for_failures = async |outboxd: &Outboxd, times: f64| {
        eventually(&format!("delivery fails {times} times"), async || {
            let failures = outboxd
                .metric("outboxd_errors_total,class=\"poison\"")
                .await;
            (failures? >= times).then_some(())
        })
        .await;
    };
    let ids = || {
        let records = topic::read_all(&fixture.kafka, &fixture.topic);
        records.iter().map(topic::Record::id).collect::<Vec<_>>()
    };
    wait_for_failures(&outboxd, 1.0).await;
    let arrived = ids();
    let mut deduplicated = arrived.clone();
    // The transaction's first event may also have been sent in a batch before the rejected one.
    deduplicated.dedup();
    assert_eq!(deduplicated, fixture.written[..6]);
    wait_for_failures(&outboxd, 3.0).await;
    assert_eq!(ids(), arrived);
    let limit = "max.message.bytes";
    topic::set_config(&fixture.kafka, &fixture.topic, limit, "100000").await;
    let all = arrived.len() + fixture.written.len() - 6;
    topic::read_until(&fixture.kafka, &fixture.topic, |records| {
        records.len() >= all
    });
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(ids()[arrived.len()..], fixture.written[6..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_stops_when_cleanup_removes_unread_changes() {
    let mut fixture = CdcFixture::with_changes();
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = queue_setup(&bus, &fixture);
    setup.set("max.queue.size", "10");
    bus.make_unavailable().await;
    // More events than the first fetch returns.
    fixture.submit(0..200);
    let last = fixture.mock.state().cdc.last_lsn;
    let mut outboxd = setup.spawn();
    outboxd.wait_for_in_flight(10.0).await;
    fixture.mock.run_cleanup();
    bus.clear_faults().await;
    outboxd
        .wait_for_log("were either removed from the change tables")
        .await;
    // The position stays before the removed events, so the suggested command covers them.
    let positions = fixture.mock.state().cdc.positions.clone();
    let stored = positions.and_then(|all| all.into_values().next());
    assert!(stored < Some(last), "{stored:?}");
}
