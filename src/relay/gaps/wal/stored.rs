//! The text in which a slot's state is stored, in a publication's comment or in the offsets topic.
//!
//! It is a list of parts separated by semicolons. A slot can have these:
//!
//! - `outboxd slot=NAME`, the marker (format 1);
//! - `outboxd slot=NAME at=...`, the [`SlotRecord`] (format 2);
//! - `outboxd gaps of NAME: JSON`, the [`CommentGaps`] (format 3);
//! - `outboxd connector of NAME: IDENTITY`, its connector;
//! - `outboxd origin of NAME: JSON`, the [`Origin`] (format 6);
//! - `outboxd upgrade of NAME: ...`, an operator's [note](Stored::upgrade_note) (format 6).
//!
//! Every release preserves the parts that it does not know, so releases can run side by side. One
//! that rewrites [`CommentGaps`] drops the fields that it does not know.
//!
//! The state is written at startup, pause and shutdown, shortly after each connection, when a blocker
//! ends one, when a gap changes, and every ten minutes while events flow.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};

use super::first_start::FirstStartNote;
use crate::config::PostgresSettings;
use crate::model::{ConnectorIdentity, Lsn, Operations, PauseRequest, SlotName};
use crate::relay::delivery::exactly_once::Guarantee;
use crate::relay::gaps::ledger::{
    DebtState, GapBoundary, GapLedger, KnownTables, address_hash, routing_hash,
};
use crate::source::postgres::{
    Observation, PublicationFacts, PublicationFingerprint, SlotRecord, SourceOptions,
    owner_record_prefix, slot_mark,
};

/// Everything that is stored about one slot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(super) record: Option<SlotRecord>,
    pub(crate) gaps: CommentGaps,
    /// Whether the slot is known to have existed.
    pub(crate) is_marked: bool,
    pub(in crate::relay) owner: Option<ConnectorIdentity>,
    pub(super) origin: Origin,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Origin {
    /// The publication with which the slot is read, unless the state is in its comment.
    pub(super) publication: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CommentGaps {
    pub(super) checkpoint: Option<PublicationCheckpoint>,
    #[serde(flatten)]
    pub(crate) ledger: GapLedger,
    /// Whether 0.1.6 has delivered the slot's events exactly once. It is only preserved, because it
    /// keeps such a replica from falling back to at-least-once delivery during a rolling upgrade.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) exactly_once: bool,
    /// Set from the creation of a holding slot until just after the first checkpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) first_start: Option<FirstStartNote>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) cluster: Option<KnownCluster>,
    /// The slots whose position this one has taken over, after `slot.name` was changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(in crate::relay) continues: Vec<String>,
    /// The end of the WAL when the slot was replaced by a copy of an earlier position, until the record
    /// has passed it. A standby never moves its copy of a slot back, so it can be anywhere up to there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) moved_back_from: Option<u64>,
    /// Kept until the first reader has opened its gap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unpublished: Option<UnpublishedNote>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::relay) pause: Option<PauseRequest>,
}

/// The outboxes that were found unpublished before there was a checkpoint, as with Debezium's slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UnpublishedNote {
    /// The publication's OID. The note says nothing about another one.
    pub(super) publication: u32,
    pub(super) tables: Vec<String>,
}

/// Two digests of the same destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::relay) struct KnownCluster {
    /// With the brokers' addresses, as in the connector's identity.
    pub(in crate::relay) configured: u32,
    /// With the cluster's ID.
    pub(in crate::relay) resolved: u32,
}

