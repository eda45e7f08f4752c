//! Reads a connector's pending events without consuming them.

mod changes;
mod existing_rows;
pub(super) mod follow;
pub(super) mod migrated;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::timeout;

use self::changes::StreamDecoder;
use self::existing_rows::peek_rows;
use super::due_start::DueStart;
use super::relations::SessionCatalog;
use super::survey::Survey;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{ConfirmedLsn, Lsn};
use crate::relay::error::{Failure, PreflightError};
use crate::relay::event::{OwnedRecord, PeekVisitor};
use crate::relay::gaps::wal::WalStore;
use crate::source::postgres::walmsg::{self, WalMessage};
use crate::source::postgres::{
    Database, Inbound, ReplicationStream, SlotCopy, SourceError, SourceOptions, StreamEvent,
    StreamFacts,
};
use crate::translate::Operation;

/// The idle time after which a keepalive is requested to check whether the stream has caught up.
const KEEPALIVE_REQUEST_DELAY: Duration = Duration::from_millis(100);

/// A pending event and the record that it would produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingEvent {
    /// The commit position of its transaction.
    pub(crate) lsn: Lsn,
    /// The WAL position of the change itself.
    pub(crate) at: Lsn,
    /// The part of the change, from 1.
    pub(crate) part: u8,
    /// The operation, if the change is sent without the router.
    pub(crate) operation: Option<Operation>,
    /// The event id as stored in the database.
    pub(crate) id: String,
    pub(crate) table: Option<String>,
    /// See [`EventTranslator::origin_checksum`](crate::translate::EventTranslator::origin_checksum).
    pub(crate) checksum: Option<u32>,
    /// The record, or the error at which `run` would stop.
    pub(crate) record: Result<OwnedRecord, String>,
    /// What `check` reports if the event predates a column that the options need.
    pub(crate) finding: Option<Finding>,
}

/// Like [`peek`], but until a first start is complete, visits the events that it will deliver.
pub(crate) async fn peek_pending(
    config: &PostgresSettings,
    visit: &mut PeekVisitor<'_>,
) -> Result<(), Failure> {
    let Some((start, stream)) = Box::pin(find_due_start(config)).await? else {
        return peek(config, &mut |event| {
            visit(event.record, Some(event.lsn.to_string()))
        })
        .await;
    };

    let mut has_rows = false;
    if let Some(snapshot) = start.snapshot {
        let mut visit_row = |record, lsn| {
            has_rows = true;
            visit(record, lsn)
        };
        let rows = Box::pin(peek_rows(config, stream, snapshot, &mut visit_row));
        if rows.await?.is_break() {
            return Ok(());
        }
    }

    match &start.holding {
        Some(holding) => {
            peek(holding, &mut |event| {
                visit(event.record, Some(event.lsn.to_string()))
            })
            .await
        }
        None if has_rows => Ok(()),
        None => Err(missing_slot_error(&config.source)),
    }
}

/// # Errors
/// Fails if the snapshot will be refused, so that its rows would be misleading.
async fn find_due_start(
    config: &PostgresSettings,
) -> Result<Option<(DueStart, StreamFacts)>, Failure> {
    let source = &config.source;
    let database = Database::connect(source).await?;
    if database.slot_facts(&source.slot).await?.is_some() {
        return Ok(None);
    }

    let facts = database.facts(source).await?;
    let mut survey = Survey::for_command(&database, &WalStore::for_command(config), facts).await?;
    survey.rehearse(&database).await;
    if let Some(refusal) = PreflightError::from_findings(&survey.trial_findings()) {
        return Err(refusal.into());
    }

    let start = DueStart::find(&database, &survey).await?;
    Ok(start.map(|start| (start, survey.facts.stream)))
}

fn missing_slot_error(source: &SourceOptions) -> Failure {
    let message = format!(
        "replication slot {} does not exist, so no events are being retained yet",
        source.slot
    );
    SourceError::Unusable(message).into()
}

