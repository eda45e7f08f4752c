//! A slot's state in Kafka Connect's offsets topic.
//!
//! The topic cannot compare a value before it replaces it, so there are two records. The slot's reader
//! writes the *state*. Everybody else writes an *amendment*, which counts only while the state that it
//! was made from is the latest. After that, only its [`Decisions`] apply, so it cannot erase a gap.
//! If a late write of a former reader replaces the state, the current reader notices that and repairs it.
//!
//! The keys name `outboxd state of SLOT` and `outboxd amendment of SLOT`.

mod search;

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Writer;
use super::decisions::Decisions;
use crate::config::PostgresSettings;
use crate::model::{SlotName, short_digest};
use crate::relay::gaps::wal::Stored;
use crate::relay::state::StateRecord;
use crate::relay::state::topic::{TopicRecord, record_key, source_partition};
use crate::sink::TransactionSetupError;
use crate::source::postgres::StateComments;

type Result<T> = std::result::Result<T, TransactionSetupError>;

const STATE: &str = "state";
const AMENDMENT: &str = "amendment";
/// The time for a search that delivery does not depend on.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The value of either record. Kafka Connect expects an object without nested values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    revision: u64,
    /// In an amendment, a digest of the state that it was made from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    amends: Option<u32>,
    /// In an amendment, its [`Decisions`] as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    decisions: Option<String>,
    connector: String,
    /// See [`StateComments::since`]. It tells a server from its clones, which have the same system.
    since: i64,
    /// The same text as in a publication's comment.
    state: String,
}

impl Entry {
    /// A damaged value becomes a gap itself.
    fn parse(text: &str, slot: &SlotName) -> Self {
        serde_json::from_str(text).unwrap_or_else(|_| Self {
            state: Stored::damaged().write_into("", slot),
            ..Self::default()
        })
    }

    fn digest(&self) -> u32 {
        u32::from_be_bytes(short_digest(&format!("{} {}", self.revision, self.state)))
    }

    /// Returns the text that applies.
    fn amended(&self, amendment: Option<Self>, slot: &SlotName) -> String {
        let amendment = amendment.unwrap_or_default();
        if amendment.amends == Some(self.digest()) {
            return amendment.state;
        }

        let decisions = amendment.decisions.filter(|_| !self.state.is_empty());
        let Some(Ok(decisions)) = decisions.as_deref().map(serde_json::from_str::<Decisions>)
        else {
            return self.state.clone();
        };
        let mut stored = Stored::parse(Some(&self.state), slot);
        decisions.apply(&mut stored.gaps);
        stored.write_into(&self.state, slot)
    }

    /// Returns the decisions that an amendment with this text makes.
    fn decisions_in(&self, text: &str, slot: &SlotName) -> String {
        let before = Stored::parse(Some(&self.state), slot);
        let after = Stored::parse(Some(text), slot);
        json!(Decisions::between(&before.gaps, &after.gaps)).to_string()
    }

    /// Returns the text to write again if `found` has replaced this entry without having seen it.
    fn repair(&self, found: &Self, slot: &SlotName) -> Option<String> {
        if found.revision > self.revision || found == self {
            return None;
        }

        let own = Stored::parse(Some(&self.state), slot);
        let other = Stored::parse(Some(&found.state), slot);
        let (mut repaired, older) = if found.revision < self.revision {
            (own, other)
        } else {
            (other, own)
        };
        for gap in older.gaps.all() {
            repaired.gaps.include(gap);
        }
        Some(repaired.write_into("", slot))
    }
}

/// What the topic had when it was last read or written.
#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    system: String,
    /// The state's record, which is empty if there is none.
    entry: Entry,
    /// Whether this process has written that.
    is_own: bool,
    /// Whether the connector of a clone has the usual key, so that this one's includes its name.
    has_named_key: bool,
    /// Whether the named key has no state yet, so that the clone's stands in.
    is_inherited: bool,
    /// The slot's state.
    pub(super) text: String,
    /// The states of the database's other slots, if the whole topic has been read.
    pub(super) others: Option<Vec<String>>,
}

/// How far a read goes beyond the slot's two records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    None,
    /// If they are missing, it looks wherever other settings would have put them.
    IfMissing,
    /// It also finds the states of other slots.
    OtherSlots,
}

/// What a record with another key is about.
enum Subject {
    ThisDatabase,
    /// A physical copy, or this database before a failover.
    PossibleClone,
    OtherDatabase,
}

