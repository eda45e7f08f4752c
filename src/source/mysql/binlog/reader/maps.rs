//! What the table IDs of the binlog stand for.
//!
//! Each statement repeats the maps of its tables. One that equals the last with its ID costs a
//! comparison. The server assigns a new ID whenever it reloads a table, also after a migration that
//! it did not log, so the columns are established again for each ID.

use std::collections::HashSet;

use foldhash::HashMap;

use super::reports::Blockage;
use crate::model::{RelationId, TableName};
use crate::source::mysql::binlog::rows::RowDecoder;
use crate::source::mysql::binlog::statement::TableChange;

/// The number of IDs above which those of other tables are forgotten (rule R5).
const MAX_TABLE_IDS: usize = 8192;

/// What to do with a table's rows.
pub(super) enum Handling {
    /// Another table's rows, which are not decoded.
    Ignore,
    /// The connector's own position.
    Position,
    /// The table may be an outbox. Its columns are established at the first row that needs them.
    Undecided,
    Decode(RelationId, Box<RowDecoder>),
    Block(Box<Blockage>),
}

pub(super) struct MappedTable {
    /// The name as the server spells it.
    pub(super) name: TableName,
    /// The name as it is compared.
    pub(super) key: TableName,
    /// The description of the columns, if the table may be an outbox.
    pub(super) columns: Option<Vec<u8>>,
    pub(super) handling: Handling,
}

#[derive(Default)]
pub(super) struct TableMaps(HashMap<u64, MappedTable>);

impl MappedTable {
    /// Returns whether a table map is this one. A server that restarts uses its IDs again.
    pub(super) fn is_same(&self, database: &str, table: &str, columns: &[u8]) -> bool {
        self.name.name == table
            && self.name.schema == database
            && self.columns.as_ref().is_none_or(|it| it == columns)
    }
}

impl TableMaps {
    pub(super) fn get(&self, id: u64) -> Option<&MappedTable> {
        self.0.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut MappedTable> {
        self.0.get_mut(&id)
    }

    pub(super) fn insert(&mut self, id: u64, table: MappedTable) {
        if table.columns.is_some() {
            self.0.retain(|_, it| it.key != table.key);
        }
        self.0.insert(id, table);
    }

    /// Forgets the maps that a change makes obsolete.
    pub(super) fn forget(&mut self, change: &TableChange) {
        self.0.retain(|_, table| match change {
            TableChange::Create(name, _)
            | TableChange::Alter(name, _)
            | TableChange::Drop(name) => table.key != *name,
            TableChange::Copy { to, .. } => table.key != *to,
            TableChange::Rename { from, to } => table.key != *from && table.key != *to,
            TableChange::DropDatabase(name) => table.key.schema != *name,
            TableChange::Unreadable => false,
        });
    }

    /// Forgets that these tables were ignored. A new privilege gives a table no new ID.
    pub(super) fn forget_ignored(&mut self, keys: &HashSet<TableName>) {
        self.0.retain(|_, table| {
            !(matches!(table.handling, Handling::Ignore) && keys.contains(&table.key))
        });
    }

    /// Limits the number of maps. No statement may be open.
    pub(super) fn trim(&mut self) {
        if self.0.len() > MAX_TABLE_IDS {
            let is_outbox = |it: &MappedTable| matches!(it.handling, Handling::Decode(..));
            self.0.retain(|_, table| is_outbox(table));
        }
    }
}
