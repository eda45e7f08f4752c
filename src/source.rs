//! The databases that events are read from.
//!
//! No database module imports another. Shared code is in `table`, `poll`, `sql` and `changes`.

pub(crate) mod advisory;
pub(crate) mod changes;
pub mod cosmos;
mod error;
mod heartbeat;
#[cfg(any(test, feature = "internals"))]
pub mod memory;
pub(crate) mod mysql;
mod origin;
mod peer;
pub mod poll;
pub mod postgres;
mod sql;
pub mod sqlserver;
pub mod table;
mod waiting;

pub use self::{error::DatabaseError, heartbeat::HeartbeatTarget, origin::SourceOrigin};
pub(crate) use error::DatabaseErrorKind;
pub use error::RowFailure;
pub(crate) use sql::time_text::parse_time;
pub(crate) use waiting::report_during;
