//! The WAL, the rows and the slot of the simulated PostgreSQL.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::catalog::Catalog;
use super::former_slots::FormerSlot;
use super::lost_slot::SlotLoss;
use super::stores::Stores;
use crate::model::{ConnectorIdentity, Lsn};
use crate::simulation::fault::Fault;
use crate::simulation::link::Link;
use crate::simulation::options::{BATCH_BYTES, TABLE_COUNT};
use crate::simulation::oracle::{EventForm, EventNumber, Row};
use crate::simulation::world::World;
use crate::source::postgres::{SourceError, SystemIdentity, TimelineSwitch};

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
    pub(super) world: Arc<World>,
    pub(super) catalog: Catalog,
    pub(super) stores: Stores,
    pub(super) wal_end: u64,
    /// The position up to which a standby is known to have the WAL.
    pub(super) replicated: u64,
    pub(super) committed: Vec<Transaction>,
    pub(super) open: BTreeMap<u64, Transaction>,
    pub(super) next_xid: u32,
    /// The timelines before the current one.
    pub(super) timelines: Vec<TimelineSwitch>,
    pub(super) recovery_end: Option<u64>,
    pub(super) started_at: i64,
    /// The time of the last restore of the server's files, and of the last one whose traces a later recovery has replaced.
    pub(super) restored_at: Option<i64>,
    pub(super) hidden_restore: Option<i64>,
    /// The slot that the connector's file names, which may not exist yet.
    pub(super) slot_name: String,
    pub(super) has_slot: bool,
    /// Whether the slot is a promoted standby's copy.
    pub(super) is_slot_synced: bool,
    /// The position of the holding slot, if it exists.
    pub(super) held: Option<u64>,
    /// The position of a holding slot that was lost, until there is a new one.
    pub(super) lost_position: Option<u64>,
    pub(super) loss: SlotLoss,
    /// The session that has claimed the right to create the slot.
    claimant: Option<Arc<Link>>,
    /// The number of claims that have been granted.
    claims: i32,
    pub(super) confirmed: u64,
    /// The slot's earlier positions, to which a restart can move it back.
    pub(super) earlier_positions: Vec<u64>,
    pub(super) holder: Option<Holder>,
    pub(super) last_pid: i32,
    /// The positions of the temporary copies whose batches have been decoded.
    pub(super) batch_copies: BTreeMap<String, u64>,
    /// The end of the furthest transaction that a walsender has decoded.
    pub(super) decoded: u64,
    /// The transactions that the slot has decoded, and the number of resets of that statistic.
    pub(super) reads: u64,
    pub(super) resets: i64,
    /// The committed rows that the stream lacks and no gap has excused, with their transactions.
    pub(super) bypassed: Vec<(u32, Row)>,
    /// The events that an operator's advance of the slot has passed.
    pub(super) advanced_over: Vec<EventNumber>,
    /// The owed rows that a gap has excused. `None` once the operator closes gaps.
    pub(super) in_gaps: Option<Vec<(u32, Row)>>,
    /// The repairs that have been judged, each by its gap and its position.
    pub(super) repaired: BTreeSet<String>,
    /// Whether the connector can know that it has had a position.
    pub(super) has_had_position: bool,
    /// The connector on record for the configured slot.
    pub(super) owner: Option<ConnectorIdentity>,
    pub(super) former_slots: Vec<FormerSlot>,
    /// Whether each table has ever been listed.
    pub(super) was_listed: [bool; TABLE_COUNT],
}

