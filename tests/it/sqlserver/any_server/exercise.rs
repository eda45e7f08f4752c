//! Two publishers, a hundred approved claims, and one of the publishers killed between sending and marking.

use std::collections::HashMap;

use serde_json::json;

use crate::poll::Publishers;
use crate::sqlserver::polling_from;
use crate::sqlserver::server::TestServer;
use crate::support::eventually;
use crate::support::polled::{arrived, assert_same};
use crate::support::service_bus::ServiceBus;

#[tokio::test(flavor = "multi_thread")]
async fn what_was_sent_and_not_marked_comes_again_with_its_id_and_nothing_else_does() {
    for instances in ["single", "keys", "any"] {
        exercise(instances).await;
    }
}

async fn exercise(instances: &str) {
    let server = TestServer::with_messages().await;
    let bus = ServiceBus::start(&["--topic", "claim-events,dedup"]);
    let mut publishers =
        Publishers::start(2, || polling_from(server.setup(), instances, &bus)).await;
    let approve = async |claims: std::ops::Range<usize>| {
        for claim in claims {
            let claim = format!("CLM-{claim}");
            server.write(&claim, "ClaimSubmitted").await;
            server.write(&claim, "ClaimApproved").await;
        }
    };
    approve(0..50).await;
    server.write("CLM-gap", "ClaimSubmitted").await;
    // A transaction that ends after later ones.
    let late = server.begin().await;
    let first = late.write("CLM-late", "ClaimSubmitted").await;
    server.write("CLM-50", "ClaimSubmitted").await;
    eventually("later rows are marked", async || {
        let messages = server.messages().await;
        let marked = messages.iter().filter(|it| it.2).count();
        (marked == 102).then_some(())
    })
    .await;
    late.commit().await;
    server.all_marked().await;
    assert!(bus.taken().iter().any(|it| it.id == first.id));

    // The broker has the next message, and its answer is on its way for longer than the publisher lives.
    let late = json!({"fault": "delay-disposition", "seconds": 600});
    bus.order("/faults", &late).await;
    let gap = server.write("CLM-gap", "ClaimApproved").await.id;
    eventually("the broker has the message", async || {
        bus.taken().iter().any(|it| it.id == gap).then_some(())
    })
    .await;
    let senders = publishers.senders(&gap);
    assert_eq!(senders.len(), 1, "one has the row");
    publishers.kill(senders[0]);
    server.all_marked().await;
    publishers.start_again(senders[0]);
    approve(51..99).await;
    server.all_marked().await;

    let taken = bus.taken();
    if instances != "any" {
        assert_same(&arrived(&taken), &server.written().await);
    }
    let mut copies: HashMap<&str, usize> = HashMap::new();
    for message in &taken {
        *copies.entry(&message.id).or_default() += 1;
    }
    assert_eq!(
        copies.len(),
        server.messages().await.len(),
        "{instances}: none is missing"
    );
    for (id, copies) in copies {
        assert_eq!(copies, 1 + usize::from(id == gap), "{instances}: {id}");
    }
    publishers.stop().await;
    server.knew_every_statement();
}
