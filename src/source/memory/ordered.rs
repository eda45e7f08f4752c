//! Reads the in-memory table like an SQL table whose key is a UUID that increases with time.

use super::state::{COLUMNS, MemoryRow, MemoryState, SessionId};
use crate::source::DatabaseError;
use crate::source::poll::ordered::{PassCollector, RowVersion};
use crate::source::poll::{Batch, Cursor, ReadRequest, Share, TableMapping};

impl MemoryState {
    /// Reads the oldest pending rows, or continues the cursor's pass. A pass's horizon is the number of
    /// its first read.
    pub(super) fn read_in_order(
        &mut self,
        session: SessionId,
        (table, share): (&TableMapping, &Share),
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
    ) -> Result<Batch, DatabaseError> {
        self.count_read();
        let pass = cursor.take_pass();
        let horizon = pass.as_ref().map_or(self.reads, |pass| pass.horizon);

        let is_eligible = |row: &MemoryRow| {
            let is_unread = match &pass {
                Some(pass) => pass.after.first() < Some(&row.id),
                None => !request.in_flight.contains(&row.row_id),
            };
            is_unread
                && !request.blocked_rows.contains(&&row.row_id)
                && !request.blocked_keys.contains(&row.key.as_str())
        };
        let mut indexes = self.find_readable(session, (table, share), request);
        indexes.retain(|index| self.rows.get(*index).is_some_and(is_eligible));
        indexes.truncate(request.limit);

        let mut collector = PassCollector::new(table, request, pass.as_ref());
        let rows = self.rows.iter_mut().enumerate();
        for (_, row) in rows.filter(|(index, _)| indexes.contains(index)) {
            row.locked_by = share.locks_rows().then_some(session);
            let version = RowVersion {
                version: row.version,
                location: 0,
                precedes_pass: row.first_visible.is_some_and(|(_, read)| read <= horizon),
            };
            collector.add(row.values(&COLUMNS), version);
        }

        let (batch, next_pass) = collector.finish(horizon)?;
        cursor.set_pass(next_pass);
        Ok(batch)
    }

    /// Starts a read, and notes the row versions that have been committed since the last one.
    fn count_read(&mut self) {
        self.reads += 1;
        for row in self.rows.iter_mut().filter(|row| row.transaction.is_none()) {
            row.first_visible
                .take_if(|(version, _)| *version != row.version);
            row.first_visible.get_or_insert((row.version, self.reads));
        }
    }
}
