//! The places at which a log may hide events.
//!
//! A source only describes them. The shared layer stores a gap for each before the position passes it
//! (rule R8). It stops at an [`Obstacle`] until an operator runs `outboxd skip --transaction --position
//! PLACE`, and continues past a [`Suspicion`].
//!
//! A suspicion is *routine* if a harmless incident leaves the same evidence, and then warns only if
//! a row has no record. On MySQL, these are routine:
//!
//! - A crash, unless the GTIDs show unread transactions.
//! - A position that is found only by its GTIDs, as after a failover or the expiry of empty files,
//!   unless the server lacks transactions that were read.
//! - An offset of Debezium's that cannot be verified, as when it stopped between two transactions.
//! - The rename to an outbox of a table whose creation was read, and that has had no write since.
//! - A write in statement format to pt-table-checksum's table, or one that uses no outbox's
//!   database. Any other can add events through a trigger, which only an account that may change it
//!   can see.

use super::SourcePosition;
use crate::model::finding::Finding;
use crate::model::{Cause, TableName, Timestamp};

/// A part of the log whose events cannot be read, or cannot be shown to be complete.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Obstacle {
    /// The name by which an operator skips it. It is the same each time the log is read, and needs
    /// no quotes in a shell. All obstacles of one transaction have the same place.
    pub(crate) place: String,
    /// A short clause that says what happened, without a place, such as "inserts were logged in
    /// statement format". One skip passes all pending obstacles of the same kind.
    pub(crate) kind: &'static str,
    /// Whole sentences that say what happened, and where.
    pub(crate) problem: String,
    /// A clause that says how to avoid the skip or the next such stop, such as "set
    /// binlog_format=ROW for all sessions".
    pub(crate) remedy: Option<String>,
    /// A time before which none of the events that may be missing was committed, if one is certain.
    pub(crate) since: Option<Timestamp>,
    pub(crate) cause: Cause,
}

/// A sign that events may have bypassed the log, which usually has a harmless explanation. The
/// outboxes are audited, and only a missing event is an incident.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Suspicion {
    /// A short clause that says what happened, such as "the connector moved to another server".
    pub(crate) cause: String,
    /// See [`Obstacle::since`].
    pub(crate) since: Option<Timestamp>,
    /// The outbox that it concerns, or `None` for all.
    pub(crate) table: Option<TableName>,
    /// Whether the cause is part of ordinary operation, such as a crash or a failover. Any other cause
    /// warns unless the audit proves the period.
    pub(crate) is_routine: bool,
}

impl Suspicion {
    /// Returns a suspicion about all outboxes that is not routine.
    pub(crate) fn new(cause: impl Into<String>, since: Option<Timestamp>) -> Self {
        Self {
            cause: cause.into(),
            since,
            table: None,
            is_routine: false,
        }
    }

    pub(crate) fn routine(cause: impl Into<String>, since: Option<Timestamp>) -> Self {
        Self {
            is_routine: true,
            ..Self::new(cause, since)
        }
    }
}

/// An obstacle directly after the stored position: the log has lost what follows, or is another
/// log.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LogGap {
    pub(crate) obstacle: Obstacle,
    /// The position that replaces the stored one, which it need not cover. It loses as little as
    /// possible, and must pass [`check_position`](super::ChangeSession::check_position).
    pub(crate) resume: SourcePosition,
    /// Whether the settings accept the gap without an operator (`snapshot.mode=when_needed`).
    pub(crate) is_accepted: bool,
}

/// Whether the log continues from a position.
#[derive(Default)]
pub(crate) struct Continuity {
    /// The problems that no skip solves.
    pub(crate) findings: Vec<Finding>,
    pub(crate) gap: Option<LogGap>,
}

impl From<Vec<Finding>> for Continuity {
    fn from(findings: Vec<Finding>) -> Self {
        let gap = None;
        Self { findings, gap }
    }
}
