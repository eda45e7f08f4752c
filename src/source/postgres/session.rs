//! Inspection, setup and read operations on ordinary SQL sessions.

mod addition;
pub(super) mod admin;
pub(super) mod blockers;
pub(super) mod catalog;
pub(super) mod cleanup;
pub(super) mod gap;
pub(super) mod horizon;
pub(super) mod inspect;
pub(super) mod lineage;
pub(crate) mod lock_wait;
pub(super) mod observation;
pub(super) mod ownership;
pub(super) mod publication;
pub(super) mod publication_start;
pub(super) mod row_order;
pub(super) mod row_security;
pub(super) mod rows;
mod skip;
pub(super) mod slot;
pub(super) mod slot_record;
pub(super) mod snapshot;
pub(super) mod standbys;
mod survey;
pub(super) mod takeover;
mod time_zone;
pub(super) mod user_tables;
mod visibility;