/// The records that have been used, by topic and key. Each keeps its login during a rotation.
pub(super) type OpenRecords = Mutex<BTreeMap<(String, String), TopicRecord>>;

/// The access to the records, and their last known content. Reads and writes must not overlap.
pub(super) struct StateTopic<'t> {
    pub(super) config: &'t PostgresSettings,
    pub(super) server: &'t StateComments,
    pub(super) content: &'t Mutex<Option<Content>>,
    pub(super) records: &'t OpenRecords,
}

impl StateTopic<'_> {
    pub(super) fn known(&self) -> Option<Content> {
        let content = self.content.lock().clone();
        content.filter(|content| content.system == self.server.system)
    }

    pub(super) async fn load(&self, search: Search) -> Result<()> {
        let known = self.known().unwrap_or_default();
        let Content {
            entry,
            mut text,
            has_named_key,
            is_inherited,
            ..
        } = self.read_own(self.name()).await?;

        // A repair keeps the amendment that this process has seen.
        let written = Entry {
            state: known.text.clone(),
            ..known.entry.clone()
        };
        if known.is_own
            && known.has_named_key == has_named_key
            && known.entry != entry
            && let Some(repaired) = written.repair(&entry, &self.config.source.slot)
        {
            self.state_record()?.prepare().await?;
            return self.write(repaired, Writer::Reader).await;
        }

        // A search that has found nothing is not repeated.
        let mut others = known.others;
        let has_own = !text.is_empty() && !is_inherited;
        let is_missing = !has_own && (others.is_none() || !known.text.is_empty());
        if search != Search::None && is_missing {
            let mut found = self.read_all_keys(self.name()).await?;
            if found.own.is_none() {
                Box::pin(self.add_former_topics(&mut found)).await?;
            }
            others = Some(found.others);
            text = found.own.map_or(text, |(_, own)| own);
        } else if search == Search::OtherSlots && others.is_none() {
            // Delivery does not depend on the other partitions.
            let all = timeout(SEARCH_TIMEOUT, self.read_all_keys(self.name())).await;
            others = all.ok().and_then(|all| all.ok()).map(|found| found.others);
        }

        *self.content.lock() = Some(Content {
            system: self.server.system.clone(),
            is_own: known.is_own && known.entry == entry,
            has_named_key,
            is_inherited,
            entry,
            text,
            others,
        });
        Ok(())
    }

    /// Replaces the text that was last loaded.
    pub(super) async fn write(&self, text: String, writer: Writer) -> Result<()> {
        let mut content = self.known().unwrap_or_default();
        let is_reader = writer == Writer::Reader;
        let entry = Entry {
            revision: content.entry.revision.saturating_add(u64::from(is_reader)),
            amends: (!is_reader).then(|| content.entry.digest()),
            decisions: (!is_reader)
                .then(|| content.entry.decisions_in(&text, &self.config.source.slot)),
            connector: self.config.name.clone(),
            since: self.server.since,
            state: text.clone(),
        };

        let record = self.record(
            self.name(),
            if is_reader { STATE } else { AMENDMENT },
            content.has_named_key,
        )?;
        if content.entry.revision == 0 || is_reader && !content.is_own {
            record.prepare().await?;
        }
        if content.entry == Entry::default() {
            self.ensure_no_state(content.has_named_key).await?;
        }
        record.write(&json!(entry).to_string()).await?;

        content.text = text;
        if is_reader {
            content.entry = entry;
            content.is_own = true;
        }
        *self.content.lock() = Some(content);
        Ok(())
    }

    /// A broker that has just started can report an existing topic as missing.
    async fn ensure_no_state(&self, is_named: bool) -> Result<()> {
        let name = self.name();
        match self.record(name, STATE, is_named)?.read().await? {
            None => Ok(()),
            Some(_) => Err(TransactionSetupError::Transient(format!(
                "topic {name} has a state after all; loading it again"
            ))),
        }
    }

    pub(super) fn state_record(&self) -> Result<TopicRecord> {
        self.record(self.name(), STATE, false)
    }

    pub(super) fn state_key(&self) -> Value {
        self.key(STATE, false)
    }

    /// Returns whether a record is a slot's state or amendment on this very server. One from another
    /// system may be that of a namesake which still runs.
    pub(super) fn is_record_of(&self, slot: &SlotName, key: &[u8], value: &[u8]) -> bool {
        let Ok((_, partition)) = serde_json::from_slice::<(String, Value)>(key) else {
            return false;
        };
        let has_key = |kind: &str| {
            record_key(kind, slot.as_str(), &partition)
                .to_string()
                .as_bytes()
                == key
        };
        let system = partition.get("system").and_then(Value::as_str);
        if !(has_key(STATE) || has_key(AMENDMENT)) || system != Some(self.server.system.as_str()) {
            return false;
        }

        let entry = Entry::parse(&String::from_utf8_lossy(value), slot);
        match self.subject_of(&partition, &entry) {
            // Another connector can use a former slot's name.
            Subject::ThisDatabase => {
                *slot == self.config.source.slot || entry.connector == self.config.name
            }
            // A damaged value names no connector.
            Subject::PossibleClone => entry.connector.is_empty(),
            Subject::OtherDatabase => false,
        }
    }

    fn name(&self) -> &str {
        self.config.offsets.position_topic()
    }

    fn key(&self, kind: &str, is_named: bool) -> Value {
        let source = &self.config.source;
        let mut fields = vec![
            ("system", self.server.system.clone()),
            ("database", source.database.clone()),
        ];
        fields.extend(is_named.then(|| ("connector", self.config.name.clone())));
        record_key(
            kind,
            source.slot.as_str(),
            &source_partition(self.config, fields),
        )
    }

    fn record(&self, topic: &str, kind: &str, is_named: bool) -> Result<TopicRecord> {
        let key = self.key(kind, is_named);
        let id = (topic.to_owned(), key.to_string());
        if let Some(record) = self.records.lock().get(&id) {
            return Ok(record.clone());
        }

        let record = TopicRecord::open(self.config, topic, &key).ok_or_else(|| {
            TransactionSetupError::Unsupported("the sink has no offsets topic".to_owned())
        })?;
        Ok(self.records.lock().entry(id).or_insert(record).clone())
    }

    /// Returns the state's record, and the text that applies.
    async fn read(&self, topic: &str, is_named: bool) -> Result<(Entry, String)> {
        let state = self.record(topic, STATE, is_named)?;
        let amendment = self.record(topic, AMENDMENT, is_named)?;
        let (state, amendment) = tokio::try_join!(biased; state.read(), amendment.read())?;

        let parse = |text: String| Entry::parse(&text, &self.config.source.slot);
        let entry = state.map(parse).unwrap_or_default();
        let text = entry.amended(amendment.map(parse), &self.config.source.slot);
        Ok((entry, text))
    }

    /// Reads the records with the usual key or, if a clone's connector has those, with the named one.
    async fn read_own(&self, topic: &str) -> Result<Content> {
        let (mut entry, mut text) = self.read(topic, false).await?;
        let has_named_key = self.is_from_clone(&entry);
        let mut is_inherited = false;
        if has_named_key {
            let inherited = self.inherit(&text);
            (entry, text) = self.read(topic, true).await?;
            is_inherited = text.is_empty();
            if is_inherited {
                text = inherited;
            }
        }

        Ok(Content {
            entry,
            text,
            has_named_key,
            is_inherited,
            ..Content::default()
        })
    }

    /// Returns a clone's state as this connector's, which looks the same if it was renamed after a failover.
    fn inherit(&self, text: &str) -> String {
        let slot = &self.config.source.slot;
        let mut inherited = Stored::parse(Some(text), slot);
        inherited.owner = None;
        inherited.gaps.pause = None;
        inherited.write_into("", slot)
    }

    /// Returns whether another connector has written this, on a physical copy of the server.
    fn is_from_clone(&self, entry: &Entry) -> bool {
        entry.revision > 0
            && entry.connector != self.config.name
            && entry.since != self.server.since
    }

    /// Connectors for different servers often have the same names for their database and slot.
    fn subject_of(&self, partition: &Value, entry: &Entry) -> Subject {
        let has =
            |field: &str, value: &str| partition.get(field).and_then(Value::as_str) == Some(value);
        let has_same_name = entry.connector == self.config.name;
        let has_same_system = has("system", &self.server.system);
        let is_same_server = has_same_system && (has_same_name || entry.since == self.server.since);
        let is_same_connector = has("server", &self.config.topic_prefix) && has_same_name;

        if !has("database", &self.config.source.database) {
            Subject::OtherDatabase
        } else if is_same_server || is_same_connector {
            Subject::ThisDatabase
        } else if has_same_system {
            Subject::PossibleClone
        } else {
            Subject::OtherDatabase
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::stored_formats::{assert_preserved, read_sample};
    use crate::relay::gaps::ledger::Gap;

    fn slot() -> SlotName {
        SlotName::new("claims").unwrap()
    }

    fn entry(revision: u64, gaps: &[u64]) -> Entry {
        let mut stored = Stored::default();
        for &id in gaps {
            stored.gaps.put(&Gap {
                id,
                ..Gap::default()
            });
        }
        Entry {
            revision,
            state: stored.write_into("", &slot()),
            ..Entry::default()
        }
    }

    fn gaps(text: &str) -> Vec<u64> {
        let stored = Stored::parse(Some(text), &slot());
        stored.gaps.open.iter().map(|gap| gap.id).collect()
    }

    #[test]
    fn late_amendment_closes_only_its_own_gap() {
        let read = entry(5, &[1]);
        let closure = Entry {
            amends: Some(read.digest()),
            decisions: Some(read.decisions_in("", &slot())),
            ..entry(5, &[])
        };

        assert!(gaps(&read.amended(Some(closure.clone()), &slot())).is_empty());
        for revision in [5, 6] {
            let later = entry(revision, &[1, 2]);
            assert_eq!(gaps(&later.amended(Some(closure.clone()), &slot())), [2]);
        }
    }

    #[test]
    fn reader_repairs_a_state_that_has_not_seen_its_own() {
        let written = entry(6, &[1]);
        let repair = |found: Entry| written.repair(&found, &slot()).map(|text| gaps(&text));

        assert_eq!(repair(entry(6, &[2])), Some(vec![2, 1]));
        assert_eq!(repair(Entry::default()), Some(vec![1]));
        assert_eq!(repair(entry(6, &[1])), None);
        assert_eq!(repair(entry(7, &[])), None);
    }

    #[test]
    fn damaged_value_is_an_open_gap() {
        assert_eq!(gaps(&Entry::parse("{}", &slot()).state).len(), 1);
    }

    #[test]
    fn records_of_format_6_open_whole() {
        let [state, amendment] = ["format-6-state.json", "format-6-amendment.json"].map(|name| {
            let text = read_sample(name);
            let entry = Entry::parse(&text, &slot());
            assert_preserved(&text, &json!(entry).to_string());
            entry
        });

        let stored = Stored::parse(Some(&state.state), &slot());
        assert!(stored.is_marked && stored.is_apart() && stored.has_checkpoint());
        assert!(stored.owner.is_some() && stored.record.is_some());
        let (_, ledger) = state.state.split_once("outboxd gaps of claims: ").unwrap();
        assert_preserved(
            ledger.split_once("; ").unwrap().0,
            &json!(stored.gaps).to_string(),
        );
        assert_eq!(gaps(&state.state).len(), 1);
        assert!(gaps(&state.amended(Some(amendment), &slot())).is_empty());
    }

    #[test]
    fn gaps_of_format_7_format_8_and_format_9_open_whole() {
        for name in [
            "format-7-gaps.json",
            "format-8-gaps.json",
            "format-9-gaps.json",
        ] {
            let text = read_sample(name);
            let gaps: crate::relay::gaps::wal::stored::CommentGaps =
                serde_json::from_str(&text).unwrap();
            assert_preserved(&text, &json!(gaps).to_string());
        }
    }

    #[test]
    fn origin_of_format_7_opens_whole() {
        let text = read_sample("format-7-origin.json");
        let origin: crate::relay::gaps::wal::stored::Origin = serde_json::from_str(&text).unwrap();
        assert_preserved(&text, &json!(origin).to_string());
    }

    #[test]
    fn decisions_and_periods_of_format_6_open_whole() {
        let text = read_sample("format-6-decisions.json");
        let amendment = Entry::parse(&text, &slot());
        assert_preserved(&text, &json!(amendment).to_string());

        let text = amendment.decisions.unwrap();
        let decisions: Decisions = serde_json::from_str(&text).unwrap();
        assert_preserved(&text, &json!(decisions).to_string());

        let text = read_sample("format-6-unverified.json");
        let period: crate::relay::gaps::ledger::Gap = serde_json::from_str(&text).unwrap();
        assert_preserved(&text, &json!(period).to_string());
    }
}
