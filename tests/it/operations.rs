//! Tests of production operation: health, metrics, alerts, logs, runbooks and packaging.

mod alerts;
mod archive;
mod connect_rest;
mod connector_names;
mod dashboard;
mod faults;
mod gaps;
mod health;
mod healthy_start;
pub mod helm;
mod http_access;
mod https;
mod logs;
mod metrics;
mod open_files;
mod page;
mod panics;
mod runbooks;
mod scaling;
mod several_connectors;
mod shutdown;
mod week;
