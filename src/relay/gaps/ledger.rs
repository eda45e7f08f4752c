//! The ledger of a connector's gaps: the periods in which events may have bypassed its log (rule R8).
//!
//! It is the same for every log. A loop detects gaps, and stores the ledger before its position passes
//! them. `gaps::resolve` audits them, and they stay open until an audit or an operator closes them.
//!
//! - `gap` defines a gap, and words it for operators.
//! - `coverage` knows the outboxes that a position covers.
//! - `owed_rows` remembers the size of an unfinished snapshot.
//! - `signatures` recognises changed settings.
//! - `witnesses` identifies the last delivered rows.

mod coverage;
mod gap;
mod owed_rows;
mod signatures;
mod witnesses;

use serde::{Deserialize, Serialize};

pub(crate) use coverage::{KnownTables, OutboxOrigin};
pub(crate) use gap::{AuditResult, Backfill, DebtState, Gap, GapBoundary, GapKind, GapScope};
pub(crate) use owed_rows::OwedRows;
pub(crate) use signatures::{MIXED_ROUTING, address_hash, routing_hash, selection_hash};
pub(crate) use witnesses::{RowTrace, Witness, Witnesses};

use crate::config::Settings;
use crate::model::{GapView, RowChecksum, TableName, Xid};
use crate::ops::{ConnectorStatus, SkippedRow};

/// The number of open gaps of one kind beyond which the last one is extended, to keep the ledger small.
pub(crate) const MAX_GAPS: usize = 8;
/// The number of gaps closed by an operator whose reasons are kept.
const MAX_DISMISSALS: usize = 5;
/// The number of skips that are kept. Only the recent ones can be in a new gap.
pub(crate) const MAX_SKIPS: usize = 16;
const MAX_REASON_CHARS: usize = 100;

/// A connector's gaps, in the form in which they are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GapLedger {
    pub(crate) open: Vec<Gap>,
    /// The tentative gaps that were left to a manual audit, as one period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unverified: Option<Gap>,
    pub(crate) dismissed: Vec<Dismissal>,
    /// What `outboxd skip` has passed most recently. Audits and snapshots leave it out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) skipped: Vec<Skipped>,
}

/// A gap that an operator closed without proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dismissal {
    pub(crate) id: u64,
    /// Unix seconds.
    pub(crate) time: u64,
    pub(crate) reason: String,
}

/// An event or a whole transaction that an operator has skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Skipped {
    pub(crate) event: Option<String>,
    pub(crate) transaction: Option<u32>,
    /// Releases before 0.1.4 store none of the following.
    pub(crate) table: Option<String>,
    pub(crate) reason: String,
    /// Absent for a logical message, which has no row.
    pub(crate) checksum: Option<RowChecksum>,
}

impl Skipped {
    /// Returns whether both are about the same event or transaction.
    pub(crate) fn has_subject_of(&self, other: &Self) -> bool {
        self.event == other.event
            && self.table == other.table
            && self.transaction == other.transaction
    }

    pub(crate) fn event(
        id: &str,
        table: &str,
        reason: &str,
        checksum: Option<RowChecksum>,
    ) -> Self {
        Self {
            event: Some(id.to_owned()),
            transaction: None,
            table: Some(table.to_owned()),
            reason: reason.chars().take(MAX_REASON_CHARS).collect(),
            checksum,
        }
    }

    /// Returns the event's ID, unless it is from another table.
    pub(crate) fn event_in(&self, table: &TableName) -> Option<&str> {
        let is_same_table = self.table.iter().all(|own| *own == table.to_string());
        self.event.as_deref().filter(|_| is_same_table)
    }
}

impl GapLedger {
    /// Makes the connector's snapshots leave out the rows of the stored skips.
    pub(crate) fn recall_skips(&self, status: &ConnectorStatus) {
        let to_row = |skipped: &Skipped| {
            Some(SkippedRow {
                id: skipped.event.clone()?,
                table: skipped.table.clone()?,
                checksum: skipped.checksum?,
            })
        };
        for row in self.skipped.iter().filter_map(to_row) {
            status.skips().add_row(row);
        }
    }

    /// Returns the replacement for a ledger that cannot be parsed, and so may have had gaps.
    pub(crate) fn damaged(cause: &str) -> Self {
        let gap = Gap {
            id: 1,
            cause: cause.to_owned(),
            ..Gap::default()
        };
        Self {
            open: vec![gap],
            ..Self::default()
        }
    }

