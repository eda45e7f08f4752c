//! The library's released interface, checked by the compiler: this target passes if it builds.
//!
//! Each `release_*` module describes a release and is never edited. If one stops compiling, the
//! library broke its users: keep the item, or add a deprecated adapter under `src/compat/`.
//! `tests/it/compatibility.rs` runs the adapters.

#![deny(unexpected_cfgs)]
#![allow(deprecated, reason = "deprecated items must keep working")]
#![allow(dead_code, reason = "the checks are compiled and never called")]
#![allow(
    clippy::ptr_arg,
    clippy::too_many_arguments,
    clippy::type_complexity,
    reason = "the signatures are those of the releases"
)]

#[macro_use]
mod macros;

// rustfmt would add trailing commas, which the macros do not accept.
#[rustfmt::skip]
mod release_120707b8;
#[rustfmt::skip]
mod release_395c426;
#[rustfmt::skip]
mod release_7ae5036b;
#[rustfmt::skip]
mod release_7c445c1;
#[rustfmt::skip]
mod release_b6aeb31;