/// The state up to which the publication has been checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PublicationCheckpoint {
    /// A random number that identifies the process that wrote it.
    pub(super) writer: u32,
    /// A hash of the brokers and topics that this process sent to.
    pub(super) destination: u32,
    /// See [`routing_hash`](crate::relay::gaps::ledger::routing_hash). Earlier releases store only `destination`.
    #[serde(default)]
    pub(super) routing: Option<u32>,
    pub(super) fingerprint: Option<PublicationFingerprint>,
    pub(super) mark: GapBoundary,
    #[serde(default)]
    pub(super) tables: Option<KnownTables>,
    /// The timeline that the slot's recorded position belongs to. Earlier releases store none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) timeline: Option<u32>,
    /// A hash of the role that wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) role: Option<u32>,
    /// The [`address_hash`] with which the slot was last read. Releases up to 0.1.6 store none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) address: Option<u32>,
    /// Whether a teardown has begun since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_retired: bool,
    /// Whether the recorded position is that of a recovery slot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_held: bool,
    /// Whether the slot was lost after this checkpoint, so that any slot of its name is a replacement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_lost: bool,
    /// The server's time at the writer's last observation. It also grows with every change of the state,
    /// and so orders the stores. Releases up to 0.1.5 store none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) observed_at: Option<i64>,
    /// The updates and deletes that have been streamed, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) operations: Option<Operations>,
}

impl CommentGaps {
    /// Replaces the checkpoint. The new one counts as later even if the server's clock has gone back.
    pub(super) fn replace_checkpoint(&mut self, mut checkpoint: PublicationCheckpoint) {
        let previous = self.checkpoint.as_ref().and_then(|old| old.observed_at);
        let earliest = previous.map(|time| time.saturating_add(1));
        checkpoint.observed_at = checkpoint.observed_at.max(earliest);

        // Only a reader vouches for its server. A clone must not look like the original at its second start.
        if checkpoint.is_held {
            let previous = self.checkpoint.as_ref();
            checkpoint.address = previous.and_then(|old| old.address);
            checkpoint.is_retired = previous.is_some_and(|old| old.is_retired);
        }
        self.checkpoint = Some(checkpoint);
    }

    /// Returns the outboxes that have been streamed, if a checkpoint lists them.
    pub(crate) fn known_tables(&self) -> Option<&KnownTables> {
        self.checkpoint.as_ref()?.tables.as_ref()
    }
}

impl Deref for CommentGaps {
    type Target = GapLedger;

    fn deref(&self) -> &GapLedger {
        &self.ledger
    }
}

impl DerefMut for CommentGaps {
    fn deref_mut(&mut self) -> &mut GapLedger {
        &mut self.ledger
    }
}

fn gaps_prefix(slot: &SlotName) -> String {
    format!("outboxd gaps of {slot}: ")
}

fn origin_prefix(slot: &SlotName) -> String {
    format!("outboxd origin of {slot}: ")
}

/// Returns the rest of the part that begins with this prefix.
fn find_part<'c>(comment: &'c str, prefix: &str) -> Option<&'c str> {
    let mut parts = comment.split([';', '\n']);
    parts.find_map(|part| part.trim().strip_prefix(prefix))
}

/// Returns a value as JSON without separators, unless it is empty.
fn to_part<T: Serialize + Default + PartialEq>(value: &T) -> Option<String> {
    let json = serde_json::to_string(value).unwrap_or_default();
    (*value != T::default()).then(|| json.replace(';', r"\u003b"))
}

impl Stored {
    /// Parses a comment. A damaged list of gaps becomes a gap itself.
    pub(crate) fn parse(comment: Option<&str>, slot: &SlotName) -> Self {
        let publication = PublicationFacts {
            comment: comment.map(str::to_owned),
            ..PublicationFacts::default()
        };
        let part = |prefix: String| find_part(comment.unwrap_or_default(), &prefix);
        let gaps = part(gaps_prefix(slot))
            .map(|json| serde_json::from_str(json).unwrap_or_else(|_| Self::damaged().gaps));
        let origin = part(origin_prefix(slot)).and_then(|json| serde_json::from_str(json).ok());

        Self {
            record: publication.slot_record(slot),
            gaps: gaps.unwrap_or_default(),
            is_marked: publication.marks(slot),
            owner: part(owner_record_prefix(slot)).and_then(ConnectorIdentity::parse),
            origin: origin.unwrap_or_default(),
        }
    }

    pub(super) fn damaged() -> Self {
        let mut stored = Self::default();
        stored.gaps.ledger = GapLedger::damaged("the stored gaps were damaged");
        stored
    }

    /// Returns whether a relay has recorded a position of the slot.
    pub(crate) const fn has_position(&self) -> bool {
        self.record.is_some()
    }

