//! Reads and writes the ledger beside the position: in the source's table, or in the offsets topic.
//!
//! The topic cannot compare a value before it replaces it, so two writers could erase each other's
//! change. Only the holder of the claim therefore writes the ledger. A command adds the gap that it
//! closes to a second record, and if that write is erased, the gap merely stays open.
//!
//! In the topic, the keys name `outboxd gaps of NAME` and `outboxd closed of NAME`. A third record,
//! `outboxd name of DIGEST`, lets a renamed connector find them.

use std::future::ready;

use serde::Serialize;
use serde_json::{Value, json};

use super::record::{Closures, LedgerRecord, ListedOutboxes};
use crate::config::{OffsetStore, Settings};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{Dismissal, GapLedger};
use crate::relay::offsets;
use crate::relay::state::StateRecord;
use crate::relay::state::table::TableRecord;
use crate::relay::state::topic::{
    TopicRecord, TopicRequest, missing_topic, read_former, record_key, source_partition,
};
use crate::sink::TransactionSetupError;
use crate::source::changes::{ChangeSession, ChangeSource, SideRecord};

/// What a store has.
#[derive(Default)]
pub(in crate::relay) struct Loaded {
    pub(super) record: Option<LedgerRecord>,
    pub(in crate::relay) closures: Closures,
    /// Whether this is from a store that the settings no longer select.
    pub(super) is_from_former_store: bool,
}

impl Loaded {
    pub(in crate::relay) const fn has_ledger(&self) -> bool {
        self.record.is_some()
    }

    /// Returns the ledger as that of a former store, whose closures stay behind.
    pub(in crate::relay) fn into_former(mut self) -> Self {
        if let Some(record) = &mut self.record {
            record.apply(&self.closures);
        }
        Self {
            record: self.record,
            closures: Closures::default(),
            is_from_former_store: true,
        }
    }

    /// Adds the open gaps of the connector's own ledger to that of its predecessor.
    pub(in crate::relay) fn with_gaps_of(mut self, own: Self) -> Self {
        if let Some(own) = own.into_former().record {
            self.record.get_or_insert_default().add_gaps_of(own);
        }
        self
    }

    /// Returns the gaps that no command has closed.
    pub(in crate::relay) fn into_open_gaps(self) -> GapLedger {
        self.into_former().record.unwrap_or_default().gaps
    }

    /// Like [`Self::into_open_gaps`], with the gaps that a start with these outboxes would open.
    pub(in crate::relay) fn into_gaps_after_start(self, listing: &ListedOutboxes<'_>) -> GapLedger {
        let mut record = self.into_former().record.unwrap_or_default();
        record.on_start(listing);
        record.gaps
    }

    /// Returns the closures to store for closing this gap, or `None` if it is not open.
    pub(in crate::relay) fn close(self, id: u64, dismissal: Option<Dismissal>) -> Option<Closures> {
        let mut record = self.record.unwrap_or_default();
        let mut closures = self.closures;

        // An instance has taken over the other closures.
        let is_in_ledger = |id: u64| record.gaps.all().any(|gap| gap.id == id);
        closures.proven.retain(|id| is_in_ledger(*id));
        closures
            .dismissed
            .retain(|dismissal| is_in_ledger(dismissal.id));

        record.apply(&closures);
        if !record.gaps.close(id) {
            return None;
        }

        match dismissal {
            Some(dismissal) => closures.dismissed.push(dismissal),
            None => closures.proven.push(id),
        }
        Some(closures)
    }

    fn parse(record: Option<&str>, closures: Option<&str>) -> Self {
        let closures = closures.and_then(|text| serde_json::from_str(text).ok());
        Self {
            record: record.map(LedgerRecord::parse),
            closures: closures.unwrap_or_default(),
            is_from_former_store: false,
        }
    }
}

/// The access to the records beside one connector's position.
pub(in crate::relay) struct LedgerStore<'c> {
    settings: &'c Settings,
    partition: Value,
    /// Whether the connector is to run, so that no store may remain unread.
    is_delivering: bool,
}

impl<'c> LedgerStore<'c> {
    pub(in crate::relay) fn new(
        settings: &'c Settings,
        source: &dyn ChangeSource,
        is_delivering: bool,
    ) -> Self {
        Self {
            settings,
            partition: source_partition(settings, source.offset_partition()),
            is_delivering,
        }
    }

    /// Reads the records. If the connector's store has no ledger, it continues from a former one,
    /// unless the position is in a table already.
    pub(in crate::relay) async fn load(
        &self,
        session: &mut dyn ChangeSession,
        is_position_in_table: bool,
    ) -> Result<Loaded, Failure> {
        let loaded = self.start_load(session).await?.await?;
        if loaded.record.is_some() || is_position_in_table {
            return Ok(loaded);
        }

        let former = Box::pin(self.load_former(session)).await?;
        Ok(Loaded {
            closures: loaded.closures,
            ..former.into_former()
        })
    }

    /// Looks for the records wherever the position can have come from.
    async fn load_former(&self, session: &mut dyn ChangeSession) -> Result<Loaded, Failure> {
        let has_table = session.position_store().is_some();
        let former = if !has_table && let Some(moved) = self.search_topic().await? {
            Loaded::parse(Some(&moved), None)
        } else if let Some(record) = session.former_record(SideRecord::Ledger).await? {
            let closures = session.former_record(SideRecord::Closures).await?;
            Loaded::parse(Some(&record), closures.as_deref())
        } else if has_table {
            self.load_former_topic(self.topic_name()).await?
        } else {
            Loaded::default()
        };

        match &self.settings.worker_offsets {
            OffsetStore::Topic(name) if former.record.is_none() && name != self.topic_name() => {
                self.load_former_topic(name).await
            }
            _ => Ok(former),
        }
    }

