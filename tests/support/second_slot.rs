//! An independent record of committed events, read with PostgreSQL's `test_decoding` plugin.
//!
//! It shares no code with outboxd and does not rely on the table contents.

use std::collections::HashMap;

use tokio_postgres::types::PgLsn;

use super::database::TestDatabase;
use super::topic::Record;
use super::workload::Anomalies;

/// A second replication slot alongside outboxd's. It must be created before the events are written,
/// and is dropped with the database.
pub struct SecondSlot {
    name: String,
}

/// The number of characters read from each change. The event ID is always within this prefix.
const PREFIX_LEN: usize = 100;

impl SecondSlot {
    pub async fn create(database: &TestDatabase) -> Self {
        let name = format!("{}_2", database.name);
        database
            .execute(&format!(
                "SELECT pg_create_logical_replication_slot('{name}', 'test_decoding')"
            ))
            .await;
        Self { name }
    }

    /// Reads all outbox inserts since the slot was created, then drops the slot.
    pub async fn read(self, database: &TestDatabase) -> CommitLog {
        let rows = database
            .client
            .query(
                "SELECT lsn, left(data, $2) FROM pg_logical_slot_get_changes($1, NULL, NULL)
                 WHERE data LIKE 'table public.outbox: INSERT:%' OR data LIKE 'COMMIT%'",
                &[&self.name, &i32::try_from(PREFIX_LEN).unwrap()],
            )
            .await
            .expect("read the second slot");
        database
            .execute(&format!("SELECT pg_drop_replication_slot('{}')", self.name))
            .await;
        CommitLog::from_changes(rows.iter().map(|row| (row.get(0), row.get(1))))
    }

    /// Returns the end LSN of the commit of the transaction that contains `event`.
    pub async fn commit_lsn(&self, database: &TestDatabase, event: &str) -> String {
        let sql = format!(
            "WITH log AS MATERIALIZED (SELECT * FROM pg_logical_slot_peek_changes('{}', NULL, NULL))
             SELECT lsn::text FROM log
             WHERE data LIKE 'COMMIT%' AND xid::text = (SELECT xid::text FROM log WHERE data LIKE '%{event}%')",
            self.name
        );
        database
            .query_text(&sql)
            .await
            .expect("the event should be in the WAL")
    }
}

/// The transactions with events that the second slot decoded, in commit order.
#[derive(Debug, Default)]
pub struct CommitLog {
    pub transactions: Vec<CommittedTransaction>,
}

#[derive(Debug, Default)]
pub struct CommittedTransaction {
    /// The end LSN of the commit; confirming it marks the transaction as delivered.
    pub end_lsn: u64,
    /// The IDs of the transaction's events, in statement order.
    pub events: Vec<String>,
}

impl CommitLog {
    /// Builds the log from the slot's changes and their LSNs.
    pub fn from_changes<'a>(rows: impl Iterator<Item = (PgLsn, &'a str)>) -> Self {
        let mut log = Self::default();
        let mut current = CommittedTransaction::default();
        for (position, data) in rows {
            if let Some(row) = data.strip_prefix("table public.outbox: INSERT: id[uuid]:'") {
                let (id, _) = row.split_once('\'').expect("ID should be quoted");
                current.events.push(id.to_owned());
            } else if data.starts_with("COMMIT") && !current.events.is_empty() {
                current.end_lsn = position.into();
                log.transactions.push(std::mem::take(&mut current));
            }
        }
        log
    }

    /// Returns the IDs of all events, in commit and statement order.
    pub fn events(&self) -> impl Iterator<Item = &str> {
        let transactions = self.transactions.iter();
        transactions.flat_map(|transaction| transaction.events.iter().map(String::as_str))
    }

    /// Compares a topic with the log. Within each partition, first occurrences must be in log
    /// order, which implies per-key ordering.
    pub fn verify(&self, records: &[Record]) -> Anomalies {
        let positions: HashMap<&str, u64> = self.events().zip(1..).collect();
        Anomalies::detect(positions.len(), records, |record| {
            let number = positions.get(record.id().as_str())?;
            Some((record.partition.to_string(), *number))
        })
    }
}