    pub(in crate::relay) fn position(&self) -> Option<Lsn> {
        self.record.as_ref().map(|record| record.confirmed)
    }

    pub(crate) const fn has_checkpoint(&self) -> bool {
        self.gaps.checkpoint.is_some()
    }

    /// Returns whether this is known to have been written for another publication than the observed one.
    /// A dump creates it anew, but a migration of the outbox does not.
    pub(crate) fn is_from_other_catalog(&self, now: &Observation) -> bool {
        let checkpoint = self.gaps.checkpoint.as_ref();
        let known = checkpoint.and_then(|checkpoint| checkpoint.fingerprint.as_ref());
        let mut publications = known.zip(now.publication.as_ref()).into_iter();
        publications.any(|(known, found)| known.publication.0 != found.fingerprint.publication.0)
            || self
                .record
                .iter()
                .any(|record| record.reads.system != now.reads.system)
    }

    /// Returns whether a first start has begun, and has yet to reach its first checkpoint.
    pub(crate) const fn has_unfinished_start(&self) -> bool {
        self.gaps.first_start.is_some()
    }

    /// Returns whether the recorded position is that of a recovery slot.
    pub(in crate::relay) fn is_held(&self) -> bool {
        let checkpoint = self.gaps.checkpoint.as_ref();
        checkpoint.is_some_and(|checkpoint| checkpoint.is_held)
    }

    pub(in crate::relay) fn is_retired(&self) -> bool {
        let checkpoint = self.gaps.checkpoint.as_ref();
        checkpoint.is_some_and(|checkpoint| checkpoint.is_retired)
    }

    /// Returns the circumstance in which these settings may not send a lost slot's rows unasked. They must be
    /// those of its last reader, because a physical clone has the same system and the same state.
    pub(super) fn find_repair_obstacle(&self, config: &PostgresSettings) -> Option<&'static str> {
        let checkpoint = self.gaps.checkpoint.as_ref();
        let Some(checkpoint) = checkpoint.filter(|checkpoint| checkpoint.address.is_some()) else {
            return Some("before this release has read the slot");
        };

