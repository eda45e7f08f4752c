//! Which events the stream did not bring although they were written: where the slot was moved by
//! somebody else, or the publication was another for a while. The stream says nothing of either,
//! and a look every few seconds can come too late for both.
//!
//! What is suspected is looked for in the outbox tables ([`Search`]), so that only what is missing
//! is said to be.

mod came;
mod memory;
mod search;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;

use crate::model::{Lsn, PublicationName, SlotName, TableName};
use crate::relay::delivery::resume::Continuity;
use crate::source::postgres::pgoutput::Xid;
use crate::source::postgres::{
    APPLICATION_NAME, Database, Horizon, PublicationFacts, SlotFacts, SourceError, SourceOptions,
    StreamFacts,
};
use came::{Came, Missing, Written};

pub(crate) use search::Search;

/// What is noted of stream and server, shared by all who look.
#[derive(Clone, Default)]
pub(crate) struct Gaps {
    notes: Arc<Mutex<Notes>>,
    suspected: Arc<Notify>,
}

#[derive(Default)]
struct Notes {
    came: Came,
    /// Whether this process reads the slot, or is about to.
    reads: bool,
    /// The process on the server that sends it here, or did.
    process: Option<i32>,
    /// Whether another relay has read the slot since this one did.
    was_taken_over: bool,
    /// From where on this process has read without another one in between.
    reads_from: Lsn,
    /// Everything before this was delivered, or was never ours to deliver.
    left_at: Option<Lsn>,
    /// The same of the last process, before this one reads the slot.
    recalled: Option<Lsn>,
    /// When it was last written where the slot is.
    written: Option<Instant>,
    /// The newest look that is behind `left_at`, and one that will be.
    passed: Option<Mark>,
    ahead: Option<Mark>,
    /// The look that found no slot.
    without_slot: Option<Mark>,
    /// The publication when it was last seen to publish everything.
    published: Option<(String, Mark)>,
    suspicion: Option<Suspicion>,
    /// Whether the server keeps log for the slot, when it was last looked at.
    keeps_log: Option<bool>,
}

/// A place in the log, and the first transaction that can end behind it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mark {
    log_end: Lsn,
    oldest_running: Xid,
    /// Whether that was the oldest one running then, and not one that was over long before.
    is_close: bool,
}

/// Events can be missing that were written behind this mark.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Suspicion {
    behind: Mark,
    /// As a clause.
    why: String,
}

/// A slot that is not where this process left it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Moved {
    from: Lsn,
    to: Lsn,
}

impl Gaps {
    /// Notes how far the server is, with the facts of the same moment.
    ///
    /// # Errors
    /// When the server cannot be asked.
    pub(crate) async fn look(
        &self,
        database: &Database,
        source: &SourceOptions,
        stream: &StreamFacts,
    ) -> Result<(), SourceError> {
        let horizon = database.horizon(source).await?;
        self.lock().looked(&source.publication, stream, &horizon);
        self.tell();
        Ok(())
    }

    /// The slot is about to be read.
    pub(crate) fn connecting(&self) {
        self.lock().reads = true;
    }

    /// The slot is read from `position` on, by this process of the server; the position is unknown
    /// where the slot was only just made.
    pub(crate) fn connected(
        &self,
        source: &SourceOptions,
        position: Option<Lsn>,
        continuity: &Continuity,
        process: i32,
    ) {
        let mut notes = self.lock();
        let moved = notes.connected(&source.slot, position, continuity);
        notes.process = Some(process);
        drop(notes);
        if let Some(Moved { from, to }) = moved {
            tracing::warn!(
                "Replication slot {} was left at {from} and stands at {to}, and no other relay was seen to read it: it was moved forward, or recreated. Events between these positions do not come any more; the outbox tables are searched for them.",
                source.slot
            );
        }
        self.tell();
    }

    /// The connection is over; everything before `delivered` is acknowledged.
    pub(crate) fn disconnected(&self, delivered: Lsn) {
        let mut notes = self.lock();
        notes.reads = false;
        notes.left_at = notes.left_at.map(|left| left.max(delivered));
    }