/// Invokes the callback for each pending event of the slot, in order, until it returns `Break`.
///
/// Reads a temporary copy of the slot, so neither the slot nor its reader is affected.
///
/// # Errors
/// Fails if the slot does not exist or the database cannot be read.
pub(crate) async fn peek(
    config: &PostgresSettings,
    on_event: &mut dyn FnMut(PendingEvent) -> ControlFlow<()>,
) -> Result<(), Failure> {
    let source = &config.source;
    let database = Database::connect(source).await?;
    let slot = database.slot_facts(&source.slot).await?;
    let Some(end) = slot.and_then(|slot| slot.server_lsn) else {
        return Err(missing_slot_error(source));
    };
    let copy = SlotCopy::create(source, database.server()).await?;
    Box::pin(peek_copy(config, database, copy, end, on_event)).await
}

/// Invokes the callback for each event in a slot copy, up to the WAL position `end`.
pub(in crate::relay) async fn peek_copy(
    config: &PostgresSettings,
    database: Database,
    copy: SlotCopy,
    end: Lsn,
    on_event: &mut dyn FnMut(PendingEvent) -> ControlFlow<()>,
) -> Result<(), Failure> {
    let source = &config.source;
    let facts = database.stream_facts(source).await?;
    let changes = StreamDecoder::new(config, &facts)?;
    let (stream, inbound) = copy.read(source).await?;
    let reader = SlotReader {
        source,
        database,
        changes,
    };
    reader.read_until(end, stream, inbound, on_event).await
}

struct SlotReader<'s> {
    source: &'s SourceOptions,
    database: Database,
    changes: StreamDecoder<'s>,
}

impl SlotReader<'_> {
    /// Reads up to the WAL position `end`, or until the callback returns `Break`.
    async fn read_until(
        mut self,
        end: Lsn,
        mut stream: ReplicationStream,
        mut inbound: Inbound,
        on_event: &mut dyn FnMut(PendingEvent) -> ControlFlow<()>,
    ) -> Result<(), Failure> {
        stream.send(ConfirmedLsn::NONE, true).await?;
        loop {
            let mut is_reply_requested = false;
            while let Some(data) = stream.data(&inbound)? {
                match walmsg::parse(data).map_err(SourceError::from)? {
                    WalMessage::XLogData(data) => {
                        let catalog = SessionCatalog {
                            database: &self.database,
                            slot: &self.source.slot,
                            transaction: self.changes.cursor.transaction().map(|begin| begin.xid),
                        };
                        let events = self.changes.read(data, &catalog).await?;
                        if events.into_iter().try_for_each(&mut *on_event).is_break() {
                            return Ok(());
                        }
                    }
                    WalMessage::Keepalive(keepalive) => {
                        if keepalive.wal_end >= end && self.changes.cursor.transaction().is_none() {
                            return Ok(());
                        }
                        is_reply_requested |= keepalive.reply_requested;
                    }
                }
                inbound
                    .consume_copy_data()
                    .map_err(|source| SourceError::Protocol {
                        doing: "reading the copied slot",
                        what: source.to_string(),
                    })?;
            }
            let event = stream.event(&mut inbound);
            let transaction = self
                .changes
                .cursor
                .transaction()
                .map(|begin| begin.final_lsn);
            match event.map_err(|error| Failure::from_stream_error(error, transaction, &stream))? {
                StreamEvent::NeedsMore => {}
                StreamEvent::Passed => continue,
                StreamEvent::Ended => return Err(Failure::StreamEnded),
            }
            if is_reply_requested {
                stream.send(ConfirmedLsn::NONE, false).await?;
            }
            match timeout(KEEPALIVE_REQUEST_DELAY, stream.receive(&mut inbound)).await {
                Ok(result) => drop(result?),
                Err(_) => stream.send(ConfirmedLsn::NONE, true).await?,
            }
        }
    }
}
