//! End-to-end scenario in which one of two publishers is killed between sending and marking a row.

use std::collections::HashMap;

use serde_json::json;

use super::Publishers;
use crate::support::eventually;
use crate::support::polled::{PolledOutbox, assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

const CLAIMS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn only_unmarked_row_is_resent_with_same_id_after_kill() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = MockServiceBus::start(&[
        "--topic",
        "claim-events,dedup",
        "--subscription",
        "claim-events/payments",
        "--subscription",
        "claim-events/reporting",
    ]);
    let mut publishers = Publishers::start(2, || {
        let mut setup = polled.instance_setup("keys");
        bus.configure_sink(&mut setup);
        setup.set("outboxd.servicebus.entity", "claim-events");
        setup
    })
    .await;
    let approve = async |claims: std::ops::Range<usize>| {
        for claim in claims {
            let claim = format!("CLM-{claim}");
            polled.write_claim(&claim, "submitted").await;
            polled.write_claim(&claim, "approved").await;
        }
    };
    approve(0..CLAIMS / 2).await;
    polled.write_claim("CLM-gap", "submitted").await;
    polled.wait_until_processed().await;

    // The broker stores the next message but delays the acknowledgement until after the kill.
    let delay = json!({"fault": "delay-disposition", "seconds": 600});
    bus.send_control("/faults", &delay).await;
    let unmarked_id = polled.write_claim("CLM-gap", "approved").await;
    eventually("the broker has the message", async || {
        bus.accepted()
            .iter()
            .any(|item| item.id == unmarked_id)
            .then_some(())
    })
    .await;
    let sender = publishers.only_sender(&unmarked_id).await;
    publishers.kill(sender);
    polled.wait_until_processed().await;
    publishers.restart(sender);
    approve(CLAIMS / 2..CLAIMS - 1).await;
    polled.wait_until_processed().await;

    let received = bus.accepted();
    assert_sequences_eq(
        &delivered_sequences(&received),
        &polled.written_sequences().await,
    );
    let mut copies: HashMap<&str, Vec<bool>> = HashMap::new();
    for message in &received {
        let copies = copies.entry(&message.id).or_default();
        copies.push(message.is_duplicate);
    }
    let duplicates: Vec<_> = copies.iter().filter(|(_, item)| item.len() > 1).collect();
    assert_eq!(duplicates, [(&unmarked_id.as_str(), &vec![false, true])]);
    for id in copies.keys() {
        let senders = publishers.senders(id).len();
        assert_eq!(
            senders,
            1 + usize::from(*id == unmarked_id),
            "wrong number of senders for {id}"
        );
    }
    for subscription in ["claim-events/payments", "claim-events/reporting"] {
        let read = bus.receive(subscription, 2 * CLAIMS, &[]);
        let approved = read
            .iter()
            .filter(|item| item["subject"] == "ClaimApproved");
        assert_eq!(approved.count(), CLAIMS, "{subscription}");
    }
    assert_eq!(polled.count("attempts > 0").await, 0);
    publishers.stop().await;
}
