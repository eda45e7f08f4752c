//! Turns pgoutput messages into the records that they would produce.

use super::PendingEvent;
use crate::config::{DeliveryOptions, PostgresSettings};
use crate::model::{Lsn, Relation, TableSelection};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, Release, translation};
use crate::relay::run_id::new_run_id;
use crate::relay::wal::completion::complete_row;
use crate::relay::wal::cursor::StreamCursor;
use crate::relay::wal::events;
use crate::relay::wal::hold::{MessageHold, UpdateEvidence};
use crate::relay::wal::relations::{Catalog, CurrentColumns, UnappliedRelations, apply_relation};
use crate::source::postgres::pgoutput::{self, Message};
use crate::source::postgres::walmsg::XLogData;
use crate::source::postgres::{KnownOutboxes, SourceError, StreamFacts};
use crate::translate::{Event, EventTranslator, Position};

/// The state that carries over from one message of a stream to the next.
pub(super) struct StreamDecoder<'s> {
    pub(super) tables: &'s TableSelection,
    pub(super) translator: EventTranslator,
    pub(super) outboxes: KnownOutboxes,
    pub(super) unapplied: UnappliedRelations,
    pub(super) current_columns: CurrentColumns,
    pub(super) hold: MessageHold,
    pub(super) limits: DeliveryOptions,
    pub(super) cursor: StreamCursor,
}

impl<'s> StreamDecoder<'s> {
    /// Creates the decoder of a stream that has not begun, for the outboxes in `facts`.
    pub(super) fn new(config: &'s PostgresSettings, facts: &StreamFacts) -> Result<Self, Failure> {
        let mut translator = translation::translator(config, &new_run_id().to_string())?;
        let outboxes = KnownOutboxes::from_outboxes(&facts.tables);
        translator.register_outboxes(outboxes.ids());

        let evidence = UpdateEvidence::find(facts, &config.source.publication);
        Ok(Self {
            tables: &config.source.tables,
            current_columns: CurrentColumns::new(facts),
            hold: MessageHold::new(&translator, evidence),
            limits: config.delivery,
            translator,
            outboxes,
            unapplied: UnappliedRelations::default(),
            cursor: StreamCursor::default(),
        })
    }

    /// Returns an event for each record that the message would produce.
    pub(super) async fn read(
        &mut self,
        data: XLogData<'_>,
        catalog: &impl Catalog,
    ) -> Result<Vec<PendingEvent>, Failure> {
        match pgoutput::decode(data.data).map_err(SourceError::from)? {
            Message::Begin(begin) => self.cursor.begin(begin),
            Message::Commit(commit) => {
                let events = self.read_held(Release::Commit, catalog).await;
                self.cursor.commit(commit.end_lsn);
                return events;
            }
            Message::Origin { name, commit_lsn } => self.cursor.set_origin(name, commit_lsn),
            Message::Relation { relation, .. } => self.unapplied.insert(relation),
            Message::Type { oid, schema, name } => self.translator.register_type(oid, schema, name),
            Message::Logical(message) if !message.transactional => {
                let end = message.end_lsn;
                let position = Position::from_non_transactional_message(end, data.send_time);
                self.cursor.begin(position.begin);
                let events = self
                    .read_row(Message::Logical(message), data.start, false, catalog)
                    .await;
                self.cursor.commit(end);
                return events;
            }
            message => return self.receive_row(message, &data, catalog).await,
        }
        Ok(Vec::new())
    }

    /// Holds or reads a row message, as delivery does.
    async fn receive_row(
        &mut self,
        message: Message<'_>,
        data: &XLogData<'_>,
        catalog: &impl Catalog,
    ) -> Result<Vec<PendingEvent>, Failure> {
        let mut pending = Vec::new();
        while let Some(relation) = self.unapplied.take_for(&message) {
            if self.hold.is_redefined_by(&relation) {
                pending.extend(self.read_held(Release::Early, catalog).await?);
            }
            self.handle_relation(&relation, catalog).await?;
        }

        if self.hold.add(&message, data, &self.translator)? {
            let release = Release::Excess(self.limits);
            pending.extend(self.read_held(release, catalog).await?);
            return Ok(pending);
        }

        pending.extend(
            self.read_completed(message, data.start, false, catalog)
                .await?,
        );
        Ok(pending)
    }

