//! Running outboxd in production: health, metrics, alerts, logs, runbooks and packaging.

mod alarms;
mod archive;
mod connect_rest;
mod dashboard;
mod faults;
mod health;
mod https;
mod logs;
mod metrics;
mod page;
mod runbooks;
mod several_connectors;
mod shutdown;
