//! What is stored beside a change log's position, and the rules by which its gaps open. It has no I/O.

use serde::{Deserialize, Serialize};

use crate::clock;
use crate::model::{PauseRequest, RelationId, SnapshotNarrowing, TableName, Timestamp};
use crate::relay::gaps::ledger::{
    Backfill, DebtState, Dismissal, Gap, GapBoundary, GapKind, GapLedger, KnownTables, MAX_GAPS,
    OwedRows,
};
use crate::source::changes::{EarlierRows, Obstacle, Suspicion, TableFact};

/// The content of [`SideRecord::Ledger`](crate::source::changes::SideRecord::Ledger).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::relay) struct LedgerRecord {
    #[serde(flatten)]
    pub(in crate::relay) gaps: GapLedger,
    /// The highest id so far. A closure must never apply to a later gap.
    last_id: u64,
    outboxes: KnownTables,
    /// Whether the connector has never had an outbox, and has therefore kept its first position. If a
    /// table's name is misspelt, the log then still has its events when the name is corrected.
    pub(in crate::relay) holds_position: bool,
    /// The rows of an unfinished snapshot. Releases up to 0.1.6 store none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) owed_rows: Option<OwedRows>,
}

/// The content of [`SideRecord::Closures`](crate::source::changes::SideRecord::Closures).
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::relay) struct Closures {
    /// The gaps that audits have proven.
    pub(super) proven: Vec<u64>,
    pub(super) dismissed: Vec<Dismissal>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) pause: Option<PauseRequest>,
}

/// The outboxes with which an instance starts to read.
pub(in crate::relay) struct ListedOutboxes<'l> {
    pub(in crate::relay) outboxes: &'l [(RelationId, TableName)],
    /// The [`selection_hash`](crate::relay::gaps::ledger::selection_hash) of the settings.
    pub(in crate::relay) selection: u32,
    pub(in crate::relay) earlier_rows: EarlierRows,
    pub(in crate::relay) narrowing: &'l SnapshotNarrowing,
    /// The [time](crate::source::changes::LogOrder::time) of the position, unless a snapshot is due there.
    pub(in crate::relay) time: Option<Timestamp>,
}

