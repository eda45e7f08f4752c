//! Queries about the CDC capture and cleanup jobs.

use super::{CaptureInstance, ChangeLog, INSPECTING, LogPosition, TextRow};
use crate::source::sqlserver::{SqlServerError, quoted, row_to_text};

const LAG_SQL: &str = "SELECT DATEDIFF(second, (SELECT TOP (1) tran_end_time FROM cdc.lsn_time_mapping WHERE start_lsn > CONVERT(binary(10), @P1, 1) ORDER BY start_lsn), (SELECT TOP (1) tran_end_time FROM cdc.lsn_time_mapping ORDER BY start_lsn DESC))";
/// Uses dynamic SQL because Azure SQL Database has no `msdb` and rejects any statement that
/// references it at compile time. The user may also lack the privilege to read it.
const RETENTION_SQL: &str = "DECLARE @q nvarchar(200) = CASE WHEN CAST(SERVERPROPERTY('EngineEdition') AS int) = 5 THEN N'SELECT retention FROM cdc.cdc_jobs WHERE job_type = N''cleanup''' ELSE N'SELECT retention FROM msdb.dbo.cdc_jobs WHERE job_type = N''cleanup'' AND database_id = DB_ID()' END; BEGIN TRY EXEC (@q) END TRY BEGIN CATCH SELECT NULL END CATCH";
const LIMITED_COLUMNS_SQL: &str = "SELECT c.name, CAST(s.value_in_use AS bigint) FROM sys.configurations AS s JOIN sys.columns AS c ON c.object_id = OBJECT_ID(@P1) AND c.max_length = -1 WHERE s.name = N'max text repl size (B)' AND CAST(s.value_in_use AS bigint) >= 0";

impl ChangeLog {
    /// The maximum result of [`Self::count`]. Counting more rows would be slow.
    pub const MAX_COUNT: u64 = 100_000;

    /// Returns the time in seconds between the first commit after `after` and the latest captured
    /// commit. This is the portion of the retention period that has already elapsed.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn lag(&self, after: LogPosition) -> Result<u64, SqlServerError> {
        let row = self.query_row(LAG_SQL, &[&after.literal()]).await?;
        Ok(row.number(0))
    }

    /// Counts the rows inserted after the commit `after`, up to and including the commit `until`.
    /// The count is capped at [`Self::MAX_COUNT`].
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn count(
        &self,
        instance: &CaptureInstance,
        after: LogPosition,
        until: LogPosition,
    ) -> Result<u64, SqlServerError> {
        let sql = format!(
            "SELECT COUNT(*) FROM (SELECT TOP ({}) __$start_lsn AS n FROM {} WHERE __$operation = 2 AND __$start_lsn > CONVERT(binary(10), @P1, 1) AND __$start_lsn <= CONVERT(binary(10), @P2, 1)) AS counted",
            Self::MAX_COUNT,
            quoted(&instance.change_table()),
        );
        let bounds: [&dyn tiberius::ToSql; 2] = [&after.literal(), &until.literal()];
        Ok(self.query_row(&sql, &bounds).await?.number(0))
    }

    /// Returns the cleanup job's retention period in seconds, or `None` if the user cannot read the
    /// job's settings.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn retention(&self) -> Result<Option<u64>, SqlServerError> {
        let rows = self.query_rows(RETENTION_SQL).await?;
        let minutes = rows
            .first()
            .and_then(|row| row.text(0)?.parse::<u64>().ok());
        Ok(minutes.map(|minutes| minutes * 60))
    }

    /// Returns the columns whose value size is limited by CDC, each with its limit in bytes
    /// (`max text repl size`).
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn limited_columns(
        &self,
        instance: &CaptureInstance,
    ) -> Result<Vec<(String, u64)>, SqlServerError> {
        let table = quoted(&instance.change_table());
        let rows = self
            .session
            .query(INSPECTING, LIMITED_COLUMNS_SQL, &[&table])
            .await?;
        let rows = rows.into_iter().flatten().map(row_to_text).map(TextRow);
        let columns = rows.filter_map(|row| Some((row.text(0)?.to_owned(), row.number(1))));
        Ok(columns.collect())
    }
}
