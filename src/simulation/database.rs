//! The simulated databases, as a scenario uses them.
//!
//! - `wal` is PostgreSQL with a replication slot.
//! - `table` and `changes` put the in-memory table and change log behind a network.

mod changes;
mod table;
mod wal;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt;

pub(super) use self::table::RowFault;
use super::broker::OffsetRecord;
use super::fault::Fault;
use super::link::Network;
use super::options::Source;
use super::oracle::{EventNumber, Row};
use super::process::Process;
use super::world::World;
use crate::config::PostgresSettings;
use crate::model::SlotName;
use crate::relay::{RunContext, RunFailure};

/// What a process needs to run a connector or a command.
#[derive(Clone, Copy)]
pub(super) struct Launch<'l> {
    pub(super) process: &'l Arc<Process>,
    pub(super) config: &'l PostgresSettings,
    pub(super) context: RunContext<'l>,
}

/// A database with one or two outboxes. It tells the oracle whenever it may forget an event.
#[async_trait(?Send)]
pub(super) trait Database {
    fn network(&self) -> &Network;

    /// Inserts rows in a transaction that stays open, and returns its ID.
    fn begin(&self, rows: &[Row]) -> u64;

    /// Returns `false` if a restart has rolled the transaction back.
    fn commit(&self, transaction: u64) -> bool;

    /// Returns the committed events that the database keeps for the connector, oldest first.
    fn pending(&self) -> Vec<EventNumber>;

    /// Returns whether the database keeps nothing for the connector, not even the log of other tables
    /// (rule R2).
    fn is_drained(&self) -> bool {
        self.pending().is_empty()
    }

    /// Returns the position and the gaps, if the broker's offsets topic can have them.
    fn offset_record(&self) -> Option<Arc<dyn OffsetRecord>> {
        None
    }

    /// Runs the production loop for this kind of database.
    async fn run(&self, launch: Launch<'_>) -> Result<(), RunFailure>;

    /// Does what the manual says for giving up an event, and returns whether that worked.
    async fn skip(&self, launch: Launch<'_>, event: EventNumber) -> bool;

    /// Does what the manual says after the cause of a rejection has been fixed.
    fn retry(&self, _event: EventNumber) {}

    /// Runs `outboxd skip` for a stretch of the log that is gone, and returns whether that worked.
    async fn skip_gap(&self, _launch: Launch<'_>, _place: String) -> bool {
        false
    }

    /// Drops the slot, or promotes a standby that has all the WAL but not the slot.
    fn lose_slot(&self, _is_failover: bool) {}

    /// Returns whether the slot was lost, and has not been replaced completely.
    fn is_slot_lost(&self) -> bool {
        false
    }

    /// Responds to a lost slot, with the printed command or with SQL. Returns whether that worked.
    async fn replace_slot(&self, _launch: Launch<'_>, _is_by_hand: bool) -> bool {
        false
    }

    /// Returns the IDs of the stored gaps that no longer grow.
    fn ended_gaps(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Returns the number of stored gaps that page even if no audit can decide them.
    fn definite_gaps(&self) -> usize {
        0
    }

    /// Closes the ended gaps, and returns whether that worked.
    async fn close_gaps(&self, _launch: Launch<'_>) -> bool {
        false
    }

    /// Returns the events whose gap is in no store any more, although nobody has closed it.
    fn forgotten_events(&self) -> Vec<EventNumber> {
        Vec::new()
    }

    /// Records that the connector's file now lists this table.
    fn on_listed(&self, _table: usize) {}

    /// Records that the file names a slot that does not exist yet.
    fn on_slot_renamed(&self, _slot: &SlotName) {}

    /// Makes statements fail for the row of an event, if the database is polled.
    fn break_row(&self, _event: EventNumber, _fault: RowFault, _duration: Duration) {}

    /// Injects an incident, unless it can have no effect now.
    fn inject(&self, fault: Fault);
}

pub(super) fn create(world: &Arc<World>) -> Box<dyn Database> {
    match world.options.source {
        Source::Wal => Box::new(wal::WalDatabase::new(world)),
        Source::Changes => Box::new(changes::ChangeDatabase::new(world)),
        Source::Table(_) => Box::new(table::TableDatabase::new(world)),
    }
}

/// Runs a statement of an in-memory database, which may yield but never waits.
fn execute<T>(statement: impl Future<Output = T>) -> T {
    let mut statement = std::pin::pin!(statement);
    let mut polls = std::iter::repeat_with(|| statement.as_mut().now_or_never());
    polls.by_ref().take(2).flatten().next().unwrap()
}
