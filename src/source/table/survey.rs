//! The description and sampled rows of a table, from which `outboxd init` infers a mapping.

use std::time::Duration;

use async_trait::async_trait;

use crate::model::{ColumnType, Relation, TableName, TypeOid};
use crate::source::DatabaseError;

/// The maximum number of rows that a sample takes from each part of a table.
pub(crate) const SAMPLE_ROWS: usize = 1000;
/// The number of characters at which a sampled value is cut.
pub(crate) const SAMPLE_VALUE_LENGTH: usize = 100;
/// The time after which a statement that searches a table for matching rows is cancelled.
pub(crate) const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection that can describe and sample tables. It changes nothing in the database.
#[async_trait(?Send)]
pub(crate) trait Surveyor: Send + Sync {
    /// Returns whether the connection goes through a pooler in transaction mode.
    fn is_pooled(&self) -> bool {
        false
    }

    /// Returns why the database's log cannot be read through this connection, and the remedy.
    fn log_obstacle(&self) -> Option<&'static str> {
        self.is_pooled().then_some(
            "the WAL cannot be read through a connection pooler in transaction mode; connect to the database server itself",
        )
    }

    /// Returns what the login may do, as far as the database's log is concerned.
    async fn log_access(&self) -> Result<LogAccess, DatabaseError>;

    /// Lists the user's tables with their columns. `is_key` marks the primary key columns.
    async fn list_tables(&self) -> Result<Vec<Relation>, DatabaseError>;

    /// Describes one of those tables from the catalog. The result has no rows.
    async fn describe(&self, table: &Relation) -> Result<TableSurvey, DatabaseError>;

    /// Reads up to [`SAMPLE_ROWS`] rows from each end of the table, without scanning it. Only the
    /// columns with these indexes are read. The same row may be returned twice.
    async fn sample(
        &self,
        table: &TableSurvey,
        columns: &[usize],
    ) -> Result<Vec<SampledRow>, DatabaseError>;

    /// Reads up to [`SAMPLE_ROWS`] rows that match an SQL predicate, in any order. Returns `None`
    /// if that takes longer than [`SEARCH_TIMEOUT`].
    async fn sample_matching(
        &self,
        table: &TableSurvey,
        columns: &[usize],
        predicate: &str,
    ) -> Result<Option<Vec<SampledRow>>, DatabaseError>;

    /// Counts the rows that match an SQL predicate, stopping at `limit`. Returns `None` if that
    /// takes longer than [`SEARCH_TIMEOUT`].
    async fn count_matching(
        &self,
        table: &TableSurvey,
        predicate: &str,
        limit: u64,
    ) -> Result<Option<u64>, DatabaseError>;

    /// Returns whether sampled values of a column are the numbers of large objects. Returns `None`
    /// if that takes longer than [`SEARCH_TIMEOUT`].
    async fn holds_large_objects(
        &self,
        _table: &TableSurvey,
        _column: &str,
    ) -> Result<Option<bool>, DatabaseError> {
        Ok(Some(false))
    }
}

/// Whether a login may read the database's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogAccess {
    Denied,
    Granted,
    /// It may, and can also run `outboxd setup`.
    Administrator,
}

/// A row with one entry for each column of its table: `None` if the value is NULL or was not read.
///
/// Values are in PostgreSQL's text format (`t`, `2026-01-31 12:00:00.5+01`), cut at
/// [`SAMPLE_VALUE_LENGTH`].
pub(crate) type SampledRow = Vec<Option<String>>;

/// What is known about a table. Definitions that the role cannot see are left out.
#[derive(Debug, Clone)]
pub(crate) struct TableSurvey {
    pub(crate) table: TableName,
    pub(crate) is_partitioned: bool,
    pub(crate) columns: Vec<SurveyColumn>,
    /// The columns of each unique index that covers all rows, the primary key first.
    pub(crate) unique_keys: Vec<Vec<String>>,
    /// The predicates of partial (filtered) indexes, as the server prints them.
    pub(crate) index_predicates: Vec<String>,
    pub(crate) clock: ServerClock,
    pub(crate) rows: Vec<SampledRow>,
}

/// A column of a surveyed table.
#[derive(Debug, Clone)]
pub(crate) struct SurveyColumn {
    pub(crate) name: String,
    pub(crate) kind: ColumnKind,
    /// The type that determines how values are converted.
    pub(crate) column_type: ColumnType,
    pub(crate) is_nullable: bool,
    /// Whether the server numbers the rows in it one by one (an identity column or a sequence).
    pub(crate) is_auto_increment: bool,
    /// Whether it is computed from other columns, and therefore cannot be assigned.
    pub(crate) is_computed: bool,
    /// The default expression as the server prints it, such as `'NEW'::text` or `(getutcdate())`.
    pub(crate) default: Option<String>,
    /// The labels of its enum type, if it has one.
    pub(crate) labels: Vec<String>,
    /// The CHECK constraints on this column alone, as the server prints them.
    pub(crate) checks: Vec<String>,
}

/// A class of column types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnKind {
    Boolean,
    /// A whole number, including `numeric`.
    Integer,
    /// A character string or an enum.
    Text,
    Uuid,
    Json,
    Binary,
    /// A timestamp with a time zone or an offset.
    Instant,
    /// A timestamp without a time zone.
    LocalTime,
    Date,
    Other,
}

impl ColumnKind {
    /// Returns whether a value can be a time, if only as a number or as text.
    pub(crate) const fn can_hold_time(self) -> bool {
        !matches!(self, Self::Boolean | Self::Uuid | Self::Json | Self::Binary)
    }

    /// Classifies a built-in type. User-defined types are assumed to be enums or text.
    pub(crate) fn of(oid: TypeOid) -> Self {
        match oid {
            TypeOid::BOOL => Self::Boolean,
            TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8 | TypeOid::NUMERIC => Self::Integer,
            TypeOid::TEXT | TypeOid::VARCHAR | TypeOid::BPCHAR | TypeOid::CHAR => Self::Text,
            TypeOid::UUID => Self::Uuid,
            TypeOid::JSON | TypeOid::JSONB => Self::Json,
            TypeOid::BYTEA => Self::Binary,
            TypeOid::TIMESTAMPTZ | TypeOid::DATETIMEOFFSET => Self::Instant,
            TypeOid::TIMESTAMP => Self::LocalTime,
            TypeOid::DATE => Self::Date,
            _ if oid.is_user_defined() => Self::Text,
            _ => Self::Other,
        }
    }
}

/// The server's clock and time zone at the time of the survey.
#[derive(Debug, Clone)]
pub(crate) struct ServerClock {
    /// Seconds since the Unix epoch.
    pub(crate) now: i64,
    /// The zone in which sessions start, such as `Europe/Berlin`. Empty if it has no known name.
    pub(crate) zone: String,
    /// The zone's current offset from UTC, in seconds east.
    pub(crate) utc_offset: i64,
    /// Whether the zone equals UTC all year, as far as the server can tell.
    pub(crate) is_utc: bool,
}
