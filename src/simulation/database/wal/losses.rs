//! Decides which events of the simulated PostgreSQL need not be delivered.
//!
//! That takes a stored gap, a setting that leaves them out, or a row that was gone before the connector
//! had a position for its table.

use serde_json::Value;

use super::facts::OUTBOXES;
use super::state::State;
use super::stores::Store;
use crate::simulation::milestone::Milestone;
use crate::simulation::oracle::{EventNumber, Row};
use crate::source::postgres::recorded_owners;

impl State {
    /// Returns the committed events that no snapshot or backfill can send, or is meant to.
    fn unreadable_events(&self, is_selected: impl Fn(&Row) -> bool) -> Vec<EventNumber> {
        let sends_rows = self.world.options.has_snapshot;
        let rows = self.committed_rows().map(|(_, row)| row);
        rows.filter(|row| is_selected(row) && (row.is_deleted || !sends_rows))
            .map(|row| row.number)
            .collect()
    }

    /// Records that a snapshot or a slot begins at the end of the WAL.
    pub(super) fn on_new_position(&mut self) {
        let events = self.unreadable_events(|row| self.world.oracle().is_listed(row.table));
        let is_first = !std::mem::replace(&mut self.has_had_position, true);

        match self.lost_position.take() {
            Some(lost) => {
                let missed = self.committed_rows().filter(|(transaction, row)| {
                    transaction.commit >= lost && events.contains(&row.number)
                });
                let missed =
                    Vec::from_iter(missed.map(|(transaction, row)| (transaction.xid, row.clone())));
                self.bypassed.extend(missed);
                self.excuse_events_in_gaps();
            }
            None if is_first => self.world.excuse("predate the connector", &events),
            None => {}
        }
    }

    /// Records that a table has been added to the connector's list.
    pub(super) fn on_listed(&mut self, table: usize) {
        let unreadable = self.unreadable_events(|row| row.table == table);
        // A table that was never published is new to the connector, even if it was briefly listed.
        let is_new = !self.world.options.has_snapshot && self.catalog.published(table).is_none();
        if !self.was_listed[table] || is_new {
            self.world.excuse("predate their outbox", &unreadable);
        }

        // Only a table that is not published yet gets a backfill.
        let is_published = self.has_slot && self.catalog.published(table).is_some();
        let passed = self.committed_rows().filter(|(_, row)| {
            row.table == table && (is_published || unreadable.contains(&row.number))
        });
        let passed =
            Vec::from_iter(passed.map(|(transaction, row)| (transaction.xid, row.clone())));
        self.bypassed.extend(passed);
    }

    fn gaps_in(&self, store: Store) -> Value {
        let prefix = format!("outboxd gaps of {}: ", self.slot_name);
        let text = self.text_in(store);
        let json = text.split("; ").find_map(|part| part.strip_prefix(&prefix));
        json.map_or(Value::Null, |json| serde_json::from_str(json).unwrap())
    }

