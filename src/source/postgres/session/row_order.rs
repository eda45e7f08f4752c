//! The evidence that PostgreSQL keeps of the order in which rows were written.

use std::collections::HashMap;

use postgres_protocol::escape::escape_identifier;

use super::gap::oids;
use super::rows::RowReader;
use crate::model::RelationId;
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{DeliveredRows, RowCondition, RowSelection, Table};

const COMMIT_TIME: &str = "pg_catalog.pg_xact_commit_timestamp(xmin)";

/// A sequence that caches, cycles or descends does not number rows in order. An index keeps ties in
/// physical order only if it ascends, and has no other column.
const ORDER_FACTS: &str = "
    SELECT t.id, pg_catalog.current_setting('track_commit_timestamp')::bool,
           EXISTS (SELECT FROM (SELECT t.id UNION SELECT relid::oid FROM pg_catalog.pg_partition_tree(t.id)) AS p (id)
                   JOIN pg_catalog.pg_class c ON c.oid = p.id AND c.relkind <> 'p'
                   WHERE pg_catalog.pg_stat_get_tuples_updated(p.id) > 0
                      OR pg_catalog.pg_stat_get_tuples_inserted(p.id) < c.reltuples / 2),
           (SELECT a.attname::text
            FROM (SELECT d.refobjsubid, d.objid FROM pg_catalog.pg_depend d
                  WHERE d.refclassid = 'pg_catalog.pg_class'::regclass AND d.refobjid = t.id
                    AND d.classid = 'pg_catalog.pg_class'::regclass AND d.deptype = 'i'
                  UNION ALL
                  SELECT f.adnum, d.refobjid FROM pg_catalog.pg_attrdef f
                  JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_attrdef'::regclass AND d.objid = f.oid
                  WHERE f.adrelid = t.id AND d.refclassid = 'pg_catalog.pg_class'::regclass
                    AND pg_catalog.pg_get_expr(f.adbin, f.adrelid) ~ '^nextval[(][^()]*[)]$') AS n (attnum, sequence)
            JOIN pg_catalog.pg_sequence s ON s.seqrelid = n.sequence
            JOIN pg_catalog.pg_attribute a ON a.attrelid = t.id AND a.attnum = n.attnum
            WHERE s.seqcache = 1 AND s.seqincrement > 0 AND NOT s.seqcycle AND a.attnotnull
              AND a.atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype, 'numeric'::regtype)
            ORDER BY a.attnum LIMIT 1),
           ARRAY(SELECT a.attname::text FROM pg_catalog.pg_index i
                 JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
                 JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid
                 JOIN pg_catalog.pg_am m ON m.oid = x.relam
                 WHERE i.indrelid = t.id AND i.indisvalid AND i.indpred IS NULL AND m.amname = 'btree'
                   AND i.indnkeyatts = 1 AND i.indoption[0] = 0)
    FROM pg_catalog.unnest($1::oid[]) AS t (id)";

/// The ways in which the rows of a table can be ordered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OrderFacts {
    /// Whether `track_commit_timestamp` is on.
    pub(crate) has_commit_times: bool,
    /// Whether the statistics count any update, or have missed most inserts, as they do after a failover.
    /// An update replaces the row's transaction id.
    pub(crate) has_updates: bool,
    /// A column that a sequence numbers in ascending order.
    pub(crate) sequence_column: Option<String>,
    /// The columns in whose order an index returns all rows.
    pub(crate) indexed_columns: Vec<String>,
}

/// Entries for [`RowSelection::order_by`] that no user column can be named.
impl OrderFacts {
    /// The commit time of the row's transaction.
    pub(crate) const COMMIT: &str = "\0commit";
    /// The id of the row's transaction, which is assigned at its first write.
    pub(crate) const TRANSACTION: &str = "xmin";
    /// The number of the statement within its transaction.
    pub(crate) const STATEMENT: &str = "cmin";
    /// Leaves ties in the order of the preceding column's index, so that nothing is sorted. A whole table
    /// can tie, if it has gained the column later.
    pub(crate) const INDEX: &str = "\0index";
}

/// Returns the clause for [`RowSelection::order_by`], with a leading space.
pub(super) fn order_by_clause(order_by: &[String]) -> String {
    let keys = match order_by {
        [] => return String::new(),
        [column, last] if last == OrderFacts::INDEX => vec![sort_expression(column)],
        _ => {
            let keys = order_by.iter().map(|name| sort_expression(name));
            keys.chain(["ctid".to_owned()]).collect()
        }
    };
    format!(" ORDER BY {}", keys.join(", "))
}

fn sort_expression(name: &str) -> String {
    match name {
        OrderFacts::COMMIT => COMMIT_TIME.to_owned(),
        OrderFacts::TRANSACTION => format!("{} DESC", age_sql("xmin")),
        OrderFacts::STATEMENT => "cmin::text::int8".to_owned(),
        column => escape_identifier(column),
    }
}

impl Database {
    /// Returns the ways in which each table can be ordered, using one statement.
    pub(crate) async fn order_facts(
        &self,
        tables: &[RelationId],
    ) -> Result<HashMap<RelationId, OrderFacts>, SourceError> {
        let ids = oids(tables);
        let operation = "determining the order of the outbox table's rows";
        let rows = self.query(operation, ORDER_FACTS, &[&ids]).await?;
        let entry = |row: &tokio_postgres::Row| {
            let facts = OrderFacts {
                has_commit_times: row.get(1),
                has_updates: row.get(2),
                sequence_column: row.get(3),
                indexed_columns: row.get(4),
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
