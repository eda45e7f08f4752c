//! Deprecated items from earlier releases, implemented as thin adapters over the current code.
//!
//! Nothing else in the crate calls these items. Free items are re-exported at their released paths;
//! methods need no re-export. `tests/compatibility/` checks their signatures.

#![allow(deprecated, reason = "the adapters use one another")]

mod by_number;
mod ops;
pub(crate) mod polling;
pub(crate) mod postgres;
mod renamed;
mod tables;
pub(crate) mod token;
