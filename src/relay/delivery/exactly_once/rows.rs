//! The journal for polled tables, whose position lists the rows that are sent but not yet marked.
//!
//! Rows are listed by a digest that covers their content, because a key can be used again,
//! after a restore for example, and a row must never be marked in place of another.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use foldhash::HashMap;
use serde::{Deserialize, Serialize};

use super::{FORMAT, parse_own_position, refusal};
use crate::model::RelationId;
use crate::relay::error::RelayError;
use crate::source::poll::{RowDigest, RowId};

/// The number of digests that keeps a position at half of Kafka's default size limit. It is twice
/// the number of rows that can be unmarked.
const MAX_DIGESTS: usize = 32_768;

#[derive(Serialize, Deserialize)]
struct Position {
    outboxd_format: u64,
    /// The concatenated digests in Base64, those of earlier instances first.
    outboxd_rows: String,
}

type RowKey = (RelationId, RowId);

/// The rows that must not be sent again although they may be pending.
#[derive(Debug, Default)]
pub(crate) struct RowJournal {
    /// Committed rows that may have to be read again, each with its rank by age. Most of them
    /// were marked, which shows only when the end of the pending rows is reached.
    inherited: HashMap<RowDigest, usize>,
    next_rank: usize,
    unmarked: HashMap<RowKey, RowDigest>,
    /// The row that is being sent.
    current: Option<(RowKey, RowDigest)>,
}

impl RowJournal {
    /// Creates a journal that resumes from the stored position.
    ///
    /// # Errors
    /// Fails if the position cannot be parsed.
    pub(crate) fn resume(stored: Option<&[u8]>) -> Result<Self, RelayError> {
        let mut journal = Self::default();
        let Some(stored) = stored else {
            return Ok(journal);
        };
        let position: Position = parse_own_position(stored)?;
        let bytes = STANDARD.decode(position.outboxd_rows);
        let bytes = bytes.map_err(|_| refusal("the stored position is damaged".to_owned()))?;
        for digest in bytes.as_chunks().0 {
            journal.inherit(RowDigest(*digest));
        }
        Ok(journal)
    }

    fn inherit(&mut self, digest: RowDigest) {
        self.inherited.insert(digest, self.next_rank);
        self.next_rank += 1;
    }

    /// Moves to the next row, and returns whether it was delivered before and only needs its mark.
    pub(crate) fn on_row(&mut self, table: RelationId, id: &RowId, digest: RowDigest) -> bool {
        self.current = Some(((table, id.clone()), digest));
        let is_delivered = self.inherited.remove(&digest).is_some();
        if is_delivered {
            self.on_sent();
        }
        is_delivered
    }

    /// Records that the current row's record, or its dead letter, was accepted for sending.
    pub(super) fn on_sent(&mut self) {
        self.unmarked.extend(self.current.clone());
    }

    /// Records that the brokers rejected the current row's record.
    pub(super) fn on_last_rejected(&mut self) {
        if let Some((key, _)) = &self.current {
            self.unmarked.remove(key);
        }
    }

    /// Records that a mark is durable. If it may have missed the row, because another session has
    /// rewritten it, the row is recognised when it is read again.
    pub(crate) fn on_marked(&mut self, table: RelationId, id: &RowId, may_be_pending: bool) {
        let digest = self.unmarked.remove(&(table, id.clone()));
        if let Some(digest) = digest.filter(|_| may_be_pending) {
            self.inherit(digest);
        }
    }

    /// Returns the rows that have been sent and await their marks.
    pub(crate) fn unmarked(&self) -> impl Iterator<Item = &RowKey> {
        self.unmarked.keys()
    }

    /// Records that every pending row has been read, so the remaining inherited rows are marked.
    pub(crate) fn on_caught_up(&mut self) {
        self.inherited = HashMap::default();
    }

    /// Returns the position after the last record that was sent.
    pub(super) fn position(&self) -> Vec<u8> {
        let mut inherited: Vec<_> = self.inherited.iter().collect();
        inherited.sort_unstable_by_key(|(_, rank)| **rank);
        // Pending rows are read oldest first, so the oldest digests are those of marked rows.
        let excess = (inherited.len() + self.unmarked.len()).saturating_sub(MAX_DIGESTS);
        let inherited = inherited.into_iter().skip(excess).map(|(digest, _)| digest);
        let digests = inherited.chain(self.unmarked.values());
        let bytes: Vec<u8> = digests.flat_map(|digest| digest.0).collect();
        let position = Position {
            outboxd_format: FORMAT,
            outboxd_rows: STANDARD.encode(bytes),
        };
        serde_json::to_vec(&position).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: RelationId = RelationId(1);

    fn id(number: u32) -> RowId {
        RowId::from_bytes(&number.to_be_bytes())
    }

    fn read(journal: &mut RowJournal, number: u32) -> bool {
        let mut digest = RowDigest([0; 12]);
        digest.0[..4].copy_from_slice(&number.to_be_bytes());
        journal.on_row(TABLE, &id(number), digest)
    }

    fn send(journal: &mut RowJournal, numbers: impl IntoIterator<Item = u32>) {
        for number in numbers {
            assert!(!read(journal, number));
            journal.on_sent();
        }
    }

    fn restart(journal: &RowJournal) -> RowJournal {
        RowJournal::resume(Some(&journal.position())).unwrap()
    }

    fn recognised(journal: &RowJournal, numbers: impl Iterator<Item = u32>) -> Vec<u32> {
        let mut next = restart(journal);
        numbers.filter(|number| read(&mut next, *number)).collect()
    }

    #[test]
    fn position_lists_sent_rows_until_they_are_marked() {
        let mut journal = RowJournal::default();
        send(&mut journal, 1..=4);
        journal.on_last_rejected();
        journal.on_marked(TABLE, &id(1), false);
        // This row is waiting for capacity.
        read(&mut journal, 5);
        assert_eq!(recognised(&journal, 1..=5), [2, 3]);
    }

    #[test]
    fn inherited_rows_survive_restarts_until_all_pending_rows_were_read() {
        let mut journal = RowJournal::default();
        send(&mut journal, 1..=3);
        let mut journal = restart(&journal);
        assert!(read(&mut journal, 2));
        send(&mut journal, [4]);
        assert_eq!(recognised(&journal, 1..=5), [1, 2, 3, 4]);
        journal.on_caught_up();
        assert_eq!(recognised(&journal, 1..=5), [2, 4]);
    }

    #[test]
    fn row_that_its_mark_has_missed_is_recognised_when_it_is_read_again() {
        let mut journal = RowJournal::default();
        send(&mut journal, 1..=2);
        journal.on_marked(TABLE, &id(2), true);
        assert!(read(&mut journal, 2));
    }

    #[test]
    fn position_stays_small_and_keeps_the_newest_rows() {
        let mut journal = RowJournal::default();
        for generation in 0..4 {
            journal = restart(&journal);
            send(&mut journal, generation * 16_384..(generation + 1) * 16_384);
        }
        assert!(journal.position().len() < 530_000);
        assert!(
            recognised(&journal, 0..65_536)
                .into_iter()
                .eq(32_768..65_536)
        );
    }

    #[test]
    fn unknown_format_is_refused() {
        let error = RowJournal::resume(Some(br#"{"outboxd_format":2,"outboxd_rows":""}"#));
        assert!(error.unwrap_err().to_string().contains("newer version"));
    }
}
