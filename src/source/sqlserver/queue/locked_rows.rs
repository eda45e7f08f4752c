//! Keeps a row that another session has locked from being overtaken by the later rows of its key.
//!
//! Reads skip locked rows, because they must not wait for uncommitted inserts. A query that ignores
//! locks then shows which rows were skipped. It cannot tell the two kinds apart, so an uncommitted insert
//! also holds back its key.

use std::collections::HashSet;

use super::Database;
use super::held_rows::hold_conditions;
use super::identity::Identity;
use super::parameters::Parameters;
use super::rows::{READING, readable_condition};
use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::source::poll::{
    Batch, Cursor, DoubtfulRow, PolledRow, ReadRequest, RowId, Share, TableMapping,
};
use crate::source::sql::SqlDatabase;
use crate::source::sqlserver::{SqlServerError, row_to_text};

/// The number of skipped rows for which the first query has room.
const EXPECTED_SKIPS: usize = 64;
/// The number of listed rows at which the search ends. The server escalates to a table lock far earlier,
/// so the missing row of the batch has then been deleted or marked.
const MAX_LISTED_ROWS: usize = 32_768;

/// A row that a read has skipped.
struct LockedRow {
    id: RowId,
    key: String,
    event: String,
}

impl Database {
    /// See [`PollSession::read`](crate::source::poll::interface::PollSession::read).
    pub(in crate::source::sqlserver) async fn read_in_key_order(
        &self,
        mapping: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch, SqlServerError> {
        // The flag is also off while a missing exchange may be passed, which a locked row may not.
        let blocks_keys = request.held.blocks_keys || !request.held.routes.is_empty();
        let keeps_order = blocks_keys && !share.locks_rows() && mapping.has_shared_keys();
        let mut locked: Vec<LockedRow> = Vec::new();
        loop {
            let mut blocked_keys = request.blocked_keys.clone();
            blocked_keys.extend(locked.iter().map(|row| row.key.as_str()));
            let request = &ReadRequest {
                blocked_rows: request.blocked_rows.clone(),
                blocked_keys,
                held: request.held.clone(),
                ..request
            };

            let batch = self.read_unlocked(mapping, share, cursor, request).await?;
            let overtaken = match &batch {
                Batch::Rows { rows, .. } if keeps_order && !rows.is_empty() => {
                    self.find_overtaken(mapping, share, request, rows).await?
                }
                _ => Vec::new(),
            };
            if overtaken.is_empty() {
                cursor.locked_row = locked.into_iter().next().map(|row| row.describe(mapping));
                return Ok(batch);
            }
            locked.extend(overtaken);
        }
    }

    async fn read_unlocked(
        &self,
        mapping: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
    ) -> Result<Batch, SqlServerError> {
        if !mapping.keys.is_numbered {
            return self.read_ordered(mapping, share, request).await;
        }
        let query = cursor.plan(request);
        let result = self.read_batch(mapping, share, query, Some(request));
        Ok(cursor.advance(result.await?, request))
    }

    /// Returns the skipped rows that have the key of a row of the batch.
    async fn find_overtaken(
        &self,
        mapping: &TableMapping,
        share: &Share,
        request: &ReadRequest<'_>,
        batch: &[PolledRow],
    ) -> Result<Vec<LockedRow>, SqlServerError> {
        let builder = Self::sql(mapping);
        let identity = Identity::of(mapping);
        let skipped = self.find_skipped(mapping, share, request, batch).await?;
        let Some(key) = builder.key_expression().filter(|_| !skipped.is_empty()) else {
            return Ok(Vec::new());
        };

        let events = mapping.event_columns();
        let columns = batch
            .iter()
            .filter_map(|row| row.values.get(events.key_index).ok());
        let keys =
            HashSet::<_>::from_iter(columns.filter_map(|column| events.key_source.extract(column)));
        let values = [key, Self::DIALECT.quote(&events.id)];
        let values = values.map(|value| Self::DIALECT.output(&mapping.table, value));

        let mut overtaken = Vec::new();
        for rows in skipped.chunks(identity.max_rows()) {
            let mut parameters = Parameters::default();
            let sql = format!(
                "SELECT {}, {} FROM {} WITH (NOLOCK) WHERE {}",
                identity.select_list(),
                values.join(", "),
                builder.table(),
                identity.is_one_of(rows.iter(), &mut parameters)
            );
            let add = |row| {
                let row = LockedRow::parse(mapping, row_to_text(row));
                overtaken.extend(row.filter(|row| keys.contains(row.key.as_str())));
            };
            self.session
                .for_each_row(READING, &sql, &parameters.values(), add)
                .await?;
        }
        Ok(overtaken)
    }

    /// Returns the rows that the request selects, and that the batch lacks although they precede its end.
    async fn find_skipped(
        &self,
        mapping: &TableMapping,
        share: &Share,
        request: &ReadRequest<'_>,
        batch: &[PolledRow],
    ) -> Result<Vec<RowId>, SqlServerError> {
        let builder = Self::sql(mapping);
        let read = HashSet::<_>::from_iter(batch.iter().map(PolledRow::id));
        let blocked = HashSet::<_>::from_iter(request.blocked_rows.iter().copied());
        let mut limit = read.len() + request.in_flight.len() + blocked.len() + EXPECTED_SKIPS;
        loop {
            let mut parameters = Parameters::default();
            let top = parameters.add(i64::try_from(limit).unwrap_or(i64::MAX));
            let readable =
                readable_condition(&builder, share, &request.blocked_keys, &mut parameters);
            let mut conditions = hold_conditions(&builder, &request.held, &mut parameters);
            conditions.push(readable);
            let sql = format!(
                "SELECT TOP ({top}) {} FROM {} WITH (NOLOCK) WHERE {} ORDER BY {}",
                Identity::of(mapping).select_list(),
                builder.table(),
                conditions.join(" AND "),
                builder.order_list()
            );

            let mut rows = Vec::new();
            let add = |row| rows.extend(mapping.parse_row_id(&row_to_text(row)));
            self.session
                .for_each_row(READING, &sql, &parameters.values(), add)
                .await?;

            let has_batch = rows.iter().filter(|row| read.contains(row)).count() == read.len();
            if has_batch || rows.len() < limit || limit > MAX_LISTED_ROWS {
                let end = rows.iter().rposition(|row| read.contains(row));
                rows.truncate(end.unwrap_or_default());
                rows.retain(|row| {
                    !read.contains(row)
                        && !blocked.contains(row)
                        && !request.in_flight.contains(row)
                });
                return Ok(rows);
            }
            limit *= 2;
        }
    }
}

impl LockedRow {
    /// Parses the identity, the key and the event's ID. A row without a key holds back nothing.
    fn parse(mapping: &TableMapping, mut values: Vec<Option<String>>) -> Option<Self> {
        let event = values.pop()?.unwrap_or_default();
        let key = values.pop()??;
        let id = mapping.parse_row_id(&values)?;
        Some(Self { id, key, event })
    }

