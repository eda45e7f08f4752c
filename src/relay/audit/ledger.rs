//! Matches large numbers of rows with records, using 18 bytes per row that its id identifies.

mod checksums;

use std::collections::{HashMap, HashSet};

use self::checksums::Checksums;
use super::Counts;
use super::entry::{Flag, RowEntry};
use super::proof::{Digest, Evidence, RecordOrigin};
use crate::relay::event::ChangeRecord;
use crate::relay::event::ids::IdHash;
use crate::translate::Operation;

/// The maximum number of stray records whose ids are kept.
const MAX_STRAYS: usize = 10_000;
const ROWS_PER_BUCKET: usize = 4;

/// The rows of one shard, and the records that were found for them.
pub(super) struct Ledger {
    /// Sorted by digest, so that rows with the same id are adjacent.
    entries: Vec<RowEntry>,
    /// For each range of id hashes, the index of its first entry. A binary search would miss the
    /// CPU's cache at every step.
    bucket_starts: Vec<usize>,
    /// The id and [values](ChangeRecord::values) of each row whose key is not enough, sorted.
    values: Vec<(IdHash, u64)>,
    checksums: Checksums,
    /// The indexes of the `checksums` that a pending event has been credited to.
    credited: HashSet<usize>,
    shard: Shard,
    /// Records that have a row's id but match no row, with that id as text.
    strays: HashMap<Digest, String>,
    records_without_row: u64,
    records_without_id: u64,
    /// The number of routed rows that have a record.
    proven_count: usize,
}

/// A subset of all ids. An audit of more rows than fit in memory takes one pass per shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shard {
    pub(super) index: u64,
    pub(super) count: u64,
}

impl Shard {
    pub(super) const ALL: Self = Self { index: 0, count: 1 };

    pub(super) fn contains(self, id: IdHash) -> bool {
        id.is_in_shard(self.index, self.count)
    }
}

/// What the topics contain in place of a row's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NearMatch {
    None,
    /// A record with the row's id and other content.
    OtherContent,
    /// Fewer records or dead letters than there are rows that they could belong to.
    TooFew,
    /// An update of the row.
    Updated,
    /// The insert and the delete of a row with its key.
    Withdrawn,
    /// Only such a delete.
    Deleted,
}

impl NearMatch {
    fn of(row: &RowEntry) -> Self {
        if row.has(Flag::Stray) || row.has(Flag::OtherValues) {
            Self::OtherContent
        } else if row.has(Flag::Updated) {
            Self::Updated
        } else if row.has(Flag::Withdrawn) {
            Self::Withdrawn
        } else if row.has(Flag::Deleted) {
            Self::Deleted
        } else {
            Self::None
        }
    }
}

impl Ledger {
    pub(super) fn new(mut entries: Vec<RowEntry>, shard: Shard) -> Self {
        entries.sort_unstable_by_key(RowEntry::digest);
        let count = entries.len() / ROWS_PER_BUCKET + 1;
        let mut bucket_starts = Vec::with_capacity(count);
        for (index, entry) in entries.iter().enumerate() {
            bucket_starts.resize(entry.id.bucket(count) + 1, index);
        }
        bucket_starts.resize(count, entries.len());
        Self {
            entries,
            bucket_starts,
            values: Vec::new(),
            checksums: Checksums::default(),
            credited: HashSet::new(),
            shard,
            strays: HashMap::new(),
            records_without_row: 0,
            records_without_id: 0,
            proven_count: 0,
        }
    }

    pub(super) fn with_values(self, mut values: Vec<(IdHash, u64)>) -> Self {
        values.sort_unstable();
        Self { values, ..self }
    }

    pub(super) fn with_checksums(self, checksums: Vec<(Digest, u32)>) -> Self {
        Self {
            checksums: Checksums::new(checksums),
            ..self
        }
    }

    fn has_values(&self, id: IdHash, change: &ChangeRecord) -> bool {
        self.values.binary_search(&(id, change.values)).is_ok()
    }

    fn rows_with_id(&mut self, id: IdHash) -> &mut [RowEntry] {
        self.rows_and_checksums(id).0
    }

    fn rows_and_checksums(&mut self, id: IdHash) -> (&mut [RowEntry], &Checksums) {
        let bucket = self.bucket_starts.get(id.bucket(self.bucket_starts.len()));
        let start = bucket.copied().unwrap_or_default();
        let rest = self.entries.get_mut(start..).unwrap_or_default();
        let smaller = rest.iter().take_while(|entry| entry.id < id).count();
        let rest = rest.get_mut(smaller..).unwrap_or_default();
        let count = rest.iter().take_while(|entry| entry.id == id).count();
        (rest.get_mut(..count).unwrap_or_default(), &self.checksums)
    }

