//! The changes to tables that the look-ahead has passed, so that one pass serves all tables.

use crate::model::TableName;
use crate::source::mysql::binlog::columns::{ColumnLineage, Outboxes};
use crate::source::mysql::binlog::event::{BinlogEvent, Body};
use crate::source::mysql::binlog::statement::{ColumnEdit, Statement, TableChange};
use crate::source::mysql::binlog::transaction::{is_boundary, to_statement};

/// The size above which the list is given up, and the next table has its own pass (rule R5).
const MAX_BYTES: usize = 8 << 20;
/// An estimate of the memory that a change or one of its clauses takes, without ENUM labels.
const ENTRY_BYTES: usize = 192;

/// The index of a file in [`Migrations::files`], and the offset of a transaction in it.
type Place = (usize, u64);

/// The migrations in a stretch of the log, and their effect on the table of one row in it.
pub(super) struct Migrations {
    pub(super) lineage: ColumnLineage,
    /// Whether a statement has concerned the table since this was last cleared.
    pub(super) has_found_change: bool,
    /// The row's transaction. A statement in it is the CREATE TABLE that precedes the row.
    row: Place,
    /// The latest transaction.
    latest: Place,
    /// The files in the order of the log, which their names do not always give.
    files: Vec<String>,
    changes: Vec<(Place, TableChange)>,
    bytes: usize,
}

impl Migrations {
    /// Starts at the transaction of a table's row.
    pub(super) fn new(table: &TableName, file: &str, start: u64) -> Self {
        Self {
            lineage: ColumnLineage::new(table.clone()),
            has_found_change: false,
            row: (0, start),
            latest: (0, start),
            files: vec![file.to_owned()],
            changes: Vec::new(),
            bytes: 0,
        }
    }

    /// Follows the table of a later row instead. Returns `None` if the list does not cover that row.
    pub(super) fn move_to(mut self, table: &TableName, file: &str, start: u64) -> Option<Self> {
        let row = (self.files.iter().position(|name| name == file)?, start);
        if self.bytes > MAX_BYTES || !(self.row..=self.latest).contains(&row) {
            return None;
        }

        self.row = row;
        self.has_found_change = false;
        self.lineage = ColumnLineage::new(table.clone());
        self.changes.retain(|(place, _)| *place > row);
        for (_, change) in &self.changes {
            self.lineage.apply(change);
        }
        Some(self)
    }

    /// Passes the next event. Returns whether further ones can make no difference to any table.
    pub(super) fn visit(
        &mut self,
        file: &str,
        event: &BinlogEvent<'_>,
        outboxes: &Outboxes,
    ) -> bool {
        if matches!(event.body, Body::Rotate { .. }) {
            // It has the next file's name, but an offset in its own.
            return false;
        }
        if is_boundary(&event.body) {
            if self.files.last().is_none_or(|last| last != file) {
                self.files.push(file.to_owned());
            }
            self.latest = (self.files.len() - 1, event.start);
        }

        if let Some(Statement::Ddl { changes, .. }) = to_statement(&event.body)
            && self.latest > self.row
        {
            for change in changes {
                self.add(outboxes.fold_change(change));
            }
        }
        self.bytes > MAX_BYTES && self.lineage.is_lost()
    }

    fn add(&mut self, mut change: TableChange) {
        self.has_found_change |= self.lineage.apply(&change);

        self.bytes += ENTRY_BYTES;
        match &mut change {
            // A lineage has no use for a new table's columns.
            TableChange::Create(_, columns) => *columns = None,
            TableChange::Alter(_, Some(edits)) => {
                edits.shrink_to_fit();
                self.bytes += edits.iter().map(estimate_bytes).sum::<usize>();
            }
            _ => {}
        }

        if self.bytes <= MAX_BYTES {
            self.changes.push((self.latest, change));
        }
    }
}

fn estimate_bytes(edit: &ColumnEdit) -> usize {
    match edit {
        ColumnEdit::Add(column, _) | ColumnEdit::Replace(_, column, _) => {
            ENTRY_BYTES + column.labels.as_ref().map_or(0, String::len)
        }
        _ => ENTRY_BYTES,
    }
}
