//! Inspects a Debezium connector's slot and offset before outboxd takes over.

use std::ops::ControlFlow;

use super::findings;
use super::findings::SlotUse;
use super::peek::{PeekedEvent, peek};
use crate::config::Config;
use crate::model::{Finding, Lsn, Severity};
use crate::relay::error::RelayError;
use crate::relay::offsets::{self, DebeziumOffset, OffsetLookup};
use crate::source::postgres::{Database, SlotFacts};

/// The state of a Debezium connector that outboxd is about to replace.
pub struct Adoption {
    /// The database server.
    pub server: String,
    /// The slot, if it exists.
    pub slot: Option<SlotFacts>,
    /// The offset that Debezium has stored.
    pub offset: OffsetLookup,
    /// The findings that prevent outboxd from running.
    pub obstacles: Vec<Finding>,
    /// The maximum number of duplicates, or `None` if unknown. These are the events that Debezium
    /// delivered but that the slot has not confirmed. It is an upper bound because the rows of one
    /// COPY share a position, and Debezium may have delivered only some of them.
    pub repeats: Option<u64>,
}

impl Adoption {
    /// Reads the slot and Debezium's offset without changing anything.
    ///
    /// # Errors
    /// Fails if the database cannot be queried.
    pub async fn inspect(config: &Config) -> Result<Self, RelayError> {
        let database = Database::connect(&config.source).await?;
        let facts = database.facts(&config.source).await?;
        let all_findings = findings::check_database(&facts, config, SlotUse::Unknown);
        let mut adoption = Self {
            server: database.server().to_string(),
            slot: facts.stream.slot,
            offset: OffsetLookup::None,
            obstacles: all_findings
                .into_iter()
                .filter(|finding| finding.severity == Severity::Error)
                .collect(),
            repeats: None,
        };
        if adoption.is_active() {
            return Ok(adoption);
        }
        adoption.offset = offsets::find(config, |_| true, DebeziumOffset::parse).await;
        if let OffsetLookup::There(offset) = adoption.offset
            && adoption.confirmed().is_some()
            && adoption.obstacles.is_empty()
        {
            adoption.repeats = Some(count_delivered(config, offset).await?);
        }
        Ok(adoption)
    }

    /// Returns whether a server process is reading the slot.
    pub fn is_active(&self) -> bool {
        self.slot.as_ref().is_some_and(|slot| slot.active)
    }

    /// Returns the slot's confirmed position.
    pub fn confirmed(&self) -> Option<Lsn> {
        self.slot.as_ref()?.confirmed_flush_lsn
    }
}

/// Counts the events that Debezium has delivered and the slot still retains.
///
/// The count covers every transaction up to the last one that Debezium completed, plus the next
/// transaction up to the last row that Debezium processed. Rows within a transaction are in WAL
/// order, and transactions are in commit order.
async fn count_delivered(config: &Config, offset: DebeziumOffset) -> Result<u64, RelayError> {
    let last_commit = offset.commit.unwrap_or(Lsn::ZERO);
    let mut count = 0;
    let mut current_transaction = None;
    let mut on_event = |event: PeekedEvent| {
        if event.lsn >= last_commit && *current_transaction.get_or_insert(event.lsn) != event.lsn {
            return ControlFlow::Break(());
        }
        if event.lsn >= last_commit && event.at > offset.processed {
            return ControlFlow::Break(());
        }
        count += 1;
        ControlFlow::Continue(())
    };
    peek(config, &mut on_event).await?;
    Ok(count)
}