    /// Unlike [`Self::rows_with_id`], this stays fast if many rows share an id.
    fn rows_with_digest(&mut self, digest: Digest) -> &mut [RowEntry] {
        let start = self.entries.partition_point(|row| row.digest() < digest);
        let rest = self.entries.get_mut(start..).unwrap_or_default();
        let count = rest.iter().take_while(|row| row.digest() == digest).count();
        rest.get_mut(..count).unwrap_or_default()
    }

    /// Applies the record of an unrouted table. The records of a row must come in their order.
    fn add_change(&mut self, digest: Digest, change: &ChangeRecord) {
        let has_values = self.has_values(digest.id, change);
        let rows = self.rows_with_digest(digest);
        if rows.is_empty() {
            self.records_without_row += u64::from(self.shard.contains(digest.id));
            return;
        }

        let rows = rows.iter_mut().filter(|row| !row.has(Flag::Settled));
        match change.operation {
            Operation::Insert => {
                let matching_rows = rows.filter_map(|row| row.on_insert(has_values).then_some(row));
                if let Some(row) = matching_rows.min_by_key(|row| row.records) {
                    row.records = row.records.saturating_add(1);
                }
            }
            Operation::Update => rows.for_each(|row| row.on_update(has_values)),
            // It may be the delete of another table's row.
            Operation::Delete if change.needs_values => {}
            Operation::Delete => rows.for_each(RowEntry::on_delete),
        }
    }

    /// Announces that older records follow, which must not undo an insert or a delete.
    pub(super) fn settle(&mut self) {
        for row in &mut self.entries {
            row.set(Flag::Settled, row.records > 0 || row.has(Flag::Deleted));
        }
    }

    /// Like [`Self::add_pending`], for the record of an unrouted table.
    pub(super) fn add_pending_change(&mut self, digest: Digest, change: &ChangeRecord) -> bool {
        let has_values = self.has_values(digest.id, change);
        let mut rows = self.rows_with_digest(digest).iter_mut();
        let Some(row) = rows.find(|row| row.is_absent() && row.accepts(has_values)) else {
            return false;
        };

        match change.operation {
            Operation::Insert => row.set(Flag::Pending, true),
            Operation::Update => row.set(Flag::Updated, true),
            Operation::Delete => {}
        }
        !row.is_absent()
    }

    /// Credits a record to at most one row.
    pub(super) fn add_record(&mut self, evidence: Option<&Evidence<'_>>) {
        let Some(evidence) = evidence else {
            self.records_without_id += u64::from(self.shard.index == 0);
            return;
        };
        if let Some(change) = &evidence.change
            && evidence.origin != RecordOrigin::Other
        {
            return self.add_change(evidence.digest, change);
        }

        let Digest { id, content } = evidence.digest;
        let rows = self.rows_with_id(id);
        if rows.is_empty() || evidence.origin == RecordOrigin::Other {
            self.records_without_row += u64::from(self.shard.contains(id));
            return;
        }
        if evidence.is_dead_letter {
            return self.add_dead_letter(evidence);
        }
        let matching_rows = rows.iter_mut().filter(|row| row.content == content);
        if let Some(row) = matching_rows.min_by_key(|row| row.records) {
            let is_first = row.records == 0;
            row.records = row.records.saturating_add(1);
            self.proven_count += usize::from(is_first);
            return;
        }
        rows.iter_mut().for_each(|row| row.set(Flag::Stray, true));
        if self.strays.len() < MAX_STRAYS {
            let id = String::from_utf8_lossy(&evidence.id).into_owned();
            self.strays.insert(evidence.digest, id);
        }
    }

    /// Marks the routed rows with a dead letter's id, or the unrouted ones with its checksum.
    fn add_dead_letter(&mut self, evidence: &Evidence<'_>) {
        let (rows, checksums) = self.rows_and_checksums(evidence.digest.id);
        // A rejected update explains why a row cannot be sent, but not why its insert is absent.
        let unsendable = Digest::of_unsendable_row(&evidence.id);

        for row in rows {
            let is_own = if row.is_unrouted {
                checksums.contains(row.digest(), evidence.row_checksum)
                    && (!evidence.is_later_change || row.digest() == unsendable)
            } else {
                !evidence.is_unrouted_dead_letter()
            };
            if is_own {
                row.set(Flag::DeadLetter, true);
            }
        }
    }

