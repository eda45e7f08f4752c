//! End-to-end scenario in which one of two publishers is killed between sending and marking a row.

use std::collections::HashMap;

use serde_json::json;

use crate::poll::Publishers;
use crate::sqlserver::configure_polling;
use crate::sqlserver::server::TestServer;
use crate::support::eventually;
use crate::support::polled::{assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;

#[tokio::test(flavor = "multi_thread")]
async fn only_unmarked_row_is_resent_with_same_id_after_kill() {
    for instances in ["single", "keys", "any"] {
        run_scenario(instances).await;
    }
}

async fn run_scenario(instances: &str) {
    let server = TestServer::with_messages().await;
    let bus = MockServiceBus::start(&["--topic", "claim-events,dedup"]);
    let mut publishers =
        Publishers::start(2, || configure_polling(server.setup(), instances, &bus)).await;
    let approve = async |claims: std::ops::Range<usize>| {
        for claim in claims {
            let claim = format!("CLM-{claim}");
            server.write(&claim, "ClaimSubmitted").await;
            server.write(&claim, "ClaimApproved").await;
        }
    };
    approve(0..50).await;
    server.write("CLM-gap", "ClaimSubmitted").await;
    // This transaction commits after later ones.
    let late = server.begin().await;
    let first = late.write("CLM-late", "ClaimSubmitted").await;
    server.write("CLM-50", "ClaimSubmitted").await;
    eventually("later rows are marked", async || {
        let messages = server.messages().await;
        let marked = messages.iter().filter(|message| message.2).count();
        (marked == 102).then_some(())
    })
    .await;
    late.commit().await;
    server.wait_until_all_marked().await;
    assert!(bus.accepted().iter().any(|message| message.id == first.id));

    // The broker stores the next message but delays the acknowledgement until after the kill.
    let late = json!({"fault": "delay-disposition", "seconds": 600});
    bus.send_control("/faults", &late).await;
    let unmarked_id = server.write("CLM-gap", "ClaimApproved").await.id;
    eventually("the broker has the message", async || {
        bus.accepted()
            .iter()
            .any(|message| message.id == unmarked_id)
            .then_some(())
    })
    .await;
    let sender = publishers.only_sender(&unmarked_id).await;
    publishers.kill(sender);
    server.wait_until_all_marked().await;
    publishers.restart(sender);
    approve(51..99).await;
    server.wait_until_all_marked().await;

    let received = bus.accepted();
    if instances != "any" {
        assert_sequences_eq(&delivered_sequences(&received), &server.written().await);
    }
    let mut copies: HashMap<&str, usize> = HashMap::new();
    for message in &received {
        *copies.entry(&message.id).or_default() += 1;
    }
    assert_eq!(
        copies.len(),
        server.messages().await.len(),
        "{instances}: no event should be missing"
    );
    for (id, copies) in copies {
        assert_eq!(
            copies,
            1 + usize::from(id == unmarked_id),
            "{instances}: {id}"
        );
    }
    publishers.stop().await;
    server.assert_no_unknown_statements();
}
