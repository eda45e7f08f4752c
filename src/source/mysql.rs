//! MySQL's binlog, and polled tables on MySQL and MariaDB.

mod announcement;
pub(crate) mod binlog;
pub(crate) mod catalog;
pub(crate) mod connection;
pub(crate) mod error;
pub(crate) mod gtid;
mod login;
pub(crate) mod options;
mod polling;
mod queue;
mod sent_times;
pub(crate) mod stored_tables;
pub(crate) mod survey;
mod tls;
pub(crate) mod values;