    /// Like [`Self::add_pending`], for a row that a snapshot has yet to send.
    pub(super) fn add_pending_row(&mut self, digest: Digest) {
        let mut rows = self.rows_with_digest(digest).iter_mut();
        if let Some(row) = rows.find(|row| row.is_absent()) {
            row.set(Flag::Pending, true);
        }
    }

    /// Like [`Self::add_pending`], for an unrouted table's insert that has no recognisable record.
    pub(super) fn add_pending_unsendable(&mut self, id: &[u8], checksum: Option<u32>) -> bool {
        let digest = Digest::of_unsendable_row(id);
        let mut indexes = self.checksums.find(digest, checksum);
        if !indexes.any(|index| self.credited.insert(index)) {
            return false;
        }

        let mut rows = self.rows_with_digest(digest).iter_mut();
        let row = rows.find(|row| row.is_absent() && row.is_unrouted);
        row.map(|row| row.set(Flag::Pending, true)).is_some()
    }

    /// Credits an event that is still to be delivered to at most one routed row, and returns whether
    /// there was one. If `content` is `None`, only the id and the table's checksum are compared.
    pub(super) fn add_pending(
        &mut self,
        id: IdHash,
        content: Option<u32>,
        checksum: Option<u32>,
    ) -> bool {
        let (rows, checksums) = self.rows_and_checksums(id);
        let is_only_row = rows.len() == 1;
        let is_match = |row: &&mut RowEntry| {
            // A row that was updated after its insert no longer matches its pending event.
            let is_id_enough =
                (is_only_row || content.is_none()) && checksums.accepts(row.digest(), checksum);
            row.is_absent() && !row.is_unrouted && (is_id_enough || content == Some(row.content))
        };
        let row = rows.iter_mut().find(is_match);
        row.map(|row| row.set(Flag::Pending, true)).is_some()
    }

    /// Returns the number of rows that are neither proven nor pending.
    pub(super) fn absent_count(&self) -> usize {
        self.entries.iter().filter(|row| row.is_absent()).count()
    }

    /// Returns whether all rows are routed, and each has a record.
    pub(super) fn is_all_proven(&self) -> bool {
        self.proven_count == self.entries.len()
    }

    pub(super) fn is_proven(&mut self, digest: Digest) -> bool {
        let mut rows = self.rows_with_digest(digest).iter();
        rows.any(|row| row.records > 0)
    }

    pub(super) fn is_absent(&mut self, digest: Digest) -> bool {
        self.rows_with_digest(digest)
            .iter()
            .any(RowEntry::is_absent)
    }

    pub(super) fn is_stray(&self, digest: Digest) -> bool {
        self.strays.contains_key(&digest)
    }

    /// Returns the ids of the stray records that cast doubt on an absent row.
    pub(super) fn stray_ids(&self) -> Vec<String> {
        let rows = self.entries.iter();
        let rows = rows.filter(|row| row.has(Flag::Stray) && row.is_absent());
        let ids: HashSet<IdHash> = rows.take(MAX_STRAYS).map(|row| row.id).collect();
        let strays = self.strays.iter();
        let strays = strays.filter(|(digest, _)| ids.contains(&digest.id));
        strays.map(|(_, id)| id.clone()).collect()
    }

    /// Discards the stray records that belong to these rows, which are outside the selection.
    pub(super) fn explain_strays(&mut self, other_rows: &HashSet<Digest>) {
        if self.strays.len() >= MAX_STRAYS {
            return;
        }
        let strays = self.strays.keys();
        let strays = strays.filter(|digest| !other_rows.contains(digest));
        let ids: HashSet<IdHash> = strays.map(|digest| digest.id).collect();
        for row in &mut self.entries {
            row.set(Flag::Stray, row.has(Flag::Stray) && ids.contains(&row.id));
        }
    }

