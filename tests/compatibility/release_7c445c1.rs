//! Every public item of release 7c445c1, generated from its rustdoc JSON.
//! Never edit these files.

mod cli;
mod config;
mod convert;
mod model;
mod ops;
mod relay;
mod router;
mod sink;
mod source_cosmos;
mod source_postgres;
mod source_sqlserver;
mod token;
mod translate;

// The crate features. `unexpected_cfgs` rejects a feature that Cargo.toml does not declare.
#[cfg(any(feature = "failpoints", feature = "fuzz", feature = "vendored"))]
const _: () = ();
