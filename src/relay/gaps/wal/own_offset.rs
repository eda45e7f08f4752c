//! Notices a slot that was lost together with its stored state, as when the publication was dropped too.
//!
//! That looks like a first start, except for the offset that a worker or exactly-once delivery has left
//! in Kafka. The offset outlives the database, so it only opens a gap, and never moves the slot.

use serde_json::json;

use super::Gaps;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, advice};
use crate::relay::error::Failure;
use crate::relay::offsets::find_own_position;
use crate::relay::state::StateRecord;
use crate::relay::state::topic::TopicRecord;
use crate::sink::TransactionSetupError;
use crate::source::postgres::SlotSession;

impl Gaps {
    /// Looks for the connector's own offset, if nothing else shows that the slot has ever been read.
    /// The first confirmed position would replace it, so a stream must wait for this.
    ///
    /// # Errors
    /// Fails if the topic is unavailable.
    pub(super) async fn recall_own_offset(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), Failure> {
        let config = &self.0.config;
        let may_have_offset = self.store().has_named_topic() || config.transactions.is_some();
        if !may_have_offset || config.source.drop_on_stop || self.slot_position().is_some() {
            return Ok(());
        }

        let now = database.observe(self.source(), &[]).await?;
        if now.slot.is_none() || now.is_slot_unread() {
            let position = read_own_position(config).await?;
            self.tracker().own_offset = position;
        }
        Ok(())
    }
}

async fn read_own_position(config: &PostgresSettings) -> Result<Option<Lsn>, Failure> {
    let topic = config.offsets.position_topic();
    let key = json!([config.name, {"server": config.topic_prefix}]);
    let Some(record) = TopicRecord::open(config, topic, &key) else {
        return Ok(None);
    };

    match record.read().await {
        Ok(offset) => {
            Ok(offset.and_then(|offset| find_own_position(offset.as_bytes(), &config.source)))
        }
        Err(TransactionSetupError::Transient(reason)) => {
            let message = format!(
                "Cannot tell whether this connector has had a replication slot before, because topic {topic} \
                 is unavailable: {reason}."
            );
            let finding = Finding::wait(message, advice("check the connection to the brokers"));
            Err(finding.with_cause(Cause::BrokerUnavailable).into())
        }
        // Such a connector runs as if it had no topic.
        Err(_) => Ok(None),
    }
}
