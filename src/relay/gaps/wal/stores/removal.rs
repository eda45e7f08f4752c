//! What a teardown needs to know about a slot's stores.

use serde_json::json;

use super::{Place, State, WalStore};
use crate::config::OffsetStore;
use crate::model::{ConnectorIdentity, Lsn, SlotName};
use crate::relay::delivery::exactly_once::Guarantee;
use crate::relay::offsets::{StoredOffsets, find_own_position};
use crate::relay::state::removal::{RecordQuery, TopicSearch, own_position};
use crate::source::postgres::{SlotSession, SourceError};

impl State {
    pub(crate) fn owner(&self) -> Option<&ConnectorIdentity> {
        self.stored.owner.as_ref()
    }

    /// Returns whether a slot has existed, or a first start has begun.
    pub(crate) fn has_begun(&self) -> bool {
        self.stored.is_marked || !self.stored.is_blank() || self.stored.gaps.unpublished.is_some()
    }

    /// Returns the slots from whose position the connector has continued.
    pub(crate) fn continued_slots(&self) -> Vec<SlotName> {
        let names = self.stored.gaps.continues.iter();
        Vec::from_iter(names.filter_map(|name| SlotName::new(name.as_str()).ok()))
    }
}

impl WalStore {
    /// Returns the position of the last clean stop. One from another database system means nothing.
    pub(crate) async fn final_position(
        &self,
        database: &dyn SlotSession,
        state: &State,
    ) -> Result<Option<Lsn>, SourceError> {
        let system = self.comments(database).await?.system;
        let record = state.stored.record.as_ref();
        let last = record.filter(|record| record.is_last && record.reads.system == system);
        Ok(last.map(|record| record.confirmed))
    }

    /// Finds the records of these slots, the position of exactly-once delivery, and Debezium's offset.
    /// A connector that has never run asks the brokers only if a start would ask them too.
    pub(crate) async fn find_records(
        &self,
        database: &dyn SlotSession,
        state: &State,
        slots: &[SlotName],
    ) -> Result<TopicSearch, SourceError> {
        let config = self.config();
        let comments = self.comments(database).await?;
        let place = self.select(&comments);
        let guarantee = Guarantee::for_wal(config);
        let may_have_records = self.has_named_topic()
            || guarantee.is_some()
            || matches!(place, Place::StatePublication(_));
        let may_have_offset =
            state.stored.has_position() && matches!(config.offsets, OffsetStore::Topic(_));
        if !may_have_records && !may_have_offset {
            return Ok(TopicSearch::default());
        }

        let topic = self.topic(&comments);
        let select = |values: &StoredOffsets| {
            let position = guarantee.as_ref();
            let position = position.and_then(|guarantee| own_position(guarantee, values));
            let mut keys = Vec::from_iter(position);
            // State in a topic that a start would not read has not been searched for gaps.
            for (key, value) in values.iter().filter(|_| may_have_records) {
                if slots
                    .iter()
                    .any(|slot| topic.is_record_of(slot, key, value))
                {
                    keys.push(key.clone());
                }
            }
            keys
        };
        // Up to 0.1.5, only its tag shows the database of an exactly-once position.
        let is_trace_of_slot = |offset: &[u8]| {
            let mut guarantee = guarantee.iter();
            find_own_position(offset, &config.source).is_some()
                && !guarantee.any(|guarantee| guarantee.writer.is_foreign(offset))
        };

        let partition = json!({"server": config.topic_prefix});
        let offset_key = json!([config.name, partition]);
        let is_store = matches!(place, Place::Topic(_));
        let was_killed = self.final_position(database, state).await?.is_none();
        let revealing_keys = if is_store {
            vec![topic.state_key()]
        } else if was_killed && may_have_offset && !config.names_offsets_topic {
            // Without the worker's file, the name of its topic is only a default.
            vec![offset_key.clone()]
        } else {
            Vec::new()
        };

        let wanted = RecordQuery {
            is_store,
            revealing_keys,
            partition: Some(partition),
            offset_keys: vec![offset_key.to_string().into_bytes()],
            is_trace_of_slot: &is_trace_of_slot,
            select: &select,
        };
        Ok(TopicSearch::run(config, &wanted).await)
    }
}
