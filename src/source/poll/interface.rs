//! The two traits that a polled database implements, and what each must guarantee.
//!
//! [`PollSource`] opens connections, and [`PollSession`] is one of them. Rows are read and marked
//! in batches, so that an event does not cost a request of its own.

use std::error::Error;
use std::future::pending;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use uuid::Uuid;

use super::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, EventColumns, Instance, NewestRow,
    OpenTransaction, Peer, Polling, Purge, PurgedPage, ReadRequest, Rehearsal, Rejection,
    RowHandle, RowId, Share, Sharing, StrandedPage, StrandedRows, TableMapping,
};
use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, ErrorClass, RelationId};
use crate::source::table::{RowCondition, Table, TableReader};
use crate::source::{DatabaseError, HeartbeatTarget, SourceOrigin};

type Result<T> = std::result::Result<T, DatabaseError>;

/// The connection settings of a database that can be polled.
///
/// A source outlives its sessions: after an error, the caller drops the session and connects again.
/// An implementation must therefore keep the progress of delivery in the database (rule R7), and
/// must never put a credential into a description.
#[async_trait]
pub trait PollSource: Send + Sync {
    /// Returns the name of the database.
    fn database(&self) -> &str;

    /// Describes the location of the tables, such as "database claims at db.example.com".
    fn location(&self) -> String;

    /// Returns the settings of the source that affect its records.
    fn origin(&self) -> SourceOrigin<'_>;

    /// Returns the expiry time of the current access token, if authentication uses one.
    fn token_expiry(&self) -> Option<SystemTime>;

    /// Opens a session that has claimed nothing. Commands connect while a connector is running, so
    /// this must not disturb other sessions.
    async fn connect(&self) -> Result<Box<dyn PollSession>>;

    /// Explains an error of this source, with a fix.
    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding;
}

/// A planner that selects the columns from which a table's events are built.
///
/// The relay implements this. During [`PollSession::inspect`], a source must pass it each table that
/// it maps, because only a table that was planned can be translated.
pub trait EventPlanner: Send {
    /// Selects the columns. Returns `None` if the table cannot be relayed, and adds the reasons to
    /// `findings`.
    fn plan(&mut self, table: &Table, findings: &mut Vec<Finding>) -> Option<EventColumns>;
}

/// The outbox tables that a session found.
#[derive(Default)]
pub struct Inspection {
    /// The tables that have a mapping.
    pub tables: Vec<TableMapping>,
    /// The findings of the inspection. `run` refuses to start if any of them is an error.
    pub findings: Vec<Finding>,
}

/// The usage charged by a metered database.
pub struct RequestCharge {
    pub(crate) units: u64,
    pub(crate) throttled_requests: u64,
}

/// A connection to a polled database.
///
/// A running connector calls [`prepare_for_delivery`](Self::prepare_for_delivery),
/// [`identify`](Self::identify) and [`inspect`](Self::inspect), and [registers](Self::register) for
/// each table. It then repeats three steps: it [claims](Self::claim) a share of the table,
/// [reads](Self::read) rows, and [marks](Self::mark_delivered) those that the broker has
/// acknowledged.
///
/// # Guarantees
///
/// The loop cannot verify any of these, and a violation loses or reorders events. The contract
/// tests in `tests/it/poll/contract/cases.rs` run against every implementation.
///
/// - **A row is pending because of its state, not its position.** Transactions commit out of order,
///   so a row can appear before one that was already read. It must still be returned (rule R8). A
///   position in the [`Cursor`] is only a short cut, and must be given up when the cursor restarts.
/// - **The committed rows of one key are read in the mapping's order** (rule R3), also across
///   batches. If a row cannot be returned yet, for example because it is locked, the later rows of
///   its key must wait too, unless the settings give up that order.
/// - **A write reaches only the row version that was read** (rule R13). A row that has changed
///   since then stays pending, and is sent again.
/// - **A claim is exclusive.** No two sessions own the same part of a table at once. A session that
///   has lost its claim must fail to claim and to mark, instead of taking it again silently: another
///   instance may have sent later rows meanwhile.
/// - **An error says what may happen next** (rule R9). Its class decides whether the connector
///   retries. If one row has caused it, it has a [row failure](DatabaseError::row_failure) and the
///   session remains usable, so that other keys can continue (rule R21).
/// - **Reads are bounded** by the limits of the request, whatever the size of the backlog (rule R5).
/// - **The times in a SQL table are compared by the database's clock,** in their column's time zone.
/// - **No error or finding quotes a payload, a key or a header.**
///
/// A method has a default only if leaving it out can neither lose, reorder nor hide an event.
#[async_trait]
pub trait PollSession: Send + Sync {
    /// Returns the address of the server.
    fn server(&self) -> String;