    /// What is not delivered is given up, and has to come again.
    pub(crate) fn given_up(&self, delivered: Lsn) {
        self.lock().came.forget_behind(delivered);
    }

    /// The stream brought this event, in the transaction that commits there.
    pub(crate) fn came(&self, commit: Lsn, id: &[u8]) {
        self.lock().came.enter(commit, id);
    }

    /// This event stops the stream.
    pub(crate) fn refused(&self, id: &str) {
        self.lock().came.refuse(id.as_bytes());
    }

    /// Everything that is in the tables was sent, and a slot was made.
    pub(crate) fn begin_anew(&self) {
        *self.lock() = Notes {
            keeps_log: Some(true),
            ..Notes::default()
        };
    }

    /// A slot was made where there was none.
    pub(crate) fn slot_was_made(&self) {
        self.lock().keeps_log = Some(true);
    }

    /// Whether the server keeps log for the slot; `None` where nobody has looked.
    pub(crate) fn keeps_log(&self) -> Option<bool> {
        self.lock().keeps_log
    }

    /// What is to be looked into.
    fn suspicion(&self) -> Option<Suspicion> {
        self.lock().suspicion.clone()
    }

    /// Ends it, unless more has come to it.
    fn looked_into(&self, suspicion: &Suspicion) -> bool {
        let mut notes = self.lock();
        let is_all = |known: &mut Suspicion| known == suspicion;
        notes.suspicion.take_if(is_all).is_some()
    }

    fn hash(&self, id: &str) -> u64 {
        self.lock().came.hash(id.as_bytes())
    }

    fn look_for(&self, rows: HashMap<u64, Written>) {
        self.lock().came.look_for(rows);
    }

    fn all_came(&self) -> bool {
        self.lock().came.all_came()
    }

    fn missing(&self, tables: &[TableName], since: Xid) -> Option<Missing> {
        self.lock().came.missing(tables, since)
    }

    /// Whether it is known of every event behind the mark whether it came.
    fn remembers(&self, mark: &Mark) -> bool {
        let notes = self.lock();
        let reaches_back = notes.came.reaches_back_to(mark.log_end);
        mark.is_close && reaches_back && notes.reads_from <= mark.log_end
    }

