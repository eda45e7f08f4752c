//! The relay that streams from a PostgreSQL replication slot.
//!
//! This module contains the loop that moves events from the stream to the broker, the checks that
//! run before and during streaming, and the commands that operate on the same slot and tables.

mod adopt;
mod backfill;
mod cluster;
mod coverage;
mod disconnect;
mod events;
mod final_position;
pub(crate) mod findings;
mod first_start;
mod former_publication;
mod former_slots;
pub(super) mod gaps;
mod holding_slot;
mod lifecycle;
mod monitor;
mod peek;
mod prepare;
mod publication_start;
mod relations;
mod resumption;
pub(super) mod row_order;
mod shutdown_summary;
mod skip;
mod skip_state;
mod slot_guard;
mod snapshot;
mod standby_lag;
mod stream_wait;
mod table_wait;
mod upstream;
mod wal_loop;

pub(crate) use adopt::{Adoption, Handover, Rollback};
pub(crate) use coverage::streamed_tables;
pub(crate) use former_publication::FormerPublication;
pub(crate) use former_slots::FormerSlots;
pub(crate) use holding_slot::has_unfinished_start;
pub(super) use lifecycle::WalRelay;
pub(crate) use peek::PendingEvent;
pub(crate) use peek::peek;
pub(super) use peek::peek_copy;
pub(crate) use skip::skip;
pub use skip_state::SkipRequest;
pub(crate) use slot_guard::{check_slot_owner, find_slot_owner};
pub(crate) use standby_lag::check_standby_lag;
