//! The released results of `adopt` and `status`, whose fields contain released findings.

use super::config::{Config, SqlServerConfig};
use super::error::RelayError;
use super::finding::{Finding, convert};
use crate::model::Lsn;
use crate::relay::{ChangeOffset, OffsetLookup, change_tables, wal};
use crate::source::postgres::SlotFacts;
use crate::source::sqlserver::{CaptureInstance, CaptureProgress, LogPosition};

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
    /// Inspects Debezium's slot and offset.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub async fn inspect(config: &Config) -> Result<Self, RelayError> {
        let adoption = wal::Adoption::assess(&config.into()).await?;
        Ok(Self {
            server: adoption.server,
            slot: adoption.slot,
            offset: adoption.offset,
            obstacles: convert(adoption.obstacles),
            repeats: adoption.repeats,
        })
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

/// The state of Debezium and outboxd before a takeover.
pub struct ChangesAdoption {
    /// The database server.
    pub server: String,
    /// The canonical database name, as reported by the server.
    pub database: String,
    /// Debezium's stored offset.
    pub offset: OffsetLookup<ChangeOffset>,
    /// The position up to which outboxd has delivered events, if it has run before.
    pub stored: Option<LogPosition>,
    /// The findings that prevent outboxd from running.
    pub obstacles: Vec<Finding>,
    /// The maximum number of duplicates: the events of a transaction that Debezium has partly
    /// delivered. `None` if unknown.
    pub repeats: Option<u64>,
    /// The statements that make outboxd start where Debezium stopped; `None` if none are needed.
    pub taking_over: Option<String>,
}

impl ChangesAdoption {
    /// Inspects the change tables and Debezium's offset.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub async fn inspect(config: &SqlServerConfig) -> Result<Self, RelayError> {
        let adoption = change_tables::ChangesAdoption::assess(&config.into()).await?;
        Ok(Self {
            server: adoption.server,
            database: adoption.database,
            offset: adoption.offset,
            stored: adoption.stored,
            obstacles: convert(adoption.obstacles),
            repeats: adoption.repeats,
            taking_over: adoption.taking_over,
        })
    }
}

/// The status of a connector that reads change tables, as reported by `outboxd status`.
pub struct ChangeTableStatus {
    /// The connector's capture instances.
    pub instances: Vec<CaptureInstance>,
    /// The position up to which everything is delivered; `None` before the first start.
    pub position: Option<LogPosition>,
    /// The capture job's progress; `None` until it has seen a transaction.
    pub captured: Option<CaptureProgress>,
    /// The number of captured but undelivered events, capped at
    /// [`ChangeLog::MAX_COUNT`](crate::source::sqlserver::ChangeLog::MAX_COUNT).
    pub pending: u64,
    /// Seconds between the oldest pending commit and the newest captured commit.
    pub lag: u64,
    /// The cleanup job's retention period in seconds, if it can be read.
    pub retention: Option<u64>,
    /// Whether an instance holds the connector's lock.
    pub is_read: bool,
    /// The findings that affect delivery.
    pub problems: Vec<Finding>,
}

impl ChangeTableStatus {
    /// Reads the connector's position and backlog.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub async fn query(config: &SqlServerConfig) -> Result<Self, RelayError> {
        let status = change_tables::ChangeTableStatus::read(&config.into()).await?;
        Ok(Self {
            instances: status.instances,
            position: status.position,
            captured: status.captured,
            pending: status.pending.unwrap_or_default(),
            lag: status.lag.unwrap_or_default(),
            retention: status.retention,
            is_read: status.is_read.unwrap_or_default(),
            problems: convert(status.problems),
        })
    }
}
