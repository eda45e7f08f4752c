//! Decides whether a row without a record is missing, or whether its delivery is unknown.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use super::CLOCK_SKEW_MS;
use super::content::{ContentMatches, row_content};
use super::ledger::NearMatch;
use super::limits::AuditLimits;
use super::proof::{Digest, is_uuid};
use super::rows::{AuditedRow, RowOutput};
use crate::clock;
use crate::model::{Partitioner, Record};
use crate::relay::error::Failure;
use crate::relay::event::ids::IdSet;
use crate::relay::gaps::ledger::Skipped;
use crate::sink::{FixedPartition, TopicState};
use crate::translate::avro::readable_text;

/// The part of a topic's retention period in which a record cannot have expired. The rest is a margin,
/// because the period may have been shorter when records were removed.
const RETENTION_DIVISOR: u32 = 4;
/// The age from which a record can have expired, however long the period is now.
const MAX_YOUNG_AGE: Duration = Duration::from_secs(2 * 24 * 60 * 60);

/// The result for a row that has no record and is not pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowVerdict {
    /// A record without an id has the row's content, or this process sent the event although its
    /// record can no longer be read.
    Delivered,
    /// An operator has given the event up.
    Discarded,
    Missing,
    Unknown(Doubt),
}

impl RowVerdict {
    pub(super) const fn is_unresolved(self) -> bool {
        matches!(self, Self::Missing | Self::Unknown(_))
    }
}

/// The reason that a row's delivery is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    MayBePending,
    MayBeOlder,
    Unreadable,
    OtherContent,
    SharedId,
    WithoutId,
    FreshValue,
    WithoutKey,
    Expired,
    Compacted,
    MayBeCompacted,
    Changed,
    MayBeDiscarded,
    SkipsUnknown,
}

impl Doubt {
    /// Returns the reason, and what would decide it.
    pub(super) const fn explanation(self) -> &'static str {
        match self {
            Self::MayBePending => {
                "the slot may still hold them, and it cannot be copied; let outboxd catch up, or free a \
                 replication slot (max_replication_slots), and audit again"
            }
            Self::Changed => "they were changed or deleted during the audit; audit again",
            Self::MayBeDiscarded => {
                "an operator has given up an event with this id, but several rows have it, or the row is not known to \
                 be that event; `outboxd replay FILE --id ID` sends it if it is wanted"
            }
            Self::SkipsUnknown => {
                "an operator may have skipped them, and the record of that is unreadable; `outboxd gaps list FILE` \
                 shows why"
            }
            Self::MayBeOlder => {
                "they may have been written before the gap, like rows that were updated since or that \
                 snapshot.mode=no_data left out; check when they were inserted"
            }
            Self::Unreadable => {
                "the records cannot be read back; only the consumers know whether they arrived"
            }
            Self::OtherContent => {
                "a record has the same id but another key or value; audit with the configuration that sent it \
                 (the converter or the schema registry may have changed), or compare it with the row"
            }
            Self::SharedId => {
                "identical rows share an id, and there are fewer records than rows; unique ids decide it"
            }
            Self::WithoutId => {
                "the topic has records without an id, which may be theirs with another key or value, or those of \
                 identical rows; `outboxd adopt FILE` shows how an earlier worker's records differ, and --since \
                 can exclude its rows"
            }
            Self::FreshValue => {
                "now() or uuid() changes the value each time, and no id header identifies one row; only the \
                 consumers know whether they arrived"
            }
            Self::WithoutKey => {
                "the topic's records do not all show a primary key, and none has their values; an updated row \
                 looks the same, so only the consumers know whether they arrived"
            }
            Self::Expired => {
                "their records may have been removed by the topic's retention; --since or --time-column can \
                 exclude rows that are that old, and otherwise only the consumers know"
            }
            Self::Compacted => {
                "the topic is compacted and may have replaced them with a later record of the same key, which \
                 sending them would overwrite; outboxd replay --aggregate KEY resends a key in order"
            }
            Self::MayBeCompacted => {
                "the topic has a later record of the same key, and whether it is compacted is unknown; grant \
                 DescribeConfigs on the topic and audit again, without token authentication"
            }
        }
    }
}

