//! The relay for any change log whose position outboxd must store.
//!
//! It names no database: see `source::changes` for the interface.
//!
//! - `config` is what the loop needs from a configuration.
//! - `lifecycle` manages the connector's lifecycle.
//! - `change_loop` reads, sends and stores during one attempt.
//! - `hold` applies a transaction's updates to its own inserts.
//! - `progress` maps the ack window's checkpoints to the source's positions.
//! - `store` loads and stores the position, in a table or a topic.
//! - `predecessor` finds them again after the connector or its topic was renamed.
//! - `abandoned` finds the position that a switch to polling has left behind.
//! - `writer` stores both in the right order, and `recorder` decides when.
//! - `snapshot` sends the rows that predate the position, in the order that `row_order` chooses, unless
//!   `narrowing` refuses that, or `ties` finds that the table records none.
//! - `obstacle` reports the unreadable places in the log, at which delivery stops.
//! - `planner` registers the source's tables with the translator.
//! - `preflight` runs the source's checks, for `check`, `run` and the other commands.
//! - `migrated` finds the waiting events that predate a configured column, for `check`.
//! - `watch` measures lag.
//! - `status`, `peek`, `adopt` and `undelivered` implement the inspection commands, using `scan`.
//! - `follow` shows new events for `peek --follow`.
//! - `skip` skips poison events and obstacles.
//! - `traces` finds everything that is stored, for a teardown.

mod abandoned;
mod adopt;
mod change_loop;
mod config;
mod follow;
mod hold;
mod ledger_access;
mod lifecycle;
mod migrated;
mod narrowing;
mod obstacle;
mod peek;
mod planner;
mod predecessor;
mod preflight;
mod progress;
mod recorder;
pub(super) mod row_order;
mod scan;
mod skip;
mod snapshot;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod ties;
mod traces;
mod undelivered;
mod watch;
mod writer;

pub(crate) use abandoned::{check_abandoned_position, warn_about_abandoned_position};
pub(crate) use adopt::ChangeAdoption;
pub(crate) use config::ChangeConfig;
pub(crate) use follow::follow_changes;
pub(super) use ledger_access::LedgerAccess;
pub(super) use lifecycle::ChangeRelay;
pub(crate) use peek::peek_pending_changes;
pub(crate) use preflight::{ChangePreflight, check_changes, diagnose};
pub(super) use skip::store_row_skip;
pub(crate) use skip::{ChangeSkipError, ChangeSkipRequest, skip_changes, skip_obstacle};
pub(crate) use status::{ChangeStatus, count_unsent_rows};
pub(crate) use traces::ChangeTraces;
pub(super) use undelivered::PositionSnapshot;
