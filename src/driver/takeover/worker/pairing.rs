//! Decides which record a worker made of which row.
//!
//! Only what a single row has counts as evidence, so a small number alone, or a payload that several
//! rows share, pairs nothing. The rows around the sample are indexed too, so that their records are
//! not credited to a similar row.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use super::fingerprint::{RecordPrint, RowPrint};
use super::lookalikes::{LookalikeIndex, Lookalikes, header_size};
use crate::config::ContextHeaders;
use crate::convert::comparison::json::hash;
use crate::relay::{OwnedRecord, decode_id};
use crate::router::ID_HEADER;

/// The total size of the records that are kept.
const MAX_RECORD_BYTES: usize = 8 * 1024 * 1024;
/// The number of digits from which a row's values are taken not to occur together by chance. It
/// exceeds those of a time in milliseconds.
const MIN_DIGITS: usize = 14;
/// The number of a row's documents, and of its columns, that are combined with each other.
const MAX_COMBINED: usize = 8;

/// What a record has of a row, in ascending order of strength.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    /// Values that other events about the same entity can have too.
    Values,
    /// A precise time and one more value, as in a payload that the worker has rewritten.
    Time,
    /// A payload that other rows have too, and a column's value that none of those has.
    SharedPayload,
    Id,
    Payload,
    IdAndPayload,
}

/// Something that can identify a row.
#[derive(Hash)]
enum Feature {
    Id(u64),
    Document(u64),
    Token(u64),
    Combination(u64, u64),
}

/// The features of one row that a record has.
#[derive(Default)]
struct Hits {
    count: usize,
    digits: usize,
    has_id: bool,
    has_document: bool,
    has_combination: bool,
    has_time: bool,
}

/// What is known about a row of the sample.
pub(super) struct Wanted {
    pub(super) id: String,
    /// The row's creation time in Unix milliseconds.
    pub(super) written: Option<i64>,
    /// A hash that rows of the same table and event type share.
    pub(super) kind: u64,
    /// The topic of the connector's message.
    pub(super) topic: Option<String>,
    /// The [`content`](super::lookalikes::content) of the connector's message.
    pub(super) content: Option<u64>,
}

struct Slot {
    wanted: Wanted,
    best: Option<Candidate>,
    /// Every topic in which a record has the row's id or payload.
    topics: BTreeSet<String>,
    has_own_record: bool,
}

struct Candidate {
    /// Of equal records, the original is the first one that is not older than the row.
    rank: (Grade, bool, Reverse<Option<i64>>),
    record: OwnedRecord,
    offset: i64,
}

/// The result for one row.
pub(super) enum PairingOutcome {
    /// The record and its offset.
    Found(OwnedRecord, i64),
    /// outboxd has sent the row's record.
    Own,
    /// Records have the message's topic, key and value, but could be those of identical rows.
    Ambiguous(Arc<Lookalikes>),
    NotFound,
}

/// The result for the rows of one table.
pub(super) struct Pairs {
    pub(super) outcomes: Vec<PairingOutcome>,
    /// The topics, other than the connector's, of rows that have records in several.
    pub(super) further_topics: BTreeSet<String>,
    /// Whether all records have the row's id in the header that outboxd sends.
    pub(super) may_be_own: bool,
}

#[derive(Default)]
pub(super) struct Pairing {
    /// The row that has each feature, or `None` if several have it.
    owners: HashMap<u64, Option<usize>>,
    /// The digests of each row's documents.
    documents: Vec<Vec<u64>>,
    slots: BTreeMap<usize, Slot>,
    lookalikes: LookalikeIndex,
    record_bytes: usize,
}

impl Pairing {
    /// Indexes a row and returns its slot. Records are kept only for the rows that are wanted.
    pub(super) fn add_row(&mut self, print: &RowPrint, wanted: Option<Wanted>) -> usize {
        let row = self.documents.len();
        let mut add = |feature: Feature, may_identify: bool| {
            let owner = self.owners.entry(hash(feature)).or_insert(Some(row));
            *owner = owner.filter(|owner| *owner == row && may_identify);
        };
        print.ids.iter().for_each(|id| add(Feature::Id(*id), true));
        for token in print.columns.iter().chain(&print.fields) {
            add(Feature::Token(token.hash), true);
        }
        for (index, document) in print.documents.iter().enumerate() {
            add(Feature::Document(document.digest), !document.is_trivial);
            let columns = print
                .columns
                .iter()
                .filter(|it| !it.is_time)
                .take(MAX_COMBINED);
            for token in columns.filter(|_| index < MAX_COMBINED) {
                add(Feature::Combination(document.digest, token.hash), true);
            }
        }
        let digests = print.documents.iter().map(|document| document.digest);
        self.documents.push(digests.collect());
        if let Some(content) = wanted.as_ref().and_then(|wanted| wanted.content) {
            self.lookalikes.watch(content);
        }
        let slot = |wanted| Slot {
            wanted,
            best: None,
            topics: BTreeSet::new(),
            has_own_record: false,
        };
        self.slots.extend(wanted.map(|wanted| (row, slot(wanted))));
        row
    }

