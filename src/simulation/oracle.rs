//! The judge of every run.
//!
//! It knows what the application has committed, and sees what the broker stores and what the
//! database may forget. It uses no code of the relay's, and never asks the relay anything.
//!
//! A run passes if all of these hold:
//!
//! - Each committed event is delivered unaltered, unless a stored gap covers it, or a user has
//!   given it up with `outboxd skip` or `snapshot.mode=no_data`. A row that is deleted before the
//!   connector has its first position is not owed.
//! - On the WAL, such a gap is still stored at the end, unless the operator has closed gaps.
//! - First deliveries keep key order in each topic, except with `outboxd.poll.instances=any`.
//! - Nothing is confirmed or marked before the broker has it, and no connection moves a slot back.
//! - No row is deleted while it is owed, and cleanup deletes only rows that have a record.
//! - Exactly-once delivery has only its documented duplicates. The default mode has none while the
//!   faults are only clean stops, only retried requests or only lost database connections (rule
//!   R4), unless a topic's lookup is so slow that the polling loop takes the topic for missing.
//! - Without the router, each key ends on its last change, unless an instance has stored its last
//!   record after another has taken the slot, or a fault in `Scenario::promises_last_changes` occurs.
//! - What a producer holds, and the limits of each read, stay within the memory budget.
//! - Within 180 virtual seconds after the faults end, nothing is pending and health is green.
//!
//! One limit of the product, which the manual states, is not tested: after a restore whose traces a later
//! recovery has replaced, a gap counts as covering every earlier row of its tables, although only
//! `audit --all` would compare them.
//!
//! An allowance must apply only to the events that its fault has touched.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The route that no topic can have.
pub(super) const INVALID_ROUTE: &str = "not a topic!";

/// The index of an event, in the order of insertion.
pub(super) type EventNumber = usize;

/// An outbox row, as the application writes it.
#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) number: EventNumber,
    pub(super) id: String,
    pub(super) route: String,
    pub(super) key: String,
    pub(super) payload: String,
    /// The index of its table.
    pub(super) table: usize,
    /// Whether the transaction that inserts it also deletes it.
    pub(super) is_deleted: bool,
    pub(super) form: EventForm,
}

/// The way in which the application writes an event. Only the WAL has messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EventForm {
    Row,
    /// A logical decoding message that commits with its transaction.
    Message,
    /// A logical decoding message outside any transaction. It must be written alone.
    NonTransactionalMessage,
    /// An update that keeps the key. This form and the following need a connector without the router,
    /// and each record of a change is an event.
    Update,
    /// The old row of a delete, or of an update that changes the key. Its tombstone follows it.
    OldRow,
    Tombstone,
    /// The new row of an update that changes the key. It follows the tombstone.
    NewKey,
}

impl EventForm {
    pub(super) const fn is_message(self) -> bool {
        matches!(self, Self::Message | Self::NonTransactionalMessage)
    }

    /// Returns whether the event is in the same WAL record as the one before it.
    pub(super) const fn continues_change(self) -> bool {
        matches!(self, Self::Tombstone | Self::NewKey)
    }
}

/// Returns the ID of the event that stands for the tombstone of the row with this ID.
pub(super) fn tombstone_id(id: &str) -> String {
    format!("{id}+")
}

impl Row {
    /// Returns the values of the columns.
    pub(super) fn values(&self) -> [&str; 4] {
        [&self.id, &self.route, &self.key, &self.payload]
    }
}

/// A record, as a consumer reads it.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) topic: String,
    pub(super) id: String,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    pub(super) is_dead_letter: bool,
}

