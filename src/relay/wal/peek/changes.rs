//! Turns pgoutput messages into the records that they would produce.

use super::PendingEvent;
use crate::model::{Relation, TableSelection};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::OwnedRecord;
use crate::relay::wal::events;
use crate::relay::wal::relations::{Catalog, UnappliedRelations, apply_relation};
use crate::source::postgres::pgoutput::{self, Message};
use crate::source::postgres::walmsg::XLogData;
use crate::source::postgres::{KnownOutboxes, SourceError};
use crate::translate::{Event, EventTranslator, Position};

/// The state that carries over from one message of a stream to the next.
pub(super) struct StreamDecoder<'s> {
    pub(super) tables: &'s TableSelection,
    pub(super) translator: EventTranslator,
    pub(super) outboxes: KnownOutboxes,
    pub(super) unapplied: UnappliedRelations,
    pub(super) transaction: Option<Position>,
}

impl StreamDecoder<'_> {
    /// Returns the event that the message contains, if any.
    pub(super) async fn read(
        &mut self,
        data: XLogData<'_>,
        catalog: &impl Catalog,
    ) -> Result<Option<PendingEvent>, Failure> {
        match pgoutput::decode(data.data).map_err(SourceError::from)? {
            Message::Begin(begin) => self.transaction = Some(Position::at_begin(begin)),
            Message::Commit(_) => self.transaction = None,
            Message::Relation { relation, .. } => self.unapplied.insert(relation),
            Message::Type { oid, schema, name } => self.translator.register_type(oid, schema, name),
            message => {
                while let Some(relation) = self.unapplied.take_for(&message) {
                    self.handle_relation(&relation, catalog).await?;
                }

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
                    && let Some(record) = self.build_record(&event, position, catalog).await?
                {
                    let identity = self.translator.identify(&event);
                    return Ok(Some(PendingEvent {
                        table: identity.as_ref().map(|(_, outbox)| outbox.name()),
                        id: identity.map(|(id, _)| id).unwrap_or_default(),
                        lsn: position.commit_lsn(),
                        at: data.start,
                        record,
                    }));
                }
            }
        }
        Ok(None)
    }

    async fn handle_relation(
        &mut self,
        relation: &Relation,
        catalog: &impl Catalog,
    ) -> Result<(), Failure> {
        let (translator, outboxes) = (&mut self.translator, &mut self.outboxes);
        apply_relation(relation, translator, outboxes, self.tables, catalog).await
    }

    /// Returns the event's record or its conversion error, or `None` if the change is not an event.
    async fn build_record(
        &mut self,
        event: &Event<'_>,
        position: Position,
        catalog: &impl Catalog,
    ) -> Result<Option<Result<OwnedRecord, String>>, Failure> {
        if let Event::Message(message) = event
            && !self.translator.accepts_prefix(message.prefix)?
        {
            return Ok(None);
        }
        if let Some(relation) = self.translator.request_defaults(event) {
            self.handle_relation(&relation, catalog).await?;
        }
        let location = EventLocation::from_position(position);
        OwnedRecord::from_event(&mut self.translator, event, position, location)
    }
}
