//! Reads pending rows, by listing their identities and then fetching them.

use std::collections::HashSet;
use std::ops::ControlFlow;

use super::dialect::exact;
use super::{Database, Identity, Layout, Result};
use crate::clock;
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::{TextRow, literal, quote};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::values::{self, select_expression};
use crate::source::poll::{
    Batch, Cursor, Listing, PolledRow, ReadRequest, RowHandle, RowId, Share, TableMapping,
};
use crate::source::sql::{QueueSql, SqlDatabase};

impl Database {
    /// See [`PollSession::read`](crate::source::poll::interface::PollSession::read).
    pub(in crate::source::mysql) async fn read(
        &self,
        table: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: &ReadRequest<'_>,
    ) -> Result<Batch> {
        let (layout, identity) = (self.layout(table)?, self.identity(table)?);
        let mut has_locked_rows = self.has_locked_rows.lock().await;
        if share.locks_rows() && !*has_locked_rows {
            self.connection.execute("START TRANSACTION").await?;
            *has_locked_rows = true;
        }
        let condition = readable_condition(&Self::sql(table), share, &request.blocked_keys);
        let previous = cursor.listing.take().filter(|_| !share.locks_rows());
        let is_continued = previous.as_ref().is_some_and(Listing::is_usable);
        let mut listing = match previous {
            Some(listing) if is_continued => listing,
            previous => {
                let size = Listing::next_size(previous, request);
                self.list(table, &condition, share, request, size).await?
            }
        };

        let (columns, ids) = (select_list(table, &layout), listing.peek(request.limit));
        let cells = values::ResultDecoder::new(&layout.definition.columns);
        let convert = |row: &TextRow| cells.read_from(row, identity.key.len());
        let (query, max_bytes) = ((&*columns, &*condition), request.max_bytes.max(1));
        let fetch = identity.fetch(&self.connection, query, &ids, max_bytes, &convert);
        let (fetched, count) = fetch.await?;
        if !fetched.is_empty() {
            layout.verify(&self.connection).await?;
        }
        listing.advance(count);
        // Only a new list shows that nothing is left.
        let has_more = listing.has_more() || is_continued;
        cursor.listing = Some(listing);

        let rows = fetched.into_iter().map(|(id, mut values)| {
            let version = values.pop().ok_or_else(|| {
                MySqlError::Protocol(format!("a row of table {} has no version", table.name()))
            })?;
            Ok(PolledRow::new(RowHandle::new(id, version), values))
        });
        let rows = rows.collect::<Result<_>>()?;
        Ok(Batch::Rows { rows, has_more })
    }

    /// Lists the first `size` rows that meet the condition and that the request does not exclude.
    async fn list(
        &self,
        table: &TableMapping,
        condition: &str,
        share: &Share,
        request: &ReadRequest<'_>,
        size: usize,
    ) -> Result<Listing> {
        let (builder, identity, started) = (Self::sql(table), self.identity(table)?, clock::now());
        let mut conditions = vec![condition.to_owned()];
        conditions.extend(hold_conditions(&builder, &identity, request));
        let blocked: HashSet<&RowId> = request.blocked_rows.iter().copied().collect();
        let sql = format!(
            "SELECT {} FROM {} WHERE {} ORDER BY {} LIMIT {}{}",
            identity.key.select_list(),
            builder.table(),
            conditions.join(" AND "),
            builder.order_list(),
            size + request.in_flight.len() + blocked.len(),
            match share.locks_rows() {
                true => " FOR UPDATE SKIP LOCKED",
                false => "",
            }
        );
        let (mut rows, mut has_null) = (Vec::new(), false);
        let add = |row| {
            match identity.read(&row) {
                Some(id) if request.in_flight.contains(&id) || blocked.contains(&id) => {}
                Some(id) => rows.push(id),
                None => has_null = true,
            }
            ControlFlow::Continue(())
        };
        self.connection.visit(&sql, add).await?;
        match has_null {
            false => Ok(Listing::new(rows, size, started)),
            true => Err(MySqlError::Unusable(format!(
                "a pending row of table {} has NULL in its identity ({}); fill it in, or set outboxd.poll.identity \
                 to columns that are NOT NULL",
                table.name(),
                table.identity_columns().join(", ")
            ))),
        }
    }