/// What the manual promises for one connector under the faults of one run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Promises {
    pub(super) has_key_order: bool,
    /// Whether one queue receives all topics, so that a key's order spans them.
    pub(super) has_one_queue: bool,
    pub(super) has_dead_letters: bool,
    /// Whether later events may pass one that was refused.
    pub(super) passes_refused: bool,
    pub(super) has_no_duplicates: bool,
    /// Whether a skipped or dead-lettered event's row is kept too.
    pub(super) keeps_unsent_rows: bool,
    pub(super) max_events: usize,
    pub(super) max_bytes: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Violation {
    /// The gap that covered an undelivered event is no longer stored.
    ForgottenGap(EventNumber),
    /// A record is not that of any committed event.
    Altered(String),
    /// An event that can be sent went to the dead-letter topic.
    DeadLettered(EventNumber),
    Overtaken {
        event: EventNumber,
        by: EventNumber,
    },
    Duplicated(EventNumber),
    /// The last record of this event's key is the copy of an earlier one.
    Reverted(EventNumber),
    /// The database was told to forget an event that the broker does not have.
    ConfirmedEarly(EventNumber),
    ConfirmedBackwards,
    /// outboxd deleted a row that is still needed to send its event.
    DeletedEarly(EventNumber),
    OverBudget {
        events: usize,
        bytes: usize,
    },
    /// An event is neither delivered nor pending, and its loss is not on record.
    Lost(EventNumber),
    /// Something did not happen in time, without a fault that prevents it.
    Stalled(String),
    Panicked(String),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Altered(id) => write!(f, "record {id} differs from every committed event"),
            Self::DeadLettered(event) => write!(f, "valid event {event} became a dead letter"),
            Self::Overtaken { event, by } => write!(f, "event {by} overtook event {event}"),
            Self::Duplicated(event) => write!(f, "event {event} was duplicated"),
            Self::Reverted(event) => write!(f, "the key of event {event} ends on an earlier one"),
            Self::ConfirmedEarly(event) => write!(f, "event {event} was confirmed undelivered"),
            Self::ConfirmedBackwards => f.write_str("a connection confirmed an earlier position"),
            Self::DeletedEarly(event) => write!(f, "event {event} was deleted undelivered"),
            Self::OverBudget { events, bytes } => {
                write!(f, "{events} events with {bytes} bytes exceed the budget")
            }
            Self::Lost(event) => write!(f, "event {event} was lost without a record"),
            Self::ForgottenGap(event) => write!(f, "the gap of event {event} is no longer stored"),
            Self::Stalled(what) => write!(f, "timed out waiting until {what}"),
            Self::Panicked(message) => write!(f, "a task panicked: {message}"),
        }
    }
}

type Verdict = Result<(), Violation>;

#[derive(Debug)]
struct Event {
    row: Row,
    earlier_payloads: Vec<String>,
    is_poison: bool,
    is_committed: bool,
    /// Whether the current version has yet to be delivered.
    is_owed: bool,
    /// Whether it is in its own topic.
    has_record: bool,
    /// Whether outboxd has deleted its row.
    is_cleaned: bool,
    /// Whether a stored gap covers it, a user has given it up, or the database itself has lost it.
    is_excused: bool,
    is_skipped: bool,
    /// Whether the position passed it while its table was not listed. It then needs a gap instead.
    was_confirmed_unlisted: bool,
    may_be_passed: bool,
    deliveries: usize,
    /// The number of deliveries that documented causes explain.
    max_deliveries: usize,
}

#[derive(Debug)]
pub(super) struct Oracle {
    promises: Promises,
    events: Vec<Event>,
    /// The tables that the connector's file does not list. Their events are owed once it does.
    unlisted_tables: BTreeSet<usize>,
    /// See [`Self::on_unreceived`].
    passable_topics: BTreeSet<String>,
    /// The process that has last started to stream from the slot.
    reader: Option<String>,
    /// The topics and keys whose last record another process has stored.
    late_keys: BTreeSet<(String, Vec<u8>)>,
}

impl Oracle {
    pub(super) const fn new(promises: Promises) -> Self {
        Self {
            promises,
            events: Vec::new(),
            unlisted_tables: BTreeSet::new(),
            passable_topics: BTreeSet::new(),
            reader: None,
            late_keys: BTreeSet::new(),
        }
    }

    // === The application and the operator ===

