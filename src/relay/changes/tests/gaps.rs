//! Tests of the ledger beside the position.

use std::future::pending;
use std::time::Duration;

use tokio::time::sleep;

use super::{TestConnector, TestRun, event, wait_for};
use crate::relay::changes::LedgerAccess;
use crate::relay::gaps::ledger::{Dismissal, GapKind, GapLedger, MAX_GAPS};
use crate::source::changes::SideRecord;

impl TestConnector {
    pub(super) async fn gaps(&self) -> GapLedger {
        let mut access = LedgerAccess::open(self).await.unwrap();
        access.read().await.unwrap()
    }

    pub(super) async fn dismiss(&self, id: u64) -> bool {
        let dismissal = Dismissal {
            id,
            time: 0,
            reason: "accepted".to_owned(),
        };
        let mut access = LedgerAccess::open(self).await.unwrap();
        access.close(id, Some(dismissal)).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn position_does_not_pass_a_gap_that_cannot_be_stored() {
    let connector = TestConnector::new(&[&["a"]]);
    connector.run_until_sent(1).await;
    connector.change(|log| {
        log.transactions
            .extend([Vec::new(), Vec::new(), vec![event("b")]]);
        log.suspicions = vec![1, 2];
        log.refuses_records = true;
    });

    let script = async {
        sleep(Duration::from_secs(20)).await;
        assert_eq!(connector.stored(), Some(1));

        connector.change(|log| log.refuses_records = false);
        wait_for(&connector.log.state, |log| log.stored == Some(4)).await;
    };
    connector.run(TestRun::new(), script).await.unwrap();

    let gaps = connector.gaps().await.open;
    assert!(matches!(&gaps[..], [gap] if gap.kind() == GapKind::Unproven));
}

#[tokio::test(start_paused = true)]
async fn running_connector_drops_a_closed_gap_and_restores_an_erased_one() {
    let connector = TestConnector::new(&[&[], &[], &["a"]]);
    connector.change(|log| log.obstacles = [(0, "damaged"), (1, "unknown")].into());
    connector.skip_place("0").await.unwrap();
    let late_write = connector.log.state.borrow().records[&SideRecord::Ledger].clone();
    connector.skip_place("1").await.unwrap();
    let gaps = connector.gaps().await.open;

    let script = async {
        connector.sink.wait_for_records(1).await;
        assert!(connector.dismiss(gaps[0].id).await);
        assert!(!connector.dismiss(gaps[0].id).await);

        connector.change(|log| drop(log.records.insert(SideRecord::Ledger, late_write.clone())));
        let log = &connector.log.state;
        wait_for(log, |log| log.records[&SideRecord::Ledger] != late_write).await;
    };
    connector
        .run(TestRun::new(), Box::pin(script))
        .await
        .unwrap();

    connector.change(|log| drop(log.records.remove(&SideRecord::Closures)));
    let ledger = connector.gaps().await;
    assert_eq!(ledger.open, gaps[1..]);
    assert_eq!(ledger.dismissed.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn time_without_logging_stays_a_gap_after_it_has_ended() {
    let connector = TestConnector::new(&[&["a"]]);
    connector.run_until_sent(1).await;

    connector.change(|log| log.is_bypassed = true);
    for _ in 0..2 {
        connector.run(TestRun::new(), pending()).await.unwrap_err();
        let gaps = connector.gaps().await.open;
        assert!(matches!(&gaps[..], [gap] if gap.reason_to_wait().is_some()));
    }

    connector.change(|log| {
        log.is_bypassed = false;
        log.transactions.push(vec![event("b")]);
    });
    connector.run_until_sent(2).await;
    let gaps = connector.gaps().await.open;
    assert!(matches!(&gaps[..], [gap] if gap.kind() == GapKind::PassedOver));
}

#[tokio::test(start_paused = true)]
async fn gap_that_absorbs_another_gets_a_new_id() {
    let connector = TestConnector::new(&[]);
    let mut ids = Vec::new();
    for place in 0..=MAX_GAPS {
        connector.change(|log| {
            log.transactions.push(Vec::new());
            log.obstacles.insert(place, "damaged");
        });
        connector.skip_place(&place.to_string()).await.unwrap();
        ids.push(connector.gaps().await.open.last().unwrap().id);
    }

    ids.remove(MAX_GAPS - 1);
    let open = connector.gaps().await.open;
    assert_eq!(Vec::from_iter(open.iter().map(|gap| gap.id)), ids);
}

#[tokio::test]
async fn damaged_ledger_is_an_open_gap() {
    let connector = TestConnector::new(&[]);
    connector.change(|log| drop(log.records.insert(SideRecord::Ledger, "{\"op".to_owned())));
    assert_eq!(connector.gaps().await.open.len(), 1);
}
