//! Released items that the core no longer uses, implemented as thin adapters over it.
//!
//! Nothing else in the crate calls these items. Free items are re-exported at their released paths;
//! methods need no re-export. `tests/compatibility/` checks their signatures.

#![allow(deprecated, reason = "the adapters use one another")]

mod by_number;
pub(crate) mod chain;
pub(crate) mod config;
pub(crate) mod error;
pub(crate) mod finding;
mod ops;
pub(crate) mod poll_interface;
pub(crate) mod polling;
pub(crate) mod postgres;
mod queue;
mod reasons;
pub(crate) mod records;
pub(crate) mod relay;
mod renamed;
pub(crate) mod reports;
pub(crate) mod router;
pub(crate) mod sink;
pub(crate) mod slot_history;
mod sources;
mod tables;
pub(crate) mod token;