    /// Records an uncommitted row. Rows with the same key must commit in this order, and be in one table.
    pub(super) fn on_inserted(&mut self, row: Row, is_poison: bool) {
        let Promises {
            has_dead_letters,
            passes_refused,
            ..
        } = self.promises;
        self.events.push(Event {
            row,
            earlier_payloads: Vec::new(),
            is_poison,
            is_committed: false,
            is_owed: false,
            has_record: false,
            is_cleaned: false,
            is_excused: false,
            is_skipped: false,
            was_confirmed_unlisted: false,
            may_be_passed: is_poison && (has_dead_letters || passes_refused),
            deliveries: 0,
            max_deliveries: 1,
        });
    }

    pub(super) fn on_committed(&mut self, number: EventNumber) {
        let event = &mut self.events[number];
        (event.is_committed, event.is_owed) = (true, true);
    }

    /// Records that a pending row was written again.
    pub(super) fn on_updated(&mut self, number: EventNumber, payload: &str) {
        let event = &mut self.events[number];
        event.max_deliveries += 1;
        if event.row.payload != payload {
            let earlier = std::mem::replace(&mut event.row.payload, payload.to_owned());
            event.earlier_payloads.push(earlier);
            event.is_owed = true;
        }
    }

    /// Records that a delivered row is pending again.
    pub(super) fn on_reset(&mut self, number: EventNumber) {
        let event = &mut self.events[number];
        (event.is_owed, event.max_deliveries) = (true, event.max_deliveries + 1);
    }

    /// Records that an event is sent without a transaction, so that any fault can duplicate it.
    pub(super) fn on_sent_at_least_once(&mut self, number: EventNumber) {
        // Later causes still add to it.
        self.events[number].max_deliveries = usize::MAX / 2;
    }

    /// Records that a fault has taken effect after which any event may be duplicated.
    pub(super) fn allow_duplicates(&mut self) {
        self.promises.has_no_duplicates = false;
    }

    /// Records that later events with the same key may be delivered before this one.
    pub(super) fn allow_passing(&mut self, number: EventNumber) {
        self.events[number].may_be_passed = true;
    }

    pub(super) fn set_listed(&mut self, table: usize, is_listed: bool) {
        if is_listed {
            self.unlisted_tables.remove(&table);
        } else {
            self.unlisted_tables.insert(table);
        }
    }

    /// Records that an event need not be delivered.
    pub(super) fn excuse(&mut self, number: EventNumber) {
        self.events[number].is_excused = true;
    }

    /// Records that an operator skips the events with this one's ID, which a tombstone shares.
    pub(super) fn on_skipped(&mut self, number: EventNumber) {
        self.excuse(number);
        self.events[number].is_skipped = true;
        if self.row(number).form == EventForm::OldRow {
            self.excuse(number + 1);
        }
    }

    // === The broker ===

    /// Records that a consumer can read this record, and returns its event.
    pub(super) fn on_stored(&mut self, record: &Record) -> Result<EventNumber, Violation> {
        let altered = || Violation::Altered(record.id.clone());
        let number = self.find(&record.id).ok_or_else(altered)?;
        let (earlier, [event, ..]) = self.events.split_at_mut(number) else {
            return Err(altered());
        };
        let is_current = record.value == event.row.payload.as_bytes();
        let mut payloads = event.earlier_payloads.iter();
        let is_intact = (is_current || payloads.any(|it| it.as_bytes() == record.value))
            && (record.topic == event.row.route && record.key == event.row.key.as_bytes());
        if !event.is_committed || !is_intact && !record.is_dead_letter {
            return Err(altered());
        }
        if record.is_dead_letter && !event.is_poison {
            return Err(Violation::DeadLettered(number));
        }
        event.is_owed &= !is_current && !record.is_dead_letter;
        event.has_record |= !record.is_dead_letter;
        event.deliveries += 1;
        if self.promises.has_no_duplicates && event.deliveries > event.max_deliveries {
            return Err(Violation::Duplicated(number));
        }
        let is_ahead = |other: &&Event| {
            let is_awaited = other.is_committed && !other.is_excused && !other.may_be_passed;
            // An event without a destination holds back its key in every topic.
            let shares_queue =
                self.promises.has_one_queue && !self.passable_topics.contains(&other.row.route);
            let shares_topic = shares_queue
                || [event.row.route.as_str(), INVALID_ROUTE].contains(&other.row.route.as_str());
            is_awaited && other.deliveries == 0 && other.row.key == event.row.key && shares_topic
        };
        let is_ordered = self.promises.has_key_order && !record.is_dead_letter;
        match earlier.iter().find(is_ahead) {
            Some(other) if is_ordered && event.deliveries == 1 => Err(Violation::Overtaken {
                event: other.row.number,
                by: number,
            }),
            _ => Ok(number),
        }
    }

