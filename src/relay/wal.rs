//! The relay that streams from a PostgreSQL replication slot.
//!
//! The path of an event:
//!
//! - `lifecycle` runs each attempt, and keeps the state that outlives a connection.
//! - `wal_loop` decodes the stream's messages, sends their events and confirms them.
//! - `live_stream` waits for the server or the broker, and `disconnect` decides when to give way to
//!   the server.
//! - `upstream` paces the reads from the socket, and schedules the status updates.
//! - `catch_up` decides when a backlog is read in batches instead.
//! - `events` extracts the event from a message, and `relations` applies a table's schema.
//!
//! The connector's life:
//!
//! - `survey` observes its `situation`, with the checks in `findings`, and `plan` decides the next step.
//! - `prepare` takes the steps before each stream, and `standby` waits for a slot in use.
//! - `slot_guard` keeps a connector away from another one's slot, and `cluster` recognises the same
//!   brokers at another address.
//! - `first_start` creates the publication and the slot. Until the slot exists, `holding_slot` keeps
//!   the position, while `table_wait` waits for an outbox and `snapshot` sends its rows.
//! - `debt` selects the rows that the log lacks, and `stored_rows` sends them without blocking the application.
//! - `recovery_slot` holds a new position if the slot is lost, and `repair` sends the rows before it.
//! - `failover` protects copied slots.
//! - `former_slots` and `former_publication` handle a changed `slot.name` or `publication.name`.
//! - `unread_slot` recognises a slot that another tool has created for the connector.
//! - `resumption` starts exactly-once delivery.
//!
//! During and after a stream:
//!
//! - `hold` applies a transaction's updates to its own inserts, and `completion` finds unpublished ones.
//! - `monitor` repeats the checks, and `standby_lag` finds the standbys that block the stream.
//! - `backfill` publishes new outboxes and sends their rows, and `row_order` orders stored rows.
//! - `publication_start` locates the start of a publication that is newer than the slot's position.
//! - `shutdown_summary` composes the final log message.
//!
//! For the commands:
//!
//! - `adopt` inspects a Debezium connector's slot and offset.
//! - `conversion` judges whether a slot of another plug-in can become a pgoutput slot.
//! - `due_start` finds what a first start has yet to deliver.
//! - `peek` reads pending or new events without consuming them.
//! - `skip` runs a connector until `skip_state` has skipped one event or transaction.
//! - `partition_topics` finds the partitions whose rows cannot be read through their root.
//! - `coverage` finds the tables whose rows a slot's reader delivers.

mod active_replica;
mod adopt;
mod backfill;
mod catch_up;
mod cluster;
mod completion;
mod conversion;
mod coverage;
mod cursor;
mod debt;
mod disconnect;
mod due_start;
mod events;
mod failover;
pub(crate) mod findings;
mod first_start;
mod former_publication;
mod former_slots;
mod hold;
mod holding_slot;
mod lifecycle;
mod live_stream;
mod monitor;
pub(super) mod partition_topics;
mod peek;
mod plan;
mod prepare;
mod publication_start;
mod recovery_slot;
mod relations;
mod repair;
mod resumption;
pub(super) mod row_order;
mod shutdown_summary;
mod situation;
mod skip;
mod skip_state;
mod slot_guard;
mod snapshot;
mod standby;
mod standby_lag;
mod stored_rows;
mod survey;
mod table_wait;
mod unread_slot;
mod upstream;
mod wal_loop;

pub(crate) use adopt::{Adoption, Handover, Rollback};
pub(crate) use conversion::{Convertibility, decode_external_slot, external_slot_finding};
pub(crate) use coverage::streamed_tables;
pub(crate) use due_start::DueStart;
pub(super) use lifecycle::WalRelay;
pub(crate) use peek::PendingEvent;
pub(crate) use peek::follow::follow;
pub(crate) use peek::migrated::check_waiting_events;
pub(super) use peek::peek_copy;
pub(crate) use peek::{peek, peek_pending};
pub(crate) use plan::{Conversion, Move, Outcome, Refusal, ResumeRefusal, Trial};
pub(crate) use recovery_slot::{apply_move, keep_failover, record_resumption};
pub(crate) use repair::SlotResumption;
pub(crate) use situation::{OlderRows, Slot};
pub(crate) use skip::skip;
pub(crate) use skip_state::SkipChoice;
pub use skip_state::SkipRequest;
pub(crate) use slot_guard::{belongs_to_another, find_slot_owner};
pub(crate) use standby_lag::check_standby_lag;
pub(crate) use stored_rows::check_existing_rows;
pub(crate) use survey::Survey;
pub(super) use unread_slot::{OlderRowsJudge, OlderRowsVerdict};
