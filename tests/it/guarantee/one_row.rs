//! Scenarios in which one event cannot be delivered.

use super::deployment::{Deployment, OUTBOX, Rows};
use super::source::{Loss, Source};

pub async fn rejected_event_is_found_and_skipped(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;

    let id = deployment.write_oversized(OUTBOX).await;
    deployment.assert_waiting(&["event_rejected"]).await;
    let follower = deployment.write(OUTBOX, 2, Rows::Kept).await[0].to_string();

    let blocker = deployment
        .relay
        .on_call()
        .release(&id.to_string(), &follower)
        .await;
    assert!(blocker["destination"].is_string(), "{blocker}");
    deployment.give_up(&[id]);
    deployment.assert_delivered().await;
    assert_eq!(deployment.relay.on_call().state_of(&follower), "delivered");
    deployment.relay.on_call().assert_repair_sends_nothing();

    // The command in the log needs no access to the process, which still continues without a restart.
    let id = deployment.write_oversized(OUTBOX).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.skip_as_printed(id).await;
    deployment.assert_delivered().await;
}

pub async fn skipped_id_is_used_again_and_lost(source: Box<dyn Source>) {
    let mut deployment = Deployment::delivering(source).await;
    let id = deployment.write_oversized(OUTBOX).await;
    deployment.skip_as_printed(id).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.assert_delivered().await;
    deployment.relay.on_call().assert_repair_sends_nothing();
    deployment.stop().await;

    // A connector that replaces its position by itself would send the row in a snapshot.
    deployment.set("snapshot.mode", "no_data");
    let rewrite = format!(
        "DELETE FROM {OUTBOX} WHERE id = {id}; \
         INSERT INTO {OUTBOX} (id, aggregatetype, aggregateid, payload) VALUES ({id}, 'order', '{OUTBOX}', 'shorter')"
    );
    deployment
        .source
        .commit_and_lose(Loss::Purged, OUTBOX, &[rewrite])
        .await;
    let is_sent = deployment.source.resumes_with_rows();
    if is_sent {
        deployment.allow_duplicates();
        deployment.expect_payload(id, "shorter");
    }
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.start_with_printed_fix().await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;

    let on_call = deployment.relay.on_call();
    if is_sent {
        return assert_eq!(on_call.state_of(&id.to_string()), "delivered");
    }
    assert_eq!(on_call.state_of(&id.to_string()), "unknown");
    deployment.assert_gap_is_open().await;
    deployment.assert_commands_agree().await;
}
