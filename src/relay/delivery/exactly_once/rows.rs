//! The journal for polled tables, whose position lists the rows that are sent but not yet marked.
//!
//! Rows are listed by a digest that covers their content, because a key can be used again,
//! after a restore for example, and a row must never be marked in place of another. A row can
//! also become pending again, so its entry is removed after its mark. A crash can prevent that, so
//! the entry also applies only to one topic and one version of the row.
//!
//! The key is `["NAME",{"outboxd_poll":"TOPIC_PREFIX"}]`, and the value is a [`Position`] of up to
//! 880 kB. A row's digest has 12 bytes. It covers the table's name, the row's key and the event's
//! columns, and also the row's version unless the event ID is a UUID. The topic is stored as the first
//! 4 bytes of its SHA-256, and the version is the row's `xmin`.
//!
//! A row with a UUID is not sent again for a version that was written by a transaction that also
//! changes the table's columns, or that its mark is known to have missed.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use foldhash::{HashMap, HashSet};
use serde::{Deserialize, Serialize};

use super::{FORMAT, Journal, parse_own_position, refusal};
use crate::model::{RelationId, short_digest};
use crate::relay::error::Failure;
use crate::source::poll::{RowDigest, RowHandle, RowId};

/// The number of digests that keeps a position below Kafka's default size limit. It is twice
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
    /// The versions of the same rows, likewise.
    #[serde(default)]
    outboxd_versions: String,
}

type RowKey = (RelationId, RowId);

/// The topic or version of a row that an earlier release has sent.
const ANY: [u8; 4] = [0; 4];

/// The circumstances in which a row was sent.
#[derive(Debug, Clone, Copy)]
struct Sent {
    topic: [u8; 4],
    version: [u8; 4],
}

#[derive(Debug, Clone)]
struct CurrentRow {
    key: RowKey,
    digest: RowDigest,
    version: [u8; 4],
}

/// What the journal knows about a pending row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowHistory {
    /// No committed position lists it.
    Unlisted,
    /// Its event is committed, and the row has not been marked.
    Committed,
    /// Its event is committed, but the row has been written since: it may have been marked, and
    /// made pending again.
    Rewritten,
}

/// What a mark is known to have done to one of its rows. The database only counts the marked rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowMark {
    Made,
    /// Another session has changed this row, or another one of the same mark.
    Uncertain,
    /// Another session has changed this row.
    Missed,
}

/// The rows that must not be sent again although they may be pending.
#[derive(Debug, Default)]
pub(crate) struct RowJournal {
    /// Committed rows that may have to be read again, each with its rank by age. Most of them
    /// were marked, which shows only when the end of the pending rows is reached.
    inherited: HashMap<RowDigest, (usize, Sent)>,
    next_rank: usize,
    /// The rows that a mark has just missed. They are read next, with new versions.
    missed: HashMap<RelationId, HashSet<RowDigest>>,
    /// The rows that have been sent or skipped, and await their marks.
    unmarked: HashMap<RowKey, (RowDigest, Sent)>,
    /// The row that is being sent.
    current: Option<CurrentRow>,
    /// The topic of the last record, and its digest.
    last_topic: (String, [u8; 4]),
    /// Whether the last position lists a row that is known to be marked.
    is_position_outdated: bool,
}

impl RowJournal {
    /// Creates a journal that resumes from the stored position.
    ///
    /// # Errors
    /// Fails if the position cannot be parsed.
    pub(crate) fn resume(stored: Option<&[u8]>) -> Result<Self, Failure> {
        let mut journal = Self::default();
        let Some(stored) = stored else {
            return Ok(journal);
        };

        let position: Position = parse_own_position(stored)?;
        let decode = |text: &str| {
            let bytes = STANDARD.decode(text);
            bytes.map_err(|_| refusal("the stored position is damaged".to_owned()))
        };
        let rows = decode(&position.outboxd_rows)?;
        let topics = decode(&position.outboxd_topics)?;
        let versions = decode(&position.outboxd_versions)?;

        for (index, digest) in rows.as_chunks().0.iter().enumerate() {
            let entry = |list: &[u8]| list.as_chunks().0.get(index).copied().unwrap_or(ANY);
            let topic = entry(&topics);
            let version = entry(&versions);
            journal.inherit(RowDigest(*digest), Sent { topic, version });
        }
        Ok(journal)
    }

    fn inherit(&mut self, digest: RowDigest, sent: Sent) {
        self.inherited.insert(digest, (self.next_rank, sent));
        self.next_rank += 1;
    }