    /// Credits a record to at most one row, and returns whether there was one. Of equally good
    /// records, the one that was added first is kept.
    pub(super) fn add_record(&mut self, record: OwnedRecord, offset: i64) -> bool {
        let is_own = record.headers.iter().any(|(name, _)| is_own_header(name));
        let Some((row, grade)) = self.identify(&RecordPrint::new(&record)) else {
            if !is_own {
                self.lookalikes.add(record);
            }
            return false;
        };
        let Some(slot) = self.slots.get_mut(&row) else {
            return true;
        };
        if is_own {
            slot.has_own_record |= grade > Grade::Values;
            return true;
        }
        if grade >= Grade::Id {
            slot.topics.insert(record.topic.clone());
        }
        let is_early = record.timestamp < slot.wanted.written;
        let rank = (grade, !is_early, Reverse(record.timestamp));
        let freed = slot.best.as_ref().map_or(0, |best| size(&best.record));
        let bytes = self.record_bytes - freed + size(&record);
        let fits = bytes <= MAX_RECORD_BYTES || self.record_bytes == freed;
        if fits && slot.best.as_ref().is_none_or(|best| rank > best.rank) {
            slot.best = Some(Candidate {
                rank,
                record,
                offset,
            });
            self.record_bytes = bytes;
        }
        true
    }

    /// Returns the row of which a record has more than of any other.
    fn identify(&self, print: &RecordPrint) -> Option<(usize, Grade)> {
        let mut rows = HashMap::<usize, Hits>::new();
        let owner = |feature: Feature| self.owners.get(&hash(feature)).copied();
        let mut credit = |feature: Feature, note: &dyn Fn(&mut Hits)| {
            if let Some(row) = owner(feature).flatten() {
                let hits = rows.entry(row).or_default();
                hits.count += 1;
                note(hits);
            }
        };
        for token in &print.tokens {
            credit(Feature::Id(token.hash), &|hits| hits.has_id = true);
            credit(Feature::Token(token.hash), &|hits| {
                hits.digits += token.digits;
                hits.has_time |= token.is_time;
            });
        }
        for digest in &print.documents {
            credit(Feature::Document(*digest), &|hits| hits.has_document = true);
            if owner(Feature::Document(*digest)) == Some(None) {
                for token in &print.tokens {
                    credit(Feature::Combination(*digest, token.hash), &|hits| {
                        hits.has_combination = true;
                    });
                }
            }
        }
        let graded = rows.iter().filter_map(|(row, hits)| {
            let mut documents = self.documents.get(*row)?.iter();
            let has_payload = documents.any(|it| print.documents.binary_search(it).is_ok());
            let grade = match hits.has_id {
                true if has_payload => Grade::IdAndPayload,
                _ if hits.has_document => Grade::Payload,
                true => Grade::Id,
                _ if hits.has_combination => Grade::SharedPayload,
                _ if hits.has_time && hits.count > 1 => Grade::Time,
                _ if hits.digits >= MIN_DIGITS => Grade::Values,
                _ => return None,
            };
            Some(((grade, hits.count), *row))
        });
        let mut graded: Vec<_> = graded.collect();
        graded.sort_unstable();
        let (best, row) = graded.pop()?;
        let is_ambiguous = graded.last().is_some_and(|(second, _)| *second == best);
        (!is_ambiguous).then_some((row, best.0))
    }

    /// Returns whether further records would add little: nine in ten rows have one, and so has a row
    /// of each kind.
    pub(super) fn is_satisfied(&self) -> bool {
        let (mut kinds, mut open) = (HashMap::<u64, bool>::new(), 0);
        for slot in self.slots.values().filter(|slot| !slot.has_own_record) {
            let is_paired = slot.grade() > Some(Grade::Time);
            *kinds.entry(slot.wanted.kind).or_default() |= is_paired;
            open += usize::from(!is_paired);
        }
        open * 10 <= self.slots.len() && kinds.values().all(|is_paired| *is_paired)
    }