    /// Records that an event has no exchange or no queue. Events for other exchanges may now pass
    /// those for this one.
    pub(super) fn on_unreceived(&mut self, record: &Record) {
        self.passable_topics.insert(record.topic.clone());
    }

    pub(super) fn on_refused(&mut self, record: &Record) {
        if let Some(number) = self.find(&record.id) {
            self.events[number].may_be_passed |= self.promises.passes_refused;
        }
    }

    /// Records that a record is committed without its position.
    pub(super) fn on_committed_early(&mut self, record: &Record) {
        if let Some(number) = self.find(&record.id) {
            self.events[number].max_deliveries += 1;
        }
    }

    /// Records that the position in Kafka no longer covers what has been delivered.
    pub(super) fn on_position_lost(&mut self) {
        for event in self.events.iter_mut().filter(|it| it.deliveries > 0) {
            event.max_deliveries += 1;
        }
    }

    /// Records that a restore or a failover may have lost a streamed transaction, after which no position in
    /// Kafka covers these events. They are those since the slot's position on the new server.
    pub(super) fn on_wal_lost(&mut self, repeated: &[EventNumber]) {
        for number in repeated {
            self.events[*number].max_deliveries += 1;
        }
    }

    /// Records who has sent a stored record. A process retries its requests until it notices a takeover.
    pub(super) fn on_sent_by(&mut self, process: &str, record: &Record) {
        let key = (record.topic.clone(), record.key.clone());
        if self.reader.as_ref().is_some_and(|reader| reader != process) {
            self.late_keys.insert(key);
        } else {
            self.late_keys.remove(&key);
        }
    }

    /// Judges the records that one producer holds. A single one may exceed the budget.
    pub(super) fn on_in_flight(&self, events: usize, bytes: usize) -> Verdict {
        let is_within = events <= self.promises.max_events && bytes <= self.promises.max_bytes;
        match is_within || events == 1 {
            true => Ok(()),
            false => Err(Violation::OverBudget { events, bytes }),
        }
    }

    // === The database ===

    pub(super) fn on_stream_start(&mut self, process: &str) {
        self.reader = Some(process.to_owned());
    }

    /// Judges the limits of a read. Even the smallest budget allows a batch of 64 KiB.
    pub(super) fn on_read(&self, events: usize, bytes: usize) -> Verdict {
        let max_bytes = self.promises.max_bytes.max(64 * 1024);
        match events <= self.promises.max_events && bytes <= max_bytes {
            true => Ok(()),
            false => Err(Violation::OverBudget { events, bytes }),
        }
    }

    /// Judges that an event is confirmed or marked.
    pub(super) fn on_confirmed(&mut self, number: EventNumber) -> Verdict {
        let is_listed = self.is_listed(self.row(number).table);
        let event = &mut self.events[number];
        event.was_confirmed_unlisted |= !is_listed;

        if !event.was_confirmed_unlisted && self.is_owed(number) {
            return Err(Violation::ConfirmedEarly(number));
        }
        Ok(())
    }

    /// Judges that a repair claims to have sent an event's row.
    pub(super) fn on_repaired(&self, number: EventNumber) -> Verdict {
        let event = &self.events[number];
        if event.is_owed && !event.is_skipped && self.is_listed(event.row.table) {
            return Err(Violation::ConfirmedEarly(number));
        }
        Ok(())
    }

