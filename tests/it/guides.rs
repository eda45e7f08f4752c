//! Runs the README and the guides block by block, each up to a consumed event.

mod application;
mod debezium;
mod examples;
mod local;
mod managed;
mod replace_worker;
mod strimzi;
mod upgrade;
