//! Reads the change tables that SQL Server's CDC capture job populates.
//!
//! The change tables are queried directly, which requires no privileges on the source tables.
//!
//! - `source`, `session`, `position_store` and `stored_tables` implement `source::changes`.
//! - `resume_point` is the connector's position, and `offset` converts it for the offsets topic.
//! - `captured` tracks the change tables, and `window` merges their rows.
//! - `table_changes` follows the outboxes that are captured late or only at times.
//! - `preflight` runs the checks of `findings`, `access_findings` and `gaps`.
//! - `takeover` continues from Debezium's offset.
//! - This file, `access`, `commit_time`, `history` and `jobs` contain the queries of the change tables.
//! - `position_table` and `record_rows` contain those of the position table.

mod access;
mod access_findings;
mod captured;
mod commit_time;
mod findings;
mod gaps;
mod history;
mod identity;
mod jobs;
mod offset;
mod position;
mod position_store;
mod position_table;
mod preflight;
mod record_rows;
mod resume_point;
mod session;
mod source;
mod stored_tables;
mod table_changes;
mod takeover;
#[cfg(test)]
mod tests;
mod window;

pub use position::LogPosition;
pub use position_table::StoredPosition;
pub(crate) use resume_point::ResumePoint;
pub(crate) use session::ChangeTableSession;
pub(crate) use source::ChangeTableSource;

use tiberius::ToSql;

use self::commit_time::EntryTime;
use super::queue::{TableUses, describe_change_table};
use super::{Session, SqlServerError, SqlServerOptions, quoted, row_to_text, select_expression};
use crate::model::{CaptureView, Column, RelationId, SentTimes, TableName};
use crate::source::table::{OrderedBatch, OutboxFacts, StoredRow};

/// A connection for reading the change tables of a database.
pub struct ChangeLog {
    session: Session,
    /// The name of the current database.
    name: String,
    table_uses: TableUses,
    sent_times: SentTimes,
}

/// A capture instance: a change table and its source table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaptureInstance {
    /// The object ID of the change table.
    pub id: RelationId,
    /// The instance name, such as `dbo_OutboxMessages`.
    pub name: String,
    /// The object ID of the source table.
    pub source: RelationId,
    /// The name of the source table, or `None` if it is not visible to the user.
    pub table: Option<TableName>,
    /// The oldest position for which changes are available. The cleanup job advances it.
    pub start: LogPosition,
}

impl CaptureInstance {
    /// Returns the name of the change table.
    pub(crate) fn change_table(&self) -> TableName {
        TableName {
            schema: "cdc".to_owned(),
            name: format!("{}_CT", self.name),
        }
    }

    /// Returns whether the source table has this name. As in the include list, case does not matter.
    fn is_of(&self, name: &TableName) -> bool {
        let normalise = |name: &TableName| name.to_string().to_lowercase();
        self.table.as_ref().map(normalise) == Some(normalise(name))
    }

    /// Returns the name of the source table, or that of the instance if the table is not visible.
    fn describe_table(&self) -> String {
        let table = self.table.as_ref();
        table.map_or_else(|| self.name.clone(), TableName::to_string)
    }
}

/// The progress of the capture job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CaptureProgress {
    /// The position of the latest captured commit.
    pub position: LogPosition,
    /// The age of that commit, in seconds.
    pub age: i64,
}

impl CaptureProgress {
    /// Returns whether the job is stopped or behind, so that the change tables may lack old events.
    pub(crate) fn is_stale(self) -> bool {
        self.age > i64::from(CaptureView::MAX_IDLE_AGE)
    }
}

/// The position of a change: its commit and its order within the transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangePosition {
    /// The commit LSN (`__$start_lsn`).
    pub commit: LogPosition,
    /// The order of the operation within the transaction (`__$command_id`).
    pub command: i32,
    /// The sequence value (`__$seqval`).
    pub sequence: LogPosition,
}

impl ChangePosition {
    /// Returns the position after all changes of this commit.
    pub fn after(commit: LogPosition) -> Self {
        Self {
            commit,
            command: i32::MAX,
            sequence: LogPosition::NONE,
        }
    }
}

/// A captured insert.
pub struct CapturedInsert {
    /// The position of the change.
    pub place: ChangePosition,
    /// The commit time, in microseconds since the Unix epoch.
    pub committed: i64,
    /// The inserted row.
    pub row: StoredRow,
}

/// What to read from a change table.
struct ChangeSelection<'c> {
    /// The columns, with `None` for those that are to be NULL.
    columns: Vec<Option<&'c Column>>,
    /// Whether the rows after updates are read too.
    has_updates: bool,
}

/// A captured insert, with its commit time as the server has recorded it.
struct TimedInsert {
    insert: CapturedInsert,
    /// Whether the row is the result of an update instead.
    is_update: bool,
    /// `None` if the cleanup job has already removed the time.
    time: Option<EntryTime>,
}