    fn describe(self, mapping: &TableMapping) -> DoubtfulRow {
        let message = format!(
            "Event {} from {} holds back its key, because another session has locked it or has not committed it.",
            self.event,
            mapping.name()
        );
        let fix = advice("end that session's transaction, which sys.dm_tran_locks shows");
        DoubtfulRow {
            id: self.id,
            finding: Finding::wait(message, fix).with_cause(Cause::RowFailed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::DatabaseKind;
    use crate::source::poll::RowHandle;
    use crate::source::poll::snapshots::{Arguments, mapping, reply};
    use crate::source::sqlserver::queue::tests::recording_database;
    use crate::source::table::StoredRow;

    #[tokio::test]
    async fn read_without_locks_finds_an_earlier_row_with_the_same_key() {
        let database = recording_database();
        let table = mapping(DatabaseKind::SqlServer, "time");
        let arguments = Arguments::new(&table);
        let request = arguments.request();
        let values = StoredRow::from_texts(vec![None, Some("a".to_owned())]);
        let batch = [PolledRow::new(
            RowHandle::new(RowId::from_number(3), 1),
            values,
        )];
        reply("WITH (NOLOCK)", &[&["1"], &["2"], &["3"]]);
        reply("WITH (NOLOCK)", &[&["1", "b", "1"], &["2", "a", "2"]]);

        let rows = database.find_overtaken(&table, &arguments.share, &request, &batch);
        let events = Vec::from_iter(rows.await.unwrap().into_iter().map(|row| row.event));
        assert_eq!(events, ["2"]);
    }
}
