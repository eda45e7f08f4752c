//! Tests of outboxes that the position does not cover.

use super::{TestConnector, TestRun, event, table, wait_for};
use crate::model::{TableFilter, TableSelection};
use crate::relay::gaps::ledger::GapKind;

const FIRST: usize = 0;
const SECOND: usize = 1;

impl TestConnector {
    /// Returns a connector with two empty tables, which starts with a snapshot.
    fn with_two_tables() -> Self {
        let connector = Self::new(&[]);
        connector.change(|log| {
            log.starts_with_snapshot = true;
            log.second_table = Some(Vec::new());
        });
        connector
    }

    fn insert(&self, table: usize, id: &str) {
        self.change(|log| {
            log.transactions.push(vec![event(id)]);
            let second = log.second_table.as_mut().unwrap();
            second.extend((table == SECOND).then(|| id.to_owned()));
        });
    }

    /// Runs the connector with these tables, until it has read the log and a new event of the first.
    async fn run_with(&mut self, tables: &[usize], id: &str) {
        let names = Vec::from_iter(tables.iter().map(|index| table(*index).name().to_string()));
        self.list(&names.join(","));

        let script = async {
            wait_for(&self.log.state, |log| {
                log.stored.is_some() && !log.is_snapshot_due
            })
            .await;
            self.insert(tables[0], id);
            wait_for(&self.log.state, |log| {
                log.stored == Some(log.transactions.len())
            })
            .await;
        };
        self.run(TestRun::new(), script).await.unwrap();
    }

    fn list(&mut self, tables: &str) {
        self.log.tables = TableSelection::new(TableFilter::new(Some(tables), None).unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn rows_of_an_added_outbox_are_sent_once_and_before_later_events() {
    let mut connector = TestConnector::with_two_tables();
    connector.insert(SECOND, "earlier");
    connector.run_with(&[FIRST], "a").await;
    connector.run_with(&[FIRST, SECOND], "b").await;
    connector.run_with(&[FIRST, SECOND], "c").await;
    assert_eq!(connector.sink.ids(), ["a", "earlier", "b", "c"]);

    let gaps = connector.gaps().await.open;
    assert!(matches!(&gaps[..], [gap] if gap.is_paid() && gap.is_tentative));
}

/// The second list replaces one table by another, as a rename does.
#[tokio::test(start_paused = true)]
async fn outbox_that_may_have_been_delivered_before_gets_a_gap_instead_of_a_snapshot() {
    for lists in [
        &[&[FIRST, SECOND][..], &[FIRST], &[FIRST, SECOND]][..],
        &[&[FIRST], &[SECOND]],
    ] {
        let mut connector = TestConnector::with_two_tables();
        connector.insert(SECOND, "earlier");
        for tables in lists {
            connector.run_with(tables, "new").await;
        }

        let ids = connector.sink.ids();
        let earlier = ids.iter().filter(|id| *id == "earlier").count();
        assert_eq!(earlier, usize::from(lists[0].contains(&SECOND)));
        let gaps = connector.gaps().await.open;
        assert!(
            matches!(&gaps[..], [gap] if gap.kind() == GapKind::PassedOver && !gap.covers(table(FIRST).name()))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn position_without_a_ledger_covers_every_outbox() {
    let mut connector = TestConnector::with_two_tables();
    connector.insert(SECOND, "earlier");
    connector.change(|log| log.stored = Some(1));
    connector.run_with(&[FIRST, SECOND], "a").await;

    assert_eq!(connector.sink.ids(), ["a"]);
    assert_eq!(connector.gaps().await.open, []);
}

#[tokio::test(start_paused = true)]
async fn connector_without_an_outbox_keeps_its_first_position() {
    let mut connector = TestConnector::with_two_tables();
    connector.insert(FIRST, "earlier");
    connector.list("public.misspelt");
    let script = async {
        wait_for(&connector.log.state, |log| {
            log.stored.is_some() && !log.is_snapshot_due
        })
        .await;
        connector.insert(FIRST, "deleted");
        connector.change(|log| log.deleted.push("deleted".to_owned()));
        tokio::time::sleep(std::time::Duration::from_secs(20)).await;
    };
    connector.run(TestRun::new(), script).await.unwrap();

    connector.run_with(&[FIRST], "a").await;
    assert_eq!(connector.sink.ids(), ["earlier", "deleted", "a"]);
    assert_eq!(connector.gaps().await.open, []);
}
