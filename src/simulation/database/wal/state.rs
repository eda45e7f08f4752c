//! The WAL, the slot and the publication's comment of the simulated PostgreSQL.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde_json::Value;

use crate::model::Lsn;
use crate::simulation::fault::Fault;
use crate::simulation::oracle::{EventNumber, Row};
use crate::simulation::world::World;
use crate::source::postgres::{SystemIdentity, TimelineSwitch};

pub(super) const SYSTEM_ID: &str = "7";
/// The length of every WAL record.
pub(super) const RECORD_BYTES: u64 = 0x10;
const FIRST_LSN: u64 = 0x1000;
const FIRST_XID: u32 = 1000;

#[derive(Clone)]
pub(super) struct Transaction {
    pub(super) xid: u32,
    /// The rows, each with the start of its WAL record.
    pub(super) rows: Vec<(u64, Row)>,
    /// The start of the commit record. A slot at or before this position sends the transaction.
    pub(super) commit: u64,
    /// The commit time in microseconds.
    pub(super) time: i64,
}

/// The walsender that is using the slot.
pub(super) struct Holder {
    pub(super) pid: i32,
    pub(super) is_reply_requested: bool,
}

pub(super) struct State {
    world: Arc<World>,
    pub(super) wal_end: u64,
    pub(super) committed: Vec<Transaction>,
    open: BTreeMap<u64, Transaction>,
    pub(super) next_xid: u32,
    /// The timelines before the current one.
    pub(super) timelines: Vec<TimelineSwitch>,
    pub(super) recovery_end: Option<u64>,
    pub(super) confirmed: u64,
    /// The slot's earlier positions, to which a restart can move it back.
    earlier_positions: Vec<u64>,
    pub(super) holder: Option<Holder>,
    pub(super) last_pid: i32,
    /// The transactions that the slot has decoded, and the number of resets of that statistic.
    pub(super) reads: u64,
    pub(super) resets: i64,
    pub(super) comment: String,
    /// The events that an operator has moved the slot past, with their transactions.
    bypassed: Vec<(EventNumber, u32)>,
}

impl State {
    pub(super) fn new(world: &Arc<World>) -> Self {
        Self {
            world: Arc::clone(world),
            wal_end: FIRST_LSN,
            committed: Vec::new(),
            open: BTreeMap::new(),
            next_xid: FIRST_XID,
            timelines: Vec::new(),
            recovery_end: None,
            confirmed: FIRST_LSN,
            earlier_positions: Vec::new(),
            holder: None,
            last_pid: 100,
            reads: 0,
            resets: 0,
            comment: "outboxd slot=claims".to_owned(),
            bypassed: Vec::new(),
        }
    }

    /// Returns the start of a new record.
    fn append(&mut self) -> u64 {
        self.wal_end += RECORD_BYTES;
        self.wal_end - RECORD_BYTES
    }

    pub(super) fn begin(&mut self, rows: &[Row]) -> u64 {
        // COPY writes all rows in one record.
        let copy = (fastrand::u8(..5) == 0).then(|| self.append());
        let place = |row: &Row| (copy.unwrap_or_else(|| self.append()), row.clone());
        let transaction = Transaction {
            rows: rows.iter().map(place).collect(),
            xid: self.next_xid,
            commit: 0,
            time: 0,
        };
        self.next_xid += 1;
        self.open.insert(rows[0].number as u64, transaction);
        rows[0].number as u64
    }

    pub(super) fn commit(&mut self, id: u64) -> bool {
        let Some(transaction) = self.open.remove(&id) else {
            return false;
        };
        let transaction = Transaction {
            commit: self.append(),
            time: self.world.elapsed().as_micros() as i64,
            ..transaction
        };
        self.committed.push(transaction);
        if fastrand::u8(..4) == 0 {
            // Another table's change.
            self.append();
        }
        true
    }

    fn transactions(&self, commits: Range<u64>) -> impl Iterator<Item = &Transaction> {
        (self.committed.iter()).filter(move |it| commits.contains(&it.commit))
    }

    /// Returns the events of the transactions that commit in this range.
    pub(super) fn events(&self, commits: Range<u64>) -> impl Iterator<Item = EventNumber> {
        let rows = self.transactions(commits).flat_map(|it| &it.rows);
        rows.map(|(_, row)| row.number)
    }

    pub(super) fn commit_of(&self, event: EventNumber) -> Option<u64> {
        let has_event = |it: &&Transaction| it.rows.iter().any(|(_, row)| row.number == event);
        self.committed.iter().find(has_event).map(|it| it.commit)
    }

    pub(super) fn oldest_running(&self) -> u32 {
        let open = self.open.values().map(|it| it.xid);
        open.min().unwrap_or(self.next_xid)
    }