    /// Reads a row message, with the values from its table if it needs them.
    async fn read_completed(
        &mut self,
        message: Message<'_>,
        lsn: Lsn,
        is_applied: bool,
        catalog: &impl Catalog,
    ) -> Result<Vec<PendingEvent>, Failure> {
        let publication = self.hold.recent_publication();
        if let Some((relation, row)) = self.hold.needs_completion(&message, &self.translator)
            && let Some(begin) = self.cursor.transaction()
            && let Some(found) = complete_row(
                relation,
                row,
                begin.xid,
                publication,
                &self.translator,
                catalog,
            )
            .await?
        {
            let message = Message::Insert {
                relation: relation.id,
                row: found.to_row()?,
            };
            return self.read_row(message, lsn, false, catalog).await;
        }
        self.read_row(message, lsn, is_applied, catalog).await
    }

    async fn read_held(
        &mut self,
        release: Release,
        catalog: &impl Catalog,
    ) -> Result<Vec<PendingEvent>, Failure> {
        let mut pending = Vec::new();
        while let Some(held) = self.hold.pop(release, &self.translator)? {
            let events = self.read_completed(held.decode()?, held.lsn, held.is_applied, catalog);
            pending.extend(events.await?);
        }
        Ok(pending)
    }

    async fn read_row(
        &mut self,
        message: Message<'_>,
        lsn: Lsn,
        is_applied: bool,
        catalog: &impl Catalog,
    ) -> Result<Vec<PendingEvent>, Failure> {
        self.cursor.move_to_row(lsn);

        let mut pending = Vec::new();
        let parts = events::parts(&message);
        if !events::is_unrouted(&self.translator, &message) {
            if let Some(relation) = events::request_key(&mut self.translator, &message) {
                self.handle_relation(&relation, catalog).await?;
            }

            let is_counted = events::is_counted(&self.translator, &message)?;
            if !is_applied
                && let Some(event) =
                    events::event_from_message(message, &self.cursor, &self.translator)
            {
                pending.extend(self.preview(&event, 1, catalog).await?);
            }
            if is_counted {
                self.cursor.count_event();
            }
        } else if let Some(mut event) = events::change_from_message(message, &self.cursor) {
            for (number, part) in (1..).zip(parts) {
                if events::select_part(&mut event, *part, &self.translator) {
                    pending.extend(self.preview(&event, number, catalog).await?);
                }
                self.cursor.count_event();
            }
        }
        Ok(pending)
    }

    async fn preview(
        &mut self,
        event: &Event<'_>,
        part: u8,
        catalog: &impl Catalog,
    ) -> Result<Option<PendingEvent>, Failure> {
        let Some(position) = self.cursor.position() else {
            return Ok(None);
        };
        let Some(record) = self.build_record(event, position, catalog).await? else {
            return Ok(None);
        };

        let identity = self.translator.identify(event);
        Ok(Some(PendingEvent {
            table: identity.as_ref().map(|(_, outbox)| outbox.name()),
            id: identity.map(|(id, _)| id).unwrap_or_default(),
            checksum: self.translator.origin_checksum(event),
            lsn: position.commit_lsn(),
            at: position.lsn,
            part,
            operation: match event {
                Event::Row(row) if self.translator.is_change(event) => Some(row.operation),
                _ => None,
            },
            record,
            finding: self.translator.check_waiting_event(event),
        }))
    }

    async fn handle_relation(
        &mut self,
        relation: &Relation,
        catalog: &impl Catalog,
    ) -> Result<(), Failure> {
        let (translator, outboxes) = (&mut self.translator, &mut self.outboxes);
        let current = self.current_columns.after(self.cursor.transaction());
        apply_relation(
            relation,
            translator,
            outboxes,
            self.tables,
            current,
            catalog,
        )
        .await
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