    /// Releases the locks of the rows that were read.
    pub(in crate::source::mysql) async fn unlock_rows(&self) -> Result<()> {
        let mut has_locked_rows = self.has_locked_rows.lock().await;
        if std::mem::take(&mut *has_locked_rows) {
            self.connection.execute("COMMIT").await?;
        }
        Ok(())
    }
}

fn literals(texts: &[&str]) -> String {
    Vec::from_iter(texts.iter().map(|text| literal(text))).join(", ")
}

/// Returns the condition for the ready rows of this share whose key is not blocked.
fn readable_condition(builder: &QueueSql<'_>, share: &Share, blocked_keys: &[&str]) -> String {
    let (mut conditions, key) = (vec![builder.ready_condition()], builder.key_expression());
    if let Some(key) = key.as_ref().filter(|_| !blocked_keys.is_empty()) {
        conditions.push(format!(
            "({key} IN ({})) IS NOT TRUE",
            literals(blocked_keys)
        ));
    }
    if let Some(parts) = share.key_parts() {
        // Rows without a key are assigned by their identity. All releases must agree on the hash.
        let identity = builder.mapping.identity_columns().into_iter();
        let identity = identity.map(|name| format!("CAST({} AS BINARY)", quote(name)));
        conditions.push(format!(
            "CRC32(COALESCE({}, CONCAT({}))) % {} IN ({})",
            key.as_deref().unwrap_or("NULL"),
            Vec::from_iter(identity).join(", "),
            share.parts(),
            Vec::from_iter(parts.map(|it| it.to_string()).chain(["NULL".to_owned()])).join(", ")
        ));
    }
    conditions.join(" AND ")
}

fn hold_conditions(
    builder: &QueueSql<'_>,
    identity: &Identity,
    request: &ReadRequest<'_>,
) -> Vec<String> {
    let held = &request.held;
    let has_route = (!held.routes.is_empty()).then(|| {
        let route = exact(&builder.route_expression());
        format!("(COALESCE({route}, '') IN ({}))", literals(&held.routes))
    });
    let is_last = held.up_to.map(std::slice::from_ref);
    builder.hold_conditions(held, has_route, is_last.map(|it| identity.is_one_of(it)))
}

/// Returns what [`QueueSql::select_list`] does, with the expressions that the cells are read from.
fn select_list(table: &TableMapping, layout: &Layout) -> String {
    let columns = layout.definition.columns.iter().enumerate();
    let columns = columns.map(
        |(index, column)| match table.unused_columns.contains(&index) {
            true => "NULL".to_owned(),
            false => select_expression(column),
        },
    );
    let builder = Database::sql(table);
    let computed = builder.computed_values();
    let doubt = builder.doubt_expression(false);
    let version = version_expression(table, layout);
    Vec::from_iter(columns.chain(computed).chain(doubt).chain([version])).join(", ")
}

/// Returns the expression for a row's version: 60 bits of a hash of the columns that are read.
pub(super) fn version_expression(table: &TableMapping, layout: &Layout) -> String {
    let columns = layout.definition.columns.iter().enumerate();
    let columns = columns.filter(|(index, _)| !table.unused_columns.contains(index));
    let values = columns.map(
        |(_, column)| match (column.data_type(), quote(&column.name)) {
            // A concatenation beyond `max_allowed_packet` would be NULL.
            (DataType::Text(_) | DataType::Blob(_) | DataType::Json, name) => {
                format!("COALESCE(SHA2({name}, 256), '-')")
            }
            (_, name) => format!("COALESCE(HEX(CAST({name} AS BINARY)), '-')"),
        },
    );
    format!(
        "CONV(LEFT(SHA2(CONCAT_WS(',', {}), 256), 15), 16, 10)",
        Vec::from_iter(values).join(", ")
    )
}
