//! The rows of the in-memory table, and the sessions that have claimed them.

use std::collections::{BTreeMap, BTreeSet};

use super::InjectedFault;
use crate::source::poll::numbered::{QueryResult, QueuedRow, RowQuery};
use crate::source::poll::{
    DeadRow, DeadSelection, HeldRows, ReadRequest, RowHandle, RowId, Share, TableMapping,
};
use crate::source::table::StoredRow;

pub(super) const COLUMNS: [&str; 4] = ["id", "aggregatetype", "aggregateid", "payload"];

pub(super) type SessionId = u32;

/// The properties in which in-memory tables differ.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Shape {
    /// The argument of [`table`](super::session::table).
    pub(crate) table: usize,
    /// Whether the ID identifies and orders the rows, instead of a number.
    pub(crate) has_uuid_key: bool,
    /// Whether there is a retention period, which every delivered row has exceeded.
    pub(crate) has_retention: bool,
}

#[derive(Default)]
pub(super) struct MemoryState {
    pub(super) shape: Shape,
    last_number: i64,
    /// The number of reads, if the key is a UUID.
    pub(super) reads: u64,
    /// The rows, in insertion order.
    pub(super) rows: Vec<MemoryRow>,
    /// The transactions that have inserted rows and have not committed.
    pub(super) open_transactions: BTreeSet<u64>,
    pub(super) next_transaction: u64,
    pub(super) last_session: SessionId,
    /// The sessions that poll the table.
    pub(super) instances: BTreeSet<SessionId>,
    /// The owner of each claimed part.
    pub(super) claims: BTreeMap<i32, SessionId>,
    pub(super) fault: Option<InjectedFault>,
    pub(super) payloads_read: Vec<String>,
    pub(super) ids_marked: Vec<String>,
}

impl MemoryState {
    /// Appends a row, which is visible unless it belongs to an open transaction.
    pub(super) fn insert(&mut self, values: [&str; 4], transaction: Option<u64>) {
        let [id, route, key, payload] = values.map(str::to_owned);
        self.last_number += 1;
        let row_id = if self.shape.has_uuid_key {
            RowId::from_values([id.as_str()])
        } else {
            RowId::from_number(self.last_number)
        };

        self.rows.push(MemoryRow {
            number: self.last_number,
            row_id,
            first_visible: None,
            transaction,
            id,
            route,
            key,
            payload,
            version: 1,
            is_delivered: false,
            attempts: 0,
            error: None,
            locked_by: None,
        });
    }

    /// Returns the indexes of the pending rows that a session may read, before a query's exclusions.
    pub(super) fn find_readable(
        &self,
        session: SessionId,
        (table, share): (&TableMapping, &Share),
        request: &ReadRequest<'_>,
    ) -> Vec<usize> {
        let parts: Option<Vec<i32>> = share.key_parts().map(Iterator::collect);
        let is_readable = |row: &MemoryRow| {
            row.is_pending(table.max_attempts)
                && row.locked_by.is_none_or(|owner| owner == session)
                && (parts.as_ref()).is_none_or(|parts| parts.contains(&row.part(Share::PARTS)))
        };

        let rows = self.rows.iter().zip(self.find_held(&request.held, table));
        rows.enumerate()
            .filter(|(_, (row, is_held))| !is_held && is_readable(row))
            .map(|(index, _)| index)
            .collect()
    }

    /// Returns the rows that a session's query selects, and locks them if its share requires that.
    pub(super) fn select(
        &mut self,
        session: SessionId,
        (table, share): (&TableMapping, &Share),
        query: &RowQuery<'_>,
        request: &ReadRequest<'_>,
    ) -> QueryResult {
        let is_locked = |row: &MemoryRow| row.locked_by.is_some_and(|owner| owner != session);
        let is_known = |number| query.known.iter().any(|it| (it.0..=it.1).contains(&number));
        let is_eligible = |row: &MemoryRow| {
            row.number > query.after
                && !is_known(row.number)
                && !query.without.contains(&row.number)
                && !query.without_keys.contains(&row.key.as_str())
        };
        let oldest_open = self.open_transactions.first().copied();
        let mut result = QueryResult {
            rows: Vec::new(),
            is_full: false,
            // A session that holds row locks has an open transaction too.
            ended_below: match self.rows.iter().any(is_locked) {
                true => 0,
                false => oldest_open.unwrap_or(self.next_transaction),
            },
            begun_below: self.next_transaction,
        };
        let readable = self.find_readable(session, (table, share), request);
        let mut bytes = 0;
        let rows = self.rows.iter_mut().enumerate();
        for (_, row) in rows.filter(|(index, row)| readable.contains(index) && is_eligible(row)) {
            row.locked_by = share.locks_rows().then_some(session);
            let values = row.values(&COLUMNS);
            if !request.in_flight.contains(row.handle().id()) {
                self.payloads_read.push(row.payload.clone());
                bytes += values.size();
            }
            (result.rows).push(QueuedRow::new(row.number, row.version, values));
            result.is_full = result.rows.len() >= query.rows || bytes >= request.max_bytes;
            if result.is_full {
                break;
            }
        }
        result
    }

