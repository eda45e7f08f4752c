//! Every public item that release 395c426 added to 7c445c1, generated from its rustdoc JSON.
//! Never edit these files.

mod config;
mod convert;
mod model;
mod ops;
mod relay;
mod router;
mod sink;
mod source;
mod source_cosmos;
#[cfg(feature = "failpoints")]
mod source_memory;
mod source_poll;
mod source_postgres;
mod source_sqlserver;
mod source_table;
mod token;
mod translate;

// The new crate feature.
#[cfg(feature = "micro")]
const _: () = ();
