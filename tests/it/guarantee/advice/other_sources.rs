//! Advice about the sources other than PostgreSQL's WAL.
