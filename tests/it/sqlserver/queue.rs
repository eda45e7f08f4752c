//! Helpers that query the outbox table through the source's API.

use outboxd::internals::model::{Disposition, DispositionResolver, TableFilter, TableSelection};
use outboxd::internals::poll::{
    Keep, QueryResult, QueueColumns, QueueOptions, RowQuery, Share, TableMapping,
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
    let queue = database.queue(&found.tables[0], "PartitionKey", &options);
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
