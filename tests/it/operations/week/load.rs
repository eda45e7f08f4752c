//! Two applications that write numbered events: one keeps its rows, and one deletes them at once.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::support::backlog::BacklogLimit;
use crate::support::database::{TestDatabase, execute};

pub(super) const KEEPS_ROWS: usize = 0;
pub(super) const DELETES_ROWS: usize = 1;

const WRITE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Load {
    cancel: CancellationToken,
    writer: JoinHandle<usize>,
}

impl Load {
    pub(super) async fn start(database: &TestDatabase) -> Self {
        let (cancel, session) = (CancellationToken::new(), database.open_session().await);
        let is_finished = cancel.clone();
        let writer = tokio::spawn(async move {
            let mut ticker = tokio::time::interval(WRITE_INTERVAL);
            let (mut backlog, mut number) = (BacklogLimit::default(), 0);
            while !is_finished.is_cancelled() {
                if !backlog.has_room(&session).await {
                    continue;
                }
                ticker.reset();
                ticker.tick().await;
                number += 1;
                let insert = |tenant| {
                    format!(
                        "INSERT INTO t{tenant}.outbox (id, aggregate_type, aggregate_id, type, payload)
                         VALUES (gen_random_uuid(), 'claim', 't{tenant}', 'T', '{number}');"
                    )
                };
                execute(&session, &insert(KEEPS_ROWS)).await;
                let delete = format!("DELETE FROM t{DELETES_ROWS}.outbox");
                execute(&session, &(insert(DELETES_ROWS) + &delete)).await;
            }
            number
        });
        Self { cancel, writer }
    }

    /// Returns the number of events that each application has written.
    pub(super) async fn finish(self) -> usize {
        self.cancel.cancel();
        self.writer.await.expect("the writer should not panic")
    }
}
