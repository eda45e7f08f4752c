//! Deprecated `source::postgres` items for authentication, slots and snapshots.

use std::ops::Deref;

use secrecy::SecretString;

use crate::model::{Lsn, SlotName, SlotView};
use crate::source::postgres::{
    Database, Inbound, OutboxFacts, Password, PublicationFacts, ReplicationStream, Server,
    SlotCopy, Snapshot, SnapshotSession, SourceError, SourceOptions, slot_mark,
};

/// Creates the slot and returns its start position. Waits for open transactions to finish.
///
/// # Errors
/// Fails if the role lacks the privilege, no slot is free, or the slot already exists.
#[deprecated(note = "use `Database::create_slot`")]
pub async fn create_slot(database: &Database, slot: &SlotName) -> Result<Lsn, SourceError> {
    database.create_named_slot(slot, false).await
}

/// Returns the state of the slot, or `None` if it does not exist.
///
/// # Errors
/// Fails if the catalog cannot be read.
#[deprecated(note = "use `Database::slot_facts` and `SlotFacts::view`")]
pub async fn view_slot(
    database: &Database,
    slot: &SlotName,
) -> Result<Option<SlotView>, SourceError> {
    Ok(database.slot_facts(slot).await?.map(|facts| facts.view()))
}

/// Returns the publication's comment with the slot marker appended.
#[deprecated(note = "use `slot_marking`, which also preserves concurrent changes")]
pub fn publication_comment(
    options: &SourceOptions,
    existing_publication: Option<&PublicationFacts>,
) -> String {
    let comment = existing_publication.and_then(|facts| facts.comment.as_deref());
    match comment {
        None | Some("") => slot_mark(&options.slot),
        Some(comment) if existing_publication.is_some_and(|facts| facts.marks(&options.slot)) => {
            comment.to_owned()
        }
        Some(comment) => format!("{comment}; {}", slot_mark(&options.slot)),
    }
}

impl Password {
    /// Creates a static password.
    #[deprecated(note = "use `Password::Text`")]
    pub fn fixed(password: SecretString) -> Self {
        Self::Text(password)
    }
}

impl Snapshot {
    /// Creates a temporary slot and starts reading at its position. Waits for open transactions.
    ///
    /// # Errors
    /// Fails if the connection fails, the server rejects the request, or fewer than two slots are
    /// free.
    #[deprecated(note = "use `SnapshotSession::open` and `SnapshotSession::begin`")]
    pub async fn begin(options: &SourceOptions, server: &Server) -> Result<Self, SourceError> {
        let session = SnapshotSession::open(options, server).await?;
        let reader = Database::connect_to(options, server).await?;
        session.begin(reader).await
    }

    /// Ends the snapshot and creates a permanent slot at its position.
    ///
    /// # Errors
    /// Fails if a connection was lost or no slot is free.
    #[deprecated(note = "use `Snapshot::finish` and `TemporarySlot::keep_as`")]
    pub async fn keep(self, slot: &SlotName) -> Result<(), SourceError> {
        let (temporary, session) = self.finish().await?;
        temporary.keep_as(slot, &session).await
    }
}

impl ReplicationStream {
    /// Streams from a temporary copy of the slot, so the original slot does not advance.
    ///
    /// # Errors
    /// Fails if the connection fails or the server rejects the request, for example because the
    /// slot was invalidated.
    #[deprecated(note = "use `SlotCopy::create` and `SlotCopy::read`")]
    pub async fn peek(
        options: &SourceOptions,
        server: &Server,
    ) -> Result<(Self, Inbound), SourceError> {
        SlotCopy::create(options, server).await?.read(options).await
    }
}

/// Fields that were removed from [`OutboxFacts`] but remain readable through `Deref`. Restoring
/// them would break struct literals written against the release that removed them.
#[derive(Debug)]
pub struct FormerOutboxFields {
    /// Whether the table is partitioned.
    #[deprecated(note = "use `table.partitioned`")]
    pub partitioned: bool,
}

impl Deref for OutboxFacts {
    type Target = FormerOutboxFields;

    #[allow(deprecated, reason = "this impl provides the deprecated field")]
    fn deref(&self) -> &FormerOutboxFields {
        match self.table.partitioned {
            true => &FormerOutboxFields { partitioned: true },
            false => &FormerOutboxFields { partitioned: false },
        }
    }
}
