//! Finds the newest rows of a table at a bounded cost, with or without an index.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio_postgres::SimpleQueryRow;

use super::{OPERATION, RowReader, select_sql, typed_columns};
use crate::source::postgres::{Sampler, SourceError};
use crate::source::table::{DeliveredRows, RowCondition, RowSelection, Table};

impl RowReader {
    /// See [`TableReader::open_newest`](crate::source::table::TableReader::open_newest).
    pub(super) async fn open_newest_scan(
        &self,
        table: &Table,
        selection: &RowSelection,
        limit: usize,
    ) -> Result<bool, SourceError> {
        // A search that times out would abort the reader's transaction.
        if !self.is_suspended.swap(true, Ordering::Relaxed) {
            self.session.commit(OPERATION).await?;
        }
        let columns = selection.order_by.iter();
        let order = Vec::from_iter(columns.map(|name| escape_identifier(name) + " DESC"));
        let Some(rows) = self.locate_newest(table, selection, &order, limit).await? else {
            return Ok(false);
        };
        let array = |index: usize| {
            let values: BTreeSet<&str> = rows.iter().filter_map(|row| row.get(index)).collect();
            let values = Vec::from_iter(values.iter().map(|value| format!("\"{value}\"")));
            escape_literal(&format!("{{{}}}", values.join(",")))
        };
        // The selection still applies, because a row may have moved since.
        let places = format!(
            "tableoid = ANY({}::oid[]) AND ctid = ANY({}::tid[])",
            array(0),
            array(1)
        );
        let mut located = selection.clone();
        (located.conditions).push(RowCondition::Delivered(DeliveredRows(places)));
        let order = [order, vec!["ctid DESC".to_owned()]].concat().join(", ");
        let query = select_sql(table, table.value_names(), &located);
        let query = format!("{query} ORDER BY {order}");
        self.declare_cursor(table, &query).await?;
        Ok(true)
    }

    /// Returns the `tableoid` and `ctid` of each row, or `None` if every search timed out.
    async fn locate_newest(
        &self,
        table: &Table,
        selection: &RowSelection,
        order: &[String],
        limit: usize,
    ) -> Result<Option<Vec<SimpleQueryRow>>, SourceError> {
        let (target, condition) = (
            table.sql_target(),
            selection.where_clause(&typed_columns(table)),
        );
        let query = |clause: &str| {
            format!(
                "SELECT tableoid, ctid FROM (SELECT tableoid, ctid, * FROM {target}{condition}) AS selected {clause} LIMIT {limit}"
            )
        };
        let sampler = Sampler(&self.session);
        if !order.is_empty() {
            let sql = query(&format!("ORDER BY {}", order.join(", ")));
            if let Some(rows) = sampler.search(&sql).await? {
                return Ok(Some(rows));
            }
        }
        let mut rows = Vec::new();
        for clause in sampler.last_pages(table.name()).await? {
            rows.extend(sampler.search(&query(&clause)).await?.unwrap_or_default());
        }
        match rows.is_empty() {
            // A large backlog can fill the last pages.
            true => sampler.search(&query("")).await,
            false => Ok(Some(rows)),
        }
    }
}
