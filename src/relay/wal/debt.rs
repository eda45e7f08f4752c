//! Selects the rows that the log lacks, and that are therefore sent before it is read.
//!
//! A first start, a new outbox and a lost slot all have such a *debt*. `stored_rows` pays it.

use super::first_start::COUNT_LIMIT;
use super::stored_rows::OutboxRows;
use crate::config::PostgresSettings;
use crate::model::{UnsentReason, Xid, quantity, shell_word};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::relay::recovery_command;
use crate::source::postgres::{SlotReader, SlotSession, SourceError, StreamFacts, not_written_by};
use crate::source::table::{OutboxFacts, RowCondition, RowSelection, Table};

/// Puts the outboxes in the order in which they are read. Without the router, that is the order of the
/// list, which Debezium's markers show.
pub(in crate::relay::wal) fn sort_outboxes(
    config: &PostgresSettings,
    outboxes: &mut [OutboxFacts],
) {
    let listed = &config.source.tables;
    if outboxes
        .iter()
        .any(|outbox| listed.is_unrouted(&outbox.table.name))
    {
        outboxes.sort_by_cached_key(|outbox| listed.position(&outbox.table.name));
    }
}

/// Returns the conditions by which a snapshot leaves out some of the published rows.
pub(in crate::relay::wal) fn own_conditions(
    config: &PostgresSettings,
    since: Option<Xid>,
) -> Vec<RowCondition> {
    let filter = config.capture.snapshot_filter.as_ref().map(Into::into);
    let since = since.map(RowCondition::SinceTransaction);
    filter.into_iter().chain(since).collect()
}

/// Returns a first start's rows of the outboxes that may have any, in no order yet. `since` is the oldest
/// transaction whose rows are sent, if `snapshot.mode=no_data` leaves out the others.
pub(in crate::relay::wal) async fn select_rows<'o>(
    config: &PostgresSettings,
    stream: &'o StreamFacts,
    session: &dyn SlotSession,
    since: Option<Xid>,
) -> Result<Vec<OutboxRows<'o>>, SourceError> {
    let select = |outbox| OutboxRows {
        table: to_table(config, outbox, stream),
        ..published_rows(stream, outbox, own_conditions(config, since))
    };
    let outboxes = session.outboxes_with_data(&stream.tables).await?;
    Ok(outboxes.into_iter().map(select).collect())
}

/// Returns the rows that match these conditions, and that the publication would not filter out (rule R16).
fn published_rows<'o>(
    stream: &StreamFacts,
    outbox: &'o OutboxFacts,
    mut conditions: Vec<RowCondition>,
) -> OutboxRows<'o> {
    let publication = stream.publication.as_ref();
    conditions.extend(publication.and_then(|publication| publication.row_filter(outbox)));
    OutboxRows {
        outbox,
        table: outbox.to_table(),
        selection: RowSelection {
            conditions,
            order_by: Vec::new(),
        },
    }
}

/// The rows of a gap, which belongs to new outboxes or to a lost slot.
pub(super) struct GapDebt<'d> {
    pub(super) gaps: &'d Gaps,
    pub(super) gap: &'d Gap,
    pub(super) stream: &'d StreamFacts,
    pub(super) stored: &'d Stored,
    pub(super) reader: &'d dyn SlotReader,
}

impl<'d> GapDebt<'d> {
    /// Returns the rows of an outbox that match these conditions, apart from those that were skipped or
    /// restored. The flag says whether possible copies were left out too, which have to be audited.
    pub(super) async fn select(
        &self,
        outbox: &'d OutboxFacts,
        mut conditions: Vec<RowCondition>,
    ) -> Result<(OutboxRows<'d>, bool), Failure> {
        self.stored.gaps.recall_skips(self.gaps.status());
        let skipped = self.stored.gaps.skipped.iter();
        let transactions = skipped.filter_map(|skipped| skipped.transaction);
        conditions.extend(transactions.map(not_written_by));
        let mut rows = published_rows(self.stream, outbox, conditions);

        let is_recreated = self.gap.recreated.contains(&outbox.table.name.to_string());
        let has_copies = is_recreated && self.omit_copies(&mut rows).await?;
        Ok((rows, has_copies))
    }

