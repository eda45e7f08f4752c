//! Reads the rows stored in outbox tables.

pub(super) mod composite;
mod deletions;
mod liveness;
mod newest;
mod range;
pub(in crate::source::postgres) mod series;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures_util::TryStreamExt;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio::task::JoinSet;

use super::pages::PageSummary;
use super::row_order::order_by_clause;
use crate::model::{Column, ColumnType, TypeOid, Xid, canonical_uuid};
use crate::source::DatabaseError;
use crate::source::postgres::database::TextRows;
use crate::source::postgres::settings::{NO_TIMEOUTS, SILENCE_LIMITS, TEXT_FORMAT};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{
    DeliveredRows, Extent, FetchSize, RowCondition, RowSelection, RowVisitor, StoredRow, Table,
    TableReader,
};
use liveness::{ReaderState, keep_alive, read_ahead};
use series::Series;

const CURSOR: &str = "outboxd_rows";
const OPERATION: &str = "reading the outbox table's rows";
/// A result stays unread while the broker is slow, which the server would take for a lost client. Only
/// a transaction that may hold locks has [limits](liveness).
const MODE: &str = "ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL tcp_user_timeout = 0; \
                    SET LOCAL idle_in_transaction_session_timeout = 0";

/// A reader for stored outbox rows. It returns them in the stream's format, from one consistent
/// snapshot.
pub struct RowReader {
    session: Database,
    state: Arc<ReaderState>,
    /// The task that keeps the session alive. It ends when this is dropped.
    _keep_alive: JoinSet<()>,
    has_open_scan: AtomicBool,
    /// Whether the transaction has ended, so that a pooler can use the backend for other clients.
    is_suspended: AtomicBool,
    /// The name of the cursor from which rows are fetched.
    cursor: parking_lot::Mutex<String>,
    series: parking_lot::Mutex<Series>,
}

impl RowReader {
    /// Starts a read transaction on an exported snapshot, or on the current data if `snapshot` is
    /// `None`.
    ///
    /// # Errors
    /// Fails if the server reports an error.
    pub async fn begin(
        session: Database,
        _major_version: u32,
        snapshot: Option<&str>,
    ) -> Result<Self, SourceError> {
        // Synchronised scans can start mid-table, which would make the row order vary.
        let stable_order = [("synchronize_seqscans", "off")];
        session
            .set(&[TEXT_FORMAT, NO_TIMEOUTS, &stable_order].concat())
            .await?;
        session.stop_repeating("idle_in_transaction_session_timeout");

        let mut mode = MODE.to_owned();
        if let Some(snapshot) = snapshot {
            mode += &format!("; SET TRANSACTION SNAPSHOT {}", escape_literal(snapshot));
        }

        mode += &format!("; {SILENCE_LIMITS}");
        session.begin("starting to read rows", Some(&mode)).await?;

        let state = Arc::new(ReaderState::default());
        state.has_limits.store(true, Ordering::Relaxed);
        let mut task = JoinSet::new();
        task.spawn(keep_alive(session.pinger(), Arc::clone(&state)));

        Ok(Self {
            session,
            state,
            _keep_alive: task,
            has_open_scan: AtomicBool::new(false),
            is_suspended: AtomicBool::new(false),
            cursor: CURSOR.to_owned().into(),
            series: parking_lot::Mutex::default(),
        })
    }

    /// Returns the session for a statement other than `FETCH`. Unread rows would block that
    /// statement, so they are buffered; outboxd itself runs none between the batches of a scan.
    async fn idle_session(&self) -> Result<&Database, SourceError> {
        let mut unread_rows = self.state.unread_rows.lock().await;
        if let Some(rows) = unread_rows.take() {
            *unread_rows = Some(read_ahead(rows, usize::MAX).await);
        }

        if self.is_suspended.swap(false, Ordering::Relaxed) {
            self.session.begin(OPERATION, Some(MODE)).await?;
        }
        if !self.state.has_limits.swap(true, Ordering::Relaxed) {
            self.session.execute(OPERATION, SILENCE_LIMITS).await?;
        }
        Ok(&self.session)
    }

