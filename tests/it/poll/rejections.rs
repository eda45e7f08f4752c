//! Polled rows that the broker rejects.

use super::queue_setup;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

/// Rows written in one transaction have the same timestamp.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_row_is_not_marked_with_rest_of_transaction() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let both = "INSERT INTO outbox_messages (message_id, type, payload, partition_key)
        SELECT gen_random_uuid(), 'ClaimSubmitted', '{}', key FROM unnest(ARRAY['CLM-1', repeat('x', 130)]) key";
    polled.database.execute(both).await;
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut setup = queue_setup(&polled, "single", &bus);
    setup.set("outboxd.poll.max.attempts", "2");
    let mut outboxd = setup.spawn();
    eventually("the row is retried", async || {
        (polled.count("attempts = 2").await == 1).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    let received: Vec<String> = bus
        .accepted()
        .into_iter()
        .map(|message| message.id)
        .collect();
    assert_eq!(
        (received.len(), &received),
        (1, &polled.processed_ids().await)
    );
}
