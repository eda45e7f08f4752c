//! The interface to a change log whose position outboxd must store, such as SQL Server's change
//! tables.
//!
//! A database implements [`ChangeSource`] and [`ChangeSession`]. The loop in `relay::changes`, and
//! `check`, `peek`, `skip`, `audit` and `replay`, then work without further code. Provided methods
//! cover the features that a source can omit.
//!
//! - `position` defines positions, and the [`PositionStore`] that keeps them.
//! - `obstacle` describes the places at which the log may hide events.
//! - `snapshot` is the scan of the rows that predate a position.
//! - `stored_tables` is the access to the outbox tables themselves.

mod obstacle;
mod position;
mod snapshot;
mod stored_tables;

use std::error::Error;
use std::time::SystemTime;

use async_trait::async_trait;
use serde_json::Value;

pub(crate) use super::table::OrderColumns;
pub(crate) use obstacle::{Continuity, LogGap, Obstacle, Suspicion};
pub(crate) use position::{
    ConnectorRows, IDLE_STORE_INTERVAL, LogOrder, PositionStore, SideRecord, SourcePosition,
};
pub(crate) use snapshot::{EarlierRows, KeyPart, SnapshotRows, TieSearch};
pub(crate) use stored_tables::{Deletions, StoredTables};

use super::table::{StoredRow, Table};
use super::{DatabaseError, SourceOrigin};
use crate::model::finding::Finding;
use crate::model::{
    CaptureView, ErrorClass, OldestEvent, Problem, RelationId, ReplicaAddress, TableName, Timestamp,
};

pub(crate) type Result<T> = std::result::Result<T, DatabaseError>;

/// The settings of one connector for reading a change log.
///
/// A source outlives its sessions, and several of them can be open at once: one delivers, while
/// others measure the lag or serve a command.
///
/// # Guarantees
///
/// - **Connecting claims and changes nothing** (rule R15), and does not disturb the session that
///   delivers.
/// - **The source keeps no progress.** A new session depends only on the position that it is given
///   (rule R7).
/// - **The [address](Self::address) and the [offset partition](Self::offset_partition) depend only
///   on the settings.** Stored state is found by them, so they must be the same on every instance
///   and after an upgrade.
#[async_trait]
pub(crate) trait ChangeSource: Send + Sync {
    /// Describes the location of the log, such as "database claims at db.example.com".
    fn location(&self) -> String;

    /// Returns a text that differs between any two logs, unlike the location, which has no port.
    fn address(&self) -> String;

    /// Returns the settings of the source that affect its records.
    fn origin(&self) -> SourceOrigin<'_>;

    /// Returns the same source for a connector with another `name` and `topic.prefix`.
    fn with_name(&self, name: &str, topic_prefix: &str) -> Box<dyn ChangeSource>;

    /// Describes how long changes remain available while nobody reads them.
    fn describe_retention(&self) -> &'static str;

    /// Returns what `snapshot.mode` says about the rows that a table has when it is first listed.
    fn earlier_rows(&self) -> EarlierRows;

    /// Returns the columns by which stored rows are to be sorted (`outboxd.snapshot.order.by`).
    fn configured_order(&self) -> &[String] {
        &[]
    }

    /// Opens a session, which reads nothing until it is told where to start.
    async fn connect(&self) -> Result<Box<dyn ChangeSession>>;

    /// Connects in order to read the outbox tables instead of the log.
    async fn connect_to_tables(&self) -> Result<Box<dyn StoredTables>> {
        let message = format!(
            "the outbox tables of {} cannot be read, so audit, find and replay are unavailable",
            self.location()
        );
        Err(DatabaseError::new(ErrorClass::Fatal, message))
    }

    /// Starts a scan of the outbox tables, for a position at which a snapshot is
    /// [due](LogOrder::after_snapshot) or an outbox is new, or for a preview. Fails if it reaches a
    /// server that may lack rows from before the position.
    async fn open_snapshot(
        &self,
        _position: Option<&SourcePosition>,
    ) -> Result<Box<dyn SnapshotRows>> {
        let message = format!("{} does not support snapshots", self.location());
        Err(DatabaseError::new(ErrorClass::Fatal, message))
    }