    /// Adds the rows that are accounted for to `counts`, and the others to `absent`.
    pub(super) fn close(self, counts: &mut Counts, absent: &mut HashMap<Digest, NearMatch>) {
        counts.unknown += self.records_without_row;
        counts.without_id += self.records_without_id;
        for rows in self.entries.chunk_by(|a, b| a.id == b.id) {
            let absent_count = rows.iter().filter(|row| row.is_absent()).count();
            for twins in rows.chunk_by(|a, b| a.content == b.content) {
                let is_only_candidate =
                    |row: &RowEntry| absent_count == 1 || row.is_unrouted && twins.len() == 1;
                // It is not known which of several identical rows a record belongs to.
                if let Some(row) = twins.iter().find(|row| row.is_absent())
                    && !(row.has(Flag::DeadLetter) && is_only_candidate(row))
                {
                    let is_shared = twins.iter().any(|row| !row.is_absent());
                    let near_match = if is_shared || row.has(Flag::DeadLetter) {
                        NearMatch::TooFew
                    } else {
                        NearMatch::of(row)
                    };
                    absent.insert(row.digest(), near_match);
                    continue;
                }
                for row in twins {
                    counts.delivered += u64::from(row.records > 0);
                    counts.repeated += u64::from(row.records > 1);
                    counts.waiting += u64::from(row.records == 0 && row.has(Flag::Pending));
                    counts.dead_letters += u64::from(row.is_absent());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `id=value`.
    fn digest(event: &str) -> Digest {
        let (id, value) = event.split_once('=').unwrap();
        Digest::new(id.as_bytes(), "t", None, Some(value.as_bytes()))
    }

    /// A record is `id=value`, followed by `!` for a dead letter or `?` for another connector's.
    fn ledger(rows: &[&str], records: &[&str]) -> Ledger {
        let entries = rows.iter().map(|row| RowEntry::routed(digest(row)));
        let mut ledger = Ledger::new(entries.collect(), Shard::ALL);
        for record in records {
            ledger.add_record(Some(&Evidence {
                parts: [None, None],
                change: None,
                is_later_change: false,
                row_checksum: None,
                id: record.split('=').next().unwrap().as_bytes().into(),
                digest: digest(record.trim_end_matches(['!', '?'])),
                is_dead_letter: record.ends_with('!'),
                origin: match record.ends_with('?') {
                    true => RecordOrigin::Other,
                    false => RecordOrigin::Unnamed,
                },
            }));
        }
        ledger
    }

    fn close(ledger: Ledger) -> (Counts, HashMap<Digest, NearMatch>) {
        let mut result = (Counts::default(), HashMap::new());
        ledger.close(&mut result.0, &mut result.1);
        result
    }

    #[test]
    fn record_proves_one_row_with_same_content_and_connector() {
        assert_eq!(size_of::<RowEntry>(), 16);
        type Events = &'static [&'static str];
        let cases: [(Events, Events, u64, Option<NearMatch>); 8] = [
            (&["1=a"], &["1=a", "1=a", "2=a"], 1, None),
            (&["1=a"], &["1=b"], 0, Some(NearMatch::OtherContent)),
            (&["1=a"], &["1=a?", "1=b?"], 0, Some(NearMatch::None)),
            (&["1=a", "1=b"], &["1=b"], 1, Some(NearMatch::None)),
            (&["1=a", "1=a"], &["1=a"], 0, Some(NearMatch::TooFew)),
            (&["1=a", "1=a"], &["1=a", "1=a"], 2, None),
            (&["1=a", "1=b"], &["1=x!", "1=b"], 1, None),
            (&["1=a", "1=b"], &["1=x!"], 0, Some(NearMatch::TooFew)),
        ];
        for (rows, records, delivered, near_match) in cases {
            let (counts, absent) = close(ledger(rows, records));
            let result = (counts.delivered, absent.get(&digest("1=a")).copied());
            assert_eq!(result, (delivered, near_match), "{rows:?} {records:?}");
        }
    }

    /// A history has the changes of one key. `C` and `U` have other values than the row, the records after
    /// `|` are older than those before it, and those after `.` are pending.
    #[test]
    fn only_an_insert_that_no_delete_follows_proves_a_key() {
        let change = |letter: char| ChangeRecord {
            operation: match letter {
                'c' | 'C' => Operation::Insert,
                'u' | 'U' => Operation::Update,
                _ => Operation::Delete,
            },
            id: None,
            row: 0,
            // Every bit of the hash counts.
            values: u64::from(letter.is_uppercase()) << 63,
            needs_values: false,
            key: None,
            is_own: None,
        };
        let row = Digest::of_change(b"1", &change('c'));

        for (history, compares_values, expected) in [
            ("CU", false, None),
            ("cddc", false, None),
            ("c|cdd", false, None),
            ("u|c", false, None),
            ("cd.c", false, None),
            ("dd", false, Some(NearMatch::Deleted)),
            ("d|c", false, Some(NearMatch::Deleted)),
            (".d", false, Some(NearMatch::None)),
            ("u", false, Some(NearMatch::Updated)),
            (".u", false, Some(NearMatch::Updated)),
            ("cudd", false, Some(NearMatch::Withdrawn)),
            ("Cc", true, None),
            ("Cu", true, None),
            ("CU", true, Some(NearMatch::OtherContent)),
            ("Cd", true, Some(NearMatch::Deleted)),
        ] {
            let entry = RowEntry::unrouted(row, compares_values);
            let mut ledger = Ledger::new(vec![entry], Shard::ALL)
                .with_values(vec![(row.id, change('c').values)]);

            let (delivered, pending) = history.split_once('.').unwrap_or((history, ""));
            for letter in delivered.chars() {
                match letter {
                    '|' => ledger.settle(),
                    letter => ledger.add_change(row, &change(letter)),
                }
            }
            for letter in pending.chars() {
                ledger.add_pending_change(row, &change(letter));
            }
            assert_eq!(close(ledger).1.get(&row).copied(), expected, "{history}");
        }
    }

    #[test]
    fn every_row_is_found_in_ledgers_of_any_size() {
        for size in [0, 1, 3, 4, 5, 1000] {
            let records: Vec<String> = (0..=size).map(|id| format!("{id}=a")).collect();
            let records: Vec<&str> = records.iter().map(String::as_str).collect();
            let (counts, absent) = close(ledger(&records[1..], &records));
            assert_eq!(
                (counts.delivered, counts.unknown, absent.len()),
                (size, 1, 0)
            );
        }
    }

    #[test]
    fn record_of_unselected_row_casts_no_doubt() {
        let mut ledger = ledger(&["1=a", "2=a", "3=a"], &["1=b", "2=b", "3=b", "3=a"]);
        let mut ids = ledger.stray_ids();
        ids.sort();
        assert_eq!(ids, ["1", "2"]);
        ledger.explain_strays(&HashSet::from([digest("1=b")]));
        let expected = [
            (digest("1=a"), NearMatch::None),
            (digest("2=a"), NearMatch::OtherContent),
        ];
        assert_eq!(close(ledger).1, HashMap::from(expected));
    }

    #[test]
    fn pending_event_of_another_table_hides_no_unrouted_row() {
        let row = digest("1=a");
        let mut ledger = Ledger::new(vec![RowEntry::unrouted(row, false)], Shard::ALL);

        assert!(!ledger.add_pending(row.id, None, None));
        assert!(!ledger.add_pending_unsendable(b"1", None));
        assert_eq!(close(ledger).1, HashMap::from([(row, NearMatch::None)]));
    }

    #[test]
    fn unsendable_row_is_pending_once_and_only_with_its_checksum() {
        let row = Digest::of_unsendable_row(b"1");
        let mut ledger = Ledger::new(vec![RowEntry::unrouted(row, false); 2], Shard::ALL)
            .with_checksums(vec![(row, 7), (row, 8)]);

        let credited = [9, 7, 7].map(|sum| ledger.add_pending_unsendable(b"1", Some(sum)));
        assert_eq!(credited, [false, true, false]);
        assert_eq!(ledger.absent_count(), 1);
    }

    #[test]
    fn pending_id_is_credited_to_the_row_of_its_table() {
        let rows = [digest("1=a"), digest("1=b")];
        for (table, lost) in [(7, rows[1]), (8, rows[0])] {
            let mut ledger =
                ledger(&["1=a", "1=b"], &[]).with_checksums(vec![(rows[0], 7), (rows[1], 8)]);

            assert!(ledger.add_pending(lost.id, None, Some(table)));
            assert!(!ledger.add_pending(lost.id, None, Some(table)));
            assert_eq!(close(ledger).1, HashMap::from([(lost, NearMatch::None)]));
        }
    }

    #[test]
    fn pending_event_does_not_hide_other_row_with_its_id() {
        let mut ledger = ledger(&["1=a", "1=b"], &[]);
        let Digest { id, content } = digest("1=b");
        assert!(ledger.add_pending(id, Some(content), None));
        assert!(!ledger.add_pending(id, Some(content), None));
        let (counts, absent) = close(ledger);
        assert_eq!(counts.waiting, 1);
        assert_eq!(absent, HashMap::from([(digest("1=a"), NearMatch::None)]));
    }
}