    /// Moves to the next row. If it is listed, [`Self::skip_if_sent_to`] can skip it.
    pub(crate) fn on_row(
        &mut self,
        table: RelationId,
        row: &RowHandle,
        digest: RowDigest,
    ) -> RowHistory {
        let version = row.short_version().to_be_bytes();
        let key = (table, row.id().clone());
        self.current = Some(CurrentRow {
            key,
            digest,
            version,
        });

        let was_missed = self
            .missed
            .get_mut(&table)
            .is_some_and(|missed| missed.remove(&digest));
        match self.inherited.get(&digest) {
            None => RowHistory::Unlisted,
            Some((_, sent)) if was_missed || [ANY, version].contains(&sent.version) => {
                RowHistory::Committed
            }
            Some(_) => RowHistory::Rewritten,
        }
    }

    /// Returns whether the current row was delivered to one of these topics, and only needs its mark.
    pub(crate) fn skip_if_sent_to<'t>(
        &mut self,
        topics: impl IntoIterator<Item = &'t str>,
    ) -> bool {
        let Some(row) = &self.current else {
            return false;
        };

        let mut digests = topics.into_iter().map(short_digest);
        match self.inherited.remove(&row.digest) {
            Some((_, Sent { topic, .. }))
                if topic == ANY || digests.any(|digest| digest == topic) =>
            {
                self.list_current_row(topic);
                true
            }
            _ => false,
        }
    }

    /// Lists the current row in every position until it is marked.
    fn list_current_row(&mut self, topic: [u8; 4]) {
        if let Some(CurrentRow {
            key,
            digest,
            version,
        }) = self.current.clone()
        {
            self.inherited.remove(&digest);
            self.unmarked.insert(key, (digest, Sent { topic, version }));
        }
    }

    /// Records that a mark is durable. A new version of a row that it may have marked is sent again,
    /// because somebody may have made that row pending on purpose.
    pub(crate) fn on_marked(&mut self, table: RelationId, id: &RowId, mark: RowMark) {
        let Some((digest, sent)) = self.unmarked.remove(&(table, id.clone())) else {
            return;
        };
        match mark {
            RowMark::Made => self.is_position_outdated = true,
            RowMark::Uncertain => self.inherit(digest, sent),
            RowMark::Missed => {
                self.inherit(digest, sent);
                self.missed.entry(table).or_default().insert(digest);
            }
        }
    }

    /// Records a read of the table in which no row was skipped. The rows that a mark has missed are
    /// the oldest, so any that remain are no longer pending.
    pub(crate) fn on_read_without_skip(&mut self, table: RelationId) {
        self.missed.remove(&table);
    }

    /// Returns the rows that have been sent and await their marks.
    pub(crate) fn unmarked(&self) -> impl Iterator<Item = &RowKey> {
        self.unmarked.keys()
    }

    /// Records that every pending row has been read, so the remaining inherited rows are marked.
    pub(crate) fn on_caught_up(&mut self) {
        self.is_position_outdated |= !std::mem::take(&mut self.inherited).is_empty();
    }
}

impl Journal for RowJournal {
    fn on_sent(&mut self, topic: &str) {
        if self.last_topic.0 != topic {
            self.last_topic = (topic.to_owned(), short_digest(topic));
        }
        self.list_current_row(self.last_topic.1);
    }

    fn on_last_rejected(&mut self) {
        if let Some(row) = &self.current {
            self.unmarked.remove(&row.key);
        }
    }

    fn has_stable_positions(&self) -> bool {
        false
    }

    fn is_position_outdated(&self) -> bool {
        self.is_position_outdated
    }

    fn capture_position(&mut self) -> Option<Vec<u8>> {
        self.is_position_outdated = false;

        // Pending rows are read oldest first, so the oldest digests are those of marked rows. They
        // are left out if the position would be too large.
        let mut inherited: Vec<_> = self.inherited.iter().collect();
        inherited.sort_unstable_by_key(|(_, (rank, _))| *rank);
        let excess = (inherited.len() + self.unmarked.len()).saturating_sub(MAX_DIGESTS);

        let (rows, topics, versions): (Vec<_>, Vec<_>, Vec<_>) = inherited
            .into_iter()
            .skip(excess)
            .map(|(digest, (_, sent))| (*digest, *sent))
            .chain(self.unmarked.values().copied())
            .map(|(row, sent)| (row.0, sent.topic, sent.version))
            .collect();

        let position = Position {
            outboxd_format: FORMAT,
            outboxd_rows: STANDARD.encode(rows.as_flattened()),
            outboxd_topics: STANDARD.encode(topics.as_flattened()),
            outboxd_versions: STANDARD.encode(versions.as_flattened()),
        };
        serde_json::to_vec(&position).ok()
    }
}

#[cfg(test)]
mod tests;
