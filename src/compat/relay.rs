//! The released functions of `relay` whose signatures name a released configuration or error type.

use std::ops::ControlFlow;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::config::{AnyConfig, Common, Config, SqlServerConfig};
use super::error::{RelayError, RunError};
use super::finding::{Finding, convert};
use crate::config::{Connector, Polling, SqlServerSettings};
use crate::driver;
use crate::model::TopicName;
use crate::ops::ConnectorStatus;
use crate::relay::StoredState;
use crate::relay::findings::SlotUse;
use crate::relay::wal::findings::Checklist;
use crate::relay::{
    Audit, EventError, EventSearch, LogHistory, MissingEvent, PeekedEvent, PeekedRecord,
    PlannedTable, ProcessMode, Replay, Selection, SkipRequest, Stop, Whereabouts, changes, cleanup,
    wal,
};
use crate::source::changes::SourcePosition;
use crate::source::postgres::FirstStartFacts;
use crate::source::postgres::NetworkServer;
use crate::source::postgres::{Database, Facts, SourceError, StreamFacts};
use crate::source::sqlserver::{LogPosition, ResumePoint};

/// Runs one connector until a stop is requested, retrying transient errors and reporting its state
/// to `status`.
///
/// # Errors
/// Fails on an error that needs an operator if `outboxd.on.fatal=exit` is set, or if the connector
/// runs alone and has never streamed. Always fails if a snapshot row cannot be sent.
pub async fn run(
    config: &AnyConfig,
    stop: &Stop,
    status: &ConnectorStatus,
    process_mode: ProcessMode,
) -> Result<(), RunError> {
    Ok(driver::run(&config.into(), stop, status, process_mode).await?)
}

/// Runs connectors concurrently until a stop is requested.
///
/// # Errors
/// Returns the error of the first connector that fails with `outboxd.on.fatal=exit`.
pub async fn run_all(
    connectors: Vec<(AnyConfig, ConnectorStatus)>,
    shutdown_token: CancellationToken,
) -> Result<(), RunError> {
    let connectors = connectors
        .into_iter()
        .map(|(config, status)| (Connector::from(&config), status));
    Ok(driver::run_all(connectors.collect(), shutdown_token).await?)
}

/// Skips an event or transaction in the slot. Returns whether it was skipped.
///
/// # Errors
/// Fails if the slot cannot be read, or the request matches nothing.
pub async fn skip(
    config: &Config,
    stop: &Stop,
    status: &ConnectorStatus,
    request: SkipRequest,
) -> Result<bool, RunError> {
    let servers = Arc::new(NetworkServer);
    Ok(wal::skip(
        servers,
        Some(crate::relay::judge_older_rows),
        &config.into(),
        stop,
        status,
        request,
        wal::SkipChoice::Only,
    )
    .await?)
}

/// Passes the slot's pending events to a callback, without confirming them.
///
/// # Errors
/// Fails if the slot cannot be read.
pub async fn peek(
    config: &Config,
    on_event: &mut dyn FnMut(PeekedEvent) -> ControlFlow<()>,
) -> Result<(), RelayError> {
    Ok(wal::peek(&config.into(), &mut |event| on_event(event.into())).await?)
}

/// Passes the pending changes to a callback, without storing a position.
///
/// # Errors
/// Fails if the change tables cannot be read.
pub async fn peek_changes(
    config: &SqlServerConfig,
    visit: &mut dyn FnMut(Result<PeekedRecord, String>, LogPosition) -> ControlFlow<()>,
) -> Result<(), RelayError> {
    let mut visit = |record, commit: Option<&SourcePosition>| {
        let point = commit.and_then(|commit| commit.get::<ResumePoint>().ok());
        visit(
            PeekedRecord::from_preview(record),
            point.map(|point| point.lsn).unwrap_or_default(),
        )
    };
    Ok(changes::peek_pending_changes(&SqlServerSettings::from(config), &mut visit).await?)
}

/// Checks the prerequisites for reading change tables.
pub async fn check_change_tables(config: &SqlServerConfig) -> Vec<Finding> {
    let check = changes::check_changes(&SqlServerSettings::from(config)).await;
    convert(check.findings)
}

/// Checks the prerequisites for deleting delivered rows.
///
/// # Errors
/// Fails if the catalog cannot be read.
pub async fn check_cleanup(
    database: &Database,
    config: &Config,
    stream: &StreamFacts,
) -> Result<Vec<Finding>, SourceError> {
    let findings = cleanup::check_cleanup(database, &config.into(), stream).await?;
    Ok(convert(findings))
}

/// Checks the server, role, slot, publication and tables.
pub fn check_database(facts: &Facts, config: &Config, slot_use: SlotUse) -> Vec<Finding> {
    let stored = read_comment(&facts.stream, config);
    let config = config.into();
    let checklist = Checklist::strict(facts, &stored, &FirstStartFacts::default(), &config);
    let of_slot = wal::findings::check_slot(&facts.stream, &stored, &config, slot_use);

    let mut findings = checklist.around(of_slot);
    findings.extend(wal::findings::check_role_exists(facts, &config));
    convert(findings)
}