impl State {
    pub(super) fn new(world: &Arc<World>) -> Self {
        let options = world.options;
        Self {
            world: Arc::clone(world),
            catalog: Catalog::new(options),
            stores: Stores::default(),
            wal_end: FIRST_LSN,
            replicated: FIRST_LSN,
            committed: Vec::new(),
            open: BTreeMap::new(),
            next_xid: FIRST_XID,
            timelines: Vec::new(),
            recovery_end: None,
            started_at: 0,
            restored_at: None,
            hidden_restore: None,
            slot_name: "claims".to_owned(),
            has_slot: options.has_slot,
            is_slot_synced: false,
            held: None,
            lost_position: None,
            loss: SlotLoss::default(),
            claimant: None,
            claims: 0,
            confirmed: FIRST_LSN,
            earlier_positions: Vec::new(),
            holder: None,
            last_pid: 100,
            batch_copies: BTreeMap::new(),
            decoded: 0,
            reads: 0,
            resets: 0,
            bypassed: Vec::new(),
            advanced_over: Vec::new(),
            in_gaps: Some(Vec::new()),
            repaired: BTreeSet::new(),
            has_had_position: options.has_slot,
            owner: None,
            former_slots: Vec::new(),
            was_listed: [false; TABLE_COUNT],
        }
    }

    /// Returns the start of a new record.
    fn append(&mut self) -> u64 {
        self.wal_end += RECORD_BYTES;
        self.wal_end - RECORD_BYTES
    }

    /// Like [`Self::append`], for a record that no failover takes back.
    pub(super) fn append_replicated(&mut self) -> u64 {
        self.replicated = self.wal_end + RECORD_BYTES;
        self.append()
    }

    pub(super) fn assign_xid(&mut self) -> u32 {
        self.next_xid += 1;
        self.next_xid - 1
    }

    pub(super) fn begin(&mut self, rows: &[Row]) -> u64 {
        let is_row = |row: &Row| row.form == EventForm::Row;
        for row in rows.iter().filter(|row| !row.form.is_message()) {
            self.catalog.prepare_for_write(row.table, self.next_xid);
        }

        // COPY writes all rows in one record.
        let copy = (fastrand::u8(..5) == 0 && rows.iter().all(is_row)).then(|| self.append());
        let mut start = 0;
        let place = |row: &Row| {
            if !row.form.continues_change() {
                start = copy.unwrap_or_else(|| self.append());
            }
            (start, row.clone())
        };
        let transaction = Transaction {
            rows: rows.iter().map(place).collect(),
            xid: self.assign_xid(),
            commit: 0,
            time: 0,
        };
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
        for (_, row) in &transaction.rows {
            if !self.catalog.is_streamed(row, transaction.commit) {
                self.bypassed.push((transaction.xid, row.clone()));
            }
        }
        self.excuse_events_in_gaps();
        self.committed.push(transaction);

        if fastrand::u8(..4) == 0 {
            // Another table's change.
            self.append();
        }
        if self.world.options.is_busy {
            self.wal_end += BATCH_BYTES / 4;
        }
        true
    }

    fn transactions(&self, commits: Range<u64>) -> impl Iterator<Item = &Transaction> {
        (self.committed.iter()).filter(move |it| commits.contains(&it.commit))
    }

    /// Returns the rows of the transactions that commit in this range, each with its transaction.
    pub(super) fn rows(&self, commits: Range<u64>) -> impl Iterator<Item = (&Transaction, &Row)> {
        self.transactions(commits).flat_map(|transaction| {
            transaction
                .rows
                .iter()
                .map(move |(_, row)| (transaction, row))
        })
    }

    /// Returns every row that was committed, even if it has been deleted.
    pub(super) fn committed_rows(&self) -> impl Iterator<Item = (&Transaction, &Row)> {
        self.rows(0..u64::MAX)
    }

    /// Returns the events that the stream has in this range.
    pub(super) fn streamed_events(&self, commits: Range<u64>) -> impl Iterator<Item = EventNumber> {
        self.rows(commits)
            .filter(|(transaction, row)| self.catalog.is_streamed(row, transaction.commit))
            .map(|(_, row)| row.number)
    }

    /// Returns the first transaction from this position that has published rows, with only those.
    pub(super) fn next_streamed(&self, position: u64) -> Option<Transaction> {
        let mut transactions = self.transactions(position..u64::MAX).cloned();
        transactions.find_map(|mut transaction| {
            let commit = transaction.commit;
            transaction
                .rows
                .retain(|(_, row)| self.catalog.is_streamed(row, commit));
            (!transaction.rows.is_empty()).then_some(transaction)
        })
    }

