//! Compares the committed events with the broker's records, the stored gaps and the verdict.
//!
//! There is one check for each state that the guarantee allows: delivered, visibly waiting, and covered
//! by a stored gap. Every scenario ends in the first, where the commands must agree with the relay.

mod commands;
mod tally;

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant, SystemTime};

pub use self::commands::assert_commands_agree;
pub use self::tally::Tally;
use super::form::{Content, Form};
use super::relay::{Gap, Relay, Verdict};
use crate::support::topic::{Record, TopicReader, isolation};
use crate::support::{WAIT_TIMEOUT, deduplicate};

/// A committed event. IDs start at 1, and ascend in commit order.
pub struct Event {
    pub id: usize,
    pub key: String,
    pub payload: String,
    pub table: String,
    /// Whether the row still exists, so that a repair can send it.
    pub has_row: bool,
    pub promise: Promise,
}

/// What outboxd owes for an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// It arrives after the earlier events of its key, and before the later ones.
    InOrder,
    /// It arrives in another topic than the rest of its key, where its order cannot be seen.
    Elsewhere,
    /// A gap covers it. If it is repaired, it arrives after newer events.
    InGap,
    /// The user has given it up, or has restored the database to an earlier time.
    Nothing,
}

/// The process of a connector that cannot deliver.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Process {
    KeepsRunning,
    RefusedToStart,
}

/// A record that the oracle has read.
pub struct Arrival {
    pub id: usize,
    timestamp: Option<i64>,
    /// The partition, if keys have moved in its topic, so that only its own records are in order.
    order_scope: Option<i32>,
}

impl Arrival {
    pub fn time(&self) -> SystemTime {
        let milliseconds = self.timestamp.expect("a record with a timestamp");
        SystemTime::UNIX_EPOCH + Duration::from_millis(milliseconds as u64)
    }
}

#[derive(Default)]
pub struct Oracle {
    pub events: Vec<Event>,
    pub form: Form,
    /// For each deleted row, how many of its delete and its tombstone must still follow its last event.
    pub owed_removals: BTreeMap<usize, i32>,
    /// Whether events may be sent again. Only their last copies must then be in order.
    pub allows_duplicates: bool,
    /// The broker, if it gets events in transactions, whose markers take up offsets. Each topic must then
    /// have one partition.
    pub transactional_broker: Option<String>,
    /// Each topic, with the number of records that have been read from it.
    topics: Vec<(TopicReader, i64)>,
    /// The topics that have gained partitions. In any other, a key has only one.
    extended_topics: HashSet<String>,
    arrivals: Vec<Arrival>,
    /// The number of arrivals that [`Self::tally`] has judged.
    tallied_count: usize,
}

impl Oracle {
    pub fn watch_topic(&mut self, reader: TopicReader) {
        self.topics.push((reader, 0));
    }

    pub fn is_watching(&self, topic: &str) -> bool {
        self.topics.iter().any(|(reader, _)| reader.topic == topic)
    }

    /// Reads a topic's new partitions too, and lets its keys move.
    pub fn watch_added_partitions(&mut self, topic: &str) {
        self.extended_topics.insert(topic.to_owned());
        for (reader, _) in &mut self.topics {
            reader.assign_added_partitions();
        }
    }

    /// Stops reading a topic that is about to be deleted. The records read so far stay delivered.
    pub fn forget_topic(&mut self, topic: &str) {
        self.topics.retain(|(reader, _)| reader.topic != topic);
    }

    /// Checks that every event is delivered in order, and that nothing pages or remains open.
    pub async fn assert_delivered(&mut self, relay: &Relay) {
        self.assert_arrived_in_order(relay).await;

        let is_green = |verdict: &Verdict| {
            let has_no_gap = verdict.has_audited_gaps() && verdict.gaps.is_empty();
            (verdict.is_quiet() && has_no_gap).then_some(())
        };
        relay.wait_until("the verdict is green", is_green).await;
        assert_commands_agree(relay).await;
    }

    /// Like [`Self::assert_delivered`], but a period may remain unverified.
    pub async fn assert_delivered_without_page(&mut self, relay: &Relay) {
        self.assert_arrived_in_order(relay).await;

        // An interruption is reported until an acknowledgement, which can follow the event's arrival.
        let is_quiet = |verdict: &Verdict| {
            (verdict.is_ready && verdict.has_audited_gaps()).then(|| verdict.is_quiet())
        };
        let description = "outboxd is ready, and the audits have ended";
        assert!(relay.wait_until(description, is_quiet).await);
        assert_commands_agree(relay).await;
    }

