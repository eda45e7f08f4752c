//! CDC events that are in flight when a session closes or changes are removed.

use super::cdc::{CdcFixture, cdc_setup};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::service_bus::MockServiceBus;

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
async fn reader_with_full_queue_does_not_send_after_takeover() {
    let mut fixture = CdcFixture::with_changes();
    let buses = [(), ()].map(|()| MockServiceBus::start(&["--queue", "claims"]));
    let [mut first, second] = buses.each_ref().map(|bus| queue_setup(bus, &fixture));
    let [unreachable_bus, reachable_bus] = buses;
    let address = format!("127.0.0.1:{}", fixture.mock.port);
    let proxy = Proxy::with_target(&address, Framing::Kafka).await;
    first.set("database.port", &proxy.port().to_string());
    first.set("max.queue.size", "5");
    let mut first = first.spawn();
    first.wait_for_ready_status(200).await;
    unreachable_bus.make_unavailable().await;
    fixture.submit(0..10);
    first.wait_for_in_flight(5.0).await;

    let mut second = second.spawn();
    second.wait_for_cause("standby").await;
    proxy.set_fault_for_new_connections(Fault::Cut);
    proxy.cut();
    eventually("the other instance delivers", async || {
        (ids(&reachable_bus) == fixture.written).then_some(())
    })
    .await;
    first.wait_for_in_flight(0.0).await;
    unreachable_bus.clear_faults().await;
    proxy.set_fault_for_new_connections(Fault::None);

    first.wait_for_cause("standby").await;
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
async fn reader_stops_when_cleanup_removes_unread_changes() {
    let mut fixture = CdcFixture::with_changes();
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = queue_setup(&bus, &fixture);
    setup.set("max.queue.size", "10");
    bus.make_unavailable().await;
    // More events than the first fetch returns.
    fixture.submit(0..200);
    let last = fixture.mock.state().cdc.last_lsn;
    let outboxd = setup.spawn();
    outboxd.wait_for_in_flight(10.0).await;
    fixture.mock.run_cleanup();
    bus.clear_faults().await;
    outboxd
        .wait_for_problem(
            "changes_expired",
            "were either removed from the change tables",
        )
        .await;
    // The position stays before the removed events, so the suggested command covers them.
    let positions = fixture.mock.state().cdc.positions.clone();
    let stored = positions.and_then(|all| all.into_values().next());
    assert!(stored < Some(last), "{stored:?}");
}
