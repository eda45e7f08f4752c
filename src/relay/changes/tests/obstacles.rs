//! Tests of the stops in the log, and of the skips that pass them.

use std::future::pending;
use std::ops::ControlFlow;

use super::{TestConnector, TestRun, event, wait_for};
use crate::config::OnFatal;
use crate::relay::changes::{ChangeSkipError, peek_pending_changes, skip_obstacle};
use crate::relay::error::{Failure, RunFailure};

impl TestConnector {
    pub(super) async fn skip_place(&self, place: &str) -> Result<String, ChangeSkipError> {
        let (run, place) = (TestRun::new(), place.to_owned());
        let result = skip_obstacle(self, &run.stop, &run.status, place, "test".to_owned()).await;
        let metrics = run.status.render_metrics();
        let is_counted =
            (metrics.lines()).any(|it| it.contains("accepted_gap") && it.ends_with(" 1"));
        assert_eq!(is_counted, result.is_ok());
        result
    }
}

#[tokio::test]
async fn obstacle_stops_delivery_after_the_earlier_events() {
    let mut connector = TestConnector::new(&[&["a"], &[], &["b"]]);
    connector.settings.on_fatal = OnFatal::Exit;
    connector.change(|log| (log.obstacles, log.read_ahead) = ([(1, "damaged")].into(), 100));
    let result = connector.run(TestRun::new(), pending()).await;
    assert!(matches!(
        result,
        Err(RunFailure::Stopped(Failure::Unfit(_)))
    ));
    assert_eq!(connector.sink.ids(), ["a"]);
    assert_eq!(connector.stored(), Some(1));
    let peek = peek_pending_changes(&connector, &mut |_, _| ControlFlow::Break(())).await;
    assert!(matches!(peek, Err(Failure::Unfit(_))));
}

#[tokio::test]
async fn skip_passes_the_obstacles_of_one_kind_as_one_gap_and_sends_what_is_readable() {
    let connector = TestConnector::new(&[&["a"], &["b"], &["c"], &[], &[], &[], &["d"]]);
    let result = connector.skip_place("1").await;
    assert!(matches!(result, Err(ChangeSkipError::NoObstacle)));

    connector.change(|log| {
        log.obstacles = [
            (1, "damaged"),
            (3, "damaged"),
            (4, "unknown"),
            (5, "damaged"),
        ]
        .into();
        log.read_ahead = 100;
    });
    let result = connector.skip_place("3").await;
    assert!(matches!(result, Err(ChangeSkipError::OtherPlace(place)) if place == "1"));
    assert_eq!((connector.sink.ids().len(), connector.stored()), (0, None));

    let recovery = connector.skip_place("1").await.unwrap();
    let gaps = connector.gaps().await.open;
    assert!(matches!(&gaps[..], [gap] if recovery.contains(&format!("--gap {} --send", gap.id))));
    assert_eq!(connector.sink.ids(), ["a", "b", "c"]);
    assert_eq!(connector.stored(), Some(4));

    connector.skip_place("4").await.unwrap();
    connector.skip_place("5").await.unwrap();
    connector.run_until_sent(4).await;
    assert_eq!(connector.gaps().await.open.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn failed_connector_resumes_after_a_skip() {
    let connector = TestConnector::new(&[&["a"], &[], &["b"]]);
    connector.change(|log| log.obstacles = [(1, "damaged")].into());
    let run = TestRun::new();
    let status = run.status.clone();
    let script = async {
        wait_for(&connector.log.state, |it| {
            it.stored == Some(1) && !it.is_claimed
        })
        .await;
        assert!(status.has_failed());
        connector.skip_place("1").await.unwrap();
        connector.sink.wait_for_records(2).await;
        assert!(!status.has_failed());
    };
    connector.run(run, script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b"]);
}

#[tokio::test]
async fn skip_passes_a_gap_only_at_its_place_and_sends_nothing() {
    let connector = TestConnector::new(&[&["a"], &["b"], &["c"]]);
    connector.change(|log| (log.stored, log.removed) = (Some(1), 2));
    let result = connector.skip_place("2").await;
    assert!(matches!(result, Err(ChangeSkipError::OtherPlace(_))));
    assert_eq!(connector.stored(), Some(1));
    connector.skip_place("1").await.unwrap();
    assert_eq!(
        (connector.sink.ids().len(), connector.stored()),
        (0, Some(2))
    );
    connector.run_until_sent(1).await;
    assert_eq!(connector.sink.ids(), ["c"]);
}

#[tokio::test]
async fn accepted_gap_is_counted_and_followed_by_a_snapshot() {
    let connector = TestConnector::new(&[&["a"], &["b"]]);
    connector.change(|log| (log.stored, log.removed, log.accepts_gaps) = (Some(1), 2, true));
    let run = TestRun::new();
    let status = run.status.clone();
    let script = async {
        wait_for(&connector.log.state, |it| {
            it.stored == Some(2) && !it.is_snapshot_due
        })
        .await;
        connector.change(|log| log.transactions.push(vec![event("c")]));
        connector.sink.wait_for_records(3).await;
    };
    connector.run(run, script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b", "c"]);
    assert_eq!(connector.gaps().await.open.len(), 1);
    let metrics = status.render_metrics();
    assert!((metrics.lines()).any(|it| it.contains("accepted_gap") && it.ends_with(" 1")));
}
