//! Statements that delete delivered rows from an outbox table.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::rows::{composite, join_condition, one_of_condition};
use crate::model::Column;
use crate::source::postgres::settings::TEXT_FORMAT;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{OutboxFacts, StoredRow};

const DELETE_OPERATION: &str = "deleting delivered rows from the outbox table";

/// Statistics for the rows of an outbox table that have the same route column value.
#[derive(Debug, Clone, PartialEq)]
pub struct RouteStats {
    pub route: Option<String>,
    pub rows: u64,
    /// The creation time of the oldest row in Unix seconds, if the table has a time column.
    pub oldest: Option<f64>,
}

/// A row version that does not rely on a key. It consists of the `ctid` followed by the other
/// fields of [`row_version`], separated by spaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TupleVersion(pub(crate) String);

/// A callback that receives each row with its version.
pub(crate) type VersionVisitor<'v> = dyn FnMut(TupleVersion, &StoredRow) + Send + 'v;

/// The privileges and scheduled jobs that affect the cleanup of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CleaningFacts {
    /// Whether the role has the DELETE privilege.
    pub may_delete: bool,
    /// Ids of the `pg_cron` jobs that delete from the table, or `None` if jobs are not visible.
    pub jobs: Option<Vec<i64>>,
}

impl Database {
    /// Returns whether the server's statistics count a deleted row of the outbox. Those of a
    /// partitioned table count nothing.
    pub(crate) async fn has_deletions(&self, outbox: &OutboxFacts) -> Result<bool, SourceError> {
        let sql = "SELECT pg_catalog.pg_stat_get_tuples_deleted($1::oid) > 0";
        let operation = "reading the outbox table's statistics";
        let row = self
            .query_one(operation, sql, &[&outbox.table.id.0])
            .await?;
        Ok(row.get(0))
    }

