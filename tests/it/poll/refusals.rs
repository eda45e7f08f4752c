//! Rows that the broker does not take.

use super::into_queue;
use crate::support::eventually;
use crate::support::polled::Polled;
use crate::support::service_bus::ServiceBus;
use crate::support::services::Services;

/// Rows of one transaction have the same time.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_row_is_not_marked_with_the_one_that_was_written_with_it() {
    let polled = Polled::claims(Services::shared()).await;
    let both = "INSERT INTO outbox_messages (message_id, type, payload, partition_key)
        SELECT gen_random_uuid(), 'ClaimSubmitted', '{}', key FROM unnest(ARRAY['CLM-1', repeat('x', 130)]) key";
    polled.database.execute(both).await;
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut setup = into_queue(&polled, "single", &bus);
    setup.set("outboxd.poll.max.attempts", "2");
    let mut outboxd = setup.spawn();
    eventually("the row was tried again", async || {
        (polled.count("attempts = 2").await == 1).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    let taken: Vec<String> = bus.taken().into_iter().map(|it| it.id).collect();
    assert_eq!((taken.len(), &taken), (1, &polled.marked().await));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_only_the_broker_refuses_interrupts_the_others_once() {
    let polled = Polled::claims(Services::shared()).await;
    let keyless = "INSERT INTO outbox_messages (message_id, type, payload) VALUES (gen_random_uuid(), 'T', '{}')";
    polled.database.execute(keyless).await;
    let bus = ServiceBus::start(&["--queue", "claims,session"]);
    let outboxd = into_queue(&polled, "single", &bus).spawn();
    eventually("it was tried three times among others", async || {
        polled.claim("CLM-1", "approved").await;
        (polled.count("attempts >= 3").await == 1).then_some(())
    })
    .await;
    assert_eq!(outboxd.metric("outboxd_reconnects_total").await, Some(1.0));
}