const INSPECTING: &str = "inspecting the change tables";
const READING: &str = "reading a change table";

/// On Azure SQL Database, `DB_ID()` can differ from the ID in `sys.databases`.
const IS_ENABLED_SQL: &str = "SELECT is_cdc_enabled FROM sys.databases WHERE name = DB_NAME()";
const INSTANCES_SQL: &str = "SELECT object_id, capture_instance, source_object_id, OBJECT_SCHEMA_NAME(source_object_id), OBJECT_NAME(source_object_id), start_lsn FROM cdc.change_tables ORDER BY source_object_id, start_lsn, create_date, object_id";
const CAPTURE_PROGRESS_SQL: &str = "SELECT TOP (1) start_lsn, DATEDIFF(second, tran_end_time, GETDATE()) FROM cdc.lsn_time_mapping ORDER BY start_lsn DESC";

/// A result row with its values as text.
#[derive(Default)]
struct TextRow(Vec<Option<String>>);

impl TextRow {
    fn text(&self, index: usize) -> Option<&str> {
        self.0.get(index)?.as_deref()
    }

    fn optional_number<N: std::str::FromStr>(&self, index: usize) -> Option<N> {
        self.text(index)?.parse().ok()
    }

    fn number<N: std::str::FromStr + Default>(&self, index: usize) -> N {
        self.optional_number(index).unwrap_or_default()
    }

    fn position(&self, index: usize) -> LogPosition {
        let position = self.text(index).and_then(LogPosition::from_hex);
        position.unwrap_or_default()
    }
}

impl ChangeLog {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub async fn connect(options: &SqlServerOptions) -> Result<Self, SqlServerError> {
        Ok(Self {
            session: Session::connect_to_source(options).await?,
            name: options.database.clone(),
            table_uses: TableUses::new(&options.tables),
            sent_times: options.tables.sent_times.clone(),
        })
    }

    /// Returns the server address.
    pub fn server(&self) -> &str {
        self.session.server()
    }