    /// Returns the rows that were committed before a position and still exist, with their transactions.
    pub(super) fn existing_rows(&self, position: u64) -> Vec<(u32, Row)> {
        let cleaned = self.world.oracle().cleaned();
        self.rows(0..position)
            .filter(|(_, row)| !row.is_deleted && !cleaned.contains(&row.number))
            .map(|(transaction, row)| (transaction.xid, row.clone()))
            .collect()
    }

    pub(super) fn rows_of(&self, table: usize) -> Vec<Row> {
        let rows = self.existing_rows(u64::MAX).into_iter().map(|(_, row)| row);
        rows.filter(|row| row.table == table).collect()
    }

    pub(super) fn has_open_writer(&self, table: usize) -> bool {
        let mut rows = self.open.values().flat_map(|transaction| &transaction.rows);
        rows.any(|(_, row)| row.table == table)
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

    /// Gives a session the right to create the slot, unless another one has it.
    pub(super) fn claim(&mut self, link: &Arc<Link>) -> bool {
        self.claimant
            .take_if(|claimant| claimant.server_end.is_cancelled());
        self.claims += i32::from(self.claimant.is_none());
        Arc::ptr_eq(self.claimant.get_or_insert_with(|| Arc::clone(link)), link)
    }

    /// Returns a number that stands for the claimant's server process.
    pub(super) fn claimant(&self) -> Option<i32> {
        let claimant = self.claimant.as_ref()?;
        (!claimant.server_end.is_cancelled()).then_some(self.claims)
    }

    pub(super) fn release_claim(&mut self, link: &Arc<Link>) {
        self.claimant
            .take_if(|claimant| Arc::ptr_eq(claimant, link));
    }

    pub(super) fn create_slot(&mut self, position: u64) {
        assert!(!self.has_slot, "two sessions have created the slot");
        self.has_slot = true;
        self.is_slot_synced = false;
        self.confirmed = position;
        self.replicated = self.wal_end;
        self.world
            .record("database", format_args!("creates the slot at {position:X}"));
    }

    /// Moves the slot to a position that its client has confirmed.
    pub(super) fn confirm(&mut self, position: u64) {
        self.streamed_events(self.confirmed..position)
            .for_each(|event| self.world.on_confirmed(event));
        self.earlier_positions.push(self.confirmed);
        self.confirmed = position;
        self.loss.on_standby.take_if(|copy| *copy <= position);
    }

    /// Does what `pg_replication_slot_advance` does, if an event is pending and the connector has
    /// run before.
    pub(super) fn advance_slot(&mut self) {
        let pending = Vec::from_iter(self.transactions(self.confirmed..u64::MAX));
        if !self.has_slot || pending.is_empty() || self.stored_gaps()["checkpoint"].is_null() {
            return;
        }
        let skipped = &pending[..fastrand::usize(1..=pending.len())];
        // No relay confirms this position. After a failover, one that did would look unmoved.
        let position = skipped[skipped.len() - 1].commit + 1;
        // That looks like a slot which has fallen back (docs/reference/gaps.md, "Limits on PostgreSQL").
        let stored = self.stored_gaps()["checkpoint"]["mark"]["lsn"].as_u64();
        if self.restored_at.is_some() && Some(position) <= stored {
            return;
        }

        let rows = self.rows(self.confirmed..position);
        let rows = Vec::from_iter(rows.map(|(transaction, row)| (transaction.xid, row.clone())));
        self.advanced_over
            .extend(rows.iter().map(|(_, row)| row.number));
        self.bypassed.extend(rows);
        self.confirmed = position;
        (self.world).on_effect(format_args!("slot at {position:X}"), Fault::LostPosition);
    }

    /// Returns the error for a stream that cannot have the slot.
    pub(super) fn refusal_to_stream(&self) -> SourceError {
        if !self.has_slot {
            return SourceError::NotYet("the slot does not exist".to_owned());
        }

        SourceError::Server {
            doing: "starting replication",
            message: "the slot is active".to_owned(),
            code: "55006".to_owned(),
            routine: "ReplicationSlotAcquire".to_owned(),
            hint: String::new(),
        }
    }
}
