//! The relay for any change log whose position outboxd must store.
//!
//! It names no database: see `source::changes` for the interface.
//!
//! - `config` is what the loop needs from a configuration.
//! - `reader` manages the connector's lifecycle.
//! - `read_loop` runs one connection attempt.
//! - `progress` maps the ack window's checkpoints to the source's positions.
//! - `planner` registers the source's tables with the translator.
//! - `preflight` runs the source's checks, for `check`, `run` and the other commands.
//! - `watch` measures lag.
//! - `status`, `peek` and `undelivered` implement the inspection commands, using `scan`.
//! - `skip` skips poison events.

mod config;
mod peek;
mod planner;
mod preflight;
mod progress;
mod read_loop;
mod reader;
mod scan;
mod skip;
mod status;
#[cfg(test)]
mod tests;
mod undelivered;
mod watch;

pub(crate) use config::ChangeConfig;
pub(crate) use peek::peek_pending_changes;
pub(super) use preflight::Preflight;
pub(crate) use preflight::check_changes;
pub(super) use reader::ChangeReader;
pub(crate) use skip::{ChangeSkipError, ChangeSkipRequest, skip_changes};
pub(crate) use status::ChangeStatus;
pub(super) use undelivered::PositionSnapshot;