/// What is known about the selected rows apart from the tables and topics.
#[derive(Default)]
pub(in crate::relay) struct Assumptions {
    pub(in crate::relay) skipped: Vec<Skipped>,
    pub(in crate::relay) are_skips_unknown: bool,
    /// The tables all of whose rows without a record are pending.
    pub(in crate::relay) backfilled: Vec<String>,
    /// No record of these rows was sent before this time, in Unix milliseconds.
    pub(in crate::relay) sent_after: Option<i64>,
    /// If set, a row may predate the selection unless its time column is at least this value.
    pub(in crate::relay) new_since: Option<i64>,
    /// The rows that this process has streamed, by [`IdHash::of_row`](crate::relay::event::ids::IdHash::of_row).
    pub(in crate::relay) streamed: IdSet,
    /// Whether every row that is not in `streamed` is known not to have been sent.
    pub(in crate::relay) is_rest_unsent: bool,
    /// Whether an insert with an unrouted row's key but other values is suspected to be that of an
    /// earlier row, as after a sequence was reset.
    pub(in crate::relay) may_reuse_keys: bool,
    /// The checksum of a set of rows that is known not to have been sent.
    pub(in crate::relay) unsent_checksum: Option<u64>,
    /// Whether the selection may leave out a row that has the same content as a selected one.
    pub(in crate::relay) may_omit_twins: bool,
    /// Whether to continue without the topics if they cannot be read, other than temporarily.
    pub(in crate::relay) tolerates_unreadable: bool,
    /// Whether to continue without the topics while the brokers are unavailable.
    pub(in crate::relay) tolerates_outage: bool,
    /// Whether to wait for a log that receives changes late, instead of judging rows by their time.
    pub(in crate::relay) waits_for_capture: bool,
    /// The limits, if any. The caller has applied them to the selection of rows.
    pub(in crate::relay) limits: Option<AuditLimits>,
    /// Whether to omit a search that could prove rows, but could not show any to be missing.
    pub(in crate::relay) seeks_only_losses: bool,
}

impl Assumptions {
    /// Returns whether to continue without the topics after this error.
    pub(super) fn tolerates(&self, error: &Failure) -> bool {
        if error.class().is_transient() {
            self.tolerates_outage
        } else {
            self.tolerates_unreadable
        }
    }
}

/// Everything that a verdict depends on.
pub(super) struct Judge<'j> {
    pub(super) assumptions: &'j Assumptions,
    pub(super) fixed_partition: Option<&'j FixedPartition>,
    pub(super) partitioner: Partitioner,
    /// `None` if the topics cannot be read.
    pub(super) topics: Option<&'j BTreeMap<String, TopicState>>,
    /// The topics that the login may not read.
    pub(super) denied: &'j BTreeSet<String>,
    /// Whether the dead-letter topic is among them. Any row can be there.
    pub(super) are_dead_letters_denied: bool,
    /// Rows that compaction may have replaced.
    pub(super) superseded: &'j HashSet<Digest>,
    pub(super) by_content: &'j ContentMatches,
    pub(super) trusts_time_column: bool,
    pub(super) is_pending_known: bool,
    pub(super) is_unsent: bool,
}

impl Judge<'_> {
    pub(super) fn verdict(&self, row: &AuditedRow<'_>, near_match: NearMatch) -> RowVerdict {
        let topic = match &row.output {
            RowOutput::Record(record) => self.topics.and_then(|topics| topics.get(record.topic)),
            RowOutput::Excluded | RowOutput::Unsendable(_) => None,
        };
        let streamed = &self.assumptions.streamed;
        let was_streamed = row.row_hash.is_some_and(|hash| streamed.contains(hash));
        let doubt = if self.by_content.is_proven(row) {
            return RowVerdict::Delivered;
        } else if near_match == NearMatch::TooFew {
            return RowVerdict::Unknown(Doubt::SharedId);
        } else if !self.is_pending_known {
            Some(Doubt::MayBePending)
        } else if self.may_be_older(row) {
            Some(Doubt::MayBeOlder)
        } else if self.superseded.contains(&row.digest) {
            match topic.and_then(|topic| topic.is_compacted) {
                Some(_) => Some(Doubt::Compacted),
                None => Some(Doubt::MayBeCompacted),
            }
        } else if near_match == NearMatch::OtherContent && is_uuid(row.id) {
            // No other event has this id, so that record is an earlier version of the row.
            Some(Doubt::OtherContent)
        } else if self.is_unsent && !was_streamed {
            None
        } else if !self.was_searched_for(row) || self.are_dead_letters_denied {
            Some(Doubt::Unreadable)
        } else if row.is_unrecognisable() {
            Some(Doubt::WithoutKey)
        } else if near_match == NearMatch::OtherContent {
            Some(Doubt::OtherContent)
        } else if let (RowOutput::Record(record), Some(topic)) = (&row.output, topic) {
            let earliest = self.earliest_time(row);
            let content = row_content(row, record);
            let has_similar = self.by_content.casts_doubt(record.topic, content, earliest);
            let may_be_removed = may_be_removed(
                record,
                earliest,
                topic,
                self.fixed_partition,
                self.partitioner,
            );
            // Retention goes by the record's timestamp, which a column can set to an earlier time.
            let timestamp = earliest.map(|time| time.min(record.timestamp.unwrap_or(time)));
            // A streamed event had a record, even if something other than retention has removed it.
            let is_excused = was_streamed || !is_too_young_to_expire(timestamp, topic);
            (may_be_removed && is_excused)
                .then_some(Doubt::Expired)
                .or(has_similar.then_some(Doubt::WithoutId))
        } else {
            None
        };
        match doubt {
            None if self.assumptions.are_skips_unknown => RowVerdict::Unknown(Doubt::SkipsUnknown),
            None => RowVerdict::Missing,
            Some(_) if was_streamed => RowVerdict::Delivered,
            Some(Doubt::WithoutId) if self.by_content.is_value_ignored => {
                RowVerdict::Unknown(Doubt::FreshValue)
            }
            Some(Doubt::WithoutId) if row.change.is_some() => {
                RowVerdict::Unknown(Doubt::WithoutKey)
            }
            Some(doubt) => RowVerdict::Unknown(doubt),
        }
    }

    /// Returns whether the topic that should have the row's record was read.
    pub(super) fn was_searched_for(&self, row: &AuditedRow<'_>) -> bool {
        let is_denied = match &row.output {
            RowOutput::Record(record) => self.denied.contains(record.topic),
            RowOutput::Excluded | RowOutput::Unsendable(_) => self.are_dead_letters_denied,
        };
        self.topics.is_some() && !is_denied
    }

    /// Returns whether the row may predate the selection, so that it cannot be judged missing.
    pub(super) fn may_be_older(&self, row: &AuditedRow<'_>) -> bool {
        let is_new = |since| self.trusts_time_column && row.time() >= Some(since);
        !self.assumptions.new_since.is_none_or(is_new)
    }

    /// Returns a lower bound on the timestamp of the row's record.
    pub(super) fn earliest_time(&self, row: &AuditedRow<'_>) -> Option<i64> {
        let sent_after = self.assumptions.sent_after.map(|time| time - CLOCK_SKEW_MS);
        sent_after.max(row.earliest_time().filter(|_| self.trusts_time_column))
    }
}

