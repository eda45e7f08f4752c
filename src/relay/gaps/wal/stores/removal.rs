//! What a teardown needs to know about a slot's stores.

use super::{Place, State, WalStore};
use crate::model::{ConnectorIdentity, SlotName};
use crate::relay::delivery::exactly_once::Guarantee;
use crate::relay::offsets::{StoredOffsets, find_own_position};
use crate::relay::state::removal::{RecordQuery, TopicSearch, own_position};
use crate::source::postgres::{SlotFacts, SlotSession, SourceError};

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

    /// Returns whether the slot is past the position that outboxd has recorded last.
    pub(crate) fn has_later_reader(&self, slot: &SlotFacts) -> bool {
        let mut record = self.stored.record.iter();
        record.any(|record| slot.confirmed_flush_lsn > Some(record.confirmed))
    }
}

impl WalStore {
    /// Finds the records of these slots, and the position of exactly-once delivery. The brokers are
    /// asked only if a start would ask them too.
    pub(crate) async fn find_records(
        &self,
        database: &dyn SlotSession,
        slots: &[SlotName],
    ) -> Result<TopicSearch, SourceError> {
        let config = self.config();
        let comments = self.comments(database).await?;
        let place = self.select(&comments);
        let guarantee = Guarantee::for_wal(config);
        let may_have_records = self.has_named_topic()
            || guarantee.is_some()
            || matches!(place, Place::StatePublication(_));
        if !may_have_records {
            return Ok(TopicSearch::default());
        }

        let topic = self.topic(&comments);
        let select = |values: &StoredOffsets| {
            let position = guarantee.as_ref();
            let position = position.and_then(|guarantee| own_position(guarantee, values));
            let mut keys = Vec::from_iter(position);
            for (key, value) in values {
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
        let wanted = RecordQuery {
            store_keys: matches!(place, Place::Topic(_)).then(|| vec![topic.state_key()]),
            offset_keys: vec![config.offset_key("server").into_bytes()],
            is_trace_of_slot: &is_trace_of_slot,
            select: &select,
        };
        Ok(TopicSearch::run(config, &wanted).await)
    }
}