/// Checks the slot, publication and tables.
pub fn check_stream(stream: &StreamFacts, config: &Config, slot_use: SlotUse) -> Vec<Finding> {
    let stored = read_comment(stream, config);
    let of_outboxes = wal::findings::check_outboxes(stream, &stored, &config.into());

    let mut findings = check_slot(stream, config, slot_use);
    findings.extend(convert(of_outboxes));
    findings
}

/// Checks the slot.
pub fn check_slot(stream: &StreamFacts, config: &Config, slot_use: SlotUse) -> Vec<Finding> {
    let stored = read_comment(stream, config);
    convert(wal::findings::check_slot(
        stream,
        &stored,
        &config.into(),
        slot_use,
    ))
}

/// Returns the state in the publication's comment, which is the only store that the released checks know.
fn read_comment(stream: &StreamFacts, config: &Config) -> StoredState {
    let publication = stream.publication.as_ref();
    let comment = publication.and_then(|publication| publication.comment.as_deref());
    StoredState::parse(comment, &config.source.slot)
}

impl PlannedTable {
    /// Inspects the existing tables. The inner error explains why a table cannot be polled.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn inspect(
        database: &Database,
        config: &Config,
        polling: &Polling,
    ) -> Result<Result<Vec<Self>, String>, RelayError> {
        Ok(Self::plan(database, &config.into(), polling).await?)
    }
}

impl Audit {
    /// Compares the selected rows with their topics.
    ///
    /// # Errors
    /// Fails if the database or the topics cannot be read.
    pub async fn run(
        config: &AnyConfig,
        selection: &Selection,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, RelayError> {
        let connector = Connector::from(config);
        let driver = driver::select(&connector);
        let events = driver.stored_events();
        Ok(Self::perform(&events, selection, LogHistory::default(), on_missing).await?)
    }
}

impl Whereabouts {
    /// Finds the selected events in the tables and topics.
    ///
    /// # Errors
    /// Fails if the database or the topics cannot be read.
    pub async fn find(
        config: &AnyConfig,
        selection: &Selection,
        topics: &[String],
    ) -> Result<Vec<Self>, RelayError> {
        let connector = Connector::from(config);
        let driver = driver::select(&connector);
        let events = driver.stored_events();
        let search = EventSearch {
            selection: selection.clone(),
            topics: topics.to_vec(),
            ..EventSearch::default()
        };
        let (located, _) = Box::pin(search.run(&events)).await?;
        Ok(located.into_iter().map(|located| located.event).collect())
    }

    /// Returns the latest events in the topics.
    ///
    /// # Errors
    /// Fails if the topics cannot be read.
    pub async fn latest(
        config: &Common,
        topics: &[String],
        limit: usize,
    ) -> Result<Vec<Self>, RelayError> {
        Ok(Self::list_latest(&config.into(), Default::default(), topics, limit).await?)
    }
}

impl Replay {
    /// Finds and counts the selected events.
    ///
    /// # Errors
    /// Fails if the database cannot be read, or a table has no column to filter or order by.
    pub async fn new(
        config: &AnyConfig,
        selection: &Selection,
        to_topic: Option<&TopicName>,
    ) -> Result<Self, RelayError> {
        let connector = Connector::from(config);
        let driver = driver::select(&connector);
        let events = driver.stored_events();
        Ok(Self::prepare(&events, selection, to_topic).await?)
    }

    /// Finds the selected events of a PostgreSQL connector.
    ///
    /// # Errors
    /// See [`new`](Self::new).
    pub async fn find(
        config: &Config,
        selection: &Selection,
        to_topic: Option<&TopicName>,
    ) -> Result<Self, RelayError> {
        Self::new(&AnyConfig::Postgres(config.clone()), selection, to_topic).await
    }

    /// Passes up to `limit` records to a callback, without sending them.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub async fn show(
        self,
        limit: usize,
        on_record: &mut dyn FnMut(Result<PeekedRecord, String>),
    ) -> Result<(), RelayError> {
        let mut visit = |record| on_record(PeekedRecord::from_preview(record));
        Ok(self.preview(limit, &mut visit).await?)
    }

    /// Sends the events and waits for their acknowledgement.
    ///
    /// # Errors
    /// Fails if the database cannot be read or the broker does not accept the records.
    pub async fn send(
        self,
        stop: &Stop,
        status: &ConnectorStatus,
        progress: &mut dyn FnMut(u64),
        on_rejected: &mut dyn FnMut(&EventError),
    ) -> Result<(), RelayError> {
        Box::pin(self.deliver(stop, status, progress, on_rejected)).await?;
        Ok(())
    }
}
