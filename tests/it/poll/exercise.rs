//! Two publishers, a hundred approved claims, and one of the publishers killed at the worst moment.

use std::collections::HashMap;

use serde_json::json;

use super::Publishers;
use crate::support::eventually;
use crate::support::polled::{Polled, arrived, assert_same};
use crate::support::service_bus::ServiceBus;
use crate::support::services::Services;

const CLAIMS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn what_was_sent_and_not_marked_comes_again_with_its_id_and_nothing_else_does() {
    for instances in ["single", "keys"] {
        exercise(instances).await;
    }
}

async fn exercise(instances: &str) {
    let polled = Polled::claims(Services::shared()).await;
    let bus = ServiceBus::start(&[
        "--topic",
        "claim-events,dedup",
        "--subscription",
        "claim-events/payments",
        "--subscription",
        "claim-events/reporting",
    ]);
    let mut publishers = Publishers::start(2, || {
        let mut setup = polled.instance(instances);
        bus.receives_from(&mut setup);
        setup.set("outboxd.servicebus.entity", "claim-events");
        setup
    })
    .await;
    let approve = async |claims: std::ops::Range<usize>| {
        for claim in claims {
            let claim = format!("CLM-{claim}");
            polled.claim(&claim, "submitted").await;
            polled.claim(&claim, "approved").await;
        }
    };
    approve(0..CLAIMS / 2).await;
    polled.claim("CLM-gap", "submitted").await;
    polled.all_marked().await;

    // The broker has the next message, and its answer is on its way for longer than the publisher lives.
    let late = json!({"fault": "delay-disposition", "seconds": 600});
    bus.order("/faults", &late).await;
    let gap = polled.claim("CLM-gap", "approved").await;
    eventually("the broker has the message", async || {
        bus.taken().iter().any(|it| it.id == gap).then_some(())
    })
    .await;
    let senders = publishers.senders(&gap);
    assert_eq!(senders.len(), 1, "one has the row");
    publishers.kill(senders[0]);
    polled.all_marked().await;
    publishers.start_again(senders[0]);
    approve(CLAIMS / 2..CLAIMS - 1).await;
    polled.all_marked().await;

    let taken = bus.taken();
    assert_same(&arrived(&taken), &polled.written().await);
    let mut copies: HashMap<&str, Vec<bool>> = HashMap::new();
    for message in &taken {
        let copies = copies.entry(&message.id).or_default();
        copies.push(message.is_duplicate);
    }
    let again: Vec<_> = copies.iter().filter(|(_, it)| it.len() > 1).collect();
    assert_eq!(again, [(&gap.as_str(), &vec![false, true])]);
    for id in copies.keys() {
        let senders = publishers.senders(id).len();
        assert_eq!(senders, 1 + usize::from(*id == gap), "{id} has one sender");
    }
    for subscription in ["claim-events/payments", "claim-events/reporting"] {
        let read = bus.read(subscription, 2 * CLAIMS, &[]);
        let approved = read.iter().filter(|it| it["subject"] == "ClaimApproved");
        assert_eq!(approved.count(), CLAIMS, "{subscription}");
    }
    assert_eq!(polled.count("attempts > 0").await, 0);
    publishers.stop().await;
}
