//! Changes a slot's state, in the same way for every store.

use async_trait::async_trait;
use tokio::sync::MutexGuard;

use super::topic::Search;
use super::{Place, State, WalStore, Writer, writable};
use crate::relay::gaps::wal::Stored;
use crate::relay::state::StateRecord;
use crate::relay::state::comment::CommentRecord;
use crate::sink::TransactionSetupError;
use crate::source::postgres::{SlotSession, SourceError, StateComments};

/// The number of attempts to change the state. Connectors that share a publication and start
/// together each lose one attempt to every other.
const MAX_ATTEMPTS: usize = 200;

impl WalStore {
    /// Applies a change to the stored state, and returns the result. `change` is called again if
    /// another process changes the state in the meantime, so it must be idempotent.
    ///
    /// # Errors
    /// Fails with a transient error if the brokers are unavailable, and with
    /// [`SourceError::Unusable`] if they refuse the topic or there is no store.
    pub(crate) async fn update(
        &self,
        database: &dyn SlotSession,
        mut change: impl FnMut(&mut Stored) + Send,
    ) -> Result<Stored, SourceError> {
        let writer = if self.0.is_command {
            Writer::Other
        } else {
            Writer::Reader
        };
        Box::pin(self.write(database, writer, &mut change)).await
    }

    /// Like [`Self::update`], while another process may be reading the slot. In the topic, the change
    /// is lost if that process writes at the same time.
    pub(in crate::relay::gaps::wal) async fn amend(
        &self,
        database: &dyn SlotSession,
        mut change: impl FnMut(&mut Stored) + Send,
    ) -> Result<Stored, SourceError> {
        Box::pin(self.write(database, Writer::Other, &mut change)).await
    }

    /// Records that a teardown has begun, so that nothing takes the missing slot for an accident. The
    /// session must have claimed the slot. This adds no record that the teardown has not found.
    pub(crate) async fn retire(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        let comments = self.comments(database).await?;
        if !self.parts(&comments, self.slot()).0.has_checkpoint() {
            return Ok(());
        }

        let mut retire = |stored: &mut Stored| {
            if let Some(checkpoint) = &mut stored.gaps.checkpoint {
                checkpoint.is_retired = true;
            }
        };
        let write = Box::pin(self.write(database, Writer::Reader, &mut retire));
        write.await.map(drop)
    }

    async fn write(
        &self,
        database: &dyn SlotSession,
        writer: Writer,
        change: &mut (dyn FnMut(&mut Stored) + Send),
    ) -> Result<Stored, SourceError> {
        if self.0.is_command {
            self.read(database).await?;
        }

        for _ in 0..MAX_ATTEMPTS {
            let comments = self.comments(database).await?;
            let record = self.open_record(database, &comments, writer).await?;
            let old = record.read().await?.unwrap_or_default();

            let (stored, is_changed) = self.apply(&comments, writer, change);
            if !is_changed || record.write(&stored.write_into(&old, self.slot())).await? {
                return Ok(stored);
            }
        }
        Err(SourceError::NotYet(format!(
            "{} keeps changing",
            self.place()
        )))
    }

    async fn open_record<'r>(
        &'r self,
        database: &'r dyn SlotSession,
        comments: &'r StateComments,
        writer: Writer,
    ) -> Result<Box<dyn StateRecord<Error = SourceError> + 'r>, SourceError> {
        let source = &self.0.config.source;
        if let Some(found) = writable(comments) {
            return Ok(Box::new(CommentRecord {
                database,
                source,
                found,
            }));
        }
        if !self.has_named_topic() {
            return Err(SourceError::Unusable(format!(
                "role {} has no store for the connector's state; `outboxd setup FILE` prints the statement that creates one",
                source.user
            )));
        }

        let turn = self.0.turn.lock().await;
        Ok(Box::new(AmendedRecord {
            store: self,
            server: comments,
            writer,
            _turn: turn,
        }))
    }

    /// Returns the changed state, and whether it differs from what the selected store has.
    fn apply(
        &self,
        comments: &StateComments,
        writer: Writer,
        change: &mut (dyn FnMut(&mut Stored) + Send),
    ) -> (Stored, bool) {
        let State {
            mut stored, place, ..
        } = self.state(comments, false);
        change(&mut stored);

        if writer == Writer::Reader || !stored.is_apart() {
            let is_apart = !matches!(place, Place::Publication(_));
            stored.origin.publication =
                is_apart.then(|| self.0.config.source.publication.to_string());
        }
        let is_changed = stored != self.parts(comments, self.slot()).0;
        if is_changed {
            stored.count_change();
        }
        (stored, is_changed)
    }
}

/// The state and its amendment in the topic, as one record.
struct AmendedRecord<'r> {
    store: &'r WalStore,
    server: &'r StateComments,
    writer: Writer,
    _turn: MutexGuard<'r, ()>,
}

#[async_trait]
impl StateRecord for AmendedRecord<'_> {
    type Error = SourceError;

    async fn read(&self) -> Result<Option<String>, SourceError> {
        let topic = self.store.topic(self.server);
        topic
            .load(Search::IfMissing)
            .await
            .map_err(to_source_error)?;
        *self.store.0.failure.lock() = None;
        Ok(topic.known().map(|content| content.text))
    }

    async fn write(&self, text: &str) -> Result<bool, SourceError> {
        let topic = self.store.topic(self.server);
        topic
            .write(text.to_owned(), self.writer)
            .await
            .map_err(to_source_error)?;

        // A command reports success only once it has seen that its amendment counts.
        Ok(!self.store.0.is_command || self.read().await?.as_deref() == Some(text))
    }
}

fn to_source_error(error: TransactionSetupError) -> SourceError {
    match error {
        TransactionSetupError::Transient(reason) => SourceError::NotYet(reason),
        refusal => SourceError::Unusable(refusal.to_string()),
    }
}
