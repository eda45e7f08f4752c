//! Commands that operate on individual events.
//!
//! Supporting modules:
//! - `filter` and `timestamp` parse the event filters.
//! - `records` formats records.
//! - `finder` serves event lookups over HTTP.

pub(super) mod audit;
pub(super) mod dead;
mod filter;
pub(super) mod find;
pub(super) mod finder;
pub(super) mod peek;
pub(super) mod records;
pub(super) mod replay;
pub(super) mod skip;
pub(super) mod timestamp;

/// Advice for a poison event in a change table, where neither `skip` nor `dead` applies.
const BLOCKED_CHANGE_FIX: &str = "An event that cannot be sent blocks all later events. To route such events to a dead-letter topic instead, set outboxd.poison.policy=dead-letter and restart `outboxd run`";