    /// Returns the open gaps, and the unverified period.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Gap> {
        self.open.iter().chain(&self.unverified)
    }

    /// Returns the new outboxes whose rows have yet to be sent.
    pub(crate) fn backfilled_tables(&self) -> impl Iterator<Item = &String> {
        let due = self.open.iter().filter(|gap| gap.awaits_backfill());
        due.flat_map(|gap| &gap.tables)
    }

    /// Returns the gaps that operators see. A tentative one is no incident while it is audited.
    pub(crate) fn reported(&self) -> impl Iterator<Item = &Gap> {
        let open = self.open.iter().filter(|gap| !gap.is_tentative);
        open.chain(self.unverified.iter().filter(|gap| !gap.has_expired()))
    }

    /// Describes the [reported](Self::reported) gaps of a stored ledger that raise an alert.
    pub(crate) fn views(&self, config: &Settings, routing: u32) -> Vec<GapView> {
        let view = |gap: &Gap| gap.view(config, routing, true);
        let alerting = self.reported().filter(|gap| !gap.is_quiet());
        alerting.map(view).collect()
    }

    /// Adds a gap, or replaces the one with the same id.
    pub(crate) fn put(&mut self, gap: &Gap) {
        self.open.retain(|open| open.id != gap.id);
        self.open.push(gap.clone());
    }

    /// Adds a gap or the unverified period from another copy of the ledger. The result covers both
    /// versions, and is as serious as either.
    pub(crate) fn include(&mut self, gap: &Gap) {
        if gap.is_unverified() {
            self.include_unverified(gap.clone());
            return;
        }

        let mut other = gap.clone();
        let Some(own) = self.open.iter_mut().find(|open| open.id == gap.id) else {
            self.open.push(other);
            return;
        };
        if own.until_xid == other.until_xid {
            if own.is_less_serious_than(&other) {
                *own = other;
            }
            return;
        }

        if Xid(own.until_xid).follows(Xid(other.until_xid)) {
            std::mem::swap(own, &mut other);
        }
        let cause = if other.is_less_serious_than(own) {
            own.cause.clone()
        } else {
            other.cause.clone()
        };
        own.ongoing = other.ongoing.take();
        own.absorb(other);
        own.cause = cause;
    }

    fn include_unverified(&mut self, other: Gap) {
        if other.has_expired() {
            return;
        }

        // The periods of a change log have no transaction IDs.
        let ends_later = |own: &Gap| {
            if own.until_xid == other.until_xid {
                own.expires_at > other.expires_at
            } else {
                Xid(own.until_xid).follows(Xid(other.until_xid))
            }
        };
        let own = self.unverified.take();
        self.unverified = Some(
            match own.filter(|own| !own.has_expired() && *own != other) {
                Some(own) if ends_later(&own) => other.join(own),
                Some(own) => own.join(other),
                None => other,
            },
        );
    }

    /// Removes a gap or the unverified period, and returns whether it was there.
    pub(crate) fn close(&mut self, id: u64) -> bool {
        let was_open = self.all().any(|gap| gap.id == id);
        self.open.retain(|gap| gap.id != id);
        self.unverified.take_if(|period| period.id == id);
        was_open
    }

    /// Closes a gap without proof, and returns whether it was open.
    pub(crate) fn dismiss(&mut self, dismissal: Dismissal) -> bool {
        let was_open = self.close(dismissal.id);
        self.dismissed.extend(was_open.then_some(dismissal));
        keep_last(&mut self.dismissed, MAX_DISMISSALS);
        was_open
    }

    pub(crate) fn add_skip(&mut self, skipped: &Skipped) {
        self.skipped
            .retain(|earlier| !earlier.has_subject_of(skipped));
        self.skipped.push(skipped.clone());
        keep_last(&mut self.skipped, MAX_SKIPS);
    }
}

/// Replaces a gap with its audited version, or removes it. Returns `false` if the gap has changed or
/// been closed since the audit read it.
pub(crate) fn replace_gap(gaps: &mut Vec<Gap>, old: &Gap, new: Option<&Gap>) -> bool {
    let Some(index) = gaps.iter().position(|gap| gap == old) else {
        return false;
    };
    gaps.splice(index..=index, new.cloned());
    true
}

fn keep_last<T>(items: &mut Vec<T>, count: usize) {
    items.drain(..items.len().saturating_sub(count));
}