    /// Leaves out the rows that a recreated outbox has from its predecessor. Returns whether that is
    /// uncertain for any.
    async fn omit_copies(&self, rows: &mut OutboxRows<'_>) -> Result<bool, Failure> {
        let reader = self.reader;
        let session = self.reader.session();
        let table = &rows.table;
        let selection = &mut rows.selection;
        let name = table.name();

        // The rows of a connector's only outbox are audited even if they look restored.
        let is_only_outbox = self.stream.tables.len() == 1;
        let restored = if is_only_outbox {
            None
        } else {
            session.restored_rows(table).await?
        };
        let is_restored = restored.is_some();
        if let Some(restored) = restored {
            let rows = format!(
                "{} rows that were restored into {name}, which has been streamed before",
                restored.count
            );
            self.report_omission(table, restored.count, &rows);
            selection.conditions.push(restored.others);
        }

        // If a check has seen the name unused, the two tables have not existed side by side.
        let known = self.stored.gaps.known_tables();
        if !is_only_outbox && !known.is_some_and(|known| known.contains(name)) {
            return Ok(false);
        }

        let total = reader.count(table, selection).await?;
        let originals = session.original_rows(table, is_restored).await?;
        selection.conditions.push(originals);
        let copies = total.saturating_sub(reader.count(table, selection).await?);
        if copies > 0 {
            tracing::warn!(
                "{name} has replaced a streamed table, and {} may have been copied or restored from it. Such rows \
                 are not sent, but audited in gap {}.",
                quantity(copies, "row", "rows"),
                self.gap.id
            );
        }
        Ok(copies > 0)
    }

    /// Reports the rows of a new outbox that `snapshot.mode=no_data` leaves out.
    pub(super) async fn report_older_rows(
        &self,
        outbox: &OutboxFacts,
        first: Xid,
    ) -> Result<(), Failure> {
        let session = self.reader.session();
        let total = session.count_rows(&outbox.table, COUNT_LIMIT).await?;
        let newer = published_rows(
            self.stream,
            outbox,
            vec![RowCondition::SinceTransaction(first)],
        );
        let selected = self.reader.count(&newer.table, &newer.selection).await?;

        let count = total.unsigned_abs().saturating_sub(selected);
        if count > 0 {
            let bound = if total < COUNT_LIMIT { "" } else { "at least " };
            let rows = format!(
                "{bound}{} that {} had before it became an outbox (snapshot.mode=no_data)",
                quantity(count, "row", "rows"),
                outbox.table.name
            );
            self.report_omission(&newer.table, count, &rows);
        }
        Ok(())
    }

    /// Reports rows that are left out on purpose. `rows` describes them.
    fn report_omission(&self, table: &Table, count: u64, rows: &str) {
        let config = self.gaps.store().config();
        let status = self.gaps.status();
        status.record_unsent(UnsentReason::NotInSnapshot, count);

        let pattern = regex_syntax::escape(&table.name().to_string());
        let setting = format!("table.include.list={pattern}");
        let only_table = shell_word(&setting);
        // An audit spares the rows that have a record.
        let (name, flags) = match config.sink.records() {
            Ok(_) => ("audit", "--send --send-unknown"),
            Err(_) => ("replay", "--apply"),
        };
        let arguments = format!("--set {only_table} --all {flags}");
        tracing::warn!(
            "Leaving out {rows}. To send such rows, run: {}",
            recovery_command::command(config, name, &arguments)
        );
    }
}

/// Returns the table to read. Like Debezium's, a snapshot without the router also has the
/// generated columns, which the stream lacks. A publication's column list still applies.
fn to_table(config: &PostgresSettings, outbox: &OutboxFacts, stream: &StreamFacts) -> Table {
    let publication = stream.publication.as_ref();
    let published = publication.and_then(|publication| publication.published_as(outbox));
    let has_column_list = published
        .iter()
        .flatten()
        .any(|table| table.has_column_list);

    let mut table = outbox.to_table();
    if config.source.tables.is_unrouted(&outbox.table.name) && !has_column_list {
        let columns = outbox.columns.iter().map(|column| column.column.clone());
        table.relation.columns = columns.collect();
    }
    table
}
