//! Searches a table with a [coarse order](CoarseOrder) for rows of one key that it cannot sort.

use super::{Dialect, SqlDatabase, TextRow};
use crate::model::MappingOptions;
use crate::model::finding::Finding;
use crate::source::poll::{Backlog, TableMapping};
use crate::source::table::{CoarseOrder, Table, are_time_ordered};

/// The number of IDs that show whether a table's IDs increase over time.
const SAMPLE_IDS: usize = 100;

const OPERATION: &str = "searching for rows without an order";

/// The queries of one search.
pub(in crate::source) struct TieQueries<'q> {
    pub(in crate::source) dialect: &'static dyn Dialect,
    pub(in crate::source) table: &'q Table,
    pub(in crate::source) order: &'q CoarseOrder,
    /// The condition for the rows that are to be sent.
    pub(in crate::source) condition: &'q str,
}

impl TieQueries<'_> {
    /// Returns the query whose result [`has_time_ordered_ids`] judges.
    pub(in crate::source) fn sample_ids(&self) -> String {
        let Self { dialect, table, .. } = *self;
        let id = dialect.text(table, &dialect.quote(&self.order.tie_breaker));
        let query = format!(
            "SELECT {} FROM {} WHERE {}",
            dialect.output(table, id),
            dialect.scan(table),
            self.condition
        );
        dialect.limit(&query, SAMPLE_IDS)
    }

    /// Returns a query that has a row if any two rows are tied. `key` has the expressions for the
    /// parts of the record key. `select_rows` returns the query for these values of the rows.
    pub(in crate::source) fn find_tie(
        &self,
        key: &[String],
        select_rows: impl FnOnce(&str) -> String,
    ) -> String {
        let leading = self.order.leading.iter();
        let leading = leading.map(|name| self.dialect.quote(name));

        let mut values = Vec::new();
        let mut names = Vec::new();
        for (index, value) in key.iter().cloned().chain(leading).enumerate() {
            values.push(format!("{value} AS part{index}"));
            names.push(format!("part{index}"));
        }

        // Rows without a key have no order to keep.
        let key_names = names.iter().take(key.len());
        let has_key = Vec::from_iter(key_names.map(|name| format!("{name} IS NOT NULL")));

        let query = format!(
            "SELECT 1 AS tie FROM ({}) AS unsent WHERE {} GROUP BY {} HAVING COUNT(*) > 1",
            select_rows(&values.join(", ")),
            has_key.join(" AND "),
            names.join(", ")
        );
        self.dialect.limit(&query, 1)
    }
}

pub(in crate::source) fn has_time_ordered_ids(sample: &[TextRow]) -> bool {
    are_time_ordered(sample.iter().flatten().flatten().map(String::as_str))
}

/// See [`PollSession::check_first_order`](crate::source::poll::interface::PollSession::check_first_order).
pub(in crate::source) async fn check_first_order<D: SqlDatabase>(
    database: &D,
    mapping: &TableMapping,
) -> Result<Option<Finding>, D::Error> {
    let sql = D::sql(mapping);
    let table = mapping.table();
    let order = CoarseOrder::of(table, &mapping.order_columns(), &[&mapping.key]);
    let key = sql.key_expression().filter(|_| mapping.has_shared_keys());
    let Some((order, key)) = order.zip(key) else {
        return Ok(None);
    };

    // Polling stores nothing but its marks. Without this, any restart with a backlog could stop a
    // connector that has been delivering.
    let delivered = format!(
        "SELECT 1 AS delivered FROM {} WHERE {}",
        sql.scan(),
        sql.delivered_condition()
    );
    let delivered = D::DIALECT.limit(&delivered, 1);
    if !database.fetch(OPERATION, &delivered).await?.is_empty() {
        return Ok(None);
    }

    let condition = sql.ready_condition();
    let queries = TieQueries {
        dialect: D::DIALECT,
        table,
        order: &order,
        condition: &condition,
    };

    // SQL Server sorts this type by its last bytes, so a time at the start is of no use.
    let mut types = mapping.identity_types.iter();
    if !types.any(|name| name == "uniqueidentifier") {
        let sample = database.fetch(OPERATION, &queries.sample_ids()).await?;
        if has_time_ordered_ids(&sample) {
            return Ok(None);
        }
    }

    let next_rows = |values: &str| sql.first_rows(values, &condition, Backlog::MAX_COUNT as usize);
    let search = queries.find_tie(&[key], next_rows);
    if database.fetch(OPERATION, &search).await?.is_empty() {
        return Ok(None);
    }

    let alternative = "the database's log has the order of new rows (outboxd.source.mode=log)";
    let fix = order.offer_choice(MappingOptions::ORDER_BY, alternative);
    Ok(Some(Finding::wait(order.describe_ties(table), fix)))
}
