//! End-to-end delivery from a Cosmos DB container to the broker.

use std::collections::BTreeMap;

use serde_json::json;

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::eventually;
use crate::support::polled::{assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;

fn group_by_order(written: Vec<(String, String)>) -> BTreeMap<String, Vec<String>> {
    let mut group_by_order = BTreeMap::<String, Vec<String>>::new();
    for (order, id) in written {
        group_by_order.entry(order).or_default().push(id);
    }
    group_by_order
}

/// Runs two instances and kills the active one between sending an event and marking it.
#[tokio::test(flavor = "multi_thread")]
async fn unmarked_event_is_resent_with_same_id_after_takeover() {
    let cosmos = MockCosmos::start(2, &[]);
    let bus = MockServiceBus::start(&["--queue", "order-processing,dedup=30m"]);
    let setups = [(); 2].map(|()| {
        let mut setup = cosmos.connector_setup();
        bus.configure_sink(&mut setup);
        setup.set("outboxd.servicebus.entity", "order-processing");
        setup
    });
    let mut written = cosmos.write_orders(1, 20, 2);
    let mut running = setups.each_ref().map(|setup| setup.spawn());
    for outboxd in &running {
        outboxd.wait_for_ready_status(200).await;
    }
    cosmos.wait_until_published().await;

    let delay = json!({"fault": "delay-disposition", "seconds": 600});
    bus.send_control("/faults", &delay).await;
    let unmarked = cosmos.write_orders(21, 1, 1);
    let id = &unmarked[0].1;
    eventually("the broker has the message", async || {
        bus.accepted()
            .iter()
            .any(|message| message.id == *id)
            .then_some(())
    })
    .await;
    let line = format!("Sent {id}");
    let sent = || {
        setups
            .each_ref()
            .map(|setup| setup.combined_log().contains(&line))
    };
    let publisher = sent()
        .iter()
        .position(|has_sent| *has_sent)
        .expect("an instance sent the event");
    running[publisher].kill();
    // Expire the lease of the killed instance.
    cosmos.send_control("clock", json!({"advance": 31})).await;
    cosmos.wait_until_published().await;
    assert_eq!(sent(), [true, true], "the standby should resend the event");

    written.extend(unmarked.clone());
    written.extend(cosmos.write_orders(22, 10, 2));
    cosmos.wait_until_published().await;
    let received = bus.accepted();
    assert_sequences_eq(
        &delivered_sequences(&received),
        &group_by_order(written.clone()),
    );
    let copies = received.iter().filter(|message| message.id == *id).count();
    assert_eq!(
        (copies, received.len()),
        (2, written.len() + 1),
        "only the unmarked event should be duplicated"
    );

    let read = bus.receive("order-processing", written.len(), &[]);
    let first = read
        .iter()
        .find(|message| message["message_id"] == written[0].1)
        .expect("the first event");
    for (field, expected) in [
        ("subject", json!("OrderPlaced")),
        ("correlation_id", json!("ORD-001")),
        ("session_id", json!("ORD-001")),
        ("content_type", json!("application/json")),
        (
            "body",
            json!(r#"{"orderId": "ORD-001", "state": "Placed"}"#),
        ),
    ] {
        assert_eq!(first[field], expected, "{field}");
    }
    assert_eq!(running[1 - publisher].stop().await, 0);
    // The lease was released at shutdown, so the next instance does not wait for it to expire.
    let mut next = setups[publisher].spawn();
    next.wait_until_publishing().await;
    next.stop().await;
}

#[tokio::test]
async fn property_name_case_mismatch_is_detected_before_sending() {
    let cosmos = MockCosmos::start(1, &[]);
    cosmos.write_orders(1, 1, 1);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let expected = [
        "a sampled event has all configured properties",
        "1 pending row",
    ];
    setup.run_command("check", &[]).assert_exit(0, &expected);
    setup.set("outboxd.poll.column.processed", "published");
    let mismatch = "use 'Published', but the configuration specifies 'published'";
    setup.run_command("check", &[]).assert_exit(3, &[mismatch]);
    let (_, error) = setup.run_until_exit();
    assert!(error.contains(mismatch), "{error}");
    setup.set("outboxd.poll.column.processed", "Published");
    setup.set("outboxd.cosmos.events", "type=outboxevent");
    setup.set("outboxd.cosmos.payload", "payload");
    let fix = r#"set "outboxd.cosmos.events": "Type=OutboxEvent""#;
    let mismatches = ["use 'Type'", "use 'OutboxEvent'", "use 'Payload'", fix];
    setup.run_command("check", &[]).assert_exit(3, &mismatches);
}

/// An event that the broker always rejects is dead after the last attempt. It blocks later events
/// of the same order until an operator intervenes.
/// In-flight events survive a database reconnect: they are neither resent nor confused with other
/// events.
#[tokio::test(flavor = "multi_thread")]
async fn temporary_permission_loss_does_not_lose_or_duplicate_events() {
    let cosmos = MockCosmos::start(1, &[]);
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    let mut written = cosmos.write_orders(1, 10, 1);
    cosmos.inject_fault("PATCH", 403, 5, false).await;
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_problem("other", "denied access while marking an event")
        .await;
    written.extend(cosmos.write_orders(11, 20, 1));
    cosmos.wait_until_published().await;
    let received = bus.accepted();
    assert_sequences_eq(
        &delivered_sequences(&received),
        &group_by_order(written.clone()),
    );
    assert_eq!(
        received.len(),
        written.len(),
        "there should be no duplicates"
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_instance_reports_backlog_during_and_after_outage() {
    let cosmos = MockCosmos::start(1, &[]);
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    bus.make_unavailable().await;
    cosmos.write_orders(1, 15, 2);
    let running = [(); 2].map(|()| {
        let mut setup = cosmos.connector_setup();
        bus.configure_sink(&mut setup);
        setup.set("max.queue.size", "5");
        setup.spawn()
    });
    let wait_for_backlog = async |events: f64| {
        for outboxd in &running {
            eventually(&format!("{events} events are counted"), async || {
                let pending = outboxd.metric(r#"outboxd_pending_rows,table="shop.orders""#);
                (pending.await? == events).then_some(())
            })
            .await;
        }
    };
    wait_for_backlog(30.0).await;
    cosmos.write_orders(16, 1, 2);
    wait_for_backlog(32.0).await;
    bus.clear_faults().await;
    wait_for_backlog(0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn document_changed_in_flight_is_resent() {
    let cosmos = MockCosmos::start(1, &[]);
    let bus = MockServiceBus::start(&["--queue", "order-processing"]);
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "order-processing");
    bus.make_unavailable().await;
    let mut outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;
    let mut document = event_document("ORD-1", "OrderPlaced", "first");
    cosmos
        .insert_documents(std::slice::from_ref(&document))
        .await;
    outboxd.wait_for_in_flight(1.0).await;
    document["Payload"] = json!("corrected");
    cosmos.insert_documents(&[document]).await;
    bus.clear_faults().await;
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let bodies: Vec<_> = bus
        .accepted()
        .into_iter()
        .map(|message| message.body)
        .collect();
    assert_eq!(bodies, ["first", "corrected"]);
}
