//! The configured mapping of polled tables.

use crate::model::{Assignment, Computation, DocumentOptions, Predicate, TableName, ZoneSetting};

/// The options that describe a table's rows. What is not set is detected.
#[derive(Debug, Clone, Default)]
pub struct MappingOptions {
    /// The columns that identify a row (`outboxd.poll.identity`).
    pub(crate) identity: Vec<String>,
    /// The columns that define the delivery order (`outboxd.poll.order.by`).
    pub(crate) order_by: Vec<String>,
    /// The condition under which a pending row can be sent now (`outboxd.poll.due`).
    pub(crate) due: Option<Predicate>,
    /// The rows that are not reported as stranded (`outboxd.poll.ignored`).
    pub(crate) ignored: Option<Predicate>,
    /// The row states, if `outboxd.poll.pending` is set.
    pub(crate) states: Option<StateOptions>,
    /// The table through which instances coordinate instead of locks (`outboxd.poll.lease.table`).
    pub(crate) lease_table: Option<TableName>,
    /// Whether the instances lock the rows that they read (`outboxd.poll.instances=any`).
    pub(crate) locks_rows: bool,
    /// The zones of timestamp columns that store none (`outboxd.poll.time.zone`).
    pub(crate) time_zone: ZoneSetting,
    /// The values that the message options need from the database.
    pub(crate) computations: Vec<Computation>,
    /// The mapping of a Cosmos DB container, which takes the place of the other fields.
    pub(crate) documents: DocumentOptions,
}

/// The states of a row and the transitions between them, as SQL. Each field is the option of the
/// same name.
#[derive(Debug, Clone)]
pub(crate) struct StateOptions {
    pub(crate) pending: Predicate,
    pub(crate) dead: Option<Predicate>,
    pub(crate) delivered: Option<Predicate>,
    pub(crate) on_delivered: Vec<Assignment>,
    pub(crate) on_failure: Vec<Assignment>,
    pub(crate) on_dead: Vec<Assignment>,
    pub(crate) on_retry: Vec<Assignment>,
}

impl MappingOptions {
    pub(crate) const SNAPSHOT_FILTER: &str = "outboxd.snapshot.filter";
    pub(crate) const LEASE_TABLE: &str = "outboxd.poll.lease.table";
    pub(crate) const SUGGESTED_LEASE_TABLE: &str = "public.outboxd_leases";
    pub(crate) const IDENTITY: &str = "outboxd.poll.identity";
    pub(crate) const ORDER_BY: &str = "outboxd.poll.order.by";
    pub(crate) const DUE: &str = "outboxd.poll.due";
    pub(crate) const IGNORED: &str = "outboxd.poll.ignored";
    pub(crate) const PENDING: &str = "outboxd.poll.pending";
    pub(crate) const DEAD: &str = "outboxd.poll.dead";
    pub(crate) const DELIVERED: &str = "outboxd.poll.delivered";
    pub(crate) const ON_DELIVERED: &str = "outboxd.poll.on.delivered";
    pub(crate) const ON_FAILURE: &str = "outboxd.poll.on.failure";
    pub(crate) const ON_DEAD: &str = "outboxd.poll.on.dead";
    pub(crate) const ON_RETRY: &str = "outboxd.poll.on.retry";
}
