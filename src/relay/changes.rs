//! The relay for SQL Server change tables.
//!
//! - `reader` manages the connector's lifecycle.
//! - `read_loop` runs one connection attempt.
//! - `captured` tracks the change tables.
//! - `window` reads the changes captured since the last poll.
//! - `progress` tracks log positions.
//! - `watch` measures lag.
//! - `findings` checks prerequisites and `gaps` detects missing events, for `check` and `run`.
//! - `access` checks privileges, masks, encryption and policies.
//! - `status`, `peek` and `undelivered` implement the inspection commands.
//! - `skip` skips poison events.
//! - `adopt` prepares a takeover from Debezium.

mod access;
mod adopt;
mod captured;
mod findings;
mod gaps;
mod peek;
mod preflight;
mod progress;
mod read_loop;
mod reader;
mod skip;
mod status;
mod undelivered;
mod watch;
mod window;

pub use adopt::{ChangeOffset, ChangesAdoption};
pub(crate) use peek::peek_changes;
pub(crate) use preflight::check_change_tables;
pub(super) use reader::ChangeReader;
pub(crate) use skip::{ChangeSkipError, ChangeSkipRequest, skip_changes};
pub use status::ChangeTableStatus;
pub(super) use undelivered::PositionSnapshot;
