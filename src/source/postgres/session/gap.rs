//! Statements that store a gap and examine its tables.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::publication::{execute_publication_change, wrap_in_do_block};
use crate::model::{Predicate, RelationId, Xid};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError, SourceOptions};
use crate::source::table::{DeliveredRows, RowCondition, Table};

/// Expands `$1` to the tables and their partitions.
pub(super) const PARTITIONS: &str = "
WITH RECURSIVE partitions (outbox, rel) AS (
    SELECT t, t FROM unnest($1::oid[]) t
  UNION ALL
    SELECT outbox, inhrelid FROM partitions JOIN pg_catalog.pg_inherits ON inhparent = rel)";

impl Database {
    /// Returns the publication's comment, or `None` if it has none or does not exist.
    async fn read_comment(&self, options: &SourceOptions) -> Result<Option<String>, SourceError> {
        let sql = "SELECT (SELECT pg_catalog.obj_description(oid, 'pg_publication')
                           FROM pg_catalog.pg_publication WHERE pubname = $1)";
        let name = options.publication.as_str();
        let row = self
            .query_one("reading the publication's comment", sql, &[&name])
            .await?;
        Ok(row.get(0))
    }

    /// Replaces the publication's comment if it is still `old`. Returns whether it now is `new`.
    /// Fails if the publication does not exist.
    pub(crate) async fn replace_comment(
        &self,
        options: &SourceOptions,
        old: Option<&str>,
        new: &str,
    ) -> Result<bool, SourceError> {
        const OPERATION: &str = "storing the connector's state in the publication's comment";
        let name = options.publication.as_str();
        let block = wrap_in_do_block(&format!(
            "BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_publication WHERE pubname = {}
                 AND coalesce(pg_catalog.obj_description(oid, 'pg_publication'), '') <> {})
  THEN COMMENT ON PUBLICATION {} IS {}; END IF;
END",
            escape_literal(name),
            escape_literal(old.unwrap_or_default()),
            escape_identifier(name),
            escape_literal(new),
        ));
        // A synchronous commit could be blocked by a standby, and delivery with it.
        let sql = format!("SET LOCAL synchronous_commit = local; {block}");
        execute_publication_change(self, options, OPERATION, &sql).await?;
        Ok(self.read_comment(options).await?.as_deref() == Some(new))
    }

    /// Returns a transaction older than `before` that has written to these tables and is still open
    /// or prepared.
    pub(crate) async fn open_writer(
        &self,
        tables: &[RelationId],
        before: Xid,
    ) -> Result<Option<String>, SourceError> {
        let writer_age = age_sql("x.transactionid");
        let limit_age = age_sql("$2::text::xid");
        let sql = format!(
            "{PARTITIONS}, locks AS MATERIALIZED (SELECT * FROM pg_catalog.pg_locks)
             SELECT x.transactionid::text || CASE WHEN x.pid IS NULL THEN ' (prepared)'
                                                  ELSE ' (server process ' || x.pid || ')' END
             FROM locks t JOIN partitions ON t.relation = rel
             JOIN locks x ON x.virtualtransaction = t.virtualtransaction AND x.locktype = 'transactionid'
                         AND x.mode = 'ExclusiveLock'
             WHERE t.mode = 'RowExclusiveLock'
               AND t.database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
               AND {writer_age} > {limit_age}
             LIMIT 1"
        );
        let (tables, before) = (oids(tables), before.0.to_string());
        let rows = self
            .query("looking for open transactions", &sql, &[&tables, &before])
            .await?;
        Ok(rows.first().map(|row| row.get(0)))
    }

    /// Returns whether the server's statistics count the changes of rows.
    pub(crate) async fn counts_rows(&self) -> Result<bool, SourceError> {
        let sql = "SELECT pg_catalog.current_setting('track_counts')::bool";
        let row = self
            .query_one("reading the settings for statistics", sql, &[])
            .await?;
        Ok(row.get(0))
    }
}

pub(super) fn oids(tables: &[RelationId]) -> Vec<u32> {
    tables.iter().map(|table| table.0).collect()
}

/// Returns the condition for rows that match a filter, or were written by `xid` or a later transaction.
pub(crate) fn matching_or_written_since(filter: &Predicate, xid: Xid) -> RowCondition {
    RowCondition::any_of([filter.to_string(), xid.written_since_condition()].into_iter())
}

/// Returns the condition for rows that were not written by this transaction.
pub(crate) fn not_written_by(xid: u32) -> RowCondition {
    RowCondition::Delivered(DeliveredRows(format!("xmin::text <> '{xid}'")))
}

/// Returns the condition for rows that were written by a transaction older than `xid`.
///
/// An ID that looks 2^31 transactions old may instead be ahead of a restored server. It excludes no
/// row, because an audit must not miss any.
pub(crate) fn written_before(xid: Xid) -> RowCondition {
    let condition = format!("NOT ({})", certainly_written_since(xid));
    RowCondition::Delivered(DeliveredRows(condition))
}

fn certainly_written_since(xid: Xid) -> String {
    let since = xid.written_since_condition();
    format!("{since} AND {} < 2147483648", xid.age_sql())
}

/// Returns the condition for rows that were written before `xid`, or are not dated after this time, in Unix
/// milliseconds.
pub(crate) fn written_or_dated_before(xid: Xid, column: &str, time: i64) -> RowCondition {
    let column = escape_identifier(column);
    let seconds = time / 1000;
    let since = certainly_written_since(xid);
    let is_later = format!("{since} AND {column} > pg_catalog.to_timestamp({seconds})");
    RowCondition::Delivered(DeliveredRows(format!("({is_later}) IS NOT TRUE")))
}

/// Returns the condition for rows that were written by `xid` or a later transaction, or that follow the
/// first of those in this column.
pub(crate) fn written_or_ordered_since(table: &Table, xid: Xid, column: &str) -> RowCondition {
    let column = escape_identifier(column);
    let since = xid.written_since_condition();
    // The offset keeps the server from walking through the column's whole index.
    let first = format!(
        "SELECT min(value) FROM (SELECT {column} AS value FROM {} WHERE {since} OFFSET 0) AS outboxd_period",
        table.sql_target()
    );
    RowCondition::any_of([since, format!("{column} >= ({first})")].into_iter())
}
