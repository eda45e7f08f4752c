//! Notices a slot that was lost together with its stored state, as when the publication was dropped too.
//!
//! That looks like a first start, except for the offset that a worker or exactly-once delivery has left
//! in Kafka. The offset outlives the database, so it only opens a gap, and never moves the slot.
//!
//! An offset that names another database or slot is ignored. Only the offset that `adopt` prints
//! for a return to Debezium counts as Debezium's.

use super::Gaps;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, advice};
use crate::relay::error::Failure;
use crate::relay::offsets::{find_own_position, uncommitted_values};
use crate::relay::recovery_command::command;
use crate::sink::BrokerErrorKind;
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
    let error = match uncommitted_values(config, topic).await {
        Ok(values) => {
            let offset = values.get(config.offset_key("server").as_bytes());
            return Ok(offset.and_then(|offset| find_own_position(offset, &config.source)));
        }
        Err(error) => error,
    };

    let question = "Cannot tell whether this connector has had a replication slot before";
    if error.kind == BrokerErrorKind::Refused {
        // A connector that runs without access to the topic must still start.
        tracing::warn!(
            "{question}. If one was lost together with its publication, run `{}`. The cause is that {error}",
            command(config, "audit", "--all")
        );
        return Ok(None);
    }

    let message = format!("{question}, because topic {topic} is unavailable: {error}.");
    let finding = Finding::wait(message, advice("check the connection to the brokers"));
    Err(finding.with_cause(Cause::BrokerUnavailable).into())
}