    /// Records that the locks have been released, and the limits with them.
    fn on_transaction_end(&self) {
        self.state.has_limits.store(false, Ordering::Relaxed);
    }

    /// Starts a read transaction on the current data.
    pub(crate) async fn begin_current(session: Database) -> Result<Self, SourceError> {
        Self::begin(session, 0, None).await
    }

    pub(crate) fn session(&self) -> &Database {
        &self.session
    }

    /// Counts the selected rows.
    ///
    /// # Errors
    /// See [`open_scan`](Self::open_scan).
    pub(crate) async fn count_rows(
        &self,
        table: &Table,
        selection: &RowSelection,
    ) -> Result<u64, SourceError> {
        let count = format!(
            "SELECT count(*) FROM {}{}",
            table.sql_target(),
            selection.where_clause(&typed_columns(table))
        );
        let session = self.idle_session().await?;
        let row_security = session.require_all_rows_visible(table.relation.id).await?;
        let row = session.query_one(OPERATION, &count, &[]).await;
        let row = row.map_err(|error| row_security.explain(error, table.name()))?;
        Ok(u64::try_from(row.get::<_, i64>(0)).unwrap_or_default())
    }

    /// Passes a summary of each page that has selected rows to the callback. Only rows that match
    /// `wanted` are measured. The server reads no value that is stored out of line.
    /// Ages are counted back from `end`.
    pub(crate) async fn for_each_page(
        &self,
        (table, selection): (&Table, &RowSelection),
        wanted: Option<&RowCondition>,
        end: Xid,
        mut on_page: impl FnMut(PageSummary),
    ) -> Result<(), SourceError> {
        let columns = typed_columns(table);
        let wanted = wanted.map_or("true".to_owned(), |it| it.sql(&columns));
        let sql = PageSummary::query(table, &selection.where_clause(&columns), &wanted, end);
        let session = self.idle_session().await?;
        let row_security = session.require_all_rows_visible(table.relation.id).await?;
        let mut rows = session.stream_text_rows(OPERATION, &sql).await?;
        let explain = |error| row_security.explain(error, table.name());
        while let Some(row) = rows.try_next().await.map_err(explain)? {
            on_page(PageSummary::parse(&row)?);
        }
        Ok(())
    }

    /// Starts a scan.
    ///
    /// # Errors
    /// Fails if the role cannot read all rows, a column does not exist, or a value is invalid for
    /// its column type.
    pub(crate) async fn open_scan(
        &self,
        table: &Table,
        selection: &RowSelection,
    ) -> Result<(), SourceError> {
        let order = order_by_clause(table, &selection.order_by);
        let query = if self.series() == Series::InTurn && !order.is_empty() {
            select_by_location_sql(table, selection, &order)
        } else {
            select_sql(table, table.value_names(), selection) + &order
        };
        self.declare_cursor(table, &query).await
    }

    async fn declare_cursor(&self, table: &Table, query: &str) -> Result<(), SourceError> {
        let declare = format!(
            "DECLARE {} NO SCROLL CURSOR WITH HOLD FOR {query}",
            self.cursor.lock()
        );
        let session = self.idle_session().await?;
        let row_security = session.require_all_rows_visible(table.relation.id).await?;
        self.has_open_scan.store(true, Ordering::Relaxed);
        let result = session.execute(OPERATION, &declare).await;
        result.map_err(|error| row_security.explain(error, table.name()))
    }

    /// Passes the given columns of each selected row to the callback, in unspecified order.
    ///
    /// # Errors
    /// See [`open_scan`](Self::open_scan).
    pub(crate) async fn for_each_row(
        &self,
        table: &Table,
        columns: &[&str],
        selection: &RowSelection,
        on_row: &mut (dyn FnMut(&StoredRow) -> Result<(), SourceError> + Send),
    ) -> Result<(), SourceError> {
        let sql = select_sql(table, columns.iter().copied(), selection);
        let session = self.idle_session().await?;
        let row_security = session.require_all_rows_visible(table.relation.id).await?;
        // Rows are handled as they arrive, so memory use does not depend on their size or number.
        let mut outcome = Ok(());
        let visit = |row| {
            if outcome.is_ok() {
                outcome = on_row(&StoredRow::new(row));
            }
        };
        let result = session.for_each_text_row(OPERATION, &sql, visit).await;
        result.map_err(|error| row_security.explain(error, table.name()))?;
        outcome
    }

