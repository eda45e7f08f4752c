//! Connections to PostgreSQL: addresses, authentication, TLS and privileges.

mod connecting;
mod logins;
mod rights;
mod sql_files;
mod tls;
