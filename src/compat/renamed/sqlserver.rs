//! Former method names in `source::sqlserver`.

use crate::model::{Relation, TableName};
use crate::source::postgres::{Queue, Share};
use crate::source::sqlserver::{
    CaptureInstance, CaptureProgress, CapturedInsert, ChangeLog, ChangePosition, Database,
    LogPosition, Session, SqlServerError, StoredPosition,
};
use tiberius::ToSql;

impl ChangeLog {
    #[deprecated = "renamed to `MAX_COUNT`"]
    #[doc(hidden)]
    pub const MOST: u64 = Self::MAX_COUNT;
    alias!(async fn begin_at => insert_position(self: &Self, kept_in: &TableName, connector: &str, position: StoredPosition) -> Result<(), SqlServerError>);
    alias!(async fn captured => capture_progress(self: &Self) -> Result<Option<CaptureProgress>, SqlServerError>);
    alias!(async fn inserted => read_inserts(self: &Self, instance: &CaptureInstance, relation: &Relation, behind: ChangePosition, until: LogPosition, limit: usize) -> Result<Vec<CapturedInsert>, SqlServerError>);
    alias!(async fn spelled_name => canonical_name(self: &Self) -> Result<String, SqlServerError>);
    alias!(async fn times_of_gap => gap_time_range(self: &Self, kept_in: &TableName, connector: &str, until: LogPosition) -> Result<[Option<String>; 2], SqlServerError>);
}

impl ChangePosition {
    alias!(fn behind => after(commit: LogPosition) -> ChangePosition);
}

impl Database {
    alias!(async fn give_back => release_parts(self: &Self, share: &mut Share, count: usize) -> Result<(), SqlServerError>);
    alias!(async fn some_values => sample_values(self: &Self, queue: &Queue, column: &str) -> Result<Vec<String>, SqlServerError>);
}

impl Session {
    alias!(async fn each => for_each_row(self: &Self, doing: &'static str, sql: &str, parameters: &[&dyn ToSql], callback: impl FnMut(tiberius::Row)) -> Result<(), SqlServerError>);
}

impl SqlServerError {
    alias!(fn is_login => is_login_failure(self: &Self) -> bool);
}