/// Returns whether the topic's retention cannot have removed a record with this timestamp or a later one.
pub(in crate::relay) fn is_too_young_to_expire(timestamp: Option<i64>, topic: &TopicState) -> bool {
    let (Some(timestamp), Some(retention)) = (timestamp, topic.retention) else {
        return false;
    };

    let age = u64::try_from(clock::unix_millis().saturating_sub(timestamp)).unwrap_or(0);
    Duration::from_millis(age) < MAX_YOUNG_AGE.min(retention / RETENTION_DIVISOR)
}

/// Returns whether the record can have been among those that are gone from the start of its partition.
fn may_be_removed(
    record: &Record<'_>,
    earliest_time: Option<i64>,
    topic: &TopicState,
    fixed: Option<&FixedPartition>,
    partitioner: Partitioner,
) -> bool {
    let partition = partition(record, topic, fixed, partitioner);
    let partitions = topic.partitions.iter();
    let mut candidates = partitions.filter(|(id, _)| partition.is_none_or(|own| own == **id));
    candidates
        .any(|(_, state)| state.removed_until.is_some() && earliest_time <= state.removed_until)
}

/// Returns the record's partition, provided that the topic's partition count has not changed.
fn partition(
    record: &Record<'_>,
    topic: &TopicState,
    fixed: Option<&FixedPartition>,
    partitioner: Partitioner,
) -> Option<i32> {
    if record.partition.is_some() {
        return record.partition;
    }
    let (key, partitioner) = match fixed {
        Some(FixedPartition::Partition(partition)) => return Some(*partition),
        Some(FixedPartition::Key(key)) => (key.as_bytes(), Partitioner::Java),
        // The partition of an Avro key depends on its schema ID.
        None => (
            record.key.filter(|key| readable_text(key).is_none())?,
            partitioner,
        ),
    };
    let count = u32::try_from(topic.partitions.len()).ok()?;
    i32::try_from(partitioner.partition_of(key, count)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::PartitionState;

    #[test]
    fn record_may_be_removed_unless_it_is_newer_than_the_oldest_one() {
        let state = |removed_until| PartitionState {
            removed_until,
            ..PartitionState::default()
        };
        let topic = TopicState {
            partitions: BTreeMap::from([(0, state(None)), (1, state(Some(100)))]),
            ..TopicState::default()
        };
        for (partition, time, expected) in [
            (Some(0), Some(50), false),
            (Some(0), None, false),
            (Some(1), Some(100), true),
            (Some(1), Some(101), false),
            (Some(1), None, true),
            (None, Some(50), true),
        ] {
            let record = Record {
                topic: "t",
                partition,
                ..Record::EMPTY
            };
            let result = may_be_removed(&record, time, &topic, None, Partitioner::Java);
            assert_eq!(result, expected, "{partition:?} {time:?}");
        }
    }
}
