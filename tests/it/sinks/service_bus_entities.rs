//! Names, numbers and kinds of Service Bus queues, against the mock.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::on_call::OnCall;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

async fn connector(bus: &MockServiceBus) -> (TestDatabase, Setup) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    bus.configure_sink(&mut setup);
    (database, setup)
}

/// Commits `count` events in one transaction, and waits until they are delivered. The other
/// arguments are expressions of the event's number `n`, which is also its payload.
async fn deliver(database: &TestDatabase, count: usize, route: &str, key: &str, kind: &str) {
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), {route}, {key}, {kind}, to_jsonb(n) FROM generate_series(1, {count}) n"
    );
    database.execute(&sql).await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_queues_than_a_session_has_links_receive_events() {
    const QUEUES: usize = 270;
    let options: Vec<String> = (1..=QUEUES)
        .map(|n| format!("--queue=sales/orders{n}"))
        .collect();
    let bus = MockServiceBus::start(&options.iter().map(String::as_str).collect::<Vec<_>>());
    let (database, mut setup) = connector(&bus).await;
    setup.set("outboxd.message.topic", "sales/{aggregate_type}");
    let mut outboxd = setup.start().await;
    deliver(&database, QUEUES, "'orders' || n", "n", "'Paid'").await;
    assert_eq!(outboxd.stop().await, 0);
    let accepted = bus.accepted();
    let queues: HashSet<&str> = accepted.iter().map(|it| it.entity.as_str()).collect();
    assert_eq!(queues.len(), QUEUES);
    assert!(
        accepted.iter().all(|it| it.connection == 1),
        "the connection was replaced"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn alternating_keys_are_batched_for_a_partitioned_queue() {
    let bus = MockServiceBus::start(&["--queue", "sales/orders,partitioned"]);
    let (database, mut setup) = connector(&bus).await;
    setup.set("outboxd.servicebus.entity", "sales/orders");
    let mut outboxd = setup.start().await;
    // The queue's name is fixed, so the routing column need not hold a valid one.
    deliver(&database, 1000, "'Shop.Order, Shop'", "n % 2", "'Paid'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_keys_are_batched(&bus);
}

#[tokio::test(flavor = "multi_thread")]
async fn alternating_keys_of_a_polled_table_are_batched() {
    let bus = MockServiceBus::start(&["--queue", "orders,partitioned"]);
    let database = TestDatabase::empty(Services::shared()).await;
    let sql = "CREATE TABLE outbox (id bigserial PRIMARY KEY, type text, aggregate_id text, payload text, processed_at timestamptz);
               INSERT INTO outbox (type, aggregate_id, payload) SELECT 'Paid', n % 2, n FROM generate_series(1, 1000) n";
    database.execute(sql).await;
    let mut setup = Setup::minimal(&database);
    setup.use_polling();
    setup.set("table.include.list", "public.outbox");
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "orders");
    let mut outboxd = setup.spawn();
    let has_all = async || (bus.accepted_count() >= 1000).then_some(());
    eventually("the mock has accepted the events", has_all).await;
    assert_eq!(outboxd.stop().await, 0);
    assert_keys_are_batched(&bus);
}

/// Checks 1,000 events whose keys alternate between 1 and 0.
fn assert_keys_are_batched(bus: &MockServiceBus) {
    let accepted = bus.accepted();
    for key in [0, 1] {
        let of_key = accepted.iter().filter(|it| it.key == key.to_string());
        let numbers = of_key.map(|it| it.body.as_u64().unwrap());
        assert!(numbers.eq((1..=1000).filter(|n| n % 2 == key)), "key {key}");
    }
    // The count depends on how fast the events are read. The unit tests check that batches are full.
    let transfers: f64 = accepted.iter().map(|it| 1.0 / it.batch_size as f64).sum();
    println!("1,000 events took {transfers:.0} transfers");
    assert!(accepted.iter().any(|it| it.batch_size > 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_header_rejects_only_its_event() {
    let bus = MockServiceBus::start(&["--queue", "claims", "--queue", "sales/dead"]);
    let (database, mut setup) = connector(&bus).await;
    setup.set("outboxd.servicebus.entity", "claims");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", "sales/dead");
    setup.set(
        "transforms.outbox.table.fields.additional.placement",
        "type:header:trace",
    );
    database
        .execute("ALTER TABLE outbox ALTER type TYPE text")
        .await;
    let mut outboxd = setup.start().await;
    deliver(
        &database,
        3,
        "'claim'",
        "n",
        "repeat('x', 33000 * (n = 2)::int)",
    )
    .await;
    assert_eq!(outboxd.stop().await, 0);
    let accepted = bus.accepted().into_iter();
    let mut received: Vec<String> = accepted
        .map(|it| format!("{} {}", it.entity, it.body))
        .collect();
    received.sort();
    assert_eq!(received, ["claims 1", "claims 3", "sales/dead 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn event_for_a_missing_queue_is_skipped() {
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let (database, mut setup) = connector(&bus).await;
    setup.set("outboxd.message.topic", "{aggregate_id}");
    setup.set("outboxd.ready.max.unacknowledged.ms", "500");
    let outboxd = setup.start().await;
    let mistyped = database.insert_event("odrers", "{}").await.to_string();
    let follower = database.insert_event("orders", "{}").await.to_string();

    let on_call = OnCall {
        setup: &setup,
        outboxd: &outboxd,
    };
    assert_eq!(
        on_call.release(&mistyped, &follower).await["destination"],
        "odrers"
    );
    database.wait_for_confirmed_lsn().await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(on_call.state_of(&follower), "delivered");
    assert_eq!(bus.accepted_count(), 1);
}
