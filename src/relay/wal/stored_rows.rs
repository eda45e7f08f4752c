//! Reads and sends the rows of a [debt](super::debt), in order, without making the application wait
//! for a broker or a person (rule R11).
//!
//! - `method` decides whether the server sorts and holds a copy of the rows.
//! - `watch` looks after the reader while it waits.
//! - `forecast` tells `check` what a snapshot will need.

mod forecast;
mod method;
mod watch;

pub(crate) use forecast::check_existing_rows;
pub(super) use method::{ReadMethod, SpaceLimit};
pub(super) use watch::ReaderWatch;

use super::row_order::{RowOrder, creation_time, describe_lack_of_order};
use crate::config::PostgresSettings;
use crate::model::{format_size, quantity};
use crate::relay::error::Failure;
use crate::relay::event::scan::{RowScan, ScanActivity, SnapshotSender};
use crate::source::advisory::Advisory;
use crate::source::postgres::{SlotReader, SourceError};
use crate::source::table::{OutboxFacts, RowCondition, RowSelection, Table};

/// The rows to send from one outbox.
pub(super) struct OutboxRows<'o> {
    pub(super) outbox: &'o OutboxFacts,
    pub(super) table: Table,
    pub(super) selection: RowSelection,
}

impl OutboxRows<'_> {
    /// Returns whether only recent transactions are selected, whose rows may be a small part of the table.
    fn is_period(&self) -> bool {
        let mut conditions = self.selection.conditions.iter();
        conditions.any(|condition| matches!(condition, RowCondition::SinceTransaction(_)))
    }

    /// Returns whether consumers learn of a row's deletion, so that they need not have seen the row.
    pub(super) fn are_deletes_sent(&self, config: &PostgresSettings) -> bool {
        let tables = &config.source.tables;
        tables.wanted_operations(self.table.name()).deletes
    }
}

/// Rows that are ready to be sent.
pub(super) struct StoredRows<'r> {
    config: &'r PostgresSettings,
    reader: &'r dyn SlotReader,
    tables: Vec<(Table, RowSelection)>,
    /// `None` if the server has refused to count the rows.
    total: Option<u64>,
    /// The number of rows whose events would be lost with them.
    pub(super) owed: u64,
    /// The reader's server process, if its transaction is still open.
    open_transaction: Option<i32>,
}

impl<'r> StoredRows<'r> {
    /// Orders and counts the rows, and has the server hold them if they are few enough. Does not wait for
    /// a broker.
    ///
    /// # Errors
    /// After a transient error, the rows must be read from a new snapshot.
    pub(super) async fn open(
        config: &'r PostgresSettings,
        reader: &'r dyn SlotReader,
        mut outboxes: Vec<OutboxRows<'_>>,
        limit: &SpaceLimit,
    ) -> Result<Self, Failure> {
        let session = reader.session();
        let ids = Vec::from_iter(outboxes.iter().map(|rows| rows.outbox.table.id));
        let mut size = session.stored_size(&ids).await?;
        if limit.is_exceeded_only_by_bytes(size) && outboxes.iter().all(OutboxRows::is_period) {
            size.bytes = 0;
            for rows in &outboxes {
                size.bytes += reader.measure(&rows.table, &rows.selection).await?;
            }
        }
        let method = limit.choose(size);

        let mut open_transaction = None;
        if method == ReadMethod::Held {
            reader.prepare_to_hold(ids.len()).await?;
        } else {
            tracing::info!(
                "Snapshot: reading {} in {} in one transaction, without a copy on the server.",
                format_size(size.bytes),
                quantity(ids.len(), "table", "tables")
            );
            open_transaction = Some(session.backend().await?);
            reader.read_in_turn().await?;
        }

        let is_ordered = order_rows(config, reader, &mut outboxes, method).await?;
        let (mut total, mut unordered) = (Some(0), Vec::new());
        let mut owed = 0;
        for (rows, is_ordered) in outboxes.iter().zip(is_ordered) {
            let count = reader.count(&rows.table, &rows.selection).await;
            let count = count.unless_refused()?;
            total = total.zip(count).map(|(total, count)| total + count);
            if !rows.are_deletes_sent(config) {
                owed += count.unwrap_or_default();
            }
            if !is_ordered && count.is_none_or(|count| count > 1) {
                unordered.push(rows.table.name());
            }
        }
        if let Some(warning) = describe_lack_of_order(config, unordered) {
            tracing::warn!("{warning}.");
        }

        let tables = outboxes
            .into_iter()
            .map(|rows| (rows.table, rows.selection));
        let tables = Vec::from_iter(tables);
        if method == ReadMethod::Held {
            let held = reader.hold(&tables).await;
            held.map_err(|error| limit.learn(error, size.bytes))?;
        }
        Ok(Self {
            config,
            reader,
            tables,
            total,
            owed,
            open_transaction,
        })
    }

    /// Sends the rows, and waits until all are acknowledged.
    pub(super) async fn send(
        &self,
        sender: SnapshotSender<'_, '_>,
        watch: ReaderWatch<'_>,
        activity: &ScanActivity,
    ) -> Result<(), Failure> {
        let tables = self.tables.iter().map(|(table, rows)| (table, rows));
        let rows = RowScan::new(self.reader, tables, self.config.delivery);

        let transaction = self.open_transaction.map(|backend| (self.reader, backend));
        let outcome = tokio::select! {
            biased;
            error = Box::pin(watch.run(transaction, activity)) => Err(error),
            outcome = Box::pin(sender.send(rows, self.total, activity)) => outcome,
        };
        outcome.map_err(|error| self.explain(error))
    }

    /// Makes a refusal to sort permanent. Each retry would fill the server's temporary space again.
    fn explain(&self, error: Failure) -> Failure {
        let is_sorting = self.open_transaction.is_some();
        match error.into_postgres() {
            Ok(error) if is_sorting && error.is_lack_of_space() => Failure::Unusable(format!(
                "the server has no temporary space to sort the existing rows ({error}); give it more space, or \
                 create an index on the serial column, the creation time or the columns of outboxd.snapshot.order.by"
            )),
            Ok(error) => error.into(),
            Err(other) => other,
        }
    }
}

/// Gives each selection its order, and returns for each whether that follows the order of writing.
pub(super) async fn order_rows(
    config: &PostgresSettings,
    reader: &dyn SlotReader,
    outboxes: &mut [OutboxRows<'_>],
    method: ReadMethod,
) -> Result<Vec<bool>, SourceError> {
    let ids = Vec::from_iter(outboxes.iter().map(|rows| rows.outbox.table.id));
    let mut facts = reader.session().order_facts(&ids).await?;
    let configured = &config.source.snapshot_order;

    let mut is_ordered = Vec::new();
    for rows in outboxes {
        let facts = facts.remove(&rows.outbox.table.id).unwrap_or_default();

        // Without the router, rows have no order to keep, so a large table is not worth sorting.
        let is_unrouted = config.source.tables.is_unrouted(rows.table.name());
        if is_unrouted && method == ReadMethod::OneTransaction && configured.is_empty() {
            is_ordered.push(true);
            continue;
        }

        let time = creation_time(config, rows.outbox);
        let selected = (&rows.table, &rows.selection);
        let order =
            RowOrder::for_rows(reader, selected, configured, facts, time.as_deref()).await?;
        is_ordered.push(order.is_recorded);
        rows.selection.order_by = order.order_by;
    }
    Ok(is_ordered)
}