    /// Checks that every event arrives, in the order of its key.
    pub async fn assert_arrived_in_order(&mut self, relay: &Relay) {
        self.wait_for_last_event(relay).await;

        let description = format!("events {:?} are delivered", self.missing());
        let is_complete = |_: &Verdict| self.read_missing().is_empty().then_some(());
        relay.wait_until(&description, is_complete).await;

        if self.allows_duplicates {
            self.wait_until_keys_end_in_order(relay).await;
        } else {
            assert_eq!(
                self.arrived_ids(),
                self.first_copies(),
                "an event was sent twice"
            );
            self.assert_first_copies_in_order();
        }
    }

    /// Checks that the connector reports one of these causes or refuses to start, and that no event
    /// has overtaken one that waits.
    pub async fn assert_waiting(&mut self, relay: &Relay, causes: &[&str]) -> Process {
        let description = format!("one of {causes:?} is reported");
        let is_reported = |verdict: &Verdict| verdict.has_cause(causes).then_some(());
        let result = relay.try_wait_until(&description, is_reported).await;

        self.assert_none_is_overtaken();

        match result {
            Ok(()) => Process::KeepsRunning,
            Err(_) => Process::RefusedToStart,
        }
    }

    /// Checks that no event has arrived before an earlier one of its key.
    pub fn assert_none_is_overtaken(&mut self) {
        self.read_topics();
        self.assert_first_copies_in_order();
    }

    /// Checks that the connector either delivers every event or reports some problem, for a case in
    /// which the sources may differ.
    pub async fn assert_not_falsely_green(&mut self, relay: &Relay) {
        let is_honest = |verdict: &Verdict| {
            let is_green = !verdict.has_severity("page") && !verdict.has_severity("warn");
            (!is_green || self.read_missing().is_empty()).then_some(())
        };
        let description = "every event is delivered, or a problem is reported";
        relay.wait_until(description, is_honest).await;
    }

    /// Checks that delivery continues, and that a stored gap pages if any event is missing. Returns
    /// the open gaps.
    pub async fn assert_delivered_or_in_gap(&mut self, relay: &Relay) -> Vec<Gap> {
        self.wait_for_last_event(relay).await;

        let description = format!(
            "events {:?} are delivered or in a stored gap",
            self.missing()
        );
        let find_gaps = |verdict: &Verdict| {
            if verdict.has_audited_gaps() && verdict.gaps.is_empty() {
                return self.read_missing().is_empty().then(Vec::new);
            }
            find_stored_gaps(relay, verdict)
        };
        let gaps = relay.wait_until(&description, find_gaps).await;

        self.attribute_missing_events_to_gaps();
        gaps
    }

    /// Checks that delivery continues, and that a stored gap pages. Returns the open gaps.
    pub async fn assert_gap_is_open(&mut self, relay: &Relay) -> Vec<Gap> {
        self.wait_for_last_event(relay).await;

        let description = format!("a gap is stored (missing events: {:?})", self.missing());
        let find_gaps = |verdict: &Verdict| find_stored_gaps(relay, verdict);
        let gaps = relay.wait_until(&description, find_gaps).await;
        relay.setup.run_command("status", &[]).assert_exit(1, &[]);

        self.attribute_missing_events_to_gaps();
        gaps
    }

    /// Checks that `repair` sends exactly the missing events whose rows still exist.
    pub fn assert_repairs<T>(&mut self, repair: impl FnOnce() -> T) -> T {
        let mut expected = self.read_missing();
        expected.retain(|id| self.events[id - 1].has_row);
        let earlier = self.arrivals.len();

        let result = repair();

        self.read_topics();
        assert_eq!(
            self.arrived_ids()[earlier..],
            expected,
            "the repaired events"
        );
        result
    }

    /// Waits until the newest event has arrived, whatever became of the earlier ones.
    pub async fn wait_for_last_event(&mut self, relay: &Relay) {
        let has_arrived = |_: &Verdict| self.has_last_event().then_some(());
        relay
            .wait_until("the last event is delivered", has_arrived)
            .await;
    }

    pub async fn wait_for_event(&mut self, relay: &Relay, id: usize) {
        let has_arrived = |_: &Verdict| (self.count_copies(id) > 0).then_some(());
        let description = format!("event {id} is delivered");
        relay.wait_until(&description, has_arrived).await;
    }

    /// Returns how often an event has arrived.
    pub fn count_copies(&mut self, id: usize) -> usize {
        self.read_topics();
        let copies = self.arrivals.iter().filter(|arrival| arrival.id == id);
        copies.count()
    }

    pub fn has_last_event(&mut self) -> bool {
        !self.read_missing().contains(&self.events.len())
    }

    /// Returns the IDs of the events that are owed and have not arrived.
    pub fn read_missing(&mut self) -> Vec<usize> {
        self.read_topics();
        self.missing()
    }