    fn tell(&self) {
        if self.lock().suspicion.is_some() {
            self.suspected.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Notes {
    fn looked(&mut self, name: &PublicationName, stream: &StreamFacts, horizon: &Horizon) {
        self.keeps_log = Some(stream.slot.as_ref().is_some_and(|slot| !slot.is_lost()));
        let now = Mark {
            log_end: horizon.log_end,
            oldest_running: horizon.oldest_running,
            is_close: true,
        };
        let Some(slot) = &stream.slot else {
            self.without_slot = Some(now);
            self.passed.get_or_insert(now);
            return;
        };
        self.notice_others(slot);
        self.mark(slot, now);
        let is_whole = publishes_all(stream) && !leaves_out_rows(stream);
        let Some(publication) = horizon.publication.as_ref().filter(|_| is_whole) else {
            return;
        };
        // Another table under the same name is published by itself, or not.
        let tables: Vec<String> = stream
            .tables
            .iter()
            .map(|outbox| outbox.table.id.0.to_string())
            .collect();
        let publication = format!("{publication} of {}", tables.join(" "));
        let is_known = |known: &(String, Mark)| known.0 == publication;
        let before = match self.published.as_ref() {
            Some(known) if is_known(known) => None,
            Some((_, mark)) => Some(*mark),
            // It was made by this process a moment ago, and changed since.
            None if self.without_slot.is_some() => {
                self.without_slot.filter(|_| horizon.changed_since_mark)
            }
            None if horizon.changed_since_slot => self.passed,
            None => None,
        };
        self.without_slot = None;
        self.published = Some((publication, now));
        if let Some(before) = before {
            // The next process is not to look into it again.
            self.written = None;
            let why = format!(
                "publication {name} was changed while the log went from {} to {}",
                before.log_end, now.log_end
            );
            self.suspect(Suspicion {
                behind: before,
                why,
            });
        }
    }

    /// Another relay that has the slot delivers what it reads.
    fn notice_others(&mut self, slot: &SlotFacts) {
        let Some(holder) = slot.holder.as_ref().filter(|_| !self.reads) else {
            return;
        };
        let is_relay = holder.application.as_deref().is_some_and(|application| {
            application == APPLICATION_NAME || application.starts_with("Debezium")
        });
        // Our own can outlive its connection for a while.
        self.was_taken_over |= is_relay && Some(holder.pid) != self.process;
    }

    /// Keeps one look that the slot has passed, and one that it has yet to pass. Only while it is
    /// read here: whatever else moves it delivers nothing.
    fn mark(&mut self, slot: &SlotFacts, now: Mark) {
        let Some(confirmed) = slot.confirmed_flush_lsn else {
            return;
        };
        if self.passed.is_none() {
            self.passed = slot.catalog_xmin.map(|oldest_running| Mark {
                log_end: confirmed,
                oldest_running,
                is_close: false,
            });
        }
        let holder = slot.holder.as_ref().map(|holder| holder.pid);
        let is_read_here = holder.is_some() && holder == self.process;
        let is_passed = |ahead: &mut Mark| is_read_here && ahead.log_end <= confirmed;
        if let Some(passed) = self.ahead.take_if(is_passed) {
            self.passed = Some(passed);
        }
        self.ahead.get_or_insert(now);
    }

    fn connected(
        &mut self,
        slot: &SlotName,
        position: Option<Lsn>,
        continuity: &Continuity,
    ) -> Option<Moved> {
        self.keeps_log = Some(true);
        let recalled = self.recalled.take();
        let left_at = self.left_at.replace(position.unwrap_or(Lsn::ZERO));
        if left_at.is_none() {
            self.reads_from = position.unwrap_or(Lsn::ZERO);
        }
        let left_at = left_at.or(recalled);
        let was_taken_over = std::mem::take(&mut self.was_taken_over);
        let (Some(from), Some(to)) = (left_at, position) else {
            return None;
        };
        let is_other_system = matches!(continuity, Continuity::OtherSystem(_));
        if was_taken_over || is_other_system {
            // What came to another relay is not known, and another system has numbers of its own.
            let passed = self.ahead.filter(|ahead| ahead.log_end <= to);
            *self = Self {
                reads: true,
                left_at: Some(to),
                reads_from: to,
                passed: passed.or(self.passed).filter(|_| !is_other_system),
                keeps_log: self.keeps_log,
                ..Self::default()
            };
            return None;
        }
        let moved = (to > from).then_some(Moved { from, to });
        let recent = self.ahead.filter(|ahead| ahead.log_end <= from);
        let behind = match continuity {
            Continuity::Continues if moved.is_none() => return None,
            Continuity::Continues => recent.or(self.passed),
            // The end of the old log can be missing in this one, with the transactions in it.
            _ => self.passed,
        };
        if let Some(behind) = behind {
            let why = format!("replication slot {slot} was left at {from} and stood at {to}");
            self.suspect(Suspicion { behind, why });
        }
        moved
    }

    /// Of several that are not looked into yet the first says from where on.
    fn suspect(&mut self, new: Suspicion) {
        match &mut self.suspicion {
            None => self.suspicion = Some(new),
            Some(known) if known.why.contains(&new.why) => {}
            Some(known) => known.why = format!("{}, and {}", known.why, new.why),
        }
    }
}

/// Whether the inserts of every outbox table are published.
fn publishes_all(stream: &StreamFacts) -> bool {
    let publishes = |publication: &PublicationFacts| {
        publication.inserts && publication.lacks(&stream.tables).is_empty()
    };
    !stream.tables.is_empty() && stream.publication.as_ref().is_some_and(publishes)
}

/// Whether the publication has a condition that rows have to meet.
fn leaves_out_rows(stream: &StreamFacts) -> bool {
    let mut tables = stream.publication.iter().flat_map(|known| &known.tables);
    tables.any(|table| table.row_filter.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::postgres::{RecordedPosition, SlotHolder};

    const OWN_PROCESS: i32 = 7;

    /// A look at a server whose log ends there, and whose slot is confirmed up to `slot`.
    fn look(notes: &mut Notes, log_end: u64, slot: u64, holder: Option<i32>) {
        let holder = holder.map(|pid| SlotHolder {
            pid,
            application: Some(APPLICATION_NAME.to_owned()),
            role: None,
            client: None,
            sent_lsn: None,
        });
        let stream = StreamFacts {
            slot: Some(SlotFacts {
                confirmed_flush_lsn: Some(Lsn::new(slot)),
                catalog_xmin: Some(Xid(1)),
                holder,
                ..SlotFacts::default()
            }),
            publication: None,
            tables: Vec::new(),
            others: Vec::new(),
            unmatched: Vec::new(),
        };
        let horizon = Horizon {
            oldest_running: Xid(u32::try_from(log_end).unwrap()),
            log_end: Lsn::new(log_end),
            publication: None,
            changed_since_mark: false,
            changed_since_slot: false,
        };
        notes.looked(&PublicationName::new("p").unwrap(), &stream, &horizon);
    }

    fn connect(notes: &mut Notes, at: u64, continuity: &Continuity) -> Option<u32> {
        notes.reads = true;
        let slot = SlotName::new("s").unwrap();
        notes.connected(&slot, Some(Lsn::new(at)), continuity);
        notes.process = Some(OWN_PROCESS);
        let suspicion = notes.suspicion.take();
        suspicion.map(|suspicion| suspicion.behind.oldest_running.0)
    }

    fn disconnect(notes: &mut Notes, delivered: u64) {
        notes.reads = false;
        notes.left_at = notes.left_at.max(Some(Lsn::new(delivered)));
    }

    /// It has delivered up to 30, and looked when the log ended at 10, 20, 30 and 35.
    fn notes() -> Notes {
        let mut notes = Notes::default();
        look(&mut notes, 10, 10, None);
        assert_eq!(connect(&mut notes, 10, &Continuity::Continues), None);
        look(&mut notes, 20, 20, Some(OWN_PROCESS));
        look(&mut notes, 30, 30, Some(OWN_PROCESS));
        look(&mut notes, 35, 30, Some(OWN_PROCESS));
        disconnect(&mut notes, 30);
        notes
    }

    #[test]
    fn what_lies_behind_the_last_look_that_was_passed_is_suspected() {
        let mut notes = notes();
        // Seen while nobody delivered, so the events before it are missing too.
        look(&mut notes, 40, 30, Some(OWN_PROCESS));
        look(&mut notes, 60, 50, None);
        assert_eq!(connect(&mut notes, 50, &Continuity::Continues), Some(30));
    }

    #[test]
    fn what_somebody_else_moved_is_not_passed_while_this_process_connects() {
        let mut notes = notes();
        notes.reads = true;
        look(&mut notes, 60, 50, None);
        assert_eq!(connect(&mut notes, 50, &Continuity::Continues), Some(30));
    }

    /// An earlier process left the slot at 30.
    #[test]
    fn what_an_earlier_process_left_behind_counts_only_for_the_first_connection() {
        let left_at = Some(RecordedPosition {
            position: Lsn::new(30),
            oldest_running: Xid(25),
        });
        for (at, expected) in [(30, None), (20, None), (50, Some(25))] {
            let mut notes = Notes::default();
            notes.recalled(left_at);
            look(&mut notes, 60, at, None);
            assert_eq!(connect(&mut notes, at, &Continuity::Continues), expected);
            disconnect(&mut notes, 70);
            assert_eq!(connect(&mut notes, 70, &Continuity::Continues), None);
        }
    }

    #[test]
    fn a_slot_that_stands_where_it_was_or_before_is_no_matter() {
        for at in [30, 25] {
            assert_eq!(connect(&mut notes(), at, &Continuity::Continues), None);
        }
        let failover = Continuity::Broken("another timeline".to_owned());
        assert!(connect(&mut notes(), 25, &failover).is_some());
    }

    #[test]
    fn what_another_relay_has_read_is_delivered() {
        let mut notes = notes();
        look(&mut notes, 40, 30, Some(OWN_PROCESS + 1));
        assert_eq!(connect(&mut notes, 50, &Continuity::Continues), None);
        disconnect(&mut notes, 60);
        assert!(connect(&mut notes, 70, &Continuity::Continues).is_some());
    }
}
