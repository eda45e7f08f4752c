//! Stores the last delivered position in a small table in the source database.

use super::{ChangeLog, LogPosition, TextRow};
use crate::model::{RelationId, TableName};
use crate::source::sqlserver::{SqlServerError, quoted, row_to_text};

const LOCKING: &str = "acquiring the connector lock";
pub(super) const READING: &str = "reading the stored position";
pub(super) const STORING: &str = "storing the position";

/// The stored position of one captured table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredPosition {
    /// The object ID of the captured table.
    pub table: RelationId,
    /// The position up to which all changes have been delivered.
    pub position: LogPosition,
}

impl ChangeLog {
    /// Tries to acquire the connector lock for the lifetime of this session. Returns `false` if
    /// another session holds it.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn claim(&self, connector: &str) -> Result<bool, SqlServerError> {
        let sql = "DECLARE @r int; EXEC @r = sp_getapplock @Resource = @P1, @LockMode = 'Exclusive', @LockOwner = 'Session', @LockTimeout = 0; SELECT @r";
        let name = lock_name(connector);
        let response = self.session.query(LOCKING, sql, &[&name]).await?;
        let response = response
            .into_iter()
            .flatten()
            .map(row_to_text)
            .map(TextRow)
            .next();
        let result = response.and_then(|row| row.text(0)?.parse::<i32>().ok());
        match result {
            Some(0 | 1) => Ok(true),
            Some(-1) => Ok(false),
            other => Err(SqlServerError::Unusable(format!(
                "could not acquire SQL Server lock {name}: sp_getapplock returned {other:?}"
            ))),
        }
    }

    /// Returns whether the connector lock is available.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn is_free(&self, connector: &str) -> Result<bool, SqlServerError> {
        let sql = "SELECT APPLOCK_TEST('public', @P1, 'Exclusive', 'Session')";
        let name = lock_name(connector);
        let response = self.session.query(LOCKING, sql, &[&name]).await?;
        let response = response
            .into_iter()
            .flatten()
            .map(row_to_text)
            .map(TextRow)
            .next();
        Ok(response.is_some_and(|row| row.number::<i32>(0) == 1))
    }

    /// Returns a connector's positions, one per table, or `None` if the position table is missing.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn positions(
        &self,
        position_table: &TableName,
        connector: &str,
    ) -> Result<Option<Vec<StoredPosition>>, SqlServerError> {
        let sql = format!(
            "SELECT table_id, commit_lsn FROM {} WHERE connector = @P1",
            quoted(position_table)
        );
        let response = match self.session.query(READING, &sql, &[&connector]).await {
            Err(error) if error.number() == Some(208) => return Ok(None),
            response => response?,
        };
        let rows = response.into_iter().flatten().map(row_to_text).map(TextRow);
        let positions = rows.map(|row| StoredPosition {
            table: RelationId(row.number(0)),
            position: row.position(1),
        });
        Ok(Some(positions.collect()))
    }

    /// Returns the position tables that the user may read.
    pub(super) async fn position_tables(&self) -> Result<Vec<TableName>, SqlServerError> {
        let sql = "SELECT s.name, t.name FROM sys.tables t JOIN sys.schemas s ON s.schema_id = t.schema_id WHERE (SELECT COUNT(*) FROM sys.columns c WHERE c.object_id = t.object_id AND c.name IN ('connector', 'table_id', 'commit_lsn')) = 3 AND HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'SELECT') = 1";
        let response = self.session.query(READING, sql, &[]).await?;
        let rows = response.into_iter().flatten().map(row_to_text).map(TextRow);
        let tables = rows.map(|row| {
            let [schema, name] = [0, 1].map(|index| row.text(index).unwrap_or_default().to_owned());
            TableName { schema, name }
        });
        Ok(tables.collect())
    }

    /// Returns the UTC time range of the events committed after a connector's stored position and
    /// before `until`. An unknown bound is `None`.
    ///
    /// The range is widened by an hour at each end, because rows are written before they are
    /// committed and the server's clock can change with daylight saving time.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn gap_time_range(
        &self,
        position_table: &TableName,
        connector: &str,
        until: LogPosition,
    ) -> Result<[Option<String>; 2], SqlServerError> {
        let sql = format!(
            "SELECT (SELECT CONVERT(nvarchar(19), DATEADD(hour, -1, MAX(committed_at)), 120) FROM {} WHERE connector = @P1), (SELECT TOP (1) CONVERT(nvarchar(19), DATEADD(minute, 60 + DATEDIFF(minute, GETDATE(), GETUTCDATE()), tran_end_time), 120) FROM cdc.lsn_time_mapping WHERE start_lsn >= CONVERT(binary(10), @P2, 1) ORDER BY start_lsn)",
            quoted(position_table)
        );
        let until = until.literal();
        let response = self
            .session
            .query(READING, &sql, &[&connector, &until])
            .await?;
        let response = response
            .into_iter()
            .flatten()
            .map(row_to_text)
            .map(TextRow)
            .next();
        let time = |index| {
            response
                .as_ref()
                .and_then(|row| Some(row.text(index)?.to_owned()))
        };
        Ok([time(0), time(1)])
    }

    /// Stores the initial position for a table.
    ///
    /// # Errors
    /// Fails if the server rejects the statement.
    pub async fn insert_position(
        &self,
        position_table: &TableName,
        connector: &str,
        position: StoredPosition,
    ) -> Result<(), SqlServerError> {
        let sql = format!(
            "INSERT INTO {} (connector, table_id, commit_lsn) VALUES (@P1, @P2, CONVERT(binary(10), @P3, 1))",
            quoted(position_table)
        );
        let StoredPosition { table, position } = position;
        let (table, position) = (i64::from(table.0), position.literal());
        let values: [&dyn tiberius::ToSql; 3] = [&connector, &table, &position];
        self.session.query(STORING, &sql, &values).await.map(drop)
    }

    /// Runs a batch that contains [`update_sql`], and fails if that has found no row.
    pub(super) async fn update_position(
        &self,
        position_table: &TableName,
        connector: &str,
        sql: &str,
        values: &[&dyn tiberius::ToSql],
    ) -> Result<(), SqlServerError> {
        let response = self.session.query(STORING, sql, values).await?;
        let response = response
            .into_iter()
            .flatten()
            .map(row_to_text)
            .map(TextRow)
            .next();
        match response.map(|row| row.number::<i64>(0)) {
            Some(0) | None => Err(SqlServerError::NotYet(format!(
                "another process changed the position of connector {connector} in {}; reloading the position",
                quoted(position_table)
            ))),
            Some(_) => Ok(()),
        }
    }
}

/// Returns the statements that move connector `@P1` from `@P2` to `@P3`, and count its rows.
pub(super) fn update_sql(position_table: &TableName) -> String {
    format!(
        "UPDATE {} SET commit_lsn = CONVERT(binary(10), @P3, 1), stored_at = SYSUTCDATETIME(), committed_at = (SELECT TOP (1) DATEADD(minute, DATEDIFF(minute, GETDATE(), GETUTCDATE()), tran_end_time) FROM cdc.lsn_time_mapping WHERE start_lsn <= CONVERT(binary(10), @P3, 1) ORDER BY start_lsn DESC) WHERE connector = @P1 AND commit_lsn = CONVERT(binary(10), @P2, 1); SELECT @@ROWCOUNT",
        quoted(position_table)
    )
}

fn lock_name(connector: &str) -> String {
    // The server truncates longer names.
    let name = format!("outboxd:changes:{connector}");
    name.chars().take(255).collect()
}
