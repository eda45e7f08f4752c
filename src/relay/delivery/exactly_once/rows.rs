//! The journal for polled tables, whose position lists the rows that are sent but not yet marked.
//!
//! Rows are listed by a digest that covers their content, because a key can be used again,
//! after a restore for example, and a row must never be marked in place of another. A row can
//! also become pending again, so its entry applies to one topic, and is removed after its mark.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use foldhash::HashMap;
use openssl::sha::sha256;
use serde::{Deserialize, Serialize};

use super::{FORMAT, parse_own_position, refusal};
use crate::model::RelationId;
use crate::relay::error::RelayError;
use crate::source::poll::{RowDigest, RowId};

/// The number of digests that keeps a position at two thirds of Kafka's default size limit. It is twice
/// the number of rows that can be unmarked.
const MAX_DIGESTS: usize = 32_768;

#[derive(Serialize, Deserialize)]
struct Position {
    outboxd_format: u64,
    /// The concatenated digests in Base64, those of earlier instances first.
    outboxd_rows: String,
    /// The concatenated topic digests of the same rows in Base64. Earlier releases omit them.
    #[serde(default)]
    outboxd_topics: String,
}

type RowKey = (RelationId, RowId);

/// The topic to which a row was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TopicDigest([u8; 4]);

impl TopicDigest {
    /// The topic of a row that an earlier release has sent.
    const ANY: Self = Self([0; 4]);

    fn of(topic: &str) -> Self {
        let digest = sha256(topic.as_bytes());
        Self(digest.first_chunk().copied().unwrap_or_default())
    }
}

/// The rows that must not be sent again although they may be pending.
#[derive(Debug, Default)]
pub(crate) struct RowJournal {
    /// Committed rows that may have to be read again, each with its rank by age. Most of them
    /// were marked, which shows only when the end of the pending rows is reached.
    inherited: HashMap<RowDigest, (usize, TopicDigest)>,
    next_rank: usize,
    unmarked: HashMap<RowKey, (RowDigest, TopicDigest)>,
    /// The row that is being sent.
    current: Option<(RowKey, RowDigest)>,
    /// Whether the last position lists a row that is known to be marked.
    is_position_outdated: bool,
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
        let decode = |text: &str| {
            let bytes = STANDARD.decode(text);
            bytes.map_err(|_| refusal("the stored position is damaged".to_owned()))
        };
        let (rows, topics) = (
            decode(&position.outboxd_rows)?,
            decode(&position.outboxd_topics)?,
        );
        let mut topics = topics.as_chunks().0.iter().copied().map(TopicDigest);
        for digest in rows.as_chunks().0 {
            journal.inherit(
                RowDigest(*digest),
                topics.next().unwrap_or(TopicDigest::ANY),
            );
        }
        Ok(journal)
    }

    fn inherit(&mut self, digest: RowDigest, topic: TopicDigest) {
        self.inherited.insert(digest, (self.next_rank, topic));
        self.next_rank += 1;
    }

    /// Moves to the next row. Returns whether it was delivered before, in which case
    /// [`Self::skip_if_sent_to`] decides whether it is sent again.
    pub(crate) fn on_row(&mut self, table: RelationId, id: &RowId, digest: RowDigest) -> bool {
        self.current = Some(((table, id.clone()), digest));
        self.inherited.contains_key(&digest)
    }

    /// Returns whether the current row was delivered to one of these topics, and only needs its mark.
    pub(crate) fn skip_if_sent_to<'t>(
        &mut self,
        topics: impl IntoIterator<Item = &'t str>,
    ) -> bool {
        let Some((key, digest)) = &self.current else {
            return false;
        };
        let mut topics = topics.into_iter().map(TopicDigest::of);
        match self.inherited.remove(digest) {
            Some((_, sent_to)) if sent_to == TopicDigest::ANY || topics.any(|it| it == sent_to) => {
                self.unmarked.insert(key.clone(), (*digest, sent_to));
                true
            }
            _ => false,
        }
    }

    /// Records that the current row's record, or its dead letter, was accepted for sending.
    pub(super) fn on_sent(&mut self, topic: &str) {
        if let Some((key, digest)) = self.current.clone() {
            self.unmarked.insert(key, (digest, TopicDigest::of(topic)));
        }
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
        match self.unmarked.remove(&(table, id.clone())) {
            Some((digest, topic)) if may_be_pending => self.inherit(digest, topic),
            Some(_) => self.is_position_outdated = true,
            None => {}
        }
    }

    /// Returns the rows that have been sent and await their marks.
    pub(crate) fn unmarked(&self) -> impl Iterator<Item = &RowKey> {
        self.unmarked.keys()
    }

    /// Records that every pending row has been read, so the remaining inherited rows are marked.
    pub(crate) fn on_caught_up(&mut self) {
        self.is_position_outdated |= !std::mem::take(&mut self.inherited).is_empty();
    }

    pub(super) fn is_position_outdated(&self) -> bool {
        self.is_position_outdated
    }

    /// Returns the position after the last record that was sent, which the caller must store.
    pub(super) fn capture_position(&mut self) -> Vec<u8> {
        self.is_position_outdated = false;
        let mut inherited: Vec<_> = self.inherited.iter().collect();
        inherited.sort_unstable_by_key(|(_, (rank, _))| *rank);
        // Pending rows are read oldest first, so the oldest digests are those of marked rows.
        let excess = (inherited.len() + self.unmarked.len()).saturating_sub(MAX_DIGESTS);
        let inherited = inherited.into_iter().skip(excess);
        let inherited = inherited.map(|(digest, (_, topic))| (*digest, *topic));
        let entries = inherited.chain(self.unmarked.values().copied());
        let (rows, topics): (Vec<_>, Vec<_>) = entries.map(|(row, topic)| (row.0, topic.0)).unzip();
        let position = Position {
            outboxd_format: FORMAT,
            outboxd_rows: STANDARD.encode(rows.as_flattened()),
            outboxd_topics: STANDARD.encode(topics.as_flattened()),
        };
        serde_json::to_vec(&position).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