    /// Removes the wanted rows of one table, and returns their records.
    pub(super) fn take(&mut self, rows: &[usize]) -> Pairs {
        let slots = rows.iter().filter_map(|row| self.slots.remove(row));
        let mut slots: Vec<Slot> = slots.collect();
        let copies = find_copies(&slots);
        let further_topics = find_further_topics(&slots);
        let is_strong = |slot: &&Slot| slot.grade() >= Some(Grade::Id);
        let proven = slots.iter().filter(is_strong).filter_map(Slot::record);
        let proven: HashSet<String> = proven.map(|record| record.topic.clone()).collect();
        let best_grade = slots.iter().filter_map(Slot::grade).max();
        let proven_kinds = slots.iter().filter(is_strong).map(|it| it.wanted.kind);
        let proven_kinds: HashSet<u64> = proven_kinds.collect();
        for slot in &mut slots {
            // Where the worker's records are recognisable, a faint resemblance is a coincidence.
            slot.best.take_if(|best| {
                let topic = &best.record.topic;
                let is_likely = proven.contains(topic) || slot.wanted.topic.as_ref() == Some(topic);
                let is_faint = match best.rank.0 {
                    Grade::Values => best_grade > Some(Grade::Values),
                    Grade::Time => proven_kinds.contains(&slot.wanted.kind) && !is_likely,
                    Grade::SharedPayload => !proven.is_empty() && !is_likely,
                    _ => false,
                };
                let is_copy_of_own = slot.has_own_record && best.rank.0 < Grade::Id;
                is_faint || is_copy_of_own || copies.contains(topic)
            });
        }
        let may_be_own = discard_trial_run(&mut slots);
        let outcome = |slot: Slot| match slot.best {
            Some(best) => PairingOutcome::Found(best.record, best.offset),
            None if slot.has_own_record => PairingOutcome::Own,
            None => (slot.wanted.content)
                .and_then(|content| self.lookalikes.find(content))
                .map_or(PairingOutcome::NotFound, PairingOutcome::Ambiguous),
        };
        Pairs {
            outcomes: slots.into_iter().map(outcome).collect(),
            further_topics,
            may_be_own,
        }
    }
}

impl Slot {
    fn grade(&self) -> Option<Grade> {
        Some(self.best.as_ref()?.rank.0)
    }

    fn record(&self) -> Option<&OwnedRecord> {
        Some(&self.best.as_ref()?.record)
    }

    fn has_id_header(&self) -> bool {
        let mut headers = self.record().into_iter().flat_map(|it| &it.headers);
        headers.any(|(name, value)| {
            let is_id = |value: &Vec<u8>| *decode_id(value) == *self.wanted.id.as_bytes();
            name == ID_HEADER && value.as_ref().is_some_and(is_id)
        })
    }
}

fn find_further_topics(slots: &[Slot]) -> BTreeSet<String> {
    let mut further = BTreeSet::new();
    for slot in slots.iter().filter(|slot| slot.topics.len() > 1) {
        let is_further = |topic: &&String| slot.wanted.topic.as_ref() != Some(*topic);
        further.extend(slot.topics.iter().filter(is_further).cloned());
    }
    further
}

/// Returns the topics that more often have a row's second record than its first.
fn find_copies(slots: &[Slot]) -> BTreeSet<String> {
    let mut balances = BTreeMap::<&String, i32>::new();
    for slot in slots.iter().filter(|slot| slot.topics.len() > 1) {
        for topic in &slot.topics {
            let is_original = slot.record().is_some_and(|it| it.topic == *topic);
            *balances.entry(topic).or_default() += if is_original { 1 } else { -1 };
        }
    }
    balances.retain(|_, balance| *balance < 0);
    balances.into_keys().cloned().collect()
}

/// Attributes the records with an `id` header to outboxd if they follow all those without one.
/// Returns whether there are only such records.
fn discard_trial_run(slots: &mut [Slot]) -> bool {
    let times = |has_header: bool| {
        let slots = slots.iter();
        let slots = slots.filter(move |slot| slot.has_id_header() == has_header);
        slots.filter_map(Slot::record).map(|it| it.timestamp)
    };
    match (times(false).max(), times(true).min()) {
        (None, first_with) => return first_with.is_some(),
        (Some(last_without), Some(first_with)) if last_without < first_with => {
            for slot in slots.iter_mut().filter(|slot| slot.has_id_header()) {
                (slot.best, slot.has_own_record) = (None, true);
            }
        }
        _ => {}
    }
    false
}

fn is_own_header(name: &str) -> bool {
    name.starts_with("__outboxd.") || ContextHeaders::NAMES.contains(&name)
}

pub(super) fn size(record: &OwnedRecord) -> usize {
    let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    length(&record.key) + length(&record.value) + header_size(record)
}
