//! Finds the states that other settings have left under another key or in another topic.

use serde_json::{Value, json};

use super::{AMENDMENT, Entry, Result, STATE, StateTopic, Subject};
use crate::config::OffsetStore;
use crate::model::SlotName;
use crate::relay::gaps::wal::Stored;
use crate::relay::offsets;
use crate::relay::state::topic::record_key;
use crate::sink::TransactionSetupError;

/// The states that a whole topic has for this database.
pub(super) struct FoundStates {
    /// The slot's latest state, with the time of its checkpoint.
    pub(super) own: Option<(Option<i64>, String)>,
    pub(super) others: Vec<String>,
}

impl StateTopic<'_> {
    /// Returns this slot's state under any key and in any partition, and those of the other slots. A
    /// key moves when partitions are added, and changes with `topic.prefix` or an upgrade of the server.
    pub(super) async fn read_all_keys(&self, topic: &str) -> Result<FoundStates> {
        let records = offsets::latest_records(self.config, topic).await;
        let values = records
            .map_err(TransactionSetupError::Transient)?
            .into_values();

        let (mut own, mut inherited) = (None, None);
        let mut others = Vec::new();
        for (key, value) in &values {
            let Some((slot, partition)) = parse_state_key(key) else {
                continue;
            };
            let parse = |value: &Vec<u8>| Entry::parse(&String::from_utf8_lossy(value), &slot);
            let entry = parse(value);
            let amendment = record_key(AMENDMENT, slot.as_str(), &partition).to_string();
            let text = entry.amended(values.get(amendment.as_bytes()).map(parse), &slot);

            let gaps = Stored::parse(Some(&text), &slot).gaps;
            let checkpoint = gaps.checkpoint.as_ref();
            let time =
                checkpoint.and_then(|checkpoint| checkpoint.observed_at.or(checkpoint.mark.time));
            let is_own_slot = slot == self.config.source.slot;
            match self.subject_of(&partition, &entry) {
                Subject::ThisDatabase if is_own_slot => own = own.max(Some((time, text))),
                Subject::ThisDatabase => others.push(text),
                Subject::PossibleClone if is_own_slot => {
                    inherited = inherited.max(Some((time, self.inherit(&text))));
                }
                Subject::PossibleClone | Subject::OtherDatabase => {}
            }
        }

        others.sort_unstable();
        let own = own.or(inherited);
        Ok(FoundStates { own, others })
    }

    /// Adds the states in the topics that the settings may have named before. The slot's name or the
    /// prefix can have changed with the topic.
    pub(super) async fn add_former_topics(&self, found: &mut FoundStates) -> Result<()> {
        let system = json!(self.server.system);
        let database = json!(self.config.source.database);
        let is_of_database = move |key: &[u8]| {
            parse_state_key(key).is_some_and(|(_, partition)| {
                partition.get("system") == Some(&system)
                    && partition.get("database") == Some(&database)
            })
        };
        for (topic, _) in offsets::search_other_topics(self.config, is_of_database).await? {
            let former = self.read_all_keys(&topic).await?;
            found.own = found.own.take().max(former.own);
            found.others.extend(former.others);
        }

        let topic = match &self.config.worker_offsets {
            OffsetStore::Topic(topic) if found.own.is_none() && topic != self.name() => topic,
            _ => return Ok(()),
        };
        match self.read_own(topic).await {
            Ok(content) => found.own = Some((None, content.text)),
            Err(error @ TransactionSetupError::Transient(_)) => return Err(error),
            // A connector that may not read the topic cannot have used it.
            Err(_) => {}
        }
        Ok(())
    }
}

fn parse_state_key(key: &[u8]) -> Option<(SlotName, Value)> {
    let (name, partition): (String, Value) = serde_json::from_slice(key).ok()?;
    let slot = name.strip_prefix(&format!("outboxd {STATE} of "))?;
    Some((SlotName::new(slot).ok()?, partition))
}