    /// Discovers the outbox tables and their mappings, without changing anything.
    ///
    /// A table that cannot be polled must be reported in a finding, not left out silently (rule R8)
    /// or returned as an error, so that the other tables can continue. This is called again after
    /// each migration, and must then return what a new session would.
    async fn inspect(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection>;

    /// Returns a value that changes whenever a migration may change the result of
    /// [`inspect`](Self::inspect), or `None` if the source cannot tell. The loop calls this
    /// regularly, so it must be cheap.
    async fn catalog_version(&self) -> Result<Option<String>>;

    // Delivery

    /// Sets the session up for `run`, as opposed to a short command. `instance` is the same in all
    /// sessions of a running connector.
    async fn prepare_for_delivery(&self, _instance: Uuid) -> Result<()> {
        Ok(())
    }

    /// Makes each later mark durable before it returns, which exactly-once delivery requires.
    async fn make_marks_durable(&self) -> Result<()>;

    /// Returns the [short versions](RowHandle::short_version) that migrations have given to rows by
    /// rewriting the table. Exactly-once delivery does not resend a row that has changed only in
    /// this way, so the result must not include the version of an ordinary update (rule R18).
    async fn migration_versions(&self, _table: &TableMapping) -> Result<Vec<u32>> {
        Ok(Vec::new())
    }

    /// Returns the time after which a read or a mark is reported as stalled.
    fn stall_timeout(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// Returns the oldest pending rows of the share that are not dead, blocked, held or in flight.
    ///
    /// Only committed rows may be returned, and very recent ones may be left for a later read. If
    /// the share locks rows, they stay locked until [`unlock_rows`](Self::unlock_rows). Otherwise no
    /// row lock may outlast the call, because the caller can wait for the broker indefinitely.
    ///
    /// The caller must pass the rows through `TableMapping::cut_at_doubt`, which ends the batch
    /// before the first row whose state is unclear.
    async fn read(
        &self,
        table: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch>;

    /// Marks or deletes the rows that are still pending at these versions, and returns their count.
    ///
    /// A row that was changed or deleted is not counted, and is not an error. The call can run
    /// concurrently with a read on the same session, and must be safe to repeat after a failure.
    ///
    /// If a row is locked, is refused or would remain pending, this fails at once with a
    /// [row failure](DatabaseError::row_failure). Only rows that precede it or have another key can
    /// then have been marked.
    async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64>;

    /// Records a rejection of this row version. Returns its attempt count if the row is unchanged
    /// and can become dead; it is dead if the count has reached the maximum. It fails like a mark.
    async fn record_rejection(
        &self,
        table: &TableMapping,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>>;

    /// Returns up to `limit` keys of dead rows. A shorter list must be complete, because the caller
    /// unblocks every other key. A source whose reads already exclude such keys returns none.
    async fn dead_keys(&self, table: &TableMapping, limit: usize) -> Result<Vec<String>>;

    /// Returns the means to find the rows that make a read fail, or `None` if the database evaluates
    /// no expression that can fail.
    fn evaluator(&self) -> Option<&dyn Evaluator>;

    /// Returns the last rows in the mapping's order, the newest first. There are none if the table has
    /// no defaults, or if finding the rows would be costly.
    async fn newest_rows(&self, table: &TableMapping) -> Result<Vec<NewestRow>>;

    /// Deletes or counts the expired rows in the next page of delivered rows.
    ///
    /// The deletion itself must check that each row is delivered and expired, because a row can be
    /// made pending again at any time (rule R13).
    async fn purge(
        &self,
        table: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage>;

    /// Waits until the database signals new rows, or the connection [closes](Self::is_closed).
    /// This must be cancel-safe. A missed signal only delays the rows until the next poll.
    async fn notified(&self) {
        pending().await
    }

    /// Makes a request that costs the server nothing and keeps the claims alive, so that the caller
    /// can tell the network's time from the server's. Returns `false` without a request if a
    /// duration says nothing about the cost, in which case the source must pace itself.
    async fn ping(&self) -> Result<bool> {
        Ok(false)
    }

    /// Returns whether the connection is known to be closed, without sending a request.
    fn is_closed(&self) -> bool {
        false
    }

    /// Returns the target for heartbeat statements, or `None` if the source has no heartbeats.
    fn heartbeat_target(&self) -> Option<Box<dyn HeartbeatTarget>> {
        None
    }

    /// Returns the charge incurred since the last call.
    fn take_request_charge(&self) -> Option<RequestCharge> {
        None
    }

    // Multiple instances

    /// Shows other instances which connector this session delivers for. It is called before the
    /// first [`register`](Self::register).
    async fn identify(&self, connector: &ConnectorIdentity) -> Result<()>;

    /// Returns the other instances. The list must include each one that polls any of these tables
    /// and is not a replica of `own` (rule R17).
    async fn peers(&self, own: &ConnectorIdentity, tables: &[RelationId]) -> Result<Vec<Peer>>;

    /// Registers as an instance that polls the table, without claiming any of it.
    async fn register(&self, table: &TableMapping, sharing: Sharing) -> Result<Share>;

    /// Claims free parts of the table, up to a fair share, without waiting for other instances.
    ///
    /// Returns the number of parts above a fair share. The session must keep those until they are
    /// [released](Self::release), because their rows may still be in flight. The loop repeats this
    /// call regularly, and relies on it to fail if the claim is lost.
    async fn claim(&self, share: &mut Share) -> Result<usize>;

    /// Does what [`claim`](Self::claim) does for each of the session's shares.
    async fn claim_all(&self, shares: &mut [&mut Share]) -> Result<Vec<usize>> {
        let mut surpluses = Vec::with_capacity(shares.len());
        for share in shares {
            surpluses.push(self.claim(share).await?);
        }
        Ok(surpluses)
    }

    /// Releases this many parts, for [`Sharing::Keys`]. None of the table's rows may be in flight.
    /// Other instances can claim them after this session's next claim, at the latest.
    async fn release(&self, _share: &mut Share, _parts: usize) -> Result<()> {
        Ok(())
    }

    /// Gives up a table that this session no longer polls.
    async fn unregister(&self, _share: &mut Share) -> Result<()> {
        Ok(())
    }

    /// Describes another instance that holds rows of the table but has stopped working, with the fix,
    /// if the database does not end its claim automatically.
    async fn find_frozen_instance(&self, table: &TableMapping) -> Result<Option<String>>;

    /// Releases the row locks of the last read, for [`Sharing::Rows`], also after a row failure.
    async fn unlock_rows(&self) -> Result<()>;

    /// Allows another instance to take over immediately, if closing the connection is not enough.
    async fn deregister(&self) -> Result<()> {
        Ok(())
    }

    // Commands

    /// Drops what the source remembers about a row that was read, and that this process will not mark.
    fn forget_row(&self, _row: &RowId) {}

    /// Counts pending and dead rows. A metered source may return a count cached by this session.
    async fn backlog(&self, table: &TableMapping) -> Result<Backlog>;

    /// Counts the pending rows that the table records as rejected, up to [`Backlog::MAX_COUNT`].
    async fn rejected_rows(&self, table: &TableMapping) -> Result<u64>;

    /// Counts the stranded rows in the page at `position`, or else in the one that is most likely to
    /// have the newest rows. A row is stranded if it is neither pending, delivered nor dead (rule
    /// R19). The cost must be proportional to `scale`, whatever the size of the table.
    async fn find_stranded_rows(
        &self,
        table: &TableMapping,
        position: Option<&RowId>,
        scale: u32,
    ) -> Result<StrandedPage>;

    /// Counts all stranded rows without reading the delivered ones. Returns `None` if no index allows
    /// that, unless each poll reads them too.
    async fn seek_stranded_rows(&self, _table: &TableMapping) -> Result<Option<StrandedRows>> {
        Ok(None)
    }

    /// Returns the long transactions that slow the polling of these tables.
    async fn open_transactions(&self, _tables: &[TableMapping]) -> Result<Vec<OpenTransaction>> {
        Ok(Vec::new())
    }

    /// Returns the instances that poll the table, or `None` if the database cannot report them.
    async fn instances(&self, _table: &TableMapping) -> Result<Option<Vec<Instance>>> {
        Ok(None)
    }

    /// Returns up to `limit` of the selected rows, without changing them.
    async fn dead_rows(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>>;

    /// Makes the selected rows pending again, with a new attempt count, and returns them. This must
    /// fail if a row would remain dead.
    async fn retry(&self, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>>;

    /// Marks or deletes rows without sending them, and returns them. If the selection has more than
    /// `max_rows`, none changes. That must hold even while the application inserts rows.
    async fn discard(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        reason: &str,
        max_rows: Option<usize>,
    ) -> Result<Vec<DeadRow>>;

    /// Returns findings about the server, for `check`.
    async fn check_server(&self) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    /// Returns a finding that makes the start wait, if the table has no delivered row yet, and only
    /// a random ID would sort some pending rows of one key. The default is for a database that knows
    /// more about the order of writing than the columns tell.
    async fn check_first_order(&self, _table: &TableMapping) -> Result<Option<Finding>> {
        Ok(None)
    }

    /// Returns additional findings about a table that only `check` needs.
    async fn check_table(&self, _table: &TableMapping) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    /// Determines what the mapping would do, for `adopt`. The default says that nothing is known.
    async fn rehearse(&self, _table: &TableMapping) -> Result<Rehearsal> {
        Ok(Rehearsal::default())
    }

    /// Returns a sample of the route column's values, so that `check` can look up their topics.
    async fn sample_routes(&self, _table: &TableMapping) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Returns a stream that yields a description of the blocking sessions whenever they change.
    async fn lock_waits(&self) -> Result<BoxStream<'static, String>> {
        Ok(stream::empty().boxed())
    }

    /// Returns the condition that selects delivered rows, for a [`TableReader`].
    fn delivered_condition(&self, table: &TableMapping) -> RowCondition;

    /// Returns the condition that leaves out the rows that the application has abandoned or
    /// scheduled for later, if the mapping can have any.
    fn sendable_condition(&self, table: &TableMapping) -> Option<RowCondition>;

    /// Converts a bound on a time, which is in UTC by default, to the zone of its column. Other
    /// conditions are returned as they are.
    fn in_column_zone(&self, _table: &TableMapping, condition: RowCondition) -> RowCondition {
        condition
    }

    /// Turns the session into a reader of stored rows, for `replay`, `audit` and `find`.
    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>>;
}
