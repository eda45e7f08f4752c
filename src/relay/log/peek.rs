//! Reads the pending events of a slot without consuming them.

use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::timeout;

use super::events;
use super::relations::{SessionCatalog, apply_relation};
use crate::config::Config;
use crate::model::{ConfirmedLsn, Lsn, Relation};
use crate::relay::error::{EventLocation, RelayError};
use crate::relay::event::{PeekedRecord, translation};
use crate::source::postgres::pgoutput::{self, Message};
use crate::source::postgres::walmsg::{self, WalMessage, XLogData};
use crate::source::postgres::{
    Database, Inbound, KnownOutboxes, ReplicationStream, SlotCopy, SourceError, SourceOptions,
    StreamEvent,
};
use crate::translate::{Event, EventTranslator, Position};

/// The idle time after which a keepalive is requested to check whether the stream has caught up.
const KEEPALIVE_REQUEST_DELAY: Duration = Duration::from_millis(100);

/// A pending event and the record that it would produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeekedEvent {
    /// The commit position of its transaction.
    pub lsn: Lsn,
    /// The WAL position of the change itself.
    pub at: Lsn,
    /// The event id as stored in the database.
    pub id: String,
    /// The record, or the error at which `run` would stop.
    pub record: Result<PeekedRecord, String>,
}

/// Invokes the callback for each pending event of the slot, in order, until it returns `Break`.
///
/// Reads a temporary copy of the slot, so neither the slot nor its reader is affected.
///
/// # Errors
/// Fails if the slot does not exist or the database cannot be read.
pub async fn peek(
    config: &Config,
    on_event: &mut dyn FnMut(PeekedEvent) -> ControlFlow<()>,
) -> Result<(), RelayError> {
    let source = &config.source;
    let database = Database::connect(source).await?;
    let slot = database.slot_facts(&source.slot).await?;
    let Some(end) = slot.and_then(|slot| slot.server_lsn) else {
        let message = format!(
            "replication slot {} does not exist, so no events are being retained yet",
            source.slot
        );
        return Err(SourceError::Unusable(message).into());
    };
    let copy = SlotCopy::create(source, database.server()).await?;
    peek_copy(config, database, copy, end, on_event).await
}

/// Invokes the callback for each event in a slot copy, up to the WAL position `end`.
pub(in crate::relay) async fn peek_copy(
    config: &Config,
    database: Database,
    copy: SlotCopy,
    end: Lsn,
    on_event: &mut dyn FnMut(PeekedEvent) -> ControlFlow<()>,
) -> Result<(), RelayError> {
    let source = &config.source;
    let mut translator = translation::translator(config, &uuid::Uuid::now_v7().to_string())?;
    let facts = database.stream_facts(source).await?;
    let outboxes = KnownOutboxes::from_outboxes(&facts.tables);
    translator.register_outboxes(outboxes.ids());
    let (stream, inbound) = copy.read(source).await?;
    let reader = SlotReader {
        source,
        database,
        translator,
        outboxes,
        transaction: None,
    };
    reader.read_until(end, stream, inbound, on_event).await
}

struct SlotReader<'s> {
    source: &'s SourceOptions,
    database: Database,
    translator: EventTranslator,
    outboxes: KnownOutboxes,
    transaction: Option<Position>,
}

impl SlotReader<'_> {
    /// Reads up to the WAL position `end`, or until the callback returns `Break`.
    async fn read_until(
        mut self,
        end: Lsn,
        mut stream: ReplicationStream,
        mut inbound: Inbound,
        on_event: &mut dyn FnMut(PeekedEvent) -> ControlFlow<()>,
    ) -> Result<(), RelayError> {
        stream.send(ConfirmedLsn::NONE, true).await?;
        loop {
            let mut is_reply_requested = false;
            while let Some(data) = stream.data(&inbound)? {
                match walmsg::parse(data).map_err(SourceError::from)? {
                    WalMessage::XLogData(data) => {
                        if self.handle_change(data, on_event).await?.is_break() {
                            return Ok(());
                        }
                    }
                    WalMessage::Keepalive(keepalive) => {
                        if keepalive.wal_end >= end && self.transaction.is_none() {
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
            let transaction = self.transaction.map(Position::commit_lsn);
            match event
                .map_err(|error| RelayError::from_stream_error(error, transaction, &stream))?
            {
                StreamEvent::NeedsMore => {}
                StreamEvent::Passed => continue,
                StreamEvent::Ended => return Err(RelayError::StreamEnded),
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

    async fn handle_change(
        &mut self,
        data: XLogData<'_>,
        on_event: &mut dyn FnMut(PeekedEvent) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, RelayError> {
        match pgoutput::decode(data.data).map_err(SourceError::from)? {
            Message::Begin(begin) => self.transaction = Some(Position { begin, sequence: 0 }),
            Message::Commit(_) => self.transaction = None,
            Message::Relation { relation, .. } => self.handle_relation(&relation).await?,
            Message::Type { oid, schema, name } => self.translator.register_type(oid, schema, name),
            message => {
                let position = match &message {
                    Message::Logical(message) if !message.transactional => Some(
                        Position::from_non_transactional_message(message.end_lsn, data.send_time),
                    ),
                    _ => self.transaction,
                };
                if events::is_counted(&self.translator, &message)?
                    && let Some(position) = &mut self.transaction
                {
                    position.sequence += 1;
                }
                if let (Some(event), Some(position)) =
                    (events::event_from_message(message), position)
                    && let Some(record) = self.build_record(&event, position).await?
                {
                    let identity = self.translator.identify(&event);
                    return Ok(on_event(PeekedEvent {
                        id: identity.map(|(id, _)| id).unwrap_or_default(),
                        lsn: position.commit_lsn(),
                        at: data.start,
                        record,
                    }));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn handle_relation(&mut self, relation: &Relation) -> Result<(), RelayError> {
        let catalog = SessionCatalog {
            database: &self.database,
            slot: &self.source.slot,
            transaction: self.transaction.map(|position| position.begin.xid),
        };
        let (translator, outboxes) = (&mut self.translator, &mut self.outboxes);
        apply_relation(
            relation,
            translator,
            outboxes,
            &self.source.tables,
            &catalog,
        )
        .await
    }

    /// Returns the event's record or its conversion error, or `None` if the change is not an event.
    async fn build_record(
        &mut self,
        event: &Event<'_>,
        position: Position,
    ) -> Result<Option<Result<PeekedRecord, String>>, RelayError> {
        if let Event::Message(message) = event
            && !self.translator.accepts_prefix(message.prefix)?
        {
            return Ok(None);
        }
        if let Some(relation) = self.translator.request_defaults(event) {
            self.handle_relation(&relation).await?;
        }
        let location = EventLocation::from_position(position);
        PeekedRecord::from_event(&mut self.translator, event, position, location)
    }
}