    /// Returns the fields that follow `server` in Debezium's source partition, which is part of the
    /// connector's key in Kafka Connect's offsets topic.
    fn offset_partition(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Explains an error of this source, with a fix.
    fn diagnose(&self, _error: &(dyn Error + 'static), _class: ErrorClass) -> Option<Finding> {
        None
    }
}

/// What a session needs from the connector that uses it. The relay implements this.
pub(crate) trait ChangeContext: Send {
    /// Registers a table's definition, which applies to the changes that are returned from now on.
    /// Returns for each column whether events use it, or `None` if the table is not an outbox.
    fn register(&mut self, table: &Table) -> Result<Option<Vec<bool>>>;

    /// Returns whether the session must return [updates](Change::Update).
    fn wants_updates(&self) -> bool {
        false
    }

    /// Returns the command that compares all rows with the destination.
    fn recovery_command(&self) -> String;
}

/// The outbox tables that a session found.
#[derive(Default)]
pub(crate) struct LogInspection {
    /// Whether the server keeps no log at all. No position is then loaded.
    pub(crate) is_disabled: bool,
    /// A clause that says why inserts do not reach the log now, although the log would show no trace
    /// of that afterwards. An error among the findings has the fix.
    pub(crate) bypass: Option<String>,
    pub(crate) tables: Vec<Table>,
    /// `run` refuses to start if any of these is an error.
    pub(crate) findings: Vec<Finding>,
}

/// An entry of the log. Only committed transactions appear, in commit order.
pub(crate) enum Change {
    /// The start of a transaction with at least one insert.
    Begin {
        /// The position that identifies the transaction, also in messages. The position of its
        /// [`Change::End`] is the first to cover it.
        position: SourcePosition,
        /// The commit time, which must be the same each time the transaction is read.
        committed: Timestamp,
    },
    /// A row inserted into a registered table.
    Insert(RelationId, StoredRow),
    /// A row after an update that keeps its primary key, if [wanted](ChangeContext::wants_updates). It
    /// is no event, and matters only after an insert of the same transaction.
    Update(RelationId, StoredRow),
    /// Something in the log that may hide events, inside or outside a transaction with a `Begin`.
    /// Delivery stops here, unless an operator skips it. The source simply goes on: the entries that
    /// follow are delivered after a skip, so they must be right, and an `End` must pass the obstacle.
    Obstacle(Box<Obstacle>),
    /// A sign of missed events, which must precede the `End` that passes its place. A source reports
    /// every one: the shared layer combines them, and limits the audits.
    Suspicion(Box<Suspicion>),
    /// What the source has learnt about a table that the settings select. It may be repeated.
    Table(Box<TableName>, TableFact),
    /// The end of the open transaction, if there is one. Everything up to this position has been
    /// returned, so reading can resume after it.
    End(SourcePosition),
}

/// The facts from which the shared layer decides whether the position covers an outbox. A source
/// reports each outbox once it can see it, even if it has no new events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TableFact {
    /// None of this table's events was passed, for example because the log has its creation.
    Covered,
    /// Rows were passed, because the role cannot see whether their table is an outbox.
    Hidden,
    /// The table, whose columns are unknown, had this name before.
    RenamedFrom(Box<TableName>),
    /// The outbox's rows are read from here on. The log may describe a table that the role cannot see.
    Decoded,
    /// The outbox is visible. Had it been created in the log, that would have been reported by now.
    Visible {
        /// Whether the log may have events of it before the position, apart from [hidden](Self::Hidden) ones.
        has_earlier_events: bool,
    },
}

/// Consecutive entries of the log. A batch can end inside a transaction.
#[derive(Default)]
pub(crate) struct ChangeBatch {
    pub(crate) changes: Vec<Change>,
    /// Whether more entries can be read at once.
    pub(crate) has_more: bool,
    /// The reasons why reading must not continue, such as changes that were removed unread
    /// (rule R8). The entries of such a batch are not delivered. Warnings are only logged.
    pub(crate) findings: Vec<Finding>,
}

/// What a count has found in the log after a position.
#[derive(Default)]
pub(crate) struct PendingCount {
    /// `None` if the events cannot be counted in time, or at all.
    pub(crate) events: Option<u64>,
    /// The oldest of them, if the count has read the log. Otherwise the caller searches for it.
    pub(crate) oldest: Option<OldestEvent>,
}

/// A connection to a change log. After an error, the caller discards it.
///
/// A running connector stands by until it has the [claim](Self::claim), [inspects](Self::inspect)
/// the tables, and loads the stored position and [checks](Self::check_position) it. It then
/// [follows](Self::follow) the log from there, and alternates between [`readable`](Self::readable)
/// and [`read`](Self::read). Once the broker has acknowledged a transaction, the position of its
/// [`Change::End`] can be stored, and nothing before it is read again.
///
/// # Guarantees
///
/// - **An `End` never passes an event that was not returned** (rule R8). If the log may have lost or
///   hidden one, the session first reports an [`Obstacle`], a [`Suspicion`] or an error finding.
/// - **Only committed transactions appear, whole and in commit order** (rules R2 and R3).
/// - **A transaction is the same each time it is read:** it has the same commit time, and the same
///   inserts in the same order. After a lost connection, the caller skips the events that it has
///   already sent by counting them (rule R4).
/// - **A row matches the last definition that was [registered](ChangeContext::register)** (rule R6).
///   The caller translates a batch after `read` has returned, so a batch cannot have rows of one
///   table from both sides of a schema change.
/// - **The position advances while the outboxes are idle,** through an `End` without a `Begin`.
///   Otherwise the log's retention would overtake it.
/// - **At most one session holds a connector's claim,** and one that has lost it fails (rule R17).
/// - **Memory is bounded** by the size of a batch, not of a transaction (rule R5).
/// - **An error's class is right,** because it alone decides whether the connector retries (rule R9).
///   No error or finding quotes a payload, a key or a header.
#[async_trait]
pub(crate) trait ChangeSession: Send + Sync {
    // Checks, in the order in which they run. None of them changes anything.