    /// Returns the oldest transaction that the slot has not passed.
    pub(super) fn oldest_needed(&self) -> u32 {
        let pending = self.transactions(self.confirmed..u64::MAX);
        pending
            .map(|it| it.xid)
            .fold(self.oldest_running(), u32::min)
    }

    pub(super) fn identity(&self) -> SystemIdentity {
        SystemIdentity {
            system_id: SYSTEM_ID.to_owned(),
            timeline: self.timelines.len() as u32 + 1,
            wal_end: Lsn::new(self.wal_end),
        }
    }

    /// Moves the slot to a position that its client has confirmed.
    pub(super) fn confirm(&mut self, position: u64) {
        (self.events(self.confirmed..position)).for_each(|event| self.world.on_confirmed(event));
        self.earlier_positions.push(self.confirmed);
        self.confirmed = position;
    }

    /// Does what `pg_replication_slot_advance` does, if an event is pending and the connector has
    /// run before.
    pub(super) fn advance_slot(&mut self) {
        let pending = Vec::from_iter(self.transactions(self.confirmed..u64::MAX));
        if pending.is_empty() || self.stored_gaps()["checkpoint"].is_null() {
            return;
        }
        let skipped = &pending[..fastrand::usize(1..=pending.len())];
        // No relay confirms this position. After a failover, one that did would look unmoved.
        let position = skipped[skipped.len() - 1].commit + 1;
        let events = (skipped.iter())
            .flat_map(|it| it.rows.iter().map(|(_, row)| (row.number, it.xid)))
            .collect::<Vec<_>>();
        self.bypassed.extend(events);
        self.confirmed = position;
        (self.world).on_effect(format_args!("slot at {position:X}"), Fault::LostPosition);
    }

    /// Restarts after a crash, with the slot's last saved position.
    pub(super) fn restart(&mut self) {
        self.recover();
        let slot = format_args!("slot at {:X}", self.confirmed);
        self.world.on_effect(slot, Fault::StalePosition);
    }

    /// Promotes a standby with an earlier copy of the slot. It can lack the last transactions, whose
    /// positions and IDs are then used again.
    pub(super) fn fail_over(&mut self) {
        let replayed = self.committed.len().saturating_sub(fastrand::usize(..4));
        let start = self.timelines.last().map_or(0, |it| it.end.offset());
        let end = (self.committed.get(replayed)).map_or(self.wal_end, |it| it.commit.max(start));
        (self.events(end..u64::MAX)).for_each(|event| self.world.oracle().excuse(event));
        let kept = self.committed.partition_point(|it| it.commit < end);
        let unwritten = self
            .committed
            .drain(kept..)
            .filter(|it| it.rows[0].0 >= end);
        self.next_xid = unwritten.map(|it| it.xid).fold(self.next_xid, u32::min);
        self.timelines.push(TimelineSwitch {
            timeline: self.identity().timeline,
            end: Lsn::new(end),
        });
        self.wal_end = end;
        self.earlier_positions.retain(|position| *position <= end);
        self.confirmed = self.confirmed.min(end);
        self.recover();
        let state = format_args!("slot at {:X}, WAL at {end:X}", self.confirmed);
        self.world.on_effect(state, Fault::Failover);
    }

    fn recover(&mut self) {
        let saved = fastrand::usize(..=self.earlier_positions.len());
        self.confirmed = (self.earlier_positions.drain(saved..).next()).unwrap_or(self.confirmed);
        self.open.clear();
        self.holder = None;
        (self.reads, self.resets) = (0, self.resets + 1);
        self.recovery_end = Some(self.wal_end);
    }

    fn stored_gaps(&self) -> Value {
        let mut parts = self.comment.split("; ");
        let json = parts.find_map(|part| part.strip_prefix("outboxd gaps of claims: "));
        json.map_or(Value::Null, |json| serde_json::from_str(json).unwrap())
    }

    /// Replaces the comment. The loss of a bypassed event is on record once a gap covers its
    /// transaction, so that an audit would look for it.
    pub(super) fn set_comment(&mut self, comment: &str) {
        comment.clone_into(&mut self.comment);
        if self.bypassed.is_empty() {
            return;
        }
        for gap in self.stored_gaps()["open"].as_array().into_iter().flatten() {
            let since = gap["since"]["xid"].as_u64().unwrap_or(0);
            let xids = since..gap["until_xid"].as_u64().unwrap_or(0);
            let is_covered = |(_, xid): &mut (_, u32)| xids.contains(&u64::from(*xid));
            for (event, _) in self.bypassed.extract_if(.., is_covered) {
                (self.world).record("database", format_args!("has {event} in a gap"));
                self.world.oracle().excuse(event);
            }
        }
    }
}