    /// Fetches the next rows, up to the one that reaches the byte limit. The result is empty at the
    /// end of the table.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, SourceError> {
        let mut unread_rows = self.state.unread_rows.lock().await;
        self.series().ensure_intact()?;

        let (mut batch, mut bytes) = (Vec::new(), 0);
        loop {
            let is_resumed = unread_rows.is_some();
            let mut rows = match unread_rows.take() {
                Some(rows) => rows,
                None => self.request_rows(fetch_size).await?,
            };
            while let Some(row) = rows.try_next().await? {
                let row = StoredRow::new(row).detach();
                bytes += row.size();
                batch.push(row);
                if bytes >= fetch_size.max_bytes() {
                    *unread_rows = Some(rows);
                    break;
                }
            }
            // The end of an earlier `FETCH` is not the end of the table.
            if !batch.is_empty() || !is_resumed {
                fetch_size.learn(batch.iter());
                if self.series() != Series::None && unread_rows.is_none() && !batch.is_empty() {
                    // The server produces the next rows while these are sent. They wait in the socket.
                    *unread_rows = Some(self.request_rows(fetch_size).await?);
                    tokio::task::yield_now().await;
                }
                return Ok(batch);
            }
        }
    }

    async fn request_rows(&self, fetch_size: &FetchSize) -> Result<TextRows, SourceError> {
        let fetch = format!("FETCH {} FROM {}", fetch_size.rows(), self.cursor.lock());
        self.session.stream_text_rows(OPERATION, &fetch).await
    }

    /// Closes the current scan.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn close(&self) -> Result<(), SourceError> {
        *self.state.unread_rows.lock().await = None;
        self.has_open_scan.store(false, Ordering::Relaxed);
        let close = format!("CLOSE {}", self.cursor.lock());
        self.session.execute(OPERATION, &close).await
    }

    /// Releases the table locks. The next scan sees a new snapshot.
    ///
    /// DDL waits for every transaction that has read the table, and all other sessions queue behind
    /// the DDL. For an open scan, the server materialises the rows that have not been fetched yet.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn release_table_locks(&self) -> Result<(), SourceError> {
        let session = self.idle_session().await?;
        if session.has_shared_backend() && !self.has_open_scan.load(Ordering::Relaxed) {
            self.is_suspended.store(true, Ordering::Relaxed);
            self.on_transaction_end();
            return session.commit(OPERATION).await;
        }
        // In a single request, so that a pooler leaves the session on the backend with the cursor.
        let sql = format!("COMMIT; BEGIN {MODE}");
        session.execute(OPERATION, &sql).await?;
        self.on_transaction_end();
        Ok(())
    }

    /// Ends the read transaction.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub(crate) async fn end(&self) -> Result<(), SourceError> {
        *self.state.unread_rows.lock().await = None;
        self.on_transaction_end();
        match self.series() {
            Series::None | Series::InTurn => self.session.commit(OPERATION).await,
            Series::Held | Series::RolledBack => Ok(()),
        }
    }
}

fn select_sql<'c>(
    table: &Table,
    columns: impl Iterator<Item = &'c str>,
    selection: &RowSelection,
) -> String {
    let names: Vec<String> = columns
        .map(|it| table.value_sql(it, composite::value_sql))
        .collect();
    let condition = selection.where_clause(&typed_columns(table));
    format!(
        "SELECT {} FROM {}{condition}",
        names.join(", "),
        table.sql_target()
    )
}

/// Returns a query that sorts only the rows' locations, and then reads each row. The sort of a large
/// table then needs about as much temporary space as an index.
fn select_by_location_sql(table: &Table, selection: &RowSelection, order: &str) -> String {
    let mut keys = vec!["tableoid".to_owned(), "ctid".to_owned()];
    if table.is_partitioned {
        // The primary key includes the partition key, so the server searches only the row's partition.
        let primary_key = table.facts.primary_key.iter();
        keys.extend(primary_key.map(|name| escape_identifier(name)));
    }
    let located = Vec::from_iter(keys.iter().map(|key| format!("outboxd_sorted.{key}")));
    let keys = keys.join(", ");

    format!(
        "SELECT outboxd_row.* FROM (SELECT {keys} FROM {}{}{order} OFFSET 0) AS outboxd_sorted, \
         LATERAL ({} WHERE ({keys}) = ({}) OFFSET 0) AS outboxd_row",
        table.sql_target(),
        selection.where_clause(&typed_columns(table)),
        select_sql(table, table.value_names(), &RowSelection::default()),
        located.join(", ")
    )
}