    /// Returns the configured database name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the database name as reported by the server.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn canonical_name(&self) -> Result<String, SqlServerError> {
        let name = self.session.database_name().await?;
        Ok(name.unwrap_or_else(|| self.name.clone()))
    }

    async fn query_rows(&self, sql: &str) -> Result<Vec<TextRow>, SqlServerError> {
        let rows = self.session.query(INSPECTING, sql, &[]).await?;
        Ok(rows
            .into_iter()
            .flatten()
            .map(row_to_text)
            .map(TextRow)
            .collect())
    }

    /// Returns the first row of a query. If there is none, all values of the result are NULL.
    async fn query_row(
        &self,
        sql: &str,
        parameters: &[&dyn ToSql],
    ) -> Result<TextRow, SqlServerError> {
        let results = self.session.query(INSPECTING, sql, parameters).await?;
        let row = results.into_iter().flatten().next();
        Ok(row.map(row_to_text).map(TextRow).unwrap_or_default())
    }

    /// Returns whether CDC is enabled for the database.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn is_enabled(&self) -> Result<bool, SqlServerError> {
        let rows = self.query_rows(IS_ENABLED_SQL).await?;
        let flag = rows.first().and_then(|row| row.text(0));
        flag.map(|flag| flag == "t").ok_or_else(|| {
            SqlServerError::NotYet(format!(
                "could not determine whether change data capture is enabled, because sys.databases does not list database {}",
                self.name
            ))
        })
    }

    /// Returns all capture instances, grouped by source table with the newest last.
    ///
    /// # Errors
    /// Fails if the query fails, including when the user cannot read the `cdc` schema.
    pub async fn instances(&self) -> Result<Vec<CaptureInstance>, SqlServerError> {
        let rows = self.query_rows(INSTANCES_SQL).await?;
        let instance = |row: &TextRow| CaptureInstance {
            id: RelationId(row.number(0)),
            name: row.text(1).unwrap_or_default().to_owned(),
            source: RelationId(row.number(2)),
            table: row
                .text(3)
                .zip(row.text(4))
                .map(|(schema, name)| TableName {
                    schema: schema.to_owned(),
                    name: name.to_owned(),
                }),
            start: row.position(5),
        };
        Ok(rows.iter().map(instance).collect())
    }

    /// Returns the definitions of the captured columns, with the source table's name, constraints
    /// and defaults.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn columns(
        &self,
        instance: &CaptureInstance,
        table: &TableName,
    ) -> Result<OutboxFacts, SqlServerError> {
        let change_table = instance.change_table();
        describe_change_table(
            &self.session,
            &self.sent_times,
            instance.id,
            &change_table,
            table.clone(),
        )
        .await
    }

    /// Returns the capture job's progress, or `None` if nothing has been captured yet.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn capture_progress(&self) -> Result<Option<CaptureProgress>, SqlServerError> {
        let rows = self.query_rows(CAPTURE_PROGRESS_SQL).await?;
        let progress = rows.first().map(|row| CaptureProgress {
            position: row.position(0),
            age: row.number(1),
        });
        Ok(progress.filter(|progress| !progress.position.is_none()))
    }

    /// Reads the selected changes after a position, in order, up to the position that reaches
    /// `max_bytes`. Also returns whether more changes may follow.
    async fn read_batch(
        &self,
        instance: &CaptureInstance,
        selection: &ChangeSelection<'_>,
        after: ChangePosition,
        until: LogPosition,
        max_rows: usize,
        max_bytes: usize,
    ) -> Result<(Vec<TimedInsert>, bool), SqlServerError> {
        const METADATA_COLUMNS: usize = 5;
        let columns = selection.columns.iter();
        let columns = columns.map(|column| column.map_or("NULL".to_owned(), select_expression));
        let mut columns: Vec<String> = columns.collect();
        let mut operations = "= 2";
        if selection.has_updates {
            columns.push("__$operation".to_owned());
            operations = "IN (2, 4)";
        }
        let sql = format!(
            "SELECT TOP (@P1) WITH TIES __$start_lsn, __$command_id, __$seqval, (SELECT DATEDIFF_BIG(microsecond, '19700101', tran_end_time) FROM cdc.lsn_time_mapping WHERE start_lsn = __$start_lsn), DATEPART(TZOFFSET, SYSDATETIMEOFFSET()), {} FROM {} WHERE __$operation {operations} AND __$start_lsn >= CONVERT(binary(10), @P2, 1) AND __$start_lsn <= CONVERT(binary(10), @P3, 1) AND (__$start_lsn > CONVERT(binary(10), @P2, 1) OR __$command_id > @P4 OR __$command_id = @P4 AND __$seqval > CONVERT(binary(10), @P5, 1)) ORDER BY __$start_lsn, __$command_id, __$seqval",
            columns.join(", "),
            quoted(&instance.change_table()),
        );
        let limit = i64::try_from(max_rows).unwrap_or(i64::MAX);
        let (from, until) = (after.commit.literal(), until.literal());
        let sequence = after.sequence.literal();
        let mut batch = OrderedBatch::new(max_bytes);
        let mut lacks_command_id = false;
        let add = |row| {
            let mut row = TextRow(row_to_text(row));
            lacks_command_id |= row.text(1).is_none();
            let place = ChangePosition {
                commit: row.position(0),
                command: row.number(1),
                sequence: row.position(2),
            };
            let time = EntryTime::from_row(&row, 3);

            let operation = row.0.pop_if(|_| selection.has_updates).flatten();
            row.0.drain(..METADATA_COLUMNS.min(row.0.len()));
            let row = StoredRow::from_texts(row.0);
            let size = row.size();
            let change = TimedInsert {
                insert: CapturedInsert {
                    place,
                    committed: time.map_or(0, EntryTime::unix_micros),
                    row,
                },
                is_update: operation.as_deref() == Some("4"),
                time,
            };
            batch.add(place, change, size);
        };
        let parameters: [&dyn ToSql; 5] = [&limit, &from, &until, &after.command, &sequence];
        let result = self
            .session
            .for_each_row(READING, &sql, &parameters, add)
            .await;
        result.map_err(|error| match error.number() {
            // The capture instance was dropped after it was listed.
            Some(208) => SqlServerError::NotYet(format!(
                "the change table of capture instance {} no longer exists; searching for another capture instance",
                instance.name
            )),
            // The next attempt's checks name the missing privilege.
            Some(229) => SqlServerError::NotYet(error.to_string()),
            _ => error,
        })?;
        // The next batch would omit the rest of the transaction. NULL sorts first, so the first batch
        // of a transaction shows it.
        if lacks_command_id {
            return Err(SqlServerError::Unusable(format!(
                "change table {table} has rows without a __$command_id, so their order is unknown; to send \
                 them in the order of __$seqval, run as db_owner: UPDATE {table} SET __$command_id = 0 WHERE \
                 __$start_lsn IN (SELECT __$start_lsn FROM {table} WHERE __$command_id IS NULL)",
                table = quoted(&instance.change_table())
            )));
        }
        let (changes, first_discarded) = batch.finish();
        if changes
            .iter()
            .any(|change| change.insert.place.commit.is_none())
        {
            return Err(SqlServerError::Protocol {
                server: self.server().to_owned(),
                doing: READING,
                what: "a change table row has no commit LSN".to_owned(),
            });
        }
        if !changes.is_empty() {
            self.require_unrestricted(instance).await?;
        }
        let has_more = first_discarded.is_some() || changes.len() >= max_rows;
        Ok((changes, has_more))
    }
}
