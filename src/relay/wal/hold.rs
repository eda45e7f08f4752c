//! Passes a stream's row messages through the hold that applies a transaction's own updates.

use foldhash::HashMap;

use crate::model::{Lsn, PublicationName, Relation, RelationId, Row, Value};
use crate::relay::error::Failure;
use crate::relay::event::{HeldChange, Release, TransactionHold};
use crate::source::postgres::pgoutput::{self, Message, OldRow};
use crate::source::postgres::walmsg::XLogData;
use crate::source::postgres::{SourceError, StreamFacts};
use crate::source::table::StoredRow;
use crate::translate::EventTranslator;

/// The total size of the buffers that are kept for reuse, so that holding a row allocates nothing.
const MAX_SPARE_BYTES: usize = 1024 * 1024;

/// The row messages of the open transaction that have been received, but not yet handled.
#[derive(Default)]
pub(super) struct MessageHold {
    evidence: UpdateEvidence,
    hold: TransactionHold<HeldMessage>,
    /// The latest description of each table, to tell a migration from a mere repetition.
    descriptions: HashMap<RelationId, Relation>,
    spare_buffers: Vec<Vec<u8>>,
    spare_bytes: usize,
}

/// Where a transaction's updates of its own events are found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum UpdateEvidence {
    /// Nowhere, because events are sent as they were inserted.
    #[default]
    Unwanted,
    Stream,
    /// In the table, because the publication has no updates. Nothing is held.
    Table,
    /// In both. The server decodes a transaction with the publication of its time, and this one may
    /// have gained its updates since the slot's position.
    Both(PublicationName),
}

impl UpdateEvidence {
    pub(super) fn find(facts: &StreamFacts, name: &PublicationName) -> Self {
        match &facts.publication {
            Some(publication) if !publication.updates => Self::Table,
            Some(publication) if publication.older_than_slot == Some(true) => Self::Stream,
            _ => Self::Both(name.clone()),
        }
    }
}

/// A copy of a row message.
pub(super) struct HeldMessage {
    pub(super) lsn: Lsn,
    /// Whether it is an update that has become part of an earlier event. It still counts as a row.
    pub(super) is_applied: bool,
    relation: Option<RelationId>,
    bytes: Vec<u8>,
    /// The message's row after the updates that have been applied to it.
    updated_row: Option<StoredRow>,
}

impl HeldMessage {
    pub(super) fn decode(&self) -> Result<Message<'_>, Failure> {
        let mut message = pgoutput::decode(&self.bytes).map_err(SourceError::from)?;
        if let Some(updated_row) = &self.updated_row
            && let Message::Insert { row, .. } | Message::Update { new: row, .. } = &mut message
        {
            *row = updated_row.to_row()?;
        }
        Ok(message)
    }
}

impl HeldChange for HeldMessage {
    fn relation(&self) -> Option<RelationId> {
        self.relation
    }

    fn new_row(&self) -> Option<Row<'_>> {
        let message = self.decode().ok().filter(|_| !self.is_applied)?;
        new_row(&message).cloned()
    }

    fn replace_row(&mut self, row: StoredRow) {
        self.updated_row = Some(row);
    }

    fn size(&self) -> usize {
        self.bytes.len() + self.updated_row.as_ref().map_or(0, StoredRow::size)
    }
}

/// Returns the row of an insert, or of an update that may change the key and so be an event.
fn new_row<'a, 'm>(message: &'a Message<'m>) -> Option<&'a Row<'m>> {
    match message {
        Message::Insert { row, .. } => Some(row),
        Message::Update { old, new, .. } if matches!(old.as_deref(), Some(OldRow::Key(_))) => {
            Some(new)
        }
        _ => None,
    }
}

impl MessageHold {
    /// Creates a hold, which lets every message pass unless there can be updates to apply.
    pub(super) fn new(translator: &EventTranslator, available: UpdateEvidence) -> Self {
        let evidence = if translator.applies_updates() {
            available
        } else {
            UpdateEvidence::Unwanted
        };
        Self {
            evidence,
            ..Self::default()
        }
    }

    pub(super) fn is_enabled(&self) -> bool {
        matches!(
            self.evidence,
            UpdateEvidence::Stream | UpdateEvidence::Both(_)
        )
    }

    /// See [`TransactionHold::size`].
    pub(super) fn size(&self) -> usize {
        self.hold.size()
    }

    /// Returns the publication if only its later transactions may come with their updates.
    pub(super) fn recent_publication(&self) -> Option<&PublicationName> {
        match &self.evidence {
            UpdateEvidence::Both(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the table and the row of an insert whose payload may be only in that table.
    pub(super) fn needs_completion<'a, 'm>(
        &self,
        message: &'a Message<'m>,
        translator: &EventTranslator,
    ) -> Option<(&Relation, &'a Row<'m>)> {
        let (UpdateEvidence::Table | UpdateEvidence::Both(_), Message::Insert { relation, row }) =
            (&self.evidence, message)
        else {
            return None;
        };
        let payload = row.get(translator.plan(*relation)?.payload_column())?;
        if payload != Value::Null {
            return None;
        }
        Some((self.descriptions.get(relation)?, row))
    }

    /// Notes a description that is about to be applied. Returns whether held messages need the former one.
    pub(super) fn is_redefined_by(&mut self, relation: &Relation) -> bool {
        if self.evidence == UpdateEvidence::Unwanted {
            return false;
        }

        let former = self.descriptions.insert(relation.id, relation.clone());
        former.as_ref() != Some(relation) && self.hold.has_changes_of(relation.id)
    }

    /// Holds the message that was decoded from `data`. Returns `false` if it is to be handled at once.
    ///
    /// # Errors
    /// See [`TransactionHold::apply_update`].
    pub(super) fn add(
        &mut self,
        message: &Message<'_>,
        data: &XLogData<'_>,
        translator: &EventTranslator,
    ) -> Result<bool, Failure> {
        if !self.is_enabled() {
            return Ok(false);
        }

        let mut is_applied = false;
        let relation = match message {
            Message::Update { relation, old, new } => {
                let before = match old.as_deref() {
                    Some(OldRow::Key(row) | OldRow::Full(row)) => row,
                    None => new,
                };
                is_applied = self.hold.apply_update(*relation, before, new, translator)?;
                Some(*relation)
            }
            Message::Insert { relation, .. } | Message::Delete { relation, .. } => Some(*relation),
            _ => None,
        };

        let is_outbox = relation.is_some_and(|id| translator.row_identity(id).is_some());
        let is_event = is_outbox && new_row(message).is_some();
        if self.hold.is_empty() && !is_event && !is_applied {
            return Ok(false);
        }

        let mut bytes = self.spare_buffers.pop().unwrap_or_default();
        self.spare_bytes -= bytes.capacity();
        bytes.extend_from_slice(data.data);
        self.hold.push(HeldMessage {
            lsn: data.start,
            is_applied,
            relation,
            bytes,
            updated_row: None,
        });
        Ok(true)
    }

    /// See [`TransactionHold::pop`].
    pub(super) fn pop(
        &mut self,
        release: Release,
        translator: &EventTranslator,
    ) -> Result<Option<HeldMessage>, Failure> {
        self.hold.pop(release, translator)
    }

    /// Keeps the buffer of a message that has been handled.
    pub(super) fn recycle(&mut self, HeldMessage { mut bytes, .. }: HeldMessage) {
        if self.spare_bytes + bytes.capacity() <= MAX_SPARE_BYTES {
            bytes.clear();
            self.spare_bytes += bytes.capacity();
            self.spare_buffers.push(bytes);
        }
    }
}
