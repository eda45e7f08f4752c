//! Scenarios in which one polled row cannot be sent or marked.

use serde_json::{Value, json};

use super::deployment::{Deployment, Flaw, ORDER, OUTBOX};
use crate::guarantee::oracle::Promise;
use crate::support::topic;

/// A dead row holds back its key also in a process that knows it only from the table.
pub async fn rejected_row_is_dead_until_discarded(mut deployment: Deployment) {
    deployment.set("outboxd.poll.max.attempts", "2");
    let id = deployment.write_with("a", Flaw::Oversized).await;
    deployment.start().await;
    deployment.wait_for_problem("rows_dead").await;

    deployment.restart().await;
    let follower = deployment.assert_only_key_waits("a").await;
    let setup = &deployment.relay.setup;
    let list = setup.run_subcommand(&["dead", "list"], &[]);
    list.assert_exit(0, &["key      a", "attempts 2"]);

    release(deployment, id, follower).await;
}

pub async fn rejected_row_is_skipped_between_retries(mut deployment: Deployment) {
    deployment.set("outboxd.poll.max.attempts", "1000");
    let id = deployment.write_with("a", Flaw::Oversized).await;
    deployment.start().await;
    let follower = deployment.assert_only_key_waits("a").await;
    release(deployment, id, follower).await;
}

async fn release(mut deployment: Deployment, id: usize, follower: usize) {
    let follower = follower.to_string();
    deployment
        .relay
        .on_call()
        .release(&id.to_string(), &follower)
        .await;
    deployment.give_up(id);
    deployment.assert_delivered().await;

    assert_eq!(deployment.relay.on_call().state_of(&follower), "delivered");
    deployment.relay.on_call().assert_repair_sends_nothing();
}

/// The waiting rows exceed the queue, and hold back their key in other topics too.
pub async fn topic_is_missing(mut deployment: Deployment) {
    deployment.set("producer.override.allow.auto.create.topics", "false");
    deployment.set("outboxd.ready.max.unacknowledged.ms", "1000");
    deployment.set("max.queue.size", "8");
    // The records that are in flight beside the withdrawn ones are sent again.
    deployment.allow_duplicates();
    for _ in 0..12 {
        deployment.write_with("a", Flaw::Type("refund")).await;
    }
    deployment.start().await;

    deployment.wait_for_problem("destination_unavailable").await;
    let successor = deployment.assert_only_key_waits("a").await;
    deployment.expect(successor, Promise::Elsewhere);

    deployment.create_topic("refund").await;
    deployment.assert_delivered().await;
}

pub async fn mark_is_refused(mut deployment: Deployment) {
    deployment.write("a").await;
    let id = deployment.write("a").await;
    deployment.write("a").await;
    deployment.write("b").await;
    deployment.source.refuse_writes(id).await;
    deployment.start().await;

    deployment.wait_for_failed_row(id).await;
    deployment.assert_only_key_waits("a").await;

    deployment.source.allow_writes().await;
    deployment.assert_delivered().await;
}

/// The refusal ends the transaction in which the batch is locked.
pub async fn deletion_is_refused_in_a_locked_batch(mut deployment: Deployment) {
    deployment.set("outboxd.poll.keep.days", "0");
    deployment.set("outboxd.poll.instances", "any");
    deployment
        .relay
        .setup
        .connector
        .remove("outboxd.poll.on.delivered");
    mark_is_refused(deployment).await;
}

pub async fn row_is_locked(mut deployment: Deployment) {
    let id = deployment.write("a").await;
    deployment.write("a").await;
    deployment.source.grant(&mut deployment.relay.setup).await;
    let lock = deployment.source.lock(id).await;
    deployment.relay.spawn();

    deployment.wait_for_failed_row(id).await;
    deployment.assert_only_key_waits("a").await;

    drop(lock);
    deployment.assert_delivered().await;
}

pub async fn counter_overflows(mut deployment: Deployment) {
    let id = deployment.write_with("a", Flaw::Oversized).await;
    let sql = format!("UPDATE {OUTBOX} SET attempts = 32767");
    deployment.source.execute(&sql).await;
    deployment.start().await;

    deployment.wait_for_problem("rows_rejected").await;
    deployment.assert_only_key_waits("a").await;

    let sql = format!("DELETE FROM {OUTBOX} WHERE id = {id}");
    deployment.source.execute(&sql).await;
    deployment.give_up(id);
    deployment.assert_delivered().await;
}

pub async fn header_cannot_be_computed(mut deployment: Deployment) {
    let expression = deployment.source.syntax().meta_key;
    deployment.set("outboxd.message.header.tenant", expression);
    correct_failing_row(deployment, "outboxd.message.header.tenant").await;
}

