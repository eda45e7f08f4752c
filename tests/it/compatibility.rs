//! Tests the deprecated adapters in `src/compat/`; `tests/compatibility/` checks their signatures.

#![allow(deprecated, reason = "the deprecated items are under test")]

mod ops;
mod polling;
mod postgres;
mod previous_release;
mod stored_formats;
mod stored_positions;
