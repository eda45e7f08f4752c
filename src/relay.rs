//! Relays events from a source to a sink.
//!
//! The source is allowed to discard an event only after the sink has acknowledged it.
//!
//! `run` starts one of three loops:
//!
//! - `wal` for the PostgreSQL WAL
//! - `poll` for polled tables and containers
//! - `changes` for change logs whose position outboxd stores, such as SQL Server's change tables
//!
//! The loops share `supervisor`, `event` and `delivery`, and never import one another.
//! ARCHITECTURE.md describes the layers.

mod audit;
mod backoff;
pub(crate) mod changes;
pub(crate) mod cleanup;
mod delivery;
mod error;
mod event;
pub(crate) mod failpoint;
pub mod findings;
mod gaps;
mod offsets;
mod pause;
mod peers;
mod planned;
mod poll;
pub(crate) mod recovery_command;
mod replay;
pub(crate) mod row_skip;
pub(crate) mod run;
mod run_id;
pub(crate) mod sampler;
mod skip_records;
mod state;
mod stop;
mod supervisor;
pub(crate) mod wal;

pub use crate::source::postgres::lock_wait::{inspect_server, with_blocker_reports};
pub(crate) use crate::translate::avro::readable_text;
pub use audit::{Audit, Counts, MissingEvent, Whereabouts, WrittenRow};
pub(crate) use audit::{AuditProgress, AvroValues};
pub(crate) use audit::{EventSearch, EventState, LocatedEvent, LogHistory};
pub(crate) use changes::{ChangeSkipError, ChangeSkipRequest, skip_changes};
#[cfg(any(test, feature = "internals"))]
pub use delivery::ack;
pub(crate) use delivery::exactly_once::Guarantee;
pub use error::EventError;
pub(crate) use error::{Failure, PreflightError, RunFailure};
pub(crate) use event::RecordDecoder;
pub(crate) use event::ids::decode_id;
pub(crate) use event::{FollowQueue, FollowUpdate};
pub(crate) use event::{OwnedRecord, PeekVisitor};
pub(crate) use gaps::ledger::Gap;
pub(crate) use gaps::resolve::{
    AuditAttempt, ExpectedGap, GapForecast, GapList, StoredGaps, judge_older_rows,
    review_missing_slot, review_older_rows,
};
pub(crate) use gaps::wal::{
    Place as StorePlace, State as WalState, Stored as StoredState, WalStore,
};
pub use offsets::OffsetLookup;
pub(crate) use offsets::{find as find_offset, return_offset, worker_offset};
pub(crate) use pause::{judge_polled_pause, store_log_pause, store_wal_pause};
pub use planned::PlannedTable;
pub(crate) use poll::{
    BacklogReport, PolledOutboxes, TableGuard, check_polled_tables, check_with_backlogs,
    diagnose_polled_tables, discard_row, expired_rows_finding, find_tables_with_row,
    follow_pending_rows, name_dead_rows, peek_pending_rows, preview_retention,
};
pub(crate) use replay::StoredEvents;
pub use replay::{Replay, Selection};
pub(crate) use state::removal::TopicSearch;
#[cfg(test)]
pub(crate) use state::removal::UnreadTopic;
pub use stop::Stop;
pub use supervisor::ProcessMode;
pub(crate) use supervisor::RunContext;
pub(crate) use wal::PendingEvent;
pub use wal::SkipRequest;
pub(crate) use wal::{Handover, Rollback, find_slot_owner, streamed_tables};
