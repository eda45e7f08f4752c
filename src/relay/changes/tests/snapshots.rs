//! Tests of the snapshot that precedes the log.

use std::ops::ControlFlow;
use std::time::Duration;

use super::{POISON, TestConnector, TestRun, event, wait_for};
use crate::config::OnFatal;
use crate::model::RowChecksum;
use crate::ops::SkippedRow;
use crate::relay::changes::{ChangeStatus, PositionSnapshot, peek_pending_changes};
use crate::relay::error::RunFailure;

/// Returns a new connector whose events are only in the table.
fn with_rows(ids: &[&'static str]) -> TestConnector {
    let connector = TestConnector::new(&[ids]);
    connector.change(|log| (log.starts_with_snapshot, log.removed) = (true, 1));
    connector
}

impl TestConnector {
    fn is_snapshot_due(&self) -> bool {
        self.log.state.borrow().is_snapshot_due
    }

    async fn wait_for_snapshot(&self) {
        wait_for(&self.log.state, |it| {
            it.stored.is_some() && !it.is_snapshot_due
        })
        .await;
    }
}

#[tokio::test]
async fn stopped_snapshot_restarts_at_the_same_position() {
    let connector = with_rows(&["a", "b"]);
    connector.sink.acknowledge(1);
    // The stop does not wait for the second acknowledgement.
    connector.run_until_sent(2).await;
    assert!(connector.is_snapshot_due());

    connector.change(|log| {
        log.transactions.push(vec![event("deleted")]);
        log.deleted.push("deleted".to_owned());
    });
    connector.sink.acknowledge(usize::MAX);
    connector.run_until_sent(5).await;
    assert_eq!(connector.sink.ids(), ["a", "b", "a", "b", "deleted"]);
    assert_eq!(
        (connector.stored(), connector.is_snapshot_due()),
        (Some(2), false)
    );
    assert!(connector.gaps().await.open.is_empty());
}

#[tokio::test]
async fn new_rows_do_not_hide_the_deleted_ones_of_a_stopped_snapshot() {
    let connector = with_rows(&["a", "b"]);
    connector.sink.acknowledge(1);
    connector.run_until_sent(2).await;

    connector.change(|log| {
        log.transactions.push(vec![event("c"), event("d")]);
        log.deleted = vec!["a".to_owned(), "b".to_owned()];
    });
    connector.sink.acknowledge(usize::MAX);
    connector.run_until_sent(6).await;

    let gaps = connector.gaps().await.open;
    assert_eq!(gaps.len(), 1);
    assert!(gaps[0].cause.contains("interrupted snapshot"), "{gaps:?}");
}

#[tokio::test]
async fn snapshot_after_a_lost_claim_skips_no_row() {
    let connector = with_rows(&["a", "b", "c"]);
    connector.sink.acknowledge(2);
    let script = async {
        connector.sink.wait_for_records(3).await;
        // The second scan has another row at each index.
        connector.change(|log| (log.deleted, log.drops_claim) = (vec!["a".to_owned()], true));
        connector.sink.wait_for_records(5).await;
        assert!(connector.is_snapshot_due());
        connector.sink.acknowledge(usize::MAX);
        connector.wait_for_snapshot().await;
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b", "c", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn bad_row_blocks_in_place_until_it_is_skipped() {
    let connector = with_rows(&["a", POISON, "b"]);
    let run = TestRun::new();
    let status = run.status.clone();

    let script = async {
        // The clock is paused, so this passes several retries at once.
        tokio::time::sleep(Duration::from_secs(40)).await;
        assert_eq!(connector.sink.ids(), ["a"]);

        // The task that stores and answers skips does not run here.
        tokio::select! {
            biased;
            () = connector.wait_for_snapshot() => {}
            result = status.skip_blocker(POISON, "public.outbox", "test") => panic!("{result:?}"),
        }
    };
    connector.run(run, script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn skip_of_another_row_with_the_id_does_not_keep_a_bad_row_from_ending_the_run() {
    let mut connector = with_rows(&["a", POISON, "b"]);
    connector.settings.on_fatal = OnFatal::Exit;
    let run = TestRun::new();
    run.status.skips().add_row(SkippedRow {
        id: POISON.to_owned(),
        table: "public.outbox".to_owned(),
        checksum: RowChecksum::default(),
    });

    let outcome = connector
        .run(run, tokio::time::sleep(Duration::from_secs(40)))
        .await;
    assert!(
        matches!(outcome, Err(RunFailure::Stopped(_))),
        "{outcome:?}"
    );
    assert_eq!(connector.sink.ids(), ["a"]);
}

#[tokio::test]
async fn commands_show_a_due_snapshot_as_pending() {
    let connector = with_rows(&["a"]);
    connector.change(|log| {
        (log.stored, log.is_snapshot_due) = (Some(1), true);
        log.transactions.push(vec![event("b")]);
        log.deleted.push("b".to_owned());
    });
    let mut peeked = Vec::new();
    peek_pending_changes(&connector, &mut |record, commit| {
        peeked.push((record.unwrap().value.unwrap(), commit.is_some()));
        ControlFlow::Continue(())
    })
    .await
    .unwrap();
    assert_eq!(peeked, [(b"a".to_vec(), false), (b"b".to_vec(), true)]);

    let position = PositionSnapshot::read(&connector).await.unwrap().unwrap();
    let mut events = Vec::new();
    let visit = |id: &[u8], _, is_pending| events.push((id.to_vec(), is_pending));
    position.for_each_event(visit).await.unwrap();
    assert_eq!(events, [(b"a".to_vec(), true), (b"b".to_vec(), true)]);
    assert!(
        ChangeStatus::read(&connector)
            .await
            .unwrap()
            .is_snapshot_due
    );
}
