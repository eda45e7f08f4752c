//! Explains why an event has no record.

use super::tables::StreamTable;
use super::{Event, EventTranslator};
use crate::model::{TableName, UnsentReason};

/// The number of tables of each kind that one connection logs. A publication can have thousands.
const MAX_LOGGED_TABLES: usize = 20;

/// A published table that the configuration does not mention.
pub(super) struct ForeignTable {
    pub(super) name: TableName,
    pub(super) resembles_outbox: bool,
}

/// The tables whose discarded inserts have been logged.
#[derive(Default)]
pub(super) struct DiscardLog {
    outboxes: Vec<TableName>,
    others: Vec<TableName>,
}

impl DiscardLog {
    fn on_insert(&mut self, table: &ForeignTable) {
        let name = &table.name;
        let logged = if table.resembles_outbox {
            &mut self.outboxes
        } else {
            &mut self.others
        };
        if logged.len() == MAX_LOGGED_TABLES || logged.contains(name) {
            return;
        }
        logged.push(name.clone());
        if table.resembles_outbox {
            tracing::warn!(
                "Discarding the inserts into {name}, which is published and has the columns of an outbox, but is \
                 not one of this connector's tables. If no connector with another slot delivers them, add the table \
                 to table.include.list and run `outboxd audit --all --send`. Otherwise, list it in outboxd.tables.ignored."
            );
        } else {
            tracing::info!(
                "Discarding the inserts into {name}, which is published but is not an outbox."
            );
        }
    }
}

impl EventTranslator {
    /// Returns why the last translation, which was of this event, gave no record. Logs the first
    /// insert that is discarded from a table.
    pub(crate) fn report_omission(&mut self, event: &Event<'_>) -> UnsentReason {
        let table = match event {
            Event::Row(row) => self.tables.described.get(&row.relation),
            Event::Message(_) => None,
        };
        match (table, self.is_dropped) {
            (Some(StreamTable::Foreign(table)), _) => {
                self.tables.discard_log.on_insert(table);
                UnsentReason::OtherTable
            }
            (Some(StreamTable::Ignored), _) => UnsentReason::IgnoredTable,
            (_, true) => UnsentReason::Transform,
            _ => UnsentReason::NullValue,
        }
    }
}
