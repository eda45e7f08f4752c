//! Inspection, setup and read operations on ordinary SQL sessions.
//!
//! Slots:
//!
//! - `slot` creates, moves and drops them, and `holding_slot` has the facts for a first start.
//! - `slot_owner` and `identity` tell whose a slot is, and `slot_record` where it was left.
//! - `temporary_copy` lets SQL decode one without moving it, and `unread_slot` examines another tool's.
//! - `slot_trial` tries a slot with pgoutput, and `slot_conversion` gives it that plug-in.
//! - `takeover` waits for a free slot, `standbys` inspects the standby servers, and `switchover`
//!   finds a new primary.
//!
//! Publications:
//!
//! - `publication` creates and changes them, and `ownership` does so as the connector's role.
//! - `state` reads the comments that hold connectors' state, and `wait_marker` records a wait for a table.
//! - `addition` adds tables at an exact point, and `publication_start` finds where one began.
//! - `removal` takes a slot's state out of a comment, and lists the other objects for a teardown.
//!
//! The catalog:
//!
//! - `inspect` collects the facts that `outboxd check` judges, and `row_security` the policies.
//! - `tables` lists tables and counts their rows, and `catalog` reads their columns and types.
//! - `visibility` waits until it shows a streamed change, and `lineage` follows renamed tables.
//! - `survey` and `time_zone` describe a table for `outboxd init`.
//! - `sent_times` reads the zones of the times that records have.
//!
//! Gaps:
//!
//! - `observation`, `horizon` and `catalog_writes` read what decides whether there is one.
//! - `gap` stores one, and `pages` and `restored` limit the rows that its audit reads.
//!
//! Rows:
//!
//! - `rows` reads them, in a `snapshot` or as they are, and `row_order` tells how to sort them.
//! - `completed_row` reads one whose insert had no payload.
//! - `sampling` searches them at a bounded cost, and `cleanup` deletes the delivered ones.
//!
//! Other sessions and roles:
//!
//! - `blockers` and `lock_wait` report whom a statement is waiting for.
//! - `admin` has the credentials for `outboxd setup`.

pub(super) mod addition;
pub(super) mod admin;
pub(super) mod blockers;
pub(super) mod catalog;
pub(super) mod catalog_writes;
pub(super) mod cleanup;
pub(super) mod completed_row;
pub(super) mod gap;
pub(super) mod holding_slot;
pub(super) mod horizon;
pub(super) mod identity;
pub(super) mod inspect;
pub(super) mod lineage;
pub(crate) mod lock_wait;
pub(super) mod observation;
pub(super) mod ownership;
pub(super) mod pages;
pub(super) mod publication;
pub(super) mod publication_start;
pub(super) mod removal;
pub(super) mod restored;
pub(super) mod row_order;
pub(super) mod row_security;
pub(super) mod rows;
pub(super) mod sampling;
mod sent_times;
pub(super) mod slot;
pub(super) mod slot_conversion;
pub(super) mod slot_owner;
pub(super) mod slot_record;
pub(super) mod slot_trial;
pub(super) mod snapshot;
pub(super) mod standbys;
pub(super) mod state;
mod survey;
mod switchover;
pub(super) mod tables;
pub(super) mod takeover;
mod temporary_copy;
#[cfg(test)]
mod tests;
pub(super) mod time_zone;
mod unread_slot;
mod visibility;
mod wait_marker;