    pub(super) fn update(&mut self, id: &str, payload: &str) {
        for row in self.rows.iter_mut().filter(|row| row.id == id) {
            payload.clone_into(&mut row.payload);
            row.version += 1;
        }
    }

    /// Returns the row if it is pending and unchanged.
    pub(super) fn find(&mut self, handle: &RowHandle) -> Option<&mut MemoryRow> {
        let mut rows = self.rows.iter_mut();
        rows.find(|row| !row.is_delivered && row.handle() == *handle)
    }

    /// Returns for each row whether it is held.
    pub(super) fn find_held(&self, held: &HeldRows<'_>, table: &TableMapping) -> Vec<bool> {
        let mut rows = self.rows.iter();
        let last = held
            .up_to
            .and_then(|id| rows.position(|row| row.handle().id() == id));
        let is_selected = |index: usize, row: &MemoryRow| {
            let route = row.value(&table.events.route).map_or("", String::as_str);
            Some(index) <= last || held.routes.contains(&route)
        };
        if held.is_empty() {
            return vec![false; self.rows.len()];
        }
        let rows = self.rows.iter().enumerate();
        let blockers = rows.clone().filter(|(index, row)| {
            held.has_dead_keys && row.is_dead(table.max_attempts)
                || held.blocks_keys
                    && row.is_pending(table.max_attempts)
                    && is_selected(*index, row)
        });
        let keys: BTreeSet<&str> = blockers.map(|(_, row)| row.key.as_str()).collect();
        rows.map(|(index, row)| is_selected(index, row) || keys.contains(row.key.as_str()))
            .collect()
    }

    pub(super) fn unlock_rows(&mut self, session: SessionId) {
        for row in &mut self.rows {
            row.locked_by.take_if(|owner| *owner == session);
        }
    }
}

pub(super) struct MemoryRow {
    pub(super) number: i64,
    pub(super) row_id: RowId,
    /// A version of the row, and the first read that could see it.
    pub(super) first_visible: Option<(i64, u64)>,
    /// The open transaction that has inserted the row, which no other session sees.
    pub(super) transaction: Option<u64>,
    pub(super) id: String,
    route: String,
    pub(super) key: String,
    pub(super) payload: String,
    /// A number that changes with every write, like PostgreSQL's `xmin`.
    pub(super) version: i64,
    pub(super) is_delivered: bool,
    pub(super) attempts: i32,
    pub(super) error: Option<String>,
    pub(super) locked_by: Option<SessionId>,
}

impl MemoryRow {
    pub(super) fn handle(&self) -> RowHandle {
        RowHandle::new(self.row_id.clone(), self.version)
    }

    pub(super) fn value(&self, column: &str) -> Option<&String> {
        let values = [&self.id, &self.route, &self.key, &self.payload];
        let mut columns = COLUMNS.into_iter().zip(values);
        columns.find_map(|(name, value)| (name == column).then_some(value))
    }

    pub(super) fn values(&self, columns: &[&str]) -> StoredRow {
        let values = columns.iter().map(|column| self.value(column).cloned());
        StoredRow::from_texts(values.collect())
    }

    /// Returns the part, out of `parts`, that the row's key belongs to.
    pub(super) fn part(&self, parts: i32) -> i32 {
        self.key
            .bytes()
            .fold(0, |hash, byte| (hash * 31 + i32::from(byte)) % parts)
    }

    pub(super) const fn is_dead(&self, max_attempts: i32) -> bool {
        !self.is_delivered && self.attempts >= max_attempts
    }

    pub(super) const fn is_pending(&self, max_attempts: i32) -> bool {
        self.transaction.is_none() && !self.is_delivered && self.attempts < max_attempts
    }

    pub(super) fn is_selected(&self, selection: &DeadSelection, max_attempts: i32) -> bool {
        match selection {
            DeadSelection::All => self.is_dead(max_attempts),
            DeadSelection::Ids(ids) => !self.is_delivered && ids.contains(&self.id),
        }
    }

    pub(super) fn describe(&self) -> DeadRow {
        DeadRow {
            id: self.id.clone(),
            key: Some(self.key.clone()),
            attempts: Some(self.attempts),
            error: self.error.clone(),
            written: None,
        }
    }
}