    /// Reports the missing privileges without which the other checks cannot run. Only `check`
    /// calls this.
    async fn check_privileges(&self) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    /// Discovers the outbox tables and registers them.
    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<LogInspection>;

    /// Returns the store in the source's own database, or `None` if the position belongs in Kafka
    /// Connect's offsets topic. The answer does not change after [`inspect`](Self::inspect).
    fn position_store(&mut self) -> Option<&mut dyn PositionStore>;

    /// Converts a position to Debezium's offset, with any further fields named `outboxd_*`. Decoding
    /// it must never yield a later position, nor lose the fact that a snapshot is due.
    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value>;

    /// Converts an offset that outboxd or Debezium has stored. Fails if it is not one of this
    /// source's. Only the log's state may make two calls return different positions.
    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition>;

    /// Returns the offset in a store of the source's database that the settings no longer select.
    /// The connector continues from it if its own store has none.
    async fn former_offset(&self) -> Result<Option<Value>> {
        Ok(None)
    }

    /// Returns a record from the store that has the [former offset](Self::former_offset).
    async fn former_record(&self, _record: SideRecord) -> Result<Option<String>> {
        Ok(None)
    }

    /// Finds the connector's position and these records in each position table that the user can see.
    async fn connector_rows(&self, _records: &[SideRecord]) -> Result<Vec<ConnectorRows>> {
        Ok(Vec::new())
    }

    /// Deletes rows that [`connector_rows`](Self::connector_rows) has found. The session has the claim.
    async fn delete_rows(&self, rows: &ConnectorRows) -> Result<()> {
        let message = format!("the rows of {} cannot be deleted", rows.table);
        Err(DatabaseError::new(ErrorClass::Fatal, message))
    }

    /// Returns [`ChangeSource::offset_partition`] as Debezium spells it, if that differs. The offset
    /// is then stored under both keys. The answer does not change after [`inspect`](Self::inspect).
    fn debezium_partition(&self) -> Option<Vec<(&'static str, String)>> {
        None
    }

    /// Reports why the log cannot be read from the stored position: changes after it are missing,
    /// or it belongs to another log (rule R8). `None` means that this is the first start.
    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity>;

    /// Returns the position after which a new connector starts (`snapshot.mode`), or `None` if the
    /// log has no position yet. It is stored before any snapshot starts, so every row must be either
    /// in the log after it, or among the [earlier rows](ChangeSource::earlier_rows).
    async fn first_position(&self) -> Result<Option<SourcePosition>>;

    /// Returns whether the log after a position may describe an inspected table with other columns.
    fn may_have_migrated(&self, _table: &Table, _after: &SourcePosition) -> bool {
        false
    }

    /// Returns the warnings that `run` logs and `check` prints.
    fn warnings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Runs the checks that delivery does not depend on. Only `check` calls this.
    async fn check_environment(&self) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    /// Describes what the session reads, as in "Reading …".
    fn describe(&self) -> String;

    /// Returns the sentence with which `check` reports a usable log.
    fn summary(&self) -> String {
        format!("Events can be read from {}.", self.describe())
    }

    // One active instance

