//! Tests of the commands other than `run`.

mod adopt;
mod audit;
mod audit_permissions;
mod audit_verdicts;
mod blockers;
mod by_source;
mod check;
mod follow;
mod footprint;
mod init;
mod lookup;
mod man;
mod message_expressions;
mod message_options;
mod peek;
mod polled;
mod rabbitmq;
mod replay;
mod replay_order;
mod report;
mod setup;
pub(crate) mod skip;
mod status;
pub mod teardown;
mod terminal;
mod true_values;
