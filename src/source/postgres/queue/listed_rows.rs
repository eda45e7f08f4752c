//! Reads a backlog whose order no index has, by listing many of its rows with one sort.

use super::rows::READ_OPERATION;
use crate::clock;
use crate::source::poll::{Batch, Cursor, Listing, ReadRequest, RowId, Share, TableMapping};
use crate::source::postgres::{Database, SourceError};

impl TableMapping {
    /// Reads the next rows of the list, which is replaced if it is used up or too old.
    pub(super) async fn read_listed(
        &self,
        database: &Database,
        share: &Share,
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
        mut listing: Listing,
    ) -> Result<Batch, SourceError> {
        if !listing.is_usable() {
            let size = Listing::next_size(Some(listing), request);
            listing = self.list(database, share, request, size).await?;
        }

        let ids = listing.peek(request.limit);
        let sql = self.lookup_query(share, request, &ids);
        let (batch, _) = self
            .collect(database, share, cursor, request, sql, None)
            .await?;
        let Batch::Rows { rows, has_more } = batch else {
            return Ok(batch);
        };

        // A read that has reached a limit has not seen the rows after its last one.
        let used = if has_more {
            let last = rows.last().map(|row| row.id());
            let index = ids.iter().position(|id| Some(id) == last);
            index.map_or(0, |index| index + 1)
        } else {
            ids.len()
        };
        listing.advance(used);
        cursor.listing = Some(listing).filter(Listing::has_more);

        // Only a read from the start shows that nothing is left.
        Ok(Batch::Rows {
            rows,
            has_more: true,
        })
    }

    /// Lists the first `size` rows that the request asks for.
    async fn list(
        &self,
        database: &Database,
        share: &Share,
        request: &ReadRequest<'_>,
        size: usize,
    ) -> Result<Listing, SourceError> {
        let started = clock::now();
        let conditions = self.selection_conditions(share, request, true);
        let sql = format!(
            "{} SELECT {} FROM {} WHERE {} ORDER BY {} LIMIT {size}",
            self.prefer_index(),
            self.identity_list(),
            self.table.sql_target(),
            conditions.join(" AND "),
            self.sql().sort_keys().join(", ")
        );

        let mut rows = Vec::new();
        let mut has_null = false;
        let on_row = |row: tokio_postgres::SimpleQueryRow| {
            let values: Option<Vec<&str>> = (0..row.len()).map(|index| row.get(index)).collect();
            // The list ends before a row without an identity, which the next read reports.
            has_null |= values.is_none();
            rows.extend(values.filter(|_| !has_null).map(RowId::from_values));
        };
        database
            .for_each_text_row(READ_OPERATION, &sql, on_row)
            .await?;
        Ok(Listing::new(rows, size, started))
    }

    /// Returns the query for those of these rows that can still be sent, in the list's order.
    fn lookup_query(&self, share: &Share, request: &ReadRequest<'_>, ids: &[RowId]) -> String {
        let (arrays, aliases) = self.identity_arrays(ids.iter());
        let conditions = self.selection_conditions(share, request, false);

        // `coalesce` keeps the planner from searching the index on pending rows for each of them.
        format!(
            "SELECT outboxd_row.* FROM unnest({arrays}) AS outboxd_listed ({aliases}), LATERAL (
                 SELECT {}, ctid, 0 FROM {} WHERE ({}) = ({aliases}) AND coalesce({}, false) OFFSET 0) AS outboxd_row",
            self.sql().select_list(self.version().0),
            self.table.sql_target(),
            self.identity_list(),
            conditions.join(" AND ")
        )
    }
}
