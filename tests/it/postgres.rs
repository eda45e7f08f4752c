//! Connections to PostgreSQL: addresses, authentication, TLS and privileges.

mod authentication;
mod connecting;
mod poolers;
mod privileges;
mod refused_functions;
mod sql_files;
mod tls;
mod versions;
