//! Walks a table in pages of its unique key, to find expired and stranded rows.

use super::writes::{OnLock, Write, WriteResult};
use super::{Database, Result};
use crate::model::scale_limit;
use crate::source::mysql::connection::{TextRow, quote};
use crate::source::poll::{Purge, PurgedPage, RowId, StrandedPage, StrandedRows, TableMapping};
use crate::source::sql::SqlDatabase;

/// The number of rows in a page, or in the smallest one.
const PAGE_ROWS: usize = 1000;

impl Database {
    /// Returns the identity and `columns` of the rows that follow `position`, and the position of
    /// the next page unless this is the last.
    async fn read_page(
        &self,
        table: &TableMapping,
        columns: &str,
        (position, is_descending): (Option<&RowId>, bool),
        size: usize,
    ) -> Result<(Vec<TextRow>, Option<RowId>)> {
        let identity = self.identity(table)?;
        let range = position.map(|row| identity.follows(row, is_descending));
        let sql = format!(
            "SELECT {}, {columns} FROM {} WHERE {} ORDER BY {} LIMIT {size}",
            identity.key.select_list(),
            identity.source,
            range.as_deref().unwrap_or("1 = 1"),
            identity.key.order_list(is_descending)
        );
        let rows = self.connection.query(&sql).await?;
        let last = rows.last().filter(|_| rows.len() == size);
        let next = last.and_then(|row| identity.read(row));
        Ok((rows, next))
    }

    /// See [`PollSession::purge`](crate::source::poll::interface::PollSession::purge).
    pub(in crate::source::mysql) async fn purge(
        &self,
        table: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage> {
        let (builder, identity) = (Self::sql(table), self.identity(table)?);
        let Some(expired) = builder.expired_condition() else {
            return Ok(PurgedPage::default());
        };
        let state = format!(
            "CASE WHEN {expired} THEN 'expired' WHEN {} THEN 'kept' END",
            builder.delivered_condition()
        );
        let page = self.read_page(table, &state, (after, false), scale_limit(PAGE_ROWS));
        let (page, next) = page.await?;
        let is = |row: &TextRow, state| row.text(identity.key.len()) == Some(state);
        let rows = page.iter().filter(|row| is(row, "expired"));
        let rows = Vec::from_iter(rows.filter_map(|row| Some((identity.read(row)?, None))));
        // Only numbers say that later rows are younger.
        let is_at_end =
            table.keys.is_numbered && rows.is_empty() && page.iter().any(|row| is(row, "kept"));
        let mut count = rows.len();
        if purge == Purge::Delete && count > 0 {
            // The condition is checked again, because an update can make a row pending.
            let write = Write {
                table,
                rows,
                condition: &expired,
                steps: vec![(None, "1 = 1")],
                result: WriteResult::Nothing,
                on_lock: OnLock::Skip,
            };
            count = self.write(&write).await?.map_or(0, |it| it.rows.len());
        }
        Ok(PurgedPage {
            resume_after: next.filter(|_| !is_at_end),
            rows: count as u64,
        })
    }

    /// Counts the stranded rows in the page that precedes `position`.
    pub(in crate::source::mysql) async fn find_stranded_rows(
        &self,
        table: &TableMapping,
        position: Option<&RowId>,
        scale: u32,
    ) -> Result<StrandedPage> {
        let Some(is_stranded) = Self::sql(table).stranded_condition() else {
            return Ok(StrandedPage::default());
        };
        let column = table.status_column();
        let state = column.map_or("NULL".to_owned(), |name| {
            let text = Self::DIALECT.text(&table.table, &quote(name));
            let text = Self::DIALECT.cast_to_text(&text);
            format!("LEFT({text}, {})", StrandedRows::MAX_STATE_LENGTH + 1)
        });
        let (columns, first) = (format!("{is_stranded}, {state}"), table.keys.identity.len());
        let size = scale_limit(PAGE_ROWS) * scale as usize;
        let page = self.read_page(table, &columns, (position, true), size);
        let (page, next) = page.await?;
        let mut rows = StrandedRows::by_column(column);
        for row in page.iter().filter(|row| row.text(first) == Some("1")) {
            rows.add(row.text(first + 1), 1);
        }
        Ok(StrandedPage {
            rows,
            next,
            inserted: None,
        })
    }
}
