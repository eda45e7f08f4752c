//! `outboxd skip` for change tables.

use super::cdc::CdcFixture;
use crate::support::outboxd::{CommandOutput, State};
use crate::support::topic;

const INVALID_TYPE: &str = "no topic has this name";

fn skip(fixture: &CdcFixture, arguments: &[&str]) -> CommandOutput {
    let arguments = [arguments, &["--reason", "ticket 4711"]].concat();
    fixture.setup.run_command("skip", &arguments)
}

#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, text: &str) {
    assert!(
        output.code == code && output.stderr.contains(text),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_named_events_are_skipped_and_a_blocked_instance_resumes() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(0..1);
    let transaction = fixture.mock.begin();
    let [first, second] = [(); 2].map(|()| transaction.write("CLM-1", INVALID_TYPE).id);
    fixture
        .written
        .push(transaction.write("CLM-1", "ClaimSubmitted").id);
    transaction.commit();
    fixture.submit(2..3);
    let mut blocked = fixture.setup.spawn();
    // The first event is pending until the position is stored, which precedes this message.
    blocked.wait_for_state(State::Failed).await;
    assert!(
        blocked
            .log()
            .contains("skip the event with `outboxd skip /")
    );

    let delivered = skip(&fixture, &["--id", &fixture.written[0]]);
    assert_fails(&delivered, 1, "is not pending");
    let incomplete = skip(&fixture, &["--id", &first]);
    assert_fails(&incomplete, 1, &format!("event {second} from"));
    let complete = skip(&fixture, &["--id", &first, "--id", &second]);
    complete.assert_exit(0, &["2 events were not sent"]);
    assert!(complete.stderr.contains("ticket 4711"), "{complete}");
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    assert_eq!(blocked.stop().await, 0, "{}", blocked.log());
    assert_eq!(topic::count(&fixture.kafka, &fixture.topic), 3);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn id_in_several_transactions_requires_the_commit() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(0..1);
    let id = fixture.mock.write("CLM-1", INVALID_TYPE).id;
    fixture.mock.run(&format!(
        "DELETE FROM dbo.OutboxMessages WHERE MessageId = '{id}'; INSERT INTO dbo.OutboxMessages \
         (MessageId, Type, Payload, PartitionKey) VALUES ('{id}', 'ClaimSubmitted', '{{}}', 'CLM-1')"
    ));
    fixture.mock.run_capture();
    assert_fails(&skip(&fixture, &["--transaction"]), 2, "give --id");
    assert_fails(&skip(&fixture, &["--id", &id, "--lsn", "0/1"]), 2, "--lsn");
    let ambiguous = skip(&fixture, &["--id", &id]);
    assert_fails(&ambiguous, 1, "2 pending transactions");
    let (_, commit) = ambiguous.stderr.split_once("add --lsn ").unwrap();
    let skipped = skip(&fixture, &["--id", &id, "--lsn", commit.trim()]);
    skipped.assert_exit(0, &["1 event was not sent"]);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    let status = fixture.setup.run_command("status", &[]);
    status.assert_exit(0, &["pending         1 "]);
    fixture.mock.assert_no_unknown_statements();
}
