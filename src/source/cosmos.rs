//! The Azure Cosmos DB source (API for NoSQL), built on the REST API.
//!
//! - `account` sends requests and retries transient errors.
//! - `budget`, `throughput` and `concurrency` leave request units for the application.
//! - `response` classifies responses.
//! - `container` implements the container operations that an outbox needs.
//! - `outbox` reads pending events and marks them as published.
//! - `mapping` says which documents are pending events, and how to mark them.
//! - `range_reader` and `ordered_scan` return events in order, regardless of the backlog size.
//! - `exclusions` and `key_filter` leave out the events that must wait.
//! - `backlog` counts pending and dead events.
//! - `tracker` tracks in-flight events, and `missing` those that a mark did not find.
//! - `lease` and `lease_document` elect the publishing instance.
//! - `permissions` checks that the credentials permit writes.
//! - `polling` and `database` present a container as a polled table.
//! - `dead_events` lists, retries and discards dead events.
//! - `spelling` and `conformity` compare the mapping with documents that `sample` reads.
//! - `schedule` finds the times that postpone events, for `adopt`.
//! - `expiry` warns of events that have their own time to live.
//! - `row_reader` reads published and unpublished events, and `filter` selects them.

mod account;
mod backlog;
mod budget;
mod client_options;
mod concurrency;
mod conformity;
mod container;
mod database;
mod dead_events;
mod error;
mod event;
mod exclusions;
mod expiry;
mod filter;
mod key;
mod key_filter;
mod lease;
mod lease_document;
mod mapping;
mod missing;
mod options;
mod ordered_scan;
mod outbox;
mod page;
mod permissions;
mod polling;
mod range_reader;
mod request;
mod response;
mod row_reader;
mod sample;
mod schedule;
mod session;
mod signature;
mod spelling;
mod survey;
#[cfg(test)]
mod tests;
mod throughput;
mod timestamp;
mod tracker;

pub use account::{Account, CosmosCredentials};
pub use backlog::BacklogStats;
pub(crate) use client_options::{ClientOptions, ThroughputControl};
pub(crate) use conformity::{NSERVICEBUS_REFUSAL, STATELESS_ADVICE, is_nservicebus_record};
pub use container::{Container, FetchedDocument, PatchOperation, PatchOutcome, Query, Range};
pub use database::Database;
pub use error::CosmosError;
use event::is_synthetic_column;
pub use event::{CREATED_AT_COLUMN, EventDocument, PARTITION_KEY};
pub(crate) use event::{DOCUMENT_COLUMN, insertion_number};
pub use key::KeyPaths;
pub use lease::Lease;
pub(crate) use lease_document::{FoundLease, LEASE_DURATION};
pub(crate) use mapping::{MODIFIED_AT, SYSTEM_PROPERTIES};
pub use options::{CosmosOptions, OutboxOptions, PropertyNames};
#[cfg(feature = "internals")]
pub use outbox::EventBatch;
pub use outbox::Outbox;
pub use row_reader::RowReader;
pub(crate) use sample::SampleEnd;
pub use spelling::NameMismatch;
pub(crate) use timestamp::normalise_timestamp;
pub use tracker::EventTracker;
