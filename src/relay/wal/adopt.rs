//! Inspects a Debezium connector's slot and offset before outboxd takes over.

mod overlap;

use serde_json::Value;

use super::findings::{check_changed_deletes, check_role_exists};
use super::peek::peek;
use super::survey::Survey;
use crate::config::PostgresSettings;
use crate::model::Lsn;
use crate::model::finding::{Finding, Severity};
use crate::relay::error::Failure;
use crate::relay::gaps::wal::WalStore;
use crate::relay::offsets::{self, OffsetLookup};
use crate::source::postgres::{Database, SlotFacts};
use overlap::{Overlap, StoredOffset};

/// The state of a Debezium connector that outboxd is about to replace.
pub(crate) struct Adoption {
    /// The database server.
    pub(crate) server: String,
    /// The slot, if it exists.
    pub(crate) slot: Option<SlotFacts>,
    /// The offset that Debezium has stored.
    pub(crate) offset: OffsetLookup,
    /// The findings that prevent outboxd from running, or make the takeover unsafe.
    pub(crate) obstacles: Vec<Finding>,
    /// The maximum number of duplicates, or `None` if unknown. These are the events that Debezium
    /// delivered but that the slot has not confirmed. It is an upper bound because the rows of one
    /// COPY share a position, and Debezium may have delivered only some of them.
    pub(crate) repeats: Option<u64>,
}

/// An [`Adoption`], with what exactly-once delivery changes about the switch in each direction.
pub(crate) struct Handover {
    pub(crate) adoption: Adoption,
    /// Whether outboxd has written the offset.
    pub(crate) is_own_offset: bool,
    /// Whether the slot is past the offset.
    pub(crate) is_confirmed: bool,
    /// Like [`Adoption::repeats`], if outboxd resumes from the offset instead of the slot.
    pub(crate) exactly_once_repeats: Option<u64>,
    pub(crate) rollback: Rollback,
}

/// The position at which Debezium should resume.
#[derive(Default)]
pub(crate) struct Rollback {
    /// The offset, if it is to be ahead of the slot.
    pub(crate) offset: Option<Value>,
    /// The maximum number of events that Debezium sends again. It is known only if outboxd has
    /// stored its position.
    pub(crate) repeats: Option<u64>,
}

impl Adoption {
    /// Returns whether a server process is reading the slot.
    pub(crate) fn is_active(&self) -> bool {
        self.slot.as_ref().is_some_and(|slot| slot.active)
    }

    /// Returns the slot's confirmed position.
    pub(crate) fn confirmed(&self) -> Option<Lsn> {
        self.slot.as_ref()?.confirmed_flush_lsn
    }
}

impl Handover {
    /// Reads the slot and the stored offset without changing anything.
    ///
    /// # Errors
    /// Fails if the database cannot be queried.
    pub(crate) async fn inspect(config: &PostgresSettings) -> Result<Self, Failure> {
        let database = Database::connect(&config.source).await?;
        let facts = database.facts(&config.source).await?;
        let mut survey =
            Survey::for_command(&database, &WalStore::for_command(config), facts).await?;
        let outcome = survey.rehearse(&database).await;

        let mut obstacles = match survey.exclusive_finding(outcome) {
            Some(refusal) => vec![refusal],
            None => survey.findings(survey.strict_checklist(), survey.slot_findings()),
        };
        obstacles.extend(check_role_exists(&survey.facts, config));
        obstacles.retain(|finding| finding.severity == Severity::Error);
        obstacles.extend(check_changed_deletes(&survey));
        obstacles.append(&mut survey.unknown);
        let mut handover = Self {
            adoption: Adoption {
                server: database.server().to_string(),
                slot: survey.facts.stream.slot,
                offset: OffsetLookup::None,
                obstacles,
                repeats: None,
            },
            is_own_offset: false,
            is_confirmed: false,
            exactly_once_repeats: None,
            rollback: Rollback::default(),
        };
        if handover.adoption.is_active() {
            return Ok(handover);
        }
        handover.adoption.offset = match offsets::find(config, |_| true, StoredOffset::parse).await
        {
            OffsetLookup::There(stored) => {
                handover.compare(config, &stored).await?;
                OffsetLookup::There(stored.offset)
            }
            OffsetLookup::None => OffsetLookup::None,
            OffsetLookup::Unknown(reason) => OffsetLookup::Unknown(reason),
        };
        Ok(handover)
    }

    /// Compares the offset with the slot and the events that it retains.
    async fn compare(
        &mut self,
        config: &PostgresSettings,
        stored: &StoredOffset,
    ) -> Result<(), Failure> {
        self.is_own_offset = stored.is_own;
        let is_exactly_once = stored.last_row.is_some();
        let Some(confirmed) = self.adoption.confirmed() else {
            return Ok(());
        };
        self.is_confirmed = stored.is_behind(confirmed);
        if self.is_confirmed && is_exactly_once {
            self.rollback.repeats = Some(0);
        }
        if !self.adoption.obstacles.is_empty() {
            return Ok(());
        }
        let mut overlap = Overlap::new(stored);
        peek(config, &mut |event| {
            overlap.add(event.lsn, event.at, event.part)
        })
        .await?;
        self.adoption.repeats = Some(overlap.delivered);
        self.exactly_once_repeats = Some(overlap.exactly_once_repeats());
        if is_exactly_once && !self.is_confirmed {
            // Debezium resumes only from a row that the server sends again.
            self.rollback = Rollback {
                offset: (overlap.through_offset > 0).then(|| stored.debezium_fields.clone()),
                repeats: Some(overlap.delivered - overlap.through_offset),
            };
        }
        Ok(())
    }
}
