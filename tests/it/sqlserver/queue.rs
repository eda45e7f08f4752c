//! Helpers that query the outbox table through the source's API.

use outboxd::internals::model::{Disposition, DispositionResolver, TableFilter, TableSelection};
use outboxd::internals::poll::{
    Keep, QueryResult, QueueColumns, QueueOptions, RowHandle, RowQuery, Share, TableMapping,
};
use outboxd::internals::sqlserver::{Database, SqlServerError};

pub async fn queue(database: &Database, keep: Keep) -> TableMapping {
    let selection = TableFilter::new(Some("dbo.OutboxMessages"), None).unwrap();
    let selection = TableSelection::new(selection);
    let selection = selection.routed(
        Vec::new(),
        DispositionResolver::new(|_| Ok(Disposition::Routed)),
    );
    let found = database.outboxes(&selection).await.unwrap();
    assert_eq!(found.tables.len(), 1);
    let options = QueueOptions {
        keep,
        max_attempts: 2,
        columns: QueueColumns::default(),
    };
    let configured = Default::default();
    let queue = database.map_table(&found.tables[0], "PartitionKey", &options, &configured);
    queue.await.unwrap().expect("a table that can be polled")
}

pub async fn read_batch(
    database: &Database,
    queue: &TableMapping,
    share: &Share,
    excluded: &[i64],
) -> Result<QueryResult, SqlServerError> {
    let request = RowQuery {
        without: excluded.to_vec(),
        ..RowQuery::first(100)
    };
    database.take(queue, share, request).await
}

pub fn row_numbers(batch: &QueryResult) -> Vec<i64> {
    batch.rows.iter().map(|row| row.number).collect()
}

/// Returns the current versions of the pending rows.
pub async fn read_handles(database: &Database, queue: &TableMapping) -> Vec<RowHandle> {
    let share = Share::unclaimed(queue.relation().id);
    let batch = read_batch(database, queue, &share, &[]).await.unwrap();
    let rows = batch.rows.into_iter();
    rows.map(|row| row.into_polled().handle).collect()
}