    /// Configures the session so that cleanup neither blocks other sessions nor waits long for
    /// them. Values use the same text format as the replication stream.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn prepare_for_cleaning(&self) -> Result<(), SourceError> {
        let settings = [
            ("synchronous_commit", "off"),
            ("lock_timeout", "1s"),
            ("statement_timeout", "5min"),
        ];
        self.set(&[TEXT_FORMAT, &settings].concat()).await
    }

    /// Counts a table's rows by the `route` column, whose name is empty if the topic is fixed.
    ///
    /// # Errors
    /// Fails if the role cannot read the table or some of its rows.
    pub async fn rows_by_route(
        &self,
        outbox: &OutboxFacts,
        route: &str,
        time: Option<&str>,
    ) -> Result<Vec<RouteStats>, SourceError> {
        const OPERATION: &str = "counting the outbox table's rows";
        let oldest = time.map_or("NULL".to_owned(), |time| {
            format!("extract(epoch FROM min({}))::text", escape_identifier(time))
        });
        // A fixed topic has no route column, so all rows form one group.
        let route = match route {
            "" => "NULL".to_owned(),
            column => escape_identifier(column),
        };
        let sql = format!(
            "SELECT {route}::text, count(*)::text, {oldest} FROM {} GROUP BY 1",
            outbox.table.sql_target()
        );
        let row_security = self.require_all_rows_visible(outbox.table.id).await?;
        let rows = self.query_text_rows(OPERATION, &sql).await;
        let rows = rows.map_err(|error| row_security.explain(error, &outbox.table.name))?;
        let number = |text: Option<&str>| text.and_then(|text| text.parse().ok());
        Ok(rows
            .iter()
            .map(|row| RouteStats {
                route: row.get(0).map(str::to_owned),
                rows: row
                    .get(1)
                    .and_then(|text| text.parse().ok())
                    .unwrap_or_default(),
                oldest: number(row.get(2)),
            })
            .collect())
    }

    /// Returns the size in bytes of each table with its partitions, without reading it.
    pub(crate) async fn table_sizes(
        &self,
        tables: &[OutboxFacts],
    ) -> Result<Vec<i64>, SourceError> {
        let ids: Vec<u32> = tables.iter().map(|outbox| outbox.table.id.0).collect();
        let sql = "SELECT COALESCE((SELECT sum(pg_catalog.pg_relation_size(relid)) FROM pg_catalog.pg_partition_tree(t.id::regclass)),
                                   pg_catalog.pg_relation_size(t.id::regclass), 0)::bigint
                   FROM unnest($1::oid[]) WITH ORDINALITY AS t(id, n) ORDER BY n";
        let rows = self
            .query("measuring the outbox tables", sql, &[&ids])
            .await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Returns whether the table, or each of its partitions, has an index that finds a row by
    /// this column.
    pub(crate) async fn has_lookup_index(
        &self,
        outbox: &OutboxFacts,
        column: &str,
    ) -> Result<bool, SourceError> {
        let sql = "SELECT COALESCE(bool_and(EXISTS (
                       SELECT FROM pg_catalog.pg_index i
                       JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
                       JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid
                       JOIN pg_catalog.pg_am m ON m.oid = x.relam
                       WHERE i.indrelid = c.oid AND a.attname::text = $2 AND i.indisvalid AND i.indpred IS NULL
                         AND m.amname IN ('btree', 'hash'))), true)
                   FROM pg_catalog.pg_class c
                   WHERE c.relkind = 'r'
                     AND c.oid IN (SELECT $1::oid UNION SELECT relid::oid FROM pg_catalog.pg_partition_tree($1::oid::regclass))";
        let operation = "checking the outbox table's indexes";
        let row = self
            .query_one(operation, sql, &[&outbox.table.id.0, &column])
            .await?;
        Ok(row.get(0))
    }

    /// Passes each row with one of these ids, and one of the routes if given, to the callback, in
    /// the stream's format.
    pub(crate) async fn for_each_event(
        &self,
        outbox: &OutboxFacts,
        (id, ids): (&Column, &[String]),
        routes: Option<(&Column, &[String])>,
        on_row: &mut VersionVisitor<'_>,
    ) -> Result<(), SourceError> {
        let columns = outbox.relation().columns;
        let id_column = columns.iter().find(|column| column.name == id.name);
        let id_column = id_column.filter(|_| outbox.table.partitioned);
        let join = id_column.and_then(|column| join_condition(column, ids));
        let mut condition = join.unwrap_or_else(|| composite::one_of(&columns, &id.name, ids));
        if let Some((route, routes)) = routes {
            condition = format!("{condition} AND {}", one_of_condition(route, routes));
        }
        let columns: Vec<String> = columns
            .iter()
            .map(|column| escape_identifier(&column.name))
            .collect();
        let sql = format!(
            "SELECT {}, {} FROM {} WHERE {condition}",
            columns.join(", "),
            row_version(id),
            outbox.table.sql_target()
        );
        self.require_all_rows_visible(outbox.table.id).await?;
        let on_row = |row| {
            let mut row = StoredRow::new(row);
            if let Some(version) = row.pop() {
                on_row(TupleVersion(version), &row);
            }
        };
        self.for_each_text_row("reading delivered rows from the outbox table", &sql, on_row)
            .await
    }

    /// Deletes these rows unless they have changed since [`for_each_event`](Self::for_each_event) read
    /// them. Returns the number of deleted rows.
    pub(crate) async fn delete_versions(
        &self,
        outbox: &OutboxFacts,
        id: &Column,
        versions: &[&TupleVersion],
    ) -> Result<u64, SourceError> {
        if versions.is_empty() {
            return Ok(0);
        }
        let format_list = |part: fn(&str) -> &str| {
            let parts = versions
                .iter()
                .map(|version| escape_literal(part(&version.0)));
            parts.collect::<Vec<_>>().join(", ")
        };
        let places = format_list(|version| version.split(' ').next().unwrap_or_default());
        let mut places = format!("ARRAY[{places}]::tid[]");
        let mut wanted = format_list(|version| version);
        if outbox.table.partitioned {
            // The server would plan and prepare each list once for each partition.
            places = format!("(SELECT {places})::tid[]");
            wanted = format!("SELECT pg_catalog.unnest(ARRAY[{wanted}])");
        }
        let sql = format!(
            "DELETE FROM {} WHERE ctid = ANY ({places}) AND {} IN ({wanted})",
            outbox.table.sql_target(),
            row_version(id)
        );
        self.require_all_rows_visible(outbox.table.id).await?;
        self.execute_counting_rows(DELETE_OPERATION, &sql).await
    }

    /// Inspects the privileges and scheduled jobs that affect the cleanup of a table.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn cleaning_facts(
        &self,
        outbox: &OutboxFacts,
        role: &str,
    ) -> Result<CleaningFacts, SourceError> {
        const OPERATION: &str = "checking DELETE privileges and jobs for the outbox table";
        let row = self
            .query_one(
                OPERATION,
                "SELECT pg_catalog.has_table_privilege($1, $2::oid, 'DELETE'),
                        (SELECT pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_table_privilege(c.oid, 'SELECT')
                                AND NOT pg_catalog.row_security_active(c.oid)
                         FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                         WHERE n.nspname = 'cron' AND c.relname = 'job')",
                &[&role, &outbox.table.id.0],
            )
            .await?;
        let can_see_jobs: Option<bool> = row.get(1);
        let mut facts = CleaningFacts {
            may_delete: row.get(0),
            jobs: can_see_jobs.is_none().then(Vec::new),
        };
        if can_see_jobs == Some(true) {
            let name = &outbox.table.name.name;
            let jobs = self
                .query(
                    OPERATION,
                    "SELECT jobid FROM cron.job WHERE active AND database = pg_catalog.current_database()
                       AND command ~* '\\mdelete\\M' AND position(lower($1) in lower(command)) > 0
                     ORDER BY jobid",
                    &[&name],
                )
                .await?;
            facts.jobs = Some(jobs.iter().map(|job| job.get(0)).collect());
        }
        Ok(facts)
    }
}

/// Returns the expression for a row version. It includes the id because, after a table rewrite, a
/// `ctid` can refer to another row of the same transaction.
fn row_version(id: &Column) -> String {
    format!(
        "pg_catalog.concat_ws(' ', ctid, tableoid, xmin, {})",
        composite::value_sql(&id.name)
    )
}
