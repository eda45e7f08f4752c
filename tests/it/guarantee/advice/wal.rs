//! Advice about PostgreSQL's WAL.
