//! The queue policy of polled SQL tables, written once for all databases.
