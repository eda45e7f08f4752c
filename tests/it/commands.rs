//! The commands other than `run`.

mod audit;
mod check;
mod init;
mod peek;
mod polled;
mod remedies;
mod replay;
mod report;
mod setup;
pub(crate) mod skip;
mod status;