    /// Tries to become the connector's only reader, until the session ends. Returns `false` instead
    /// of waiting if another session has the claim.
    async fn claim(&mut self) -> Result<bool>;

    /// Returns whether another session is the connector's reader.
    async fn is_claimed(&self) -> Result<bool>;

    /// Describes the reader that the last [`claim`](Self::claim) has found, if it is known to send
    /// different things than this instance would. Without this, two connectors with the same name
    /// would look like a healthy pair of replicas (rule R17).
    fn describe_rival(&self) -> Option<String>;

    /// Returns the address that the same reader shows, if any.
    fn reader_address(&self) -> Option<ReplicaAddress> {
        None
    }

    /// Fails if the session, and therefore its claim, is lost. The caller repeats this while it waits
    /// for the broker, also after [`stop_reading`](Self::stop_reading).
    async fn ping(&self) -> Result<()>;

    // Reading

    /// Starts reading for delivery, which has no end. No snapshot is due at `after`. A batch
    /// may exceed `max_bytes` by one row per table (rule R5).
    async fn follow(&mut self, after: &SourcePosition, max_bytes: usize) -> Result<()>;

    /// Replaces the `max_bytes` of [`follow`](Self::follow) for the batches that start from now on.
    fn limit_batches(&mut self, _max_bytes: usize) {}

    /// Starts reading up to the current end of the log, for a command. `None` starts at the oldest
    /// change. This needs no claim, and must not disturb the session that holds it.
    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()>;

    /// Starts reading at the current end of the log, for a command that waits for new entries. Like
    /// a [scan](Self::scan), this needs no claim, and must not disturb any other reader.
    async fn watch(&mut self) -> Result<()> {
        let message = format!("new events of {} cannot be followed", self.describe());
        Err(DatabaseError::new(ErrorClass::Fatal, message))
    }

    /// Waits until [`read`](Self::read) may have something to return. This must be cancel-safe, and
    /// must return at once if the last batch [had more](ChangeBatch::has_more).
    async fn readable(&mut self);

    /// Returns the next entries, without waiting for new ones. During a [scan](Self::scan), the
    /// caller takes the first batch without [`has_more`](ChangeBatch::has_more) for the end of the log.
    async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<ChangeBatch>;

    /// Closes any stream that the server would otherwise keep writing to, because the caller is
    /// not reading it (rule R11). The next [`read`](Self::read) then fails with a transient error.
    fn stop_reading(&self);

    /// Returns whether an outbox existed at the last check, which [`read`](Self::read) repeats every
    /// few seconds. It may always be `true` if a missing outbox is an error.
    fn has_outbox(&self) -> bool;

    /// Returns why the server receives no new events, as of the same check. It may always be `None` if
    /// a change of the primary ends the session.
    fn standstill(&self) -> Option<Problem>;

    /// Returns why the last [`read`](Self::read) has withheld entries, once that has lasted too long.
    /// The problem holds until the position moves, also in later sessions.
    fn holdup(&self) -> Option<Problem> {
        None
    }

    /// Returns whether reading has yet to reach where the log ended at [`follow`](Self::follow), or so
    /// long ago that an event from then is late. It may always be `false` if a batch without
    /// [`has_more`](ChangeBatch::has_more) is the end of the log, and other tables take no time to pass.
    fn is_far_behind(&self) -> bool {
        false
    }

    // Monitoring and audit

    /// Measures the delay of the log and the connector's lag. A session that is used for this is
    /// used for nothing else. `stored` is the position that this instance has last loaded or
    /// stored, and `None` on a standby.
    async fn measure(&mut self, _stored: Option<&SourcePosition>) -> Result<Option<CaptureView>> {
        Ok(None)
    }

    /// Returns the current time on the clock that gives the commit times.
    async fn current_time(&self) -> Result<Option<Timestamp>> {
        Ok(None)
    }

    /// Returns the size of the log after a position, in a unit of the source's choice.
    async fn backlog_size(&self, _after: &SourcePosition) -> Result<Option<u64>> {
        Ok(None)
    }

    /// Counts the events after a position, up to a limit of the source's choice.
    async fn count_pending(&self, _after: &SourcePosition) -> Result<PendingCount> {
        Ok(PendingCount::default())
    }

    /// For a log that receives changes some time after their commit, returns a time that divides
    /// the rows that are not in it: older ones have been removed, and newer ones are still to come.
    async fn capture_boundary(&self) -> Result<Option<SystemTime>> {
        Ok(None)
    }
}