    /// Judges that outboxd has deleted a row.
    pub(super) fn on_deleted(&mut self, number: EventNumber) -> Verdict {
        let event = &mut self.events[number];
        event.is_cleaned = true;

        let is_needed = if self.promises.keeps_unsent_rows {
            !event.has_record
        } else {
            event.is_owed && !event.is_excused
        };
        if is_needed {
            return Err(Violation::DeletedEarly(number));
        }
        Ok(())
    }

    /// Judges the end of a run, at which the database has nothing pending.
    pub(super) fn on_drained(&self) -> Verdict {
        let lost = (0..self.events.len()).find(|number| self.is_owed(*number));
        lost.map_or(Ok(()), |number| Err(Violation::Lost(number)))
    }

    /// Judges that each key of these records, which are in the broker's order, ends on its last change.
    pub(super) fn on_compacted(&self, stored: &[(EventNumber, Record)]) -> Verdict {
        let mut last_events = BTreeMap::new();
        for (number, record) in stored
            .iter()
            .rev()
            .filter(|(_, record)| !record.is_dead_letter)
        {
            let key = (record.topic.clone(), record.key.clone());
            let has_late_copy = self.late_keys.contains(&key);
            let last = last_events.entry(key).or_insert(number);
            if number > *last && !self.events[*number].is_excused && !has_late_copy {
                return Err(Violation::Reverted(*number));
            }
        }
        Ok(())
    }

    // === Accessors ===

    pub(super) fn is_owed(&self, number: EventNumber) -> bool {
        let event = &self.events[number];
        event.is_owed && !event.is_excused && self.is_listed(event.row.table)
    }

    /// Returns the events whose rows outboxd has deleted.
    pub(super) fn cleaned(&self) -> Vec<EventNumber> {
        let events = self.events.iter().filter(|event| event.is_cleaned);
        events.map(|event| event.row.number).collect()
    }

    pub(super) fn is_listed(&self, table: usize) -> bool {
        !self.unlisted_tables.contains(&table)
    }

    /// Returns the event with this ID, which ends with its number, unless it is a tombstone.
    pub(super) fn find(&self, id: &str) -> Option<EventNumber> {
        let row_id = id.trim_end_matches('+');
        let number: usize = row_id.rsplit('-').next()?.parse().ok()?;
        let number = number + usize::from(row_id != id);
        (self.events.get(number)?.row.id == id).then_some(number)
    }

    pub(super) const fn event_count(&self) -> usize {
        self.events.len()
    }

    pub(super) fn row(&self, number: EventNumber) -> &Row {
        &self.events[number].row
    }