        if !config.capture.repairs_slot {
            Some("with outboxd.on.lost.slot=wait")
        } else if Guarantee::for_wal(config).is_some() {
            Some("with exactly-once delivery")
        } else if checkpoint.is_retired {
            Some("after a teardown")
        } else if checkpoint.address != Some(address_hash(config)) {
            Some("at another database address")
        } else if checkpoint.routing != Some(routing_hash(config, &config.source.tables)) {
            Some("with other brokers or another routing")
        } else {
            None
        }
    }

    /// Returns how far the repair of the loss before the recorded position has come.
    pub(in crate::relay) fn repair_state(&self, config: &PostgresSettings) -> Option<DebtState> {
        let position = self.position().filter(|_| self.is_held())?;
        let mut gaps = self.gaps.open.iter();
        let state = gaps.find(|gap| gap.is_loss_before(position))?.repair?;
        (state == DebtState::Sent || self.find_repair_obstacle(config).is_none()).then_some(state)
    }

    /// Returns whether the outboxes were found unpublished since the checkpoint.
    pub(super) fn is_interrupted(&self) -> bool {
        let checkpoint = self.gaps.checkpoint.as_ref();
        let fingerprint = checkpoint.and_then(|checkpoint| checkpoint.fingerprint.as_ref());
        fingerprint.is_some_and(|fingerprint| fingerprint.is_interrupted)
    }

    /// Returns whether this has nothing but the marker, the connector, a pause and the note of a refused start.
    pub(in crate::relay) fn is_blank(&self) -> bool {
        let blank = CommentGaps {
            unpublished: self.gaps.unpublished.clone(),
            pause: self.gaps.pause,
            ..CommentGaps::default()
        };
        self.record.is_none() && self.gaps == blank
    }

    /// Returns whether the state is outside its publication's comment.
    pub(in crate::relay) const fn is_apart(&self) -> bool {
        self.origin.publication.is_some()
    }

    /// Returns whether the slot was last read with another publication, whose comment lacks this state.
    pub(in crate::relay) fn is_for_other_publication(&self, source: &SourceOptions) -> bool {
        let mut names = self.origin.publication.iter();
        names.any(|name| name != source.publication.as_str())
    }

    /// Returns the text that announces an upgrade of the server, for a state that SQL may not reach. An
    /// operator adds it to the publication's comment. It applies only to the current record.
    pub(crate) fn upgrade_note(&self, slot: &SlotName) -> Option<String> {
        let record = self.record.as_ref().filter(|_| self.is_apart())?;
        Some(format!("outboxd upgrade of {slot}: {}", record.to_text()))
    }

    pub(super) fn apply_upgrade_note(&mut self, comment: &str, slot: &SlotName) {
        let is_announced = self
            .upgrade_note(slot)
            .is_some_and(|note| comment.contains(&note));
        if let Some(record) = self.record.as_mut().filter(|_| is_announced) {
            SlotRecord::UPGRADE.clone_into(&mut record.reads.system);
        }
    }

    /// Forgets a recovery slot of another system. A topic outlives a database that is rebuilt.
    pub(super) fn forget_foreign_hold(&mut self, system: &str) {
        if let (Some(checkpoint), Some(record)) = (&mut self.gaps.checkpoint, &self.record) {
            checkpoint.is_held &= record.reads.system == system;
        }
    }

    /// Makes this state later than any copy of it that another store has.
    pub(super) fn count_change(&mut self) {
        if let Some(checkpoint) = &mut self.gaps.checkpoint {
            checkpoint.observed_at = checkpoint.observed_at.map(|time| time.saturating_add(1));
        }
    }

    /// Returns whether this is a later state of the same slot.
    pub(crate) fn is_later_than(&self, other: &Self) -> bool {
        match (&self.gaps.checkpoint, &other.gaps.checkpoint) {
            // A failover or a restore can take positions back, but not the time.
            (Some(own), Some(theirs)) => match own.observed_at.zip(theirs.observed_at) {
                Some((own, theirs)) if own != theirs => own > theirs,
                _ => self.is_ahead_of(other) && own.mark.time >= theirs.mark.time,
            },
            (Some(_), None) => true,
            (None, _) => other.is_blank() && !self.is_blank(),
        }
    }

    fn is_ahead_of(&self, other: &Self) -> bool {
        let records = self.record.as_ref().zip(other.record.as_ref());
        records.is_some_and(|(own, other)| {
            own.reads.system == other.reads.system && own.confirmed > other.confirmed
        })
    }

    /// Takes over the state of the connector's former slot or publication. Open gaps of both remain.
    pub(in crate::relay) fn inherit(&mut self, former: &Self) {
        self.record.clone_from(&former.record);
        let own = std::mem::replace(&mut self.gaps, former.gaps.clone());
        self.gaps.pause = self.gaps.pause.max(own.pause);
        for gap in own.all() {
            self.gaps.include(gap);
        }
    }

    /// Forgets the slot's position, because its reader is still moving it.
    pub(in crate::relay) fn forget_position(&mut self) {
        self.record = None;
    }

    /// Replaces the publication against which changes are detected.
    pub(in crate::relay) fn set_fingerprint(
        &mut self,
        fingerprint: Option<PublicationFingerprint>,
    ) {
        if let Some(checkpoint) = &mut self.gaps.checkpoint {
            checkpoint.fingerprint = fingerprint;
        }
    }

    /// Returns the comment with this slot's parts replaced. A marker or connector is never removed.
    pub(super) fn write_into(&self, comment: &str, slot: &SlotName) -> String {
        let old = Self::parse(Some(comment), slot);
        let owner = self.owner.as_ref().filter(|_| self.owner != old.owner);
        let mut parts =
            Vec::from_iter(owner.map(|owner| (owner_record_prefix(slot), Some(owner.to_string()))));
        parts.extend([
            (origin_prefix(slot), to_part(&self.origin)),
            (gaps_prefix(slot), to_part(&self.gaps)),
            (
                format!("{} ", slot_mark(slot)),
                self.record.as_ref().map(SlotRecord::to_text),
            ),
        ]);

        // Each part is kept or dropped together with the separator that precedes it.
        let mut kept = String::new();
        let mut separator = "";
        for piece in comment.split_inclusive([';', '\n']) {
            let part = piece.trim_end_matches([';', '\n']);
            if !parts
                .iter()
                .any(|(prefix, _)| part.trim().starts_with(prefix))
            {
                kept.extend([separator, part]);
            }
            separator = piece.get(part.len()..).unwrap_or_default();
        }

        let mut texts = vec![kept.trim_start_matches([';', ' ']).to_owned()];
        texts.extend((self.is_marked && !old.is_marked).then(|| slot_mark(slot)));
        texts.extend(
            parts
                .into_iter()
                .filter_map(|(prefix, text)| Some(prefix + text?.as_str())),
        );
        texts.retain(|text| !text.is_empty());
        texts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::stored_formats::{assert_preserved, read_sample};
    use crate::model::{RelationId, TableName};
    use crate::relay::gaps::ledger::Gap;

    const RECORD: &str = "outboxd slot=claims left=0/1A2B3C8 xid=731 read=12 system=7123456789012345678 since=1766042345";

    fn slot() -> SlotName {
        SlotName::new("claims").unwrap()
    }

    fn gap() -> Gap {
        Gap {
            id: 7,
            cause: "it's; odd\n$$".to_owned(),
            ..Gap::default()
        }
    }

    #[test]
    fn writing_preserves_other_text_and_earlier_formats() {
        for (comment, kept) in [
            (String::new(), ""),
            ("outboxd slot=claims".to_owned(), "outboxd slot=claims; "),
            (
                format!(
                    "Ours;\nkeep it; outboxd slot=claims; {RECORD}; outboxd slot=claims_2 at=1"
                ),
                "Ours;\nkeep it; outboxd slot=claims; outboxd slot=claims_2 at=1; ",
            ),
        ] {
            let mut stored = Stored::parse(Some(&comment), &slot());
            assert_eq!(stored.record.is_some(), comment.contains(RECORD));
            stored.gaps.open.push(gap());
            let written = stored.write_into(&comment, &slot());
            assert!(
                written.starts_with(&format!("{kept}outboxd gaps of claims: ")),
                "{written}"
            );
            assert_eq!(
                written.ends_with(&format!("; {RECORD}")),
                comment.contains(RECORD)
            );
            assert_eq!(Stored::parse(Some(&written), &slot()), stored);
            assert_eq!(stored.write_into(&written, &slot()), written);
        }
    }

    #[test]
    fn damaged_list_is_an_open_gap() {
        let stored = Stored::parse(Some(r#"outboxd gaps of claims: {"open":[{"#), &slot());
        assert_eq!(stored.gaps.open.len(), 1);
    }

    #[test]
    fn comment_of_format_5_opens_whole() {
        let find_part = |comment: &str, prefix: &str| {
            let part = comment
                .split("; ")
                .find_map(|part| part.strip_prefix(prefix));
            part.expect(comment).to_owned()
        };
        let comment = read_sample("120707b8-comment.txt");

        let stored = Stored::parse(Some(&comment), &slot());
        let rewritten = stored.write_into("", &slot());

        let gaps = "outboxd gaps of claims: ";
        assert_preserved(&find_part(&comment, gaps), &find_part(&rewritten, gaps));
        let record = "outboxd slot=claims ";
        assert_eq!(find_part(&rewritten, record), find_part(&comment, record));
    }

    #[test]
    fn outboxes_and_skips_of_format_5_are_recognised() {
        let table = |name: &str| TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        };
        let comment = read_sample("120707b8-comment.txt");

        let gaps = Stored::parse(Some(&comment), &slot()).gaps;

        let known = gaps.known_tables().unwrap();
        assert!(known.contains(&table("outbox")));
        assert!(known.contains_id(RelationId(16385)));
        assert!(
            known
                .origin(RelationId(1), &table("dropped"))
                .is_recreated()
        );
        assert!(known.was_awaited(&table("awaited")));
        assert_eq!(gaps.skipped[0].event_in(&table("outbox")), Some("17"));
    }
}