pub async fn due_time_cannot_be_computed(mut deployment: Deployment) {
    let condition = format!("{} <> 'later'", deployment.source.syntax().meta_key);
    deployment.set("outboxd.poll.due", &condition);
    correct_failing_row(deployment, "outboxd.poll.due").await;
}

/// Checks that a row for which an option's expression fails is named everywhere, and waits with its key.
async fn correct_failing_row(mut deployment: Deployment, option: &str) {
    deployment.write("a").await;
    let id = deployment.write_with("a", Flaw::BrokenMeta).await;
    deployment.start().await;

    deployment.wait_for_problem("rows_rejected").await;
    deployment.assert_only_key_waits("a").await;
    let named = [&format!("Event {id} from"), option];
    deployment.run("status").assert_exit(1, &named);
    deployment.run("check").assert_exit(0, &named);
    deployment.run("peek").assert_exit(0, &named);

    deployment.repair_meta(id).await;
    deployment.assert_delivered().await;
}

/// Any later row could have the same key.
pub async fn key_cannot_be_computed(mut deployment: Deployment) {
    let expression = deployment.source.syntax().meta_key;
    deployment.set("outboxd.message.key", expression);
    deployment.write("a").await;
    let id = deployment.write_with("a", Flaw::BrokenMeta).await;
    let later = deployment.write("b").await;
    deployment.start().await;

    let message = deployment.wait_for_failed_row(id).await;
    deployment.assert_other_table_continues(later).await;

    deployment.discard_as_printed(id, &message);
    deployment.assert_delivered().await;
}

/// The letter keeps the data from which the value would have been computed.
pub async fn failing_row_is_sent_as_a_dead_letter(mut deployment: Deployment) {
    let meta_key = deployment.source.syntax().meta_key;
    let letters = format!("{}.letters", deployment.source.name());
    topic::create(&deployment.kafka, &letters, 1).await;
    let value = format!("CASE WHEN {meta_key} <> '' THEN payload END");
    deployment.set("outboxd.message.key", meta_key);
    deployment.set("outboxd.message.value", &value);
    deployment.set("outboxd.poison.policy", "dead-letter");
    deployment.set("outboxd.poison.topic", &letters);

    let id = deployment.write_with("a", Flaw::BrokenMeta).await;
    deployment.give_up(id);
    deployment.write("a").await;
    deployment.start().await;
    deployment.assert_delivered().await;

    let records = topic::read_all(&deployment.kafka, &letters);
    let values = records
        .iter()
        .map(|record| serde_json::from_str(&record.value_text()).unwrap());
    let expected = json!({"payload": "payload 1", "meta": "payload"});
    assert_eq!(Vec::<Value>::from_iter(values), [expected]);
}

/// No query can list the pending rows, so the row has no name.
pub async fn pending_condition_fails(mut deployment: Deployment) {
    let condition = format!(
        "processed_at IS NULL AND {} <> ''",
        deployment.source.syntax().meta_key
    );
    deployment.write("a").await;
    deployment.start().await;
    deployment.assert_delivered().await;
    // `setup` would have put the condition into an index, which then refuses such a row.
    deployment.set("outboxd.poll.pending", &condition);
    deployment.restart().await;

    let id = deployment.write_with("a", Flaw::BrokenMeta).await;
    deployment.wait_for_problem("row_failed").await;
    deployment.assert_other_table_continues(id).await;

    deployment.repair_meta(id).await;
    deployment.assert_delivered().await;
}

pub async fn row_stays_in_another_state(mut deployment: Deployment) {
    let cancelled = deployment.write_with("a", Flaw::State("CANCELLED")).await;
    deployment.give_up(cancelled);
    deployment.write("a").await;
    deployment.start().await;
    deployment.assert_delivered().await;

    deployment.write_with("b", Flaw::State("RETRYABLE")).await;
    deployment.run("status").assert_exit(1, &["Stranded rows"]);

    // A file from an earlier release does not say which states are deliberate.
    deployment
        .relay
        .setup
        .connector
        .remove("outboxd.poll.ignored");
    deployment.run("status").assert_exit(0, &["Stranded rows"]);
}

pub async fn skipped_id_is_shared(mut deployment: Deployment) {
    deployment.start().await;
    deployment.write("a").await;
    deployment.assert_delivered().await;
    deployment.relay.stop().await;

    deployment.write("b").await;
    deployment.write("b").await;
    let id_option = format!("outboxd.message.id={}", deployment.source.type_column());
    let skip = ["--id", ORDER, "--reason", "test", "--set", &id_option];
    let output = deployment.relay.setup.run_command("skip", &skip);
    assert!(
        output.code == 1 && output.stderr.contains("several undelivered rows"),
        "{output}"
    );

    deployment.start().await;
    deployment.assert_delivered().await;
}
