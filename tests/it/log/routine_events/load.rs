//! A light write load that survives the loss of its session.

use std::collections::HashSet;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;
use tokio_postgres::Client;
use tokio_util::sync::CancellationToken;

use crate::support::backlog::BacklogLimit;
use crate::support::database::{TestDatabase, connect_with_retry};

/// The table that lists every committed event, even if its commit was never acknowledged.
pub(super) const LEDGER_DDL: &str = "CREATE TABLE ledger (id uuid)";

const WRITE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Load {
    cancel: CancellationToken,
    writer: JoinHandle<()>,
}

impl Load {
    pub(super) fn start(port: u16, database: &str, keeps_rows: bool) -> Self {
        let cancel = CancellationToken::new();
        let (is_finished, database) = (cancel.clone(), database.to_owned());
        let writer = tokio::spawn(async move {
            let mut ticker = tokio::time::interval(WRITE_INTERVAL);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut session = connect_with_retry(port, &database).await;
            let mut backlog = BacklogLimit::default();
            while !is_finished.is_cancelled() {
                if !backlog.has_room(&session).await {
                    continue;
                }
                ticker.tick().await;
                if write_event(&session, keeps_rows).await.is_err() {
                    session = connect_with_retry(port, &database).await;
                }
            }
        });
        Self { cancel, writer }
    }

    pub(super) async fn finish(self) {
        self.cancel.cancel();
        self.writer.await.expect("the writer should not panic");
    }
}

/// Writes one event and its ledger entry in one transaction.
pub(super) async fn write_event(
    session: &Client,
    keeps_rows: bool,
) -> Result<(), tokio_postgres::Error> {
    let id = uuid::Uuid::new_v4();
    let sql = format!(
        "INSERT INTO ledger VALUES ('{id}');
         INSERT INTO outbox VALUES ('{id}', 'claim', 'CLM-1', 'T', '{{}}');
         DELETE FROM outbox WHERE id = '{id}' AND NOT {keeps_rows}"
    );
    session.batch_execute(&sql).await
}

pub(super) async fn committed_ids(database: &TestDatabase) -> HashSet<String> {
    let rows = database.client.query("SELECT id::text FROM ledger", &[]);
    let rows = rows.await.expect("read the ledger");
    rows.iter().map(|row| row.get(0)).collect()
}
