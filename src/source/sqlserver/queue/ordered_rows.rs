//! Reads the pending rows of a table with any identity and any order.
//!
//! Each read starts at the oldest pending row. It lists identities first, drops those in flight, and
//! then fetches the remaining rows. The statements therefore do not grow with the rows in flight.

use std::collections::HashSet;

use super::Database;
use super::dialect::{LOCK_HINTS, READ_HINTS};
use super::held_rows::hold_conditions;
use super::identity::Identity;
use super::parameters::Parameters;
use super::rows::{READING, confirmed_prefix, readable_condition, version_expression};
use crate::source::poll::{Batch, PolledRow, ReadRequest, RowHandle, RowId, Share, TableMapping};
use crate::source::sql::SqlDatabase;
use crate::source::sqlserver::{SqlServerError, row_to_text};
use crate::source::table::StoredRow;

impl Database {
    /// Reads the next rows that no other session has locked.
    pub(super) async fn read_ordered(
        &self,
        mapping: &TableMapping,
        share: &Share,
        request: &ReadRequest<'_>,
    ) -> Result<Batch, SqlServerError> {
        let hints = match share.locks_rows() {
            true => self.begin_locking().await.map(|()| LOCK_HINTS)?,
            false => READ_HINTS,
        };
        let (mut ids, mut has_more) = self.list_pending(mapping, share, request, hints).await?;
        if !share.locks_rows() && !ids.is_empty() {
            let first_scan = ids;
            (ids, has_more) = self.list_pending(mapping, share, request, hints).await?;
            let seen: HashSet<&RowId> = first_scan.iter().collect();
            has_more |= confirmed_prefix(&mut ids, first_scan.len(), |id| seen.contains(id));
        }
        let (rows, is_truncated) = self
            .fetch_pending(mapping, &ids, request.max_bytes, hints)
            .await?;
        // Rows that can be listed but not fetched are locked; reading again at once would spin.
        let is_locked = rows.is_empty() && !ids.is_empty();
        Ok(Batch::Rows {
            rows,
            has_more: (has_more || is_truncated) && !is_locked,
        })
    }

    /// Returns the identities of the next rows, and whether more may follow.
    async fn list_pending(
        &self,
        mapping: &TableMapping,
        share: &Share,
        request: &ReadRequest<'_>,
        hints: &str,
    ) -> Result<(Vec<RowId>, bool), SqlServerError> {
        let (builder, identity) = (Database::sql(mapping), Identity::of(mapping));
        let blocked: HashSet<&RowId> = request.blocked_rows.iter().copied().collect();
        let max_rows = request.limit + request.in_flight.len() + blocked.len();
        let mut parameters = Parameters::default();
        let top = parameters.add(i64::try_from(max_rows).unwrap_or(i64::MAX));
        let mut conditions = vec![readable_condition(
            &builder,
            share,
            &request.blocked_keys,
            &mut parameters,
        )];
        conditions.extend(hold_conditions(&builder, &request.held, &mut parameters));
        let sql = format!(
            "SELECT TOP ({top}) {} FROM {} {hints} WHERE {} ORDER BY {}",
            identity.select_list(),
            builder.table(),
            conditions.join(" AND "),
            builder.order_list()
        );
        let (mut ids, mut has_null) = (Vec::new(), false);
        let add = |row| match identity.read(&row_to_text(row)) {
            Some(id) if request.in_flight.contains(&id) || blocked.contains(&id) => {}
            Some(id) => ids.push(id),
            None => has_null = true,
        };
        self.session
            .for_each_row(READING, &sql, &parameters.values(), add)
            .await?;
        if has_null {
            return Err(SqlServerError::Unusable(format!(
                "a pending row of table {} has NULL in its identity ({}); fill it in, or set outboxd.poll.identity \
                 to columns that are NOT NULL",
                mapping.name(),
                mapping.identity_columns().join(", ")
            )));
        }
        let has_more = ids.len() >= request.limit;
        ids.truncate(request.limit);
        Ok((ids, has_more))
    }

    /// Returns those of the rows that are still ready, in order, up to the one that reaches the
    /// byte limit (rule R5), and whether the limit was reached.
    async fn fetch_pending(
        &self,
        mapping: &TableMapping,
        ids: &[RowId],
        max_bytes: usize,
        hints: &str,
    ) -> Result<(Vec<PolledRow>, bool), SqlServerError> {
        let (builder, identity) = (Database::sql(mapping), Identity::of(mapping));
        let (mut rows, mut bytes, max_bytes) = (Vec::new(), 0, max_bytes.max(1));
        for ids in ids.chunks(identity.max_rows()) {
            let mut parameters = Parameters::default();
            let sql = format!(
                "SELECT {} FROM {} {hints} WHERE {} AND {} ORDER BY {}",
                builder.select_list(&version_expression(mapping)),
                builder.table(),
                identity.is_one_of(ids.iter(), &mut parameters),
                builder.ready_condition(),
                builder.order_list()
            );
            let add = |row| {
                if bytes < max_bytes
                    && let Some(row) = to_polled(mapping, row_to_text(row))
                {
                    bytes += row.values.size();
                    rows.push(row);
                }
            };
            self.session
                .for_each_row(READING, &sql, &parameters.values(), add)
                .await?;
            if bytes >= max_bytes {
                return Ok((rows, true));
            }
        }
        Ok((rows, false))
    }
}

/// Converts a row whose last value is its version.
fn to_polled(mapping: &TableMapping, mut values: Vec<Option<String>>) -> Option<PolledRow> {
    let version = values.pop()??.parse().ok()?;
    let identity = mapping.keys.identity.iter();
    let identity = identity.map(|index| values.get(*index)?.as_deref());
    let id = RowId::from_values(identity.collect::<Option<Vec<_>>>()?);
    Some(PolledRow::new(
        RowHandle::new(id, version),
        StoredRow::from_texts(values),
    ))
}
