//! What 395c426 added to `outboxd::source`. Never edit this file.

use outboxd::source::cosmos::CosmosError;
use outboxd::source::postgres::SourceError;
use outboxd::source::sqlserver::SqlServerError;
use outboxd::source::table::InvalidRow;
use outboxd::source::{DatabaseError, HeartbeatTarget, SourceOrigin};

implements!(DatabaseError: From<CosmosError> + From<InvalidRow> + From<SourceError> + From<SqlServerError> + Send + Sync + std::error::Error);

async_fn!(HeartbeatTarget::execute(this: &dyn HeartbeatTarget, statement: &str) -> Result<(), DatabaseError>);

implements!(SourceOrigin<'static>: Copy + Send + Sync);
