//! An ordered scan of a table, which returns each row that exists throughout.
//!
//! The scan lists the next rows, and fetches by their identities those whose values did not come with the
//! list, so its memory is bounded (rule R5). In the order of the table's key, each list is a query for the
//! rows that follow the last one listed. In any other order, such queries would miss a row whose sort key
//! changes, and could each take a pass over the table, so all lists are parts of one cursor's result.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::time::Duration;

use super::cursor::Cursor;
use super::listing::{Listing, RowForm};
use super::statistics::read_size;
use crate::model::{Zone, scale_limit};
use crate::source::advisory::Advisory;
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::{Connection, TextRow, quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::queue::{Bound, Identity, Layout, SessionZone, SortKey, has_value};
use crate::source::mysql::values;
use crate::source::poll::RowId;
use crate::source::table::{FetchSize, RowCondition, RowSelection, StoredRow, Table};

type Result<T> = std::result::Result<T, MySqlError>;

/// The number of rows that are listed at once, without their values.
const LIST_ROWS: usize = 10_000;

/// The size up to which the server copies a table's whole rows for a cursor.
const MAX_COPIED_BYTES: u64 = 1 << 30;

/// The server has no temporary file, disk space, sort memory or prepared statement for a cursor.
const CURSOR_ERRORS: [u16; 11] = [1, 3, 14, 1004, 1021, 1026, 1030, 1038, 1041, 1114, 1461];

/// The time allowed for finding the newest rows, and the errors for exceeding it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT_ERRORS: [u16; 3] = [1028, 1969, 3024];

pub(super) struct Scan {
    layout: Layout,
    form: RowForm,
    order: SortKey,
    /// Whether the order is that of the identity, so that the scan needs no cursor.
    pub(super) is_in_key_order: bool,
    /// The condition on the rows that are returned, and that on those which a page lists.
    condition: String,
    pub(super) list_condition: String,
    select_list: String,
    /// The same values for a cursor, unless one of them could change in it.
    string_list: Option<String>,
    /// Whether the rows are listed with their values.
    lists_values: bool,
    cursor: Option<Cursor>,
    listed: VecDeque<RowId>,
    /// The sort key of the last row listed.
    position: Option<Vec<Option<String>>>,
    has_listed_all: bool,
}

impl Scan {
    /// Prepares to read these values of the selected rows, in the selection's order or in any.
    pub(super) async fn open(
        connection: &Connection,
        table: &Table,
        names: &[&str],
        selection: &RowSelection,
        is_ordered: bool,
    ) -> Result<Self> {
        let layout = Layout::load(connection, table.name()).await?;
        let key = find_key(&layout, selection)?;
        let key = Vec::from_iter(key.iter().map(String::as_str));
        let order = selection.order_by.iter().filter(|_| is_ordered);
        let mut order = Vec::from_iter(order.map(String::as_str));
        let tie_breakers = Vec::from_iter(key.iter().filter(|it| !order.contains(it)).copied());
        order.extend(tie_breakers);

        let has_timestamp = |names: &[&str]| {
            let mut columns = names.iter().filter_map(|it| layout.definition.column(it));
            columns.any(|it| matches!(it.data_type(), DataType::Timestamp(_)))
        };
        let mut is_steady =
            !has_timestamp(&order) || SessionZone::read(connection).await?.is_steady;
        if !is_steady && has_timestamp(&key) {
            // A lookup by a local time that occurs twice would miss rows.
            connection.execute("SET time_zone = '+00:00'").await?;
            is_steady = true;
        }

        let computed = |name: &str| {
            table
                .facts
                .computed
                .iter()
                .find(|it| it.column.name == name)
        };
        let (computed_names, stored): (Vec<&str>, Vec<&str>) =
            names.iter().partition(|name| computed(name).is_some());
        let columns = stored.iter().map(|name| layout.column(name));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let expressions = columns.iter().map(|it| values::select_expression(it));
        let computed_sql = computed_names.iter().map(|it| table.value_sql(it, quote));
        let select_list = Vec::from_iter(expressions.chain(computed_sql)).join(", ");
        let selected = [stored, computed_names].concat();
        let place = |name: &&str| selected.iter().position(|it| it == name);
        let condition = where_condition(table, selection)?;
        let places = (selected != names).then(|| names.iter().filter_map(place).collect());
        let strings = columns.iter().map(|it| values::string_expression(it));
        let strings = strings.collect::<Option<Vec<_>>>();
        let strings = strings.filter(|strings| strings.len() == names.len());

        // With a condition, another index may suit a page better, and the server would sort the values.
        let identity = Identity::new(&layout, &key)?;
        let is_range =
            identity.has_ordered_index && order == key && selection.conditions.is_empty();
        Ok(Self {
            form: RowForm::new(identity, &columns, places),
            order: SortKey::new(&layout, &order, is_steady)?,
            is_in_key_order: order.starts_with(&key),
            list_condition: condition.clone(),
            condition,
            select_list,
            string_list: strings.map(|strings| strings.join(", ")),
            lists_values: is_range,
            cursor: None,
            listed: VecDeque::new(),
            position: None,
            has_listed_all: false,
            layout,
        })
    }

    /// Lets the server list the first rows or all of them now, and keep the list. That takes one pass over
    /// the table, and temporary space for the rows' keys.
    pub(super) async fn open_cursor(
        &mut self,
        connection: &Connection,
        options: &MySqlOptions,
        limit: Option<usize>,
    ) -> Result<()> {
        let mut query = self.cursor_query(&self.form.identity.key.text_list());
        query.extend(limit.map(|limit| format!(" LIMIT {limit}")));
        let cursor = Cursor::open(options, connection, &query).await;
        self.cursor = Some(cursor.map_err(|error| self.explain_refusal(error))?);
        Ok(())
    }

    /// Like [`Self::open_cursor`], but with the rows' values if the server has room for them. That spares
    /// it a lookup for each row.
    pub(super) async fn open_copy(
        &mut self,
        connection: &Connection,
        options: &MySqlOptions,
    ) -> Result<()> {
        let size = read_size(connection, self.layout.name()).await;
        let size = size.unless_refused()?;
        if let Some(values) = &self.string_list
            && size.is_some_and(|bytes| bytes <= MAX_COPIED_BYTES)
        {
            let keys = self.form.identity.key.text_list();
            let query = self.cursor_query(&format!("{keys}, {values}"));
            match Cursor::open(options, connection, &query).await {
                Ok(cursor) => {
                    self.cursor = Some(cursor);
                    self.lists_values = true;
                    return Ok(());
                }
                Err(error) if error.code().is_none() => return Err(error),
                Err(error) => tracing::debug!("The server has not copied the rows: {error}."),
            }
        }
        self.open_cursor(connection, options, None).await
    }

    fn cursor_query(&self, select_list: &str) -> String {
        format!(
            "SELECT {select_list} FROM {} WHERE {} ORDER BY {}",
            quote_table(self.layout.name()),
            self.condition,
            self.order.order_list(false)
        )
    }

    /// Adds the remedy to an error for which the server lacks a resource. No other order takes the
    /// place of the right one (rule R3).
    fn explain_refusal(&self, error: MySqlError) -> MySqlError {
        if !error
            .code()
            .is_some_and(|code| CURSOR_ERRORS.contains(&code))
        {
            return error;
        }

        MySqlError::Unusable(format!(
            "the server cannot sort the rows of table {}: {error}; free about 250 MB for each million rows in \
             its tmpdir and its data directory, or raise the limit that it names, and try again; or select \
             fewer rows, with outboxd.snapshot.filter for a snapshot or --since for a command",
            self.layout.name()
        ))
    }

    /// Returns the next rows, or an empty vector at the end.
    pub(super) async fn fetch(
        &mut self,
        connection: &Connection,
        fetch_size: &mut FetchSize,
    ) -> Result<Vec<StoredRow>> {
        while !(self.listed.is_empty() && self.has_listed_all) {
            let rows = if self.listed.is_empty() {
                self.list_next(connection, fetch_size).await?
            } else {
                self.fetch_listed(connection, fetch_size).await?
            };
            if !rows.is_empty() {
                self.layout.verify(connection).await?;
                fetch_size.learn(rows.iter());
                return Ok(rows);
            }
        }
        Ok(Vec::new())
    }

    /// Returns the next of the listed rows, apart from those that have been deleted.
    async fn fetch_listed(
        &mut self,
        connection: &Connection,
        fetch_size: &FetchSize,
    ) -> Result<Vec<StoredRow>> {
        let ids = Vec::from_iter(self.listed.iter().take(fetch_size.rows()).cloned());
        let query = (&*self.select_list, &*self.condition);
        let convert = |row: &TextRow| self.form.convert(row);
        let identity = &self.form.identity;
        let fetch = identity.fetch(connection, query, &ids, fetch_size.max_bytes(), &convert);

        let (rows, count) = fetch.await?;
        self.listed.drain(..count);
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }

    /// Lists the next rows, and returns those that have come with their values.
    async fn list_next(
        &mut self,
        connection: &Connection,
        fetch_size: &FetchSize,
    ) -> Result<Vec<StoredRow>> {
        let mut limit = scale_limit(LIST_ROWS);
        let mut listing = Listing::default();
        if self.lists_values {
            limit = limit.min(fetch_size.rows());
            listing = Listing::with_values(fetch_size.max_bytes());
        }

        if let Some(cursor) = &mut self.cursor {
            let add = |row| listing.add(&self.form, row);
            self.has_listed_all = !cursor.fetch(limit, add).await?;
        } else {
            let sql = self.page_query(false, limit);
            self.list_page(connection, &sql, &mut listing).await?;
            self.has_listed_all = listing.len() < limit;
        }
        self.accept(listing)
    }

    fn accept(&mut self, listing: Listing) -> Result<Vec<StoredRow>> {
        if listing.has_null {
            return Err(no_key(&self.layout));
        }
        self.listed = listing.ids;
        Ok(listing.rows)
    }

    /// Limits the scan to the last rows, newest first. Returns `false` if that takes too long.
    pub(super) async fn list_newest(
        &mut self,
        connection: &Connection,
        limit: usize,
    ) -> Result<bool> {
        self.lists_values = false;
        self.has_listed_all = true;
        let sql = connection.with_time_limit(&self.page_query(true, limit), SEARCH_TIMEOUT);

        let mut listing = Listing::default();
        match self.list_page(connection, &sql, &mut listing).await {
            Err(error) if is_search_timeout(&error) => Ok(false),
            Err(error) => Err(error),
            Ok(()) => self.accept(listing).map(|_| true),
        }
    }

    /// Returns the query for the next identities, with their values or else their sort keys.
    fn page_query(&self, is_descending: bool, limit: usize) -> String {
        let identity = &self.form.identity;
        let (cells, source) = if self.lists_values {
            (self.select_list.clone(), identity.source.clone())
        } else {
            (self.order.select_list(), quote_table(self.layout.name()))
        };
        let position = self.position.as_ref();
        let range = position.map(|it| self.order.follows(it, is_descending));
        format!(
            "SELECT {}, {cells} FROM {source} WHERE {} AND {} ORDER BY {} LIMIT {limit}",
            identity.key.select_list(),
            self.list_condition,
            range.as_deref().unwrap_or("1 = 1"),
            self.order.order_list(is_descending)
        )
    }

    async fn list_page(
        &mut self,
        connection: &Connection,
        sql: &str,
        listing: &mut Listing,
    ) -> Result<()> {
        let add = |row| {
            listing.add(&self.form, row);
            ControlFlow::Continue(())
        };
        connection.visit(sql, add).await?;

        // A page has values only if its sort key is the identity.
        let first = if self.lists_values {
            0
        } else {
            self.form.identity.key.len()
        };
        self.position = listing.last.take().map(|row| {
            let indexes = first..first + self.order.len();
            indexes.map(|it| row.text(it).map(str::to_owned)).collect()
        });
        Ok(())
    }
}

/// Returns whether the server has ended a statement at its time limit.
fn is_search_timeout(error: &MySqlError) -> bool {
    error
        .code()
        .is_some_and(|code| TIMEOUT_ERRORS.contains(&code))
}

/// Returns the columns that identify a row. Without a unique index, that is the last sort column, `id` or
/// else the first column. Rows that share its value are then returned together, and possibly more than once.
fn find_key(layout: &Layout, selection: &RowSelection) -> Result<Vec<String>> {
    let column = |name: &str| layout.definition.column(name);
    let is_required = |name: &String| column(name).is_some_and(|it| !it.is_nullable);
    let mut keys = layout.unique_keys().into_iter();
    let last = selection.order_by.last().map_or("id", String::as_str);
    let key = keys.find(|key| key.iter().all(is_required));
    let substitute = column(last).or(layout.definition.columns.first());
    key.or_else(|| Some(vec![substitute?.name.clone()]))
        .ok_or_else(|| no_key(layout))
}

fn no_key(layout: &Layout) -> MySqlError {
    MySqlError::Unusable(format!(
        "the rows of table {} cannot be read, because no column identifies them; add a primary key",
        layout.name()
    ))
}

/// Returns the condition for the selected rows.
pub(super) fn where_condition(table: &Table, selection: &RowSelection) -> Result<String> {
    let has_value = |column: &str, texts| has_value(table, &table.value_sql(column, quote), texts);
    let mut conditions = vec!["1 = 1".to_owned()];
    for condition in &selection.conditions {
        conditions.push(match (condition, Bound::of(condition)) {
            (_, Some(bound)) => bound.to_sql(table, &Zone::Utc)?,
            (RowCondition::OneOf { column, texts }, _) => has_value(column, texts),
            (RowCondition::NoneOf { column, texts }, _) => {
                format!("({}) IS NOT TRUE", has_value(column, texts))
            }
            (RowCondition::Delivered(rows), _) => format!("({})", rows.0),
            _ => {
                return Err(MySqlError::Unusable(
                    "MySQL does not record which transaction wrote a row; select events with --since"
                        .to_owned(),
                ));
            }
        });
    }
    Ok(conditions.join(" AND "))
}
