//! Rejected rows, dead keys and unavailable queues delay only what must wait for them.

use super::events::{Events, NUMBER_KEY, UUID_KEY};
use crate::support::deduplicate;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;

const SENT: &str = "Status = 'SENT'";

/// Sends each event to the queue that its type names. Only `Placed` exists.
fn start_bus(events: &Events) -> (MockServiceBus, Setup) {
    let bus = MockServiceBus::start(&["--queue", "Placed"]);
    let mut setup = events.setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.message.topic", "{Type}");
    setup.set("outboxd.ready.max.unacknowledged.ms", "1000");
    setup.set("max.queue.size", "8");
    setup.use_small_limits();
    (bus, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_and_rejected_rows_beyond_the_limits_block_only_their_keys() {
    let run = async |key, fault: &str| {
        let events = Events::create(key).await;
        let (bus, mut setup) = start_bus(&events);
        setup.set("outboxd.poll.max.attempts", "1000");
        let keys: Vec<String> = (0..24).map(|key| key.to_string()).collect();
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let first = events.insert_many(&keys, keys.len()).await;
        events
            .server
            .run(&format!("UPDATE dbo.Events SET {fault}"))
            .await;
        let second = events.insert_many(&keys, keys.len()).await;
        let other = events.insert("other").await;
        let _outboxd = setup.spawn();
        events.wait_for(SENT, std::slice::from_ref(&other)).await;
        events
            .update(&first[20], "Status = 'NEW', Type = 'Placed'")
            .await;
        let (first, second) = (first[20].clone(), second[20].clone());
        events
            .wait_for(SENT, &[first.clone(), second.clone(), other.clone()])
            .await;
        let sent = deduplicate(bus.accepted().into_iter().map(|it| it.id));
        assert_eq!(sent, [other, first, second]);
        events.server.assert_no_unknown_statements();
    };
    tokio::join!(
        run(
            NUMBER_KEY,
            "Status = 'FAILED', Reason = 'outboxd gave up: test'"
        ),
        run(UUID_KEY, "Type = 'not a topic!'")
    );
}