#[async_trait]
impl TableReader for RowReader {
    fn can_page_unordered(&self) -> bool {
        true
    }

    fn max_listed_ids(&self) -> usize {
        10_000
    }

    async fn count(&self, table: &Table, selection: &RowSelection) -> Result<u64, DatabaseError> {
        let count = self.count_rows(table, selection).await;
        // Unlike a refused count, this failure leaves the transaction unusable.
        let ended = self.end_turn().await;
        ended.map_err(|error| DatabaseError::from(error).with_refusal(false))?;
        Ok(count?)
    }

    async fn has_kept_every_row(&self, table: &Table) -> Result<bool, DatabaseError> {
        Ok(self.has_row_for_each_insert(table).await?)
    }

    async fn visit(
        &self,
        table: &Table,
        columns: &[&str],
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<(), DatabaseError> {
        Ok(self
            .for_each_row(table, columns, selection, &mut |row| Ok(visitor(row)?))
            .await?)
    }

    async fn open(&self, table: &Table, selection: &RowSelection) -> Result<(), DatabaseError> {
        Ok(self.open_in_series(table, selection).await?)
    }

    async fn open_for(
        &self,
        table: &Table,
        selection: &RowSelection,
        extent: Extent,
    ) -> Result<(), DatabaseError> {
        match extent {
            Extent::First(count) => Ok(self.open_range(table, selection, 0, count).await?),
            Extent::Unknown | Extent::All => self.open(table, selection).await,
        }
    }

    async fn open_newest(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool, DatabaseError> {
        Ok(self.open_newest_scan(table, selection, limit).await?)
    }

    async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, DatabaseError> {
        Ok(Self::fetch(self, fetch_size).await?)
    }

    async fn close(&self) -> Result<(), DatabaseError> {
        Self::close(self).await?;
        Ok(self.end_turn().await?)
    }

    async fn release_locks(&self) -> Result<(), DatabaseError> {
        Ok(self.release_table_locks().await?)
    }
}

impl RowSelection {
    fn where_clause(&self, columns: &[Column]) -> String {
        let conditions = self.conditions.iter();
        let conditions: Vec<String> = conditions.map(|condition| condition.sql(columns)).collect();
        match conditions.is_empty() {
            true => String::new(),
            false => format!(" WHERE {}", conditions.join(" AND ")),
        }
    }
}

impl RowCondition {
    fn sql(&self, columns: &[Column]) -> String {
        let one_of = |name: &str, texts: &[String]| composite::one_of(columns, name, texts);
        match self {
            Self::OneOf { column, texts } => one_of(column, texts),
            Self::NoneOf { column, texts } => format!("({}) IS NOT TRUE", one_of(column, texts)),
            Self::Since { column, text } => {
                format!("{} >= {}", escape_identifier(column), escape_literal(text))
            }
            Self::Until { column, text } => {
                format!("{} < {}", escape_identifier(column), escape_literal(text))
            }
            Self::SinceTransaction(xid) => xid.written_since_condition(),
            Self::Delivered(DeliveredRows(condition)) => condition.clone(),
        }
    }
}

/// Returns the table's columns, with each domain replaced by its base type.
fn typed_columns(table: &Table) -> Vec<Column> {
    let mut columns = table.relation.columns.clone();
    for column in &mut columns {
        let facts = table.facts.column(&column.name);
        if let Some(ColumnType::BuiltIn { oid, .. }) = facts.map(|facts| &facts.column_type) {
            column.type_oid = *oid;
        }
    }
    columns
}

/// Returns the condition that the column equals one of the values.
///
/// UUIDs, integers and strings are compared in the column's type, so that an index can be used.
/// Values that are invalid for the type match no row. Other types are compared as text.
pub(super) fn one_of_condition(column: &Column, values: &[String]) -> String {
    match literal_form(column) {
        Some((to_literal, _)) => in_list(&escape_identifier(&column.name), values, to_literal),
        None => text_condition(&column.name, values),
    }
}

/// Like [`one_of_condition`], but as a join, because the server would plan and prepare a list once for
/// each partition. Returns `None` for the types that are compared as text.
pub(super) fn join_condition(column: &Column, values: &[String]) -> Option<String> {
    let (to_literal, type_name) = literal_form(column)?;
    let literals = Vec::from_iter(values.iter().filter_map(|text| to_literal(text)));
    Some(format!(
        "{} IN (SELECT pg_catalog.unnest(ARRAY[{}]::pg_catalog.{type_name}[]))",
        escape_identifier(&column.name),
        literals.join(", ")
    ))
}

type ToLiteral = fn(&str) -> Option<String>;

/// Returns how a value becomes a literal that the column's index can find, and that literal's type.
fn literal_form(column: &Column) -> Option<(ToLiteral, &'static str)> {
    let to_uuid: ToLiteral = |text| canonical_uuid(text).map(|uuid| escape_literal(&uuid));
    let to_integer: ToLiteral = |text| Some(text.trim().parse::<i64>().ok()?.to_string());
    match column.type_oid {
        TypeOid::UUID => Some((to_uuid, "uuid")),
        // An index on any integer type supports comparisons with the others.
        TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8 => Some((to_integer, "int8")),
        TypeOid::TEXT | TypeOid::VARCHAR => Some((text_literal, "text")),
        TypeOid::BPCHAR => Some((text_literal, "bpchar")),
        _ => None,
    }
}

fn text_condition(column: &str, values: &[String]) -> String {
    let expression = format!("{}::text", escape_identifier(column));
    in_list(&expression, values, text_literal)
}

/// Quotes the text, unless it contains NUL, which PostgreSQL cannot store.
fn text_literal(text: &str) -> Option<String> {
    (!text.contains('\0')).then(|| escape_literal(text))
}

fn in_list(expression: &str, values: &[String], to_literal: ToLiteral) -> String {
    let literals: Vec<String> = values.iter().filter_map(|text| to_literal(text)).collect();
    match literals.is_empty() {
        true => "false".to_owned(),
        false => format!("{expression} IN ({})", literals.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_quotes_identifiers_and_values() {
        let all_rows = RowSelection::default();
        assert_eq!(all_rows.where_clause(&[]), "");
        let filtered_rows = RowSelection {
            conditions: vec![
                RowCondition::OneOf {
                    column: "Id".to_owned(),
                    texts: vec!["a".to_owned(), "b'; DROP".to_owned()],
                },
                RowCondition::Since {
                    column: "at".to_owned(),
                    text: "now".to_owned(),
                },
            ],
            order_by: Vec::new(),
        };
        assert_eq!(
            filtered_rows.where_clause(&[]),
            r#" WHERE "Id"::text IN ('a', 'b''; DROP') AND "at" >= 'now'"#
        );
    }

    #[test]
    fn values_are_compared_in_the_column_type() {
        let uuid = "A0EEBC999C0B4EF8BB6D6BB9BD380A11";
        for (type_oid, values, expected) in [
            (
                TypeOid::UUID,
                [uuid, "7"],
                r#""id" IN ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11')"#,
            ),
            (TypeOid::UUID, ["", "7"], "false"),
            (TypeOid::INT4, ["-7", "7 OR true"], r#""id" IN (-7)"#),
            (TypeOid::INT8, ["99999999999999999999", uuid], "false"),
            (TypeOid::VARCHAR, ["a'", "b\0"], r#""id" IN ('a''')"#),
            (TypeOid::DATE, ["a", "b"], r#""id"::text IN ('a', 'b')"#),
        ] {
            let column = Column {
                name: "id".to_owned(),
                type_oid,
                type_modifier: -1,
                is_key: true,
            };
            let values = values.map(str::to_owned);
            assert_eq!(one_of_condition(&column, &values), expected);
        }
    }
}