    pub(super) fn open_gaps_in(&self, store: Store) -> Vec<Value> {
        self.gaps_in(store)["open"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }

    pub(super) fn stored_gaps(&self) -> Value {
        self.gaps_in(self.stores.last_written)
    }

    pub(super) fn on_state_stored(&mut self) {
        let mut owners = recorded_owners(&self.stored_text()).into_iter();
        if let Some((_, owner)) = owners.find(|(slot, _)| slot.as_str() == self.slot_name) {
            self.owner = Some(owner);
        }

        if self.stored_gaps()["checkpoint"].is_object() {
            for (table, was_listed) in self.was_listed.iter_mut().enumerate() {
                *was_listed |= self.catalog.exists[table] && self.world.oracle().is_listed(table);
            }
        }
        self.excuse_events_in_gaps();
        self.judge_repairs();
    }

    /// Requires a record of each row that a gap has excused, once it says that its rows were sent. A table
    /// that awaits its backfill is judged after that, because its older rows must come first.
    fn judge_repairs(&mut self) {
        let gaps = self.open_gaps_in(self.stores.last_written);
        let existing = self.existing_rows(u64::MAX);
        for gap in gaps.iter().filter(|gap| gap["repair"] == "sent") {
            for table in 0..OUTBOXES.len() {
                let awaits_backfill =
                    |gap: &Value| gap["backfill"]["state"] == "pending" && lists_table(gap, table);
                let repair = format!("{} {} {table}", gap["id"], gap["moved_to"]);
                if gaps.iter().any(awaits_backfill) || !self.repaired.insert(repair) {
                    continue;
                }
                self.world.on_reached("database", Milestone::RepairedSlot);

                for (xid, row) in self.in_gaps.iter().flatten() {
                    let is_sendable = row.table == table
                        && existing.iter().any(|(_, other)| other.number == row.number)
                        && self.catalog.published(table).is_some();
                    if is_sendable && covers(gap, *xid, row, &[], None) {
                        let verdict = self.world.oracle().on_repaired(row.number);
                        self.world.judge(verdict);
                    }
                }
            }
        }
    }

    /// Excuses the bypassed events that a stored gap covers, so that an audit would look for them.
    pub(super) fn excuse_events_in_gaps(&mut self) {
        if self.bypassed.is_empty() {
            return;
        }

        for gap in self.stored_gaps()["open"].as_array().into_iter().flatten() {
            let is_covered = |(xid, row): &mut (u32, Row)| {
                let is_sendable = !row.is_deleted && !self.world.oracle().is_poison(row.number);
                covers(gap, *xid, row, &self.advanced_over, self.hidden_restore)
                    && !(is_sendable && promises_rows(gap))
            };
            let mut covered = Vec::from_iter(self.bypassed.extract_if(.., is_covered));
            let events = Vec::from_iter(covered.iter().map(|(_, row)| row.number));

            // A backfill closes its own gap.
            if let Some(in_gaps) = self.in_gaps.as_mut().filter(|_| gap["backfill"].is_null()) {
                covered.retain(|(_, row)| self.world.oracle().is_owed(row.number));
                in_gaps.extend(covered);
            }
            self.world.excuse("are in a gap", &events);
        }
    }

    pub(super) fn ended_gaps(&self) -> Vec<u64> {
        let mut gaps = self.open_gaps_in(self.stores.last_written);
        gaps.retain(|gap| !gap["ongoing"].is_string() && !awaits_rows(gap));
        gaps.iter().map(|gap| gap["id"].as_u64().unwrap()).collect()
    }

    pub(super) fn definite_gaps(&self) -> usize {
        let gaps = self.open_gaps_in(self.stores.last_written);
        let is_definite = |gap: &&Value| gap["is_tentative"] == false;
        gaps.iter().filter(is_definite).count()
    }

    pub(super) fn forgotten_events(&self) -> Vec<EventNumber> {
        let gaps = Store::ALL.map(|store| self.open_gaps_in(store)).concat();
        let exists = |row: &Row| {
            self.committed_rows()
                .any(|(_, other)| other.number == row.number)
        };

        let excused = self.in_gaps.iter().flatten();
        excused
            .filter(|(xid, row)| {
                exists(row)
                    && !gaps
                        .iter()
                        .any(|gap| covers(gap, *xid, row, &self.advanced_over, self.hidden_restore))
            })
            .map(|(_, row)| row.number)
            .collect()
    }
}

fn covers(
    gap: &Value,
    xid: u32,
    row: &Row,
    advanced_over: &[EventNumber],
    hidden_restore: Option<i64>,
) -> bool {
    // A routine period may raise no alert. Only an advanced slot cannot be told from a kill.
    if gap["is_routine"] == true && !advanced_over.contains(&row.number) {
        return false;
    }

    // An audit doubts messages only if a position was lost. Otherwise the rows alone close the gap.
    if row.form.is_message() && gap["moved_to"].is_null() {
        return false;
    }

    let tables = gap["tables"].as_array().unwrap();
    let has_all_tables = tables.is_empty() && gap["backfill"].is_null();
    let has_table = has_all_tables || lists_table(gap, row.table);

    // Transaction IDs count only on their own system, so an audit compares all rows.
    if gap["system"] == "" {
        return has_table;
    }

    // The manual asks for an audit of all rows after a restore, whose transaction IDs may be reused.
    let precedes = |restore| gap["since"]["time"].as_i64() <= Some(restore);
    let is_start_doubtful = hidden_restore.is_some_and(precedes) && gap["is_tentative"] == false;
    let since = gap["since"]["xid"].as_u64().filter(|_| !is_start_doubtful);
    let since = since.unwrap_or(0);
    let until = if gap["ongoing"].is_string() {
        u64::MAX
    } else {
        gap["until_xid"].as_u64().unwrap()
    };
    has_table && (since..until).contains(&u64::from(xid))
}

fn lists_table(gap: &Value, table: usize) -> bool {
    let name = OUTBOXES[table].table.name.to_string();
    let tables = gap["tables"].as_array().unwrap();
    tables.iter().any(|table| *table == name)
}

/// Returns whether the gap says that the existing rows are sent, or will be.
fn promises_rows(gap: &Value) -> bool {
    [&gap["backfill"]["state"], &gap["repair"]]
        .iter()
        .any(|state| *state == "pending" || *state == "sent")
}

fn awaits_rows(gap: &Value) -> bool {
    gap["backfill"]["state"] == "pending" || gap["repair"] == "pending"
}