    /// Like [`Self::read_missing`], from the records that have been read so far.
    pub fn missing(&self) -> Vec<usize> {
        let arrived = HashSet::<usize>::from_iter(self.arrived_ids());
        let owed = self
            .events
            .iter()
            .filter(|event| event.promise != Promise::Nothing);
        let ids = owed.map(|event| event.id);
        ids.filter(|id| !arrived.contains(id) || self.owed_removals.get(id) > Some(&0))
            .collect()
    }

    fn attribute_missing_events_to_gaps(&mut self) {
        for id in self.read_missing() {
            self.events[id - 1].promise = Promise::InGap;
        }
    }

    fn read_topics(&mut self) {
        for record in self.fetch_records() {
            self.accept(&record);
        }
    }

    /// Returns every record that the topics have gained since the last call.
    pub fn fetch_records(&mut self) -> Vec<Record> {
        let mut records = Vec::new();
        for (reader, count) in &mut self.topics {
            if let Some(kafka) = &self.transactional_broker {
                let mut committed = isolation::read_committed(kafka, &reader.topic);
                let seen = std::mem::replace(count, committed.len().try_into().unwrap());
                records.extend(committed.split_off(seen.try_into().unwrap()));
                continue;
            }

            let end = reader.end_offset_sum();
            while *count < end {
                records.push(read_record(reader));
                *count += 1;
            }
        }
        records
    }

    /// Checks a record's key and value, and counts its event as delivered.
    pub fn accept(&mut self, record: &Record) {
        let (id, key, payload) = match self.form.read(record) {
            Content::Event { id, key, payload } => (id, key, payload),
            Content::Update => return,
            Content::Removal(id) => {
                self.owed_removals.entry(id).and_modify(|count| *count -= 1);
                return;
            }
        };

        let event = &self.events[id - 1];
        assert_eq!(key, event.key, "the key of event {id}");
        assert_eq!(payload, event.payload, "the value of event {id}");
        self.owed_removals.entry(id).and_modify(|count| *count = 2);

        let may_have_moved = self.extended_topics.contains(&record.topic);
        self.arrivals.push(Arrival {
            id,
            timestamp: record.timestamp,
            order_scope: may_have_moved.then_some(record.partition),
        });
    }

    fn arrived_ids(&self) -> Vec<usize> {
        self.arrivals.iter().map(|arrival| arrival.id).collect()
    }

    fn first_copies(&self) -> Vec<usize> {
        deduplicate(self.arrived_ids())
    }

    fn assert_first_copies_in_order(&self) {
        let is_ordered = self.is_in_commit_order(&self.first_copies());
        assert!(is_ordered, "out of order: {:?}", self.arrived_ids());
    }

    /// Waits until the last copies of the events are in order. They are not while a part of the log
    /// is being sent again.
    async fn wait_until_keys_end_in_order(&mut self, relay: &Relay) {
        let description = format!(
            "each key ends in commit order after {:?}",
            self.arrived_ids()
        );
        let is_ordered = |_: &Verdict| {
            self.read_topics();
            let mut last_copies = deduplicate(self.arrived_ids().into_iter().rev());
            last_copies.reverse();
            self.is_in_commit_order(&last_copies).then_some(())
        };
        relay.wait_until(&description, is_ordered).await;
    }

    /// Returns whether the IDs are in commit order for each key, and lack only its newest events.
    fn is_in_commit_order(&self, ids: &[usize]) -> bool {
        let mut committed = BTreeMap::<&str, Vec<usize>>::new();
        for event in &self.events {
            if event.promise == Promise::InOrder {
                committed.entry(&event.key).or_default().push(event.id);
            }
        }

        committed.values().all(|expected| {
            let mut delivered = ids.to_vec();
            delivered.retain(|id| expected.contains(id));
            expected.starts_with(&delivered)
        })
    }
}

/// Returns the open gaps, if there are any and they are audited, page and are stored.
fn find_stored_gaps(relay: &Relay, verdict: &Verdict) -> Option<Vec<Gap>> {
    let is_paging = !verdict.gaps.is_empty() && verdict.has_cause(&["gap_open"]);
    if !is_paging || !verdict.has_audited_gaps() {
        return None;
    }

    let list = relay.list_gaps();
    let is_listed = |gap: &Gap| list.stdout.contains(&format!("--gap {}", gap.id));
    let is_stored = list.code == 1 && verdict.gaps.iter().all(is_listed);
    is_stored.then(|| verdict.gaps.clone())
}

/// Returns the next record of a topic that is known to have one.
fn read_record(reader: &mut TopicReader) -> Record {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        if let Some(record) = reader.next(Duration::from_millis(200)) {
            return record;
        }
        assert!(Instant::now() < deadline, "timed out reading a record");
    }
}