    pub(super) fn is_poison(&self, number: EventNumber) -> bool {
        self.events[number].is_poison
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROMISES: Promises = Promises {
        has_key_order: true,
        has_one_queue: false,
        has_dead_letters: true,
        passes_refused: false,
        has_no_duplicates: true,
        keeps_unsent_rows: true,
        max_events: 2,
        max_bytes: 100,
    };

    fn record(number: EventNumber) -> Record {
        Record {
            topic: "topic".to_owned(),
            id: format!("event-{number}"),
            key: "key".into(),
            value: "payload".into(),
            is_dead_letter: false,
        }
    }

    /// Returns an oracle with two committed events of one key, and one that is not committed.
    fn oracle() -> Oracle {
        let mut oracle = Oracle::new(PROMISES);
        for number in 0..3 {
            let [route, key, payload] = ["topic", "key", "payload"].map(str::to_owned);
            let row = Row {
                number,
                id: record(number).id,
                route,
                key,
                payload,
                table: 0,
                is_deleted: false,
                form: EventForm::Row,
            };
            oracle.on_inserted(row, false);
        }
        (0..2).for_each(|number| oracle.on_committed(number));
        oracle
    }

    #[test]
    fn record_must_match_a_committed_event() {
        let changes: [fn(&mut Record); 5] = [
            |it| it.topic.push('x'),
            |it| it.key.clear(),
            |it| it.value.clear(),
            |it| it.id = "other-0".to_owned(),
            |it| *it = record(2),
        ];
        for change in changes {
            let mut record = record(0);
            change(&mut record);
            let verdict = oracle().on_stored(&record);
            assert_eq!(verdict, Err(Violation::Altered(record.id)));
        }
    }

    #[test]
    fn valid_event_is_stored_once_in_order_and_in_its_topic() {
        let overtaken = Violation::Overtaken { event: 0, by: 1 };
        assert_eq!(oracle().on_stored(&record(1)), Err(overtaken));
        let dead_letter = Record {
            is_dead_letter: true,
            ..record(0)
        };
        let verdict = oracle().on_stored(&dead_letter);
        assert_eq!(verdict, Err(Violation::DeadLettered(0)));
        let mut oracle = oracle();
        assert_eq!(oracle.on_stored(&record(0)), Ok(0));
        assert_eq!(oracle.on_stored(&record(0)), Err(Violation::Duplicated(0)));
    }

    #[test]
    fn event_is_owed_until_its_current_version_is_stored_or_excused() {
        let mut oracle = oracle();
        oracle.on_updated(0, "corrected");
        oracle.on_stored(&record(0)).unwrap();
        assert_eq!(oracle.on_confirmed(0), Err(Violation::ConfirmedEarly(0)));
        oracle.excuse(0);
        oracle.on_stored(&record(1)).unwrap();
        assert_eq!(oracle.on_drained(), Ok(()));
        oracle.on_reset(1);
        assert_eq!(oracle.on_drained(), Err(Violation::Lost(1)));
    }

    #[test]
    fn key_must_end_on_its_last_change() {
        let stored = [0, 1, 0, 1].map(|number| (number, record(number)));
        assert_eq!(oracle().on_compacted(&stored), Ok(()));
        assert_eq!(
            oracle().on_compacted(&stored[..3]),
            Err(Violation::Reverted(1))
        );
    }

    #[test]
    fn takeover_excuses_only_keys_that_end_on_the_former_readers_record() {
        let stored = [0, 1, 0].map(|number| (number, record(number)));
        let other_key = Record {
            key: "other".into(),
            ..record(0)
        };
        let mut oracle = oracle();
        oracle.on_stream_start("new");
        oracle.on_sent_by("former", &record(0));
        oracle.on_sent_by("new", &record(0));
        oracle.on_sent_by("former", &other_key);
        assert_eq!(oracle.on_compacted(&stored), Err(Violation::Reverted(1)));

        oracle.on_sent_by("former", &record(0));
        assert_eq!(oracle.on_compacted(&stored), Ok(()));
    }

    #[test]
    fn lost_wal_excuses_no_duplicate_from_before_the_slots_position() {
        let mut oracle = oracle();
        oracle.on_wal_lost(&[1]);
        for number in [0, 1, 1] {
            assert_eq!(oracle.on_stored(&record(number)), Ok(number));
        }
        assert_eq!(oracle.on_stored(&record(0)), Err(Violation::Duplicated(0)));
    }

    #[test]
    fn row_is_deleted_only_once_it_is_not_needed() {
        let mut oracle = oracle();
        oracle.on_stored(&record(0)).unwrap();
        assert_eq!(oracle.on_deleted(0), Ok(()));

        oracle.excuse(1);
        assert_eq!(oracle.on_deleted(1), Err(Violation::DeletedEarly(1)));
        oracle.promises.keeps_unsent_rows = false;
        assert_eq!(oracle.on_deleted(1), Ok(()));

        oracle.on_reset(0);
        assert_eq!(oracle.on_deleted(0), Err(Violation::DeletedEarly(0)));
    }

    #[test]
    fn only_a_single_record_or_the_smallest_read_may_exceed_the_budget() {
        let verdicts = [(2, 100), (1, 500), (3, 3), (2, 101)]
            .map(|(events, bytes)| oracle().on_in_flight(events, bytes).is_ok());
        assert_eq!(verdicts, [true, true, false, false]);
        let verdicts = [(2, 65_536), (3, 1), (1, 65_537)]
            .map(|(events, bytes)| oracle().on_read(events, bytes).is_ok());
        assert_eq!(verdicts, [true, false, false]);
    }
}
