//! The evidence that PostgreSQL keeps of the order in which rows were written.

use std::collections::HashMap;

use postgres_protocol::escape::escape_identifier;

use super::gap::oids;
use super::rows::RowReader;
use crate::model::RelationId;
use crate::source::postgres::write_order::{IS_SEQUENCE, statement_keys, tie_breakers};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{DeliveredRows, RowCondition, RowSelection, Table};

const COMMIT_TIME: &str = "pg_catalog.pg_xact_commit_timestamp(xmin)";

fn order_facts_query() -> String {
    format!(
        "
    SELECT t.id, pg_catalog.current_setting('track_commit_timestamp')::bool,
           EXISTS (SELECT FROM (SELECT t.id UNION SELECT relid::oid FROM pg_catalog.pg_partition_tree(t.id)) AS p (id)
                   JOIN pg_catalog.pg_class c ON c.oid = p.id AND c.relkind <> 'p'
                   WHERE pg_catalog.pg_stat_get_tuples_updated(p.id) > 0
                      OR pg_catalog.pg_stat_get_tuples_inserted(p.id) < c.reltuples / 2),
           (SELECT a.attname::text FROM pg_catalog.pg_attribute a
            WHERE a.attrelid = t.id AND a.attnum > 0 AND {IS_SEQUENCE} ORDER BY a.attnum LIMIT 1)
    FROM pg_catalog.unnest($1::oid[]) AS t (id)"
    )
}

/// The ways in which the rows of a table can be ordered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OrderFacts {
    /// Whether `track_commit_timestamp` is on.
    pub(crate) has_commit_times: bool,
    /// Whether the statistics count any update, or have missed most inserts, as they do after a failover.
    /// An update replaces the row's transaction id.
    pub(crate) has_updates: bool,
    /// A column in which a sequence numbers the rows one by one.
    pub(crate) sequence_column: Option<String>,
}

impl OrderFacts {
    /// An entry for [`RowSelection::order_by`]: the commit time of the row's transaction. No column can
    /// have this name.
    pub(crate) const COMMIT: &str = "\0commit";
}

/// Returns the clause for [`RowSelection::order_by`], with a leading space.
pub(super) fn order_by_clause(table: &Table, order_by: &[String]) -> String {
    let (names, tie_breakers) = match order_by {
        [] => return String::new(),
        [names @ .., last] if last == RowSelection::WRITE_ORDER => {
            (names, write_order_after(table, names))
        }
        names => (names, vec!["ctid".to_owned()]),
    };

    let keys = names.iter().map(|name| match name.as_str() {
        OrderFacts::COMMIT => COMMIT_TIME.to_owned(),
        column => escape_identifier(column),
    });
    let keys = Vec::from_iter(keys.chain(tie_breakers));
    format!(" ORDER BY {}", keys.join(", "))
}

/// Returns the sort keys for the rows that tie in these entries.
fn write_order_after(table: &Table, names: &[String]) -> Vec<String> {
    if names.iter().any(|name| name == OrderFacts::COMMIT) {
        return statement_keys();
    }

    let mut columns = table.relation.columns.iter();
    let first = columns.find(|column| names.first() == Some(&column.name));
    tie_breakers(table, first)
}

impl Database {
    /// Returns the ways in which each table can be ordered, using one statement.
    pub(crate) async fn order_facts(
        &self,
        tables: &[RelationId],
    ) -> Result<HashMap<RelationId, OrderFacts>, SourceError> {
        let ids = oids(tables);
        let operation = "determining the order of the outbox table's rows";
        let rows = self.query(operation, &order_facts_query(), &[&ids]).await?;
        let entry = |row: &tokio_postgres::Row| {
            let facts = OrderFacts {
                has_commit_times: row.get(1),
                has_updates: row.get(2),
                sequence_column: row.get(3),
            };
            (RelationId(row.get(0)), facts)
        };
        Ok(rows.iter().map(entry).collect())
    }
}

impl RowReader {
    /// Returns whether every selected row has a commit time. It is missing for rows that predate
    /// `track_commit_timestamp`, and vacuum eventually removes it.
    pub(crate) async fn has_all_commit_times(
        &self,
        table: &Table,
        selection: &RowSelection,
    ) -> Result<bool, SourceError> {
        let mut selection = selection.clone();
        let is_missing = DeliveredRows(format!("{COMMIT_TIME} IS NULL"));
        selection
            .conditions
            .push(RowCondition::Delivered(is_missing));
        Ok(self.count_rows(table, &selection).await? == 0)
    }
}
