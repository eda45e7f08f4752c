//! The places at which delivery stops until an operator accepts that events may be missing.
//!
//! A source only describes them. The shared layer stops there, prints the commands, and passes them
//! for `outboxd skip --transaction --position PLACE` (rules R8 and R18).

use super::SourcePosition;
use crate::model::{Finding, Timestamp};

/// A part of the log whose events cannot be read, or cannot be shown to be complete.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Obstacle {
    /// The name by which an operator skips it. It is the same each time the log is read, and needs
    /// no quotes in a shell. All obstacles of one transaction have the same place.
    pub(crate) place: String,
    /// Whole sentences that say what happened, and where.
    pub(crate) problem: String,
    /// A clause that says how to avoid the skip or the next such stop, such as "set
    /// binlog_format=ROW for all sessions".
    pub(crate) remedy: Option<String>,
    /// The first and last commit times of the events that may be missing, if both are known.
    pub(crate) period: Option<(Timestamp, Timestamp)>,
    pub(crate) runbook: Option<&'static str>,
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