impl LedgerRecord {
    /// Parses the stored text. A damaged record becomes a gap itself.
    pub(super) fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_else(|_| Self {
            gaps: GapLedger::damaged("the gaps beside the stored position were damaged"),
            last_id: 1,
            ..Self::default()
        })
    }

    pub(super) const fn last_id(&self) -> u64 {
        self.last_id
    }

    /// Removes the gaps that commands have closed.
    pub(super) fn apply(&mut self, closures: &Closures) {
        for id in &closures.proven {
            self.gaps.close(*id);
        }
        for dismissal in &closures.dismissed {
            self.gaps.dismiss(dismissal.clone());
        }
    }

    /// Adds the open gaps of another ledger that this one lacks, and its unverified period.
    pub(super) fn add_gaps_of(&mut self, other: Self) {
        self.last_id = self.last_id.max(other.last_id);
        if let Some(period) = &other.gaps.unverified {
            self.gaps.include(period);
        }
        for gap in other.gaps.open {
            if !self.gaps.open.contains(&gap) {
                self.open(gap);
            }
        }
    }

    /// Opens the gap for an obstacle that is passed, and returns it.
    pub(in crate::relay) fn on_obstacle(&mut self, obstacle: &Obstacle) -> Gap {
        self.holds_position = false;
        self.open_once(
            format!("{} at {}", obstacle.kind, obstacle.place),
            obstacle.since,
        )
    }

    /// Opens the gap for a first start that may only look like one.
    pub(in crate::relay) fn on_expired_store(&mut self) {
        let cause = "the offsets topic has deleted records, perhaps with this connector's position";
        self.open_once(cause.to_owned(), None);
    }

    /// Opens the gap for rows of these tables that an interrupted snapshot can no longer send.
    pub(in crate::relay) fn on_snapshot_rows_deleted(&mut self, tables: Vec<String>) {
        let mut gap = OwedRows::gap();
        gap.set_tables(tables);
        self.open(gap);
    }

    /// Opens a gap, unless an interrupted attempt has done so.
    fn open_once(&mut self, cause: String, since: Option<Timestamp>) -> Gap {
        let is_same = |gap: &&Gap| gap.cause == cause && gap.result.is_none();
        if let Some(gap) = self.gaps.open.iter().find(is_same) {
            return gap.clone();
        }
        self.open(Gap {
            cause,
            since: GapBoundary::from_time(since),
            ..Gap::default()
        })
    }

    /// Makes sure that a later audit covers a suspicion. An audit reads the rows up to the present, so
    /// one that has not begun usually covers it already.
    pub(in crate::relay) fn on_suspicion(&mut self, suspicion: &Suspicion) {
        let gap = Gap {
            cause: suspicion.cause.clone(),
            tables: Vec::from_iter(suspicion.table.iter().map(TableName::to_string)),
            since: GapBoundary::from_time(suspicion.since),
            is_tentative: true,
            is_routine: suspicion.is_routine,
            ..Gap::default()
        };

        // The audit judges these classes differently.
        let class = |gap: &Gap| (gap.is_precaution(), gap.is_routine, gap.tables.is_empty());
        let mut open = self.gaps.open.iter_mut();
        match open.find(|open| class(open) == class(&gap) && open.attempts == 0) {
            Some(unaudited) => unaudited.absorb(gap),
            None => drop(self.open(gap)),
        }
    }

    /// Opens the gap for inserts that do not reach the log, or ends it once they do again.
    pub(in crate::relay) fn set_bypass(&mut self, cause: Option<&str>, since: Option<Timestamp>) {
        let ongoing = self.gaps.open.iter_mut().find(|gap| gap.ongoing.is_some());
        match (ongoing, cause) {
            (Some(gap), None) => {
                gap.ongoing = None;
                gap.end_now();
            }
            (None, Some(cause)) => drop(self.open(Gap {
                cause: cause.to_owned(),
                since: GapBoundary::from_time(since),
                ongoing: Some(format!(
                    "It began when {cause}; `outboxd check` has the fix"
                )),
                ..Gap::default()
            })),
            _ => {}
        }
    }

    /// Records that the connector has just taken its first position, which covers these outboxes.
    pub(in crate::relay) fn on_first_start(&mut self, listing: &ListedOutboxes<'_>) {
        self.outboxes = KnownTables::default();
        self.holds_position = true;
        self.owed_rows = None;
        self.on_start(listing);
    }

    /// Compares the outboxes with those that the position covers, and opens gaps for the others.
    /// While the settings stay the same, that is left to [`Self::on_table`], unless the connector
    /// still owes its first snapshot.
    pub(in crate::relay) fn on_start(&mut self, listing: &ListedOutboxes<'_>) {
        let was_held = self.holds_position;
        self.holds_position &= listing.outboxes.is_empty();

        let owes_snapshot = was_held && listing.earlier_rows == EarlierRows::Sent;
        if self.outboxes.has_selection(listing.selection) && !owes_snapshot {
            return;
        }

        let names = listing.outboxes.iter().map(|(_, name)| name);
        let mut uncovered = self.outboxes.find_unknown(names);

        // An outbox that is gone may be one of the new ones, whose delivered rows must not be resent.
        let treatment = if self.outboxes.has_other_than(listing.outboxes) {
            EarlierRows::Audited
        } else {
            listing.earlier_rows
        };
        if treatment == EarlierRows::LeftOut {
            // Only the rows from before a table's first listing may be left out.
            uncovered.new.retain(|name| self.outboxes.was_awaited(name));
        }

        // Debezium's options may ask for fewer rows than a backfill sends, so an operator decides.
        let is_narrowed = uncovered
            .new
            .iter()
            .any(|name| listing.narrowing.changes(name));

        for mut gap in uncovered.into_gaps(self.outboxes.unlisted_since()) {
            if gap.has_only_new_tables && treatment == EarlierRows::Sent && !is_narrowed {
                gap.backfill = Some(Backfill {
                    xid: 0,
                    state: DebtState::Pending,
                });
                gap.ends_with_backfill = was_held;
            }
            self.open(gap);
        }

        let since = GapBoundary::from_time(listing.time);
        self.outboxes
            .update(listing.outboxes, |_| true, listing.selection, since);
    }

    /// Records a fact about a table, and opens a gap for an outbox that the position does not cover.
    pub(super) fn on_table(&mut self, table: &TableName, fact: &TableFact, rows: EarlierRows) {
        let is_known = self.outboxes.contains(table);
        let was_hidden = self.outboxes.was_awaited(table);
        let wants_earlier_rows = rows != EarlierRows::LeftOut;

        match fact {
            TableFact::Hidden => self.outboxes.set_awaited(table),
            TableFact::RenamedFrom(former) if self.outboxes.was_awaited(former) => {
                self.outboxes.set_awaited(table);
            }
            TableFact::RenamedFrom(_) => {}
            _ if is_known => {}
            // This includes a hidden table that was dropped and created again.
            _ if was_hidden => self.on_passed_events(table),
            TableFact::Visible {
                has_earlier_events: true,
            } => self.on_passed_events(table),
            TableFact::Visible { .. } | TableFact::Decoded if wants_earlier_rows => {
                self.on_suspicion(&Suspicion {
                    cause: format!("{table} may have had rows before the connector could see it"),
                    since: None,
                    table: Some(table.clone()),
                    is_routine: false,
                });
            }
            TableFact::Covered | TableFact::Visible { .. } | TableFact::Decoded => {}
        }

        // An outbox that is only decoded stays unknown, so that it is audited once the role can read it.
        if matches!(fact, TableFact::Covered | TableFact::Visible { .. }) {
            self.outboxes.insert(table);
            self.holds_position = false;
        }
    }

    fn on_passed_events(&mut self, table: &TableName) {
        self.open(Gap {
            cause: format!(
                "the events of {table} were not read while the connector could not see it"
            ),
            tables: vec![table.to_string()],
            ..Gap::default()
        });
        self.outboxes.insert(table);
    }

    /// Records the end of a backfill. If its rows were sent, the gap's audit asks only whether others
    /// had been deleted.
    pub(in crate::relay) fn on_backfill_end(&mut self, gap: &Gap, state: DebtState) {
        let is_sent = state == DebtState::Sent;
        if is_sent && gap.ends_with_backfill {
            self.gaps.close(gap.id);
        }

        for open in self.gaps.open.iter_mut().filter(|open| open.id == gap.id) {
            open.backfill = open.backfill.map(|backfill| Backfill { state, ..backfill });
            open.is_tentative = is_sent;
        }
    }

    /// Adds a gap, and returns it. A gap that absorbs another gets a new id, so that no command closes
    /// more than it has audited.
    fn open(&mut self, mut gap: Gap) -> Gap {
        if !gap.is_tentative && gap.ongoing.is_none() {
            gap.end_now();
        }

        let similar = self
            .gaps
            .open
            .iter()
            .filter(|open| open.kind() == gap.kind());
        let last = similar.skip(MAX_GAPS - 1).last().cloned();
        if let Some(mut last) = last.filter(|last| last.kind() == GapKind::PassedOver) {
            self.gaps.close(last.id);
            last.absorb(gap);
            gap = last;
        }

        self.last_id = (self.last_id + 1).max(clock::unix_time().as_secs());
        gap.id = self.last_id;
        self.gaps.put(&gap);
        gap
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::PatternList;

    #[test]
    fn added_outbox_that_debeziums_snapshot_would_omit_gets_a_gap_instead_of_a_backfill() {
        let table = TableName {
            schema: "shop".to_owned(),
            name: "outbox".to_owned(),
        };
        let outboxes = [(RelationId(1), table)];

        for (list, expected) in [
            ("shop.outbox", GapKind::Debt(DebtState::Pending)),
            ("shop.other", GapKind::PassedOver),
        ] {
            let narrowing = SnapshotNarrowing {
                tables: PatternList::new(list).ok(),
                ..SnapshotNarrowing::default()
            };
            let listing = |outboxes, selection| ListedOutboxes {
                outboxes,
                selection,
                earlier_rows: EarlierRows::Sent,
                narrowing: &narrowing,
                time: None,
            };

            let mut record = LedgerRecord::default();
            record.on_first_start(&listing(&[], 1));
            record.on_start(&listing(&outboxes, 2));

            let kinds = Vec::from_iter(record.gaps.open.iter().map(Gap::kind));
            assert_eq!(kinds, [expected]);
        }
    }

    #[test]
    fn recreated_hidden_table_opens_a_gap_beyond_the_remembered_names() {
        let table = |number: u32| TableName {
            schema: "shop".to_owned(),
            name: format!("table_{number}"),
        };
        let mut record = LedgerRecord::default();
        for number in 0..=2000 {
            record.on_table(&table(number), &TableFact::Hidden, EarlierRows::LeftOut);
        }

        record.on_table(&table(2000), &TableFact::Covered, EarlierRows::LeftOut);

        assert_eq!(record.gaps.open.len(), 1);
        assert!(!record.gaps.open[0].is_tentative);
    }
}