    async fn load_former_topic(&self, name: &str) -> Result<Loaded, Failure> {
        let former = read_former(self.start_topic_load(name), self.is_delivering).await?;
        Ok(former.unwrap_or_default())
    }

    /// Reads the records from the source's table, or returns the request to the topic.
    pub(in crate::relay) async fn start_load(
        &self,
        session: &mut dyn ChangeSession,
    ) -> Result<TopicRequest<Loaded>, Failure> {
        let Some(store) = session.position_store() else {
            return Ok(self.start_topic_load(self.topic_name()));
        };
        let record = TableRecord(&*store, SideRecord::Ledger).read().await?;
        let closures = TableRecord(&*store, SideRecord::Closures).read().await?;
        let loaded = Loaded::parse(record.as_deref(), closures.as_deref());
        Ok(Box::pin(ready(Ok(loaded))))
    }

    /// Reads one record from the connector's store.
    pub(in crate::relay) async fn read(
        &self,
        session: &mut dyn ChangeSession,
        record: SideRecord,
    ) -> Result<Option<String>, Failure> {
        Ok(match session.position_store() {
            Some(store) => TableRecord(&*store, record).read().await?,
            None => self.read_topic(self.topic_name(), record).await?,
        })
    }

    pub(in crate::relay) async fn read_closures(
        &self,
        session: &mut dyn ChangeSession,
    ) -> Result<Closures, Failure> {
        let text = self.read(session, SideRecord::Closures).await?;
        Ok(Loaded::parse(None, text.as_deref()).closures)
    }

    fn start_topic_load(&self, name: &str) -> TopicRequest<Loaded> {
        let record = self.read_topic(name, SideRecord::Ledger);
        let closures = self.read_topic(name, SideRecord::Closures);
        Box::pin(async move {
            let (record, closures) = tokio::try_join!(biased; record, closures)?;
            Ok(Loaded::parse(record.as_deref(), closures.as_deref()))
        })
    }

    fn read_topic(&self, name: &str, record: SideRecord) -> TopicRequest<Option<String>> {
        let topic = TopicRecord::open(self.settings, name, &self.key(record));
        Box::pin(async move {
            let Some(topic) = topic else {
                return Ok(None);
            };
            topic.read().await
        })
    }

    /// Searches all partitions for the ledger, because a key's partition changes when some are added.
    async fn search_topic(&self) -> Result<Option<String>, Failure> {
        let key = self.key(SideRecord::Ledger).to_string();
        let search = offsets::latest_records(self.settings, self.topic_name());
        let records = search.await.map_err(|reason| {
            TransactionSetupError::Transient(format!("cannot read the gaps: {reason}"))
        })?;
        let value = records.get(key.as_bytes()).and_then(|it| it.value.as_ref());
        Ok(value.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
    }

    /// Writes a record to the source's table, or returns the request to the topic.
    pub(in crate::relay) async fn start_write(
        &self,
        session: &mut dyn ChangeSession,
        record: SideRecord,
        content: &(impl Serialize + Sync),
    ) -> Result<TopicRequest<()>, Failure> {
        let text = json!(content).to_string();
        if let Some(store) = session.position_store() {
            TableRecord(&*store, record).write(&text).await?;
            return Ok(Box::pin(ready(Ok(()))));
        }

        // Only the claim keeps the ledger's writers apart.
        session.ping().await?;
        let topic = TopicRecord::open(self.settings, self.topic_name(), &self.key(record));
        let topic = topic.ok_or_else(|| missing_topic(self.settings))?;
        Ok(Box::pin(async move { topic.write(&text).await.map(drop) }))
    }

    fn topic_name(&self) -> &str {
        self.settings.offsets.position_topic()
    }

    pub(in crate::relay) fn key(&self, record: SideRecord) -> Value {
        let (owner, partition) = match record.shared_owner() {
            Some(owner) => (owner, json!({})),
            None => (self.settings.name.clone(), self.partition.clone()),
        };
        record_key(record.name(), &owner, &partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::stored_formats::{assert_preserved, read_sample};

    #[test]
    fn gaps_of_a_connector_and_of_its_predecessor_remain() {
        let with_gap = |cause| {
            let mut record = LedgerRecord::default();
            record.set_bypass(Some(cause), None);
            Loaded {
                record: Some(record),
                ..Loaded::default()
            }
        };

        let merged = with_gap("former").with_gaps_of(with_gap("own"));
        let gaps = merged.record.unwrap().gaps.open;
        assert_eq!(
            Vec::from_iter(gaps.iter().map(|gap| &gap.cause)),
            ["former", "own"]
        );
    }

    #[test]
    fn ledger_and_closures_of_format_5_open_whole() {
        let record = read_sample("120707b8-gaps.json");
        let closures = read_sample("120707b8-closed.json");

        let loaded = Loaded::parse(Some(&record), Some(&closures));

        assert_preserved(&record, &json!(loaded.record).to_string());
        assert_preserved(&closures, &json!(loaded.closures).to_string());
    }

    #[test]
    fn ledger_of_format_8_opens_whole() {
        let record = read_sample("format-8-ledger.json");
        let loaded = Loaded::parse(Some(&record), None);
        assert_preserved(&record, &json!(loaded.record).to_string());
    }
}
