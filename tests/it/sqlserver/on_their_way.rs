//! Events of change tables that are on their way to the broker when a session or a process ends.

use serde_json::json;

use super::changes::{Captured, reader};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::service_bus::ServiceBus;
use crate::support::topic;

fn sends_to(bus: &ServiceBus, captured: &Captured) -> Setup {
    let mut setup = reader(&captured.model);
    bus.receives_from(&mut setup);
    setup.set("outboxd.servicebus.entity", "claims");
    setup
}

fn ids(bus: &ServiceBus) -> Vec<String> {
    bus.taken().into_iter().map(|message| message.id).collect()
}

async fn in_flight(outboxd: &Outboxd, events: f64) {
    eventually(&format!("{events} events are in flight"), async || {
        (outboxd.metric("outboxd_in_flight_events").await? == events).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_another_instance_took_over_is_not_sent_late() {
    is_not_sent_late(10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_by_a_reader_that_waits_for_room() {
    is_not_sent_late(5).await;
}

/// The first instance has `room` for so many of ten events.
async fn is_not_sent_late(room: u8) {
    let mut captured = Captured::with_changes();
    let buses = [(), ()].map(|()| ServiceBus::start(&["--queue", "claims"]));
    let [mut first, second] = buses.each_ref().map(|bus| sends_to(bus, &captured));
    let [out_of_reach, reached] = buses;
    let address = format!("127.0.0.1:{}", captured.model.port);
    let proxy = Proxy::to(&address, Framing::Kafka).await;
    first.set("database.port", &proxy.port().to_string());
    first.set("max.queue.size", &room.to_string());
    let mut first = first.spawn();
    first.ready_becomes(200).await;
    out_of_reach.goes_away().await;
    captured.submit(0..10);
    in_flight(&first, room.into()).await;

    let mut second = second.spawn();
    second.says("this one takes over when it is gone").await;
    proxy.set_new(Fault::Cut);
    proxy.cut();
    eventually("the other instance delivers", async || {
        (ids(&reached) == captured.written).then_some(())
    })
    .await;
    in_flight(&first, 0.0).await;
    out_of_reach.mend().await;
    proxy.set_new(Fault::None);

    first.says("this one takes over when it is gone").await;
    assert_eq!(second.stop().await, 0, "{}", second.log());
    captured.submit(10..11);
    eventually("the first one delivers again", async || {
        (out_of_reach.count() > 0).then_some(())
    })
    .await;
    assert_eq!(ids(&out_of_reach), captured.written[10..]);
    assert_eq!(first.stop().await, 0, "{}", first.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_waits_for_them_and_the_next_start_goes_on_behind_them() {
    let mut captured = Captured::with_changes();
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut setup = sends_to(&bus, &captured);
    setup.set("outboxd.shutdown.timeout.ms", "60000");
    // What it stores now and then is not what the stop stores.
    setup.use_real_timers();
    captured.submit(0..3);
    let mut outboxd = setup.spawn();
    eventually("the first ones arrive", async || {
        (bus.count() == 3).then_some(())
    })
    .await;
    in_flight(&outboxd, 0.0).await;
    bus.goes_away().await;
    captured.submit(3..6);
    in_flight(&outboxd, 3.0).await;
    outboxd.signal("TERM");
    outboxd.says("Asked to stop").await;
    bus.mend().await;
    assert_eq!(outboxd.exit_code().await, 0, "{}", outboxd.log());
    assert_eq!(ids(&bus), captured.written);

    captured.submit(6..8);
    let mut outboxd = setup.spawn();
    eventually("the others arrive", async || {
        (bus.count() >= 8).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(ids(&bus), captured.written);
    captured.model.knew_every_statement();
}

/// A crash repeats what follows the stored position, so it must not wait for the end of a fetch.
#[tokio::test(flavor = "multi_thread")]
async fn position_is_stored_every_second_behind_a_slow_broker() {
    let mut captured = Captured::with_changes();
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut setup = sends_to(&bus, &captured);
    setup.use_real_timers();
    // One event at a time, each acknowledged after more than a second. All come in one fetch.
    setup.set("max.queue.size", "1");
    let slow = json!({"fault": "delay-disposition", "seconds": 1.1, "count": 100});
    bus.order("/faults", &slow).await;
    let commits: Vec<_> = (0..8)
        .map(|claim| {
            captured.submit(claim..claim + 1);
            captured.model.state().cdc.last
        })
        .collect();

    let _outboxd = setup.spawn();
    for (event, commit) in commits.iter().enumerate().take(3) {
        // The next event's acknowledgement takes over a second, and the position is due by the one after it.
        let later = &captured.written[event + 3];
        eventually("the broker receives three more events", async || {
            ids(&bus).contains(later).then_some(())
        })
        .await;
        let positions = captured.model.state().cdc.positions.clone();
        let stored = positions.and_then(|all| all.into_values().next());
        assert!(stored >= Some(*commit), "event {event}: {stored:?}");
    }
}

/// Each attempt would send them again if it did not know that the broker has them.
#[tokio::test(flavor = "multi_thread")]
async fn what_precedes_an_event_that_cannot_be_sent_comes_once() {
    let mut captured = Captured::with_changes();
    topic::create_small(&captured.kafka, &captured.topic, "3000").await;
    captured.submit(0..5);
    let transaction = captured.model.begin();
    for claim in ["CLM-5", &"x".repeat(5000), "CLM-7"] {
        captured
            .written
            .push(transaction.write(claim, "ClaimSubmitted").id);
    }
    transaction.commit();
    captured.submit(8..10);
    let mut outboxd = captured.setup.spawn();
    let fails = async |outboxd: &Outboxd, times: f64| {
        eventually(&format!("it fails {times} times"), async || {
            let failures = outboxd
                .metric("outboxd_errors_total,class=\"poison\"")
                .await;
            (failures? >= times).then_some(())
        })
        .await;
    };
    let ids = || {
        let records = topic::read_all(&captured.kafka, &captured.topic);
        records.iter().map(topic::Record::id).collect::<Vec<_>>()
    };
    fails(&outboxd, 1.0).await;
    let arrived = ids();
    let mut once = arrived.clone();
    // The first one of the transaction can have been in a batch before the one that is refused.
    once.dedup();
    assert_eq!(once, captured.written[..6]);
    fails(&outboxd, 3.0).await;
    assert_eq!(ids(), arrived);
    let limit = "max.message.bytes";
    topic::set(&captured.kafka, &captured.topic, limit, "100000").await;
    let all = arrived.len() + captured.written.len() - 6;
    topic::read_until(&captured.kafka, &captured.topic, |records| {
        records.len() >= all
    });
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(ids()[arrived.len()..], captured.written[6..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_that_overtakes_a_waiting_reader_stops_it() {
    let mut captured = Captured::with_changes();
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut setup = sends_to(&bus, &captured);
    setup.set("max.queue.size", "10");
    bus.goes_away().await;
    // More than is fetched at first.
    captured.submit(0..200);
    let last = captured.model.state().cdc.last;
    let mut outboxd = setup.spawn();
    in_flight(&outboxd, 10.0).await;
    captured.model.run_cleanup();
    bus.mend().await;
    outboxd.says("were removed from its change tables").await;
    // The position has not passed them, so the command for them is printed for the right time.
    let positions = captured.model.state().cdc.positions.clone();
    let stored = positions.and_then(|all| all.into_values().next());
    assert!(stored < Some(last), "{stored:?}");
}
