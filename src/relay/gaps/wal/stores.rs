//! Selects the store of a slot's state, and reads and changes it (rule R7).
//!
//! The store is the first of these that the connector has:
//!
//! 1. The publication's comment, if the role owns the publication.
//! 2. The comment of an empty publication that the role owns. `setup` creates it in want of a topic.
//! 3. The offsets `topic` that the settings name.
//!
//! The catalog comes before the settings, so that replicas and commands agree even if their files do
//! not. After a change of the store, the former one has the later `state`, which the next `update` `import`s.

mod decisions;
mod import;
mod records;
mod removal;
mod state;
mod topic;
mod update;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::timeout;

pub(crate) use state::{Access, Place, State};

use super::Stored;
use crate::config::PostgresSettings;
use crate::model::{Lsn, SlotName};
use crate::relay::gaps::ledger::selection_hash;
use crate::relay::state::topic::{FORMER_TIMEOUT, TopicRecord};
use crate::sink::TransactionSetupError;
use crate::source::advisory::Advisory;
use crate::source::postgres::{
    Comment, SlotSession, SnapshotMode, SourceError, StateComments, StreamFacts,
};
use import::latest;
use topic::{Content, OpenRecords, Search, StateTopic};

const PROMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The first read needs new connections, and giving up makes a first start's snapshot repeat events.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(7);

/// Who changes the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writer {
    /// The process that reads the slot or is about to, or that has claimed it.
    Reader,
    /// A command, a standby, or a process that has released the slot.
    Other,
}

/// A shared handle to a connector's stores. It remembers the topic's content.
#[derive(Clone)]
pub(crate) struct WalStore(Arc<Shared>);

struct Shared {
    config: PostgresSettings,
    is_command: bool,
    /// The connector's role, if sessions have another one.
    role: Option<String>,
    /// Whether the sink has offsets topics.
    has_topics: bool,
    /// The store at the last read, and whether it can take writes.
    selected: Mutex<(Place, bool)>,

    /// Held during each use of the topic.
    turn: tokio::sync::Mutex<()>,
    content: Mutex<Option<Content>>,
    records: OpenRecords,
    /// The error of the last read of the topic.
    failure: Mutex<Option<TransactionSetupError>>,
    /// Whether the last preflight has given up on the topic early.
    was_hurried: AtomicBool,
    /// Whether a preflight has found neither the publication nor the slot.
    has_seen_new_database: AtomicBool,
    /// The slot's position at the last preflight.
    found_position: Mutex<Option<Lsn>>,
}

impl WalStore {
    pub(super) fn for_delivery(config: &PostgresSettings) -> Self {
        Self::new(config, false, None)
    }

    /// Returns a store that reads the topic only once.
    pub(crate) fn for_command(config: &PostgresSettings) -> Self {
        Self::new(config, true, None)
    }

    /// Like [`Self::for_command`], for the session of an administrator.
    pub(crate) fn for_setup(config: &PostgresSettings) -> Self {
        Self::new(config, true, Some(config.source.user.clone()))
    }

    fn new(config: &PostgresSettings, is_command: bool, role: Option<String>) -> Self {
        let topic = config.offsets.position_topic();
        Self(Arc::new(Shared {
            config: config.clone(),
            is_command,
            role,
            has_topics: TopicRecord::open(config, topic, &Value::Null).is_some(),
            selected: Mutex::new((Place::Publication(config.source.publication.clone()), true)),
            turn: tokio::sync::Mutex::default(),
            content: Mutex::default(),
            records: Mutex::default(),
            failure: Mutex::default(),
            was_hurried: AtomicBool::new(false),
            has_seen_new_database: AtomicBool::new(false),
            found_position: Mutex::default(),
        }))
    }

    pub(crate) fn config(&self) -> &PostgresSettings {
        &self.0.config
    }

    fn slot(&self) -> &SlotName {
        &self.0.config.source.slot
    }

    /// Returns whether the settings provide a store for a role that owns no publication.
    pub(crate) fn has_named_topic(&self) -> bool {
        self.0.has_topics && self.0.config.names_offsets_topic
    }

    /// Returns the store as of the last read.
    pub(crate) fn place(&self) -> Place {
        self.0.selected.lock().0.clone()
    }

    pub(crate) fn is_topic(&self) -> bool {
        matches!(self.place(), Place::Topic(_))
    }

    /// Returns whether the last read has found a store, even one that is unavailable.
    pub(crate) fn can_store(&self) -> bool {
        self.0.selected.lock().1
    }

    /// Returns the state. A running connector does not wait for the brokers here, but uses what the
    /// topic had at the last [refresh](Self::refresh) or write.
    pub(crate) async fn read(&self, database: &dyn SlotSession) -> Result<State, SourceError> {
        if self.0.is_command && !self.has_tried_topic() {
            return self.refresh(database).await;
        }
        let comments = self.comments(database).await?;
        Ok(self.state(&comments, self.0.is_command))
    }

    /// Returns the current state, for which it may have to wait for the brokers.
    pub(crate) async fn refresh(&self, database: &dyn SlotSession) -> Result<State, SourceError> {
        self.refresh_within(database, None).await
    }

    /// Returns the current state for a preflight. Without a usable slot, the preflight has a position
    /// to hold first, and only its next attempt waits for slow brokers.
    pub(in crate::relay) async fn refresh_for_start(
        &self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
    ) -> Result<State, SourceError> {
        let has_slot = stream.slot.as_ref().is_some_and(|slot| !slot.is_lost());
        let is_new = stream.slot.is_none() && stream.publication.is_none();
        self.0
            .has_seen_new_database
            .fetch_or(is_new, Ordering::Relaxed);
        let position = stream
            .slot
            .as_ref()
            .and_then(|slot| slot.confirmed_flush_lsn);
        *self.0.found_position.lock() = position;

        let is_hurried = !has_slot && !self.0.was_hurried.load(Ordering::Relaxed);
        let limit = is_hurried.then(|| self.optional_read_timeout());
        let state = self.refresh_within(database, limit).await?;

        let has_given_up = is_hurried && !state.is_known();
        self.0.was_hurried.store(has_given_up, Ordering::Relaxed);
        Ok(state)
    }

    /// Returns the time for which a start waits for the topic if it can go on without it.
    fn optional_read_timeout(&self) -> Duration {
        if self.has_tried_topic() {
            PROMPT_TIMEOUT
        } else {
            FIRST_READ_TIMEOUT
        }
    }

    async fn refresh_within(
        &self,
        database: &dyn SlotSession,
        limit: Option<Duration>,
    ) -> Result<State, SourceError> {
        let comments = self.comments(database).await?;
        let limit = match self.select(&comments) {
            Place::Topic(_) => limit,
            _ if self.depends_on_former_topic(&comments) => limit,
            _ if !self.may_have_left_topic(&comments) => return Ok(self.state(&comments, true)),
            _ if self.0.is_command => Some(FORMER_TIMEOUT),
            _ => Some(self.optional_read_timeout()),
        };

        let load = Box::pin(self.load_topic(database));
        match limit {
            None => load.await?,
            Some(limit) => timeout(limit, load).await.unwrap_or_else(|_| {
                let reason = "the brokers have not answered yet".to_owned();
                *self.0.failure.lock() = Some(TransactionSetupError::Transient(reason));
                Ok(())
            })?,
        }

        // The comments may have changed during the wait.
        Ok(self.state(&self.comments(database).await?, true))
    }

    /// Returns whether a start has to wait for a topic that may be a former store.
    fn depends_on_former_topic(&self, comments: &StateComments) -> bool {
        self.has_only_former_topic(comments)
            || self.may_leave_out_rows(comments)
            || self.has_had_other_reader(comments)
    }

    /// Returns whether the slot has moved since the clean stop that the comment records. The topic may have
    /// the state of whoever has read it.
    fn has_had_other_reader(&self, comments: &StateComments) -> bool {
        let record = self.parts(comments, self.slot()).0.record;
        let last = record.filter(|record| record.is_last);
        let mut positions = last.zip(*self.0.found_position.lock()).into_iter();
        self.has_named_topic() && positions.any(|(last, found)| found > last.confirmed)
    }

    /// Returns whether a start has nothing to judge the slot by but a topic that it has yet to read, as
    /// when the role has just become an owner.
    fn has_only_former_topic(&self, comments: &StateComments) -> bool {
        !self.0.is_command
            && self.has_named_topic()
            && !self.0.has_seen_new_database.load(Ordering::Relaxed)
            && self.topic(comments).known().is_none()
            && self.parts(comments, self.slot()).0.is_blank()
    }

    /// Returns whether a start may leave out the earlier rows of an outbox as new. Only the topic's current
    /// content shows whether another role has streamed that outbox.
    fn may_leave_out_rows(&self, comments: &StateComments) -> bool {
        let config = self.config();
        if self.0.is_command
            || !self.has_named_topic()
            || config.source.snapshot != SnapshotMode::NoData
        {
            return false;
        }

        let (current, formers) = self.parts(comments, self.slot());
        let stored = latest(&current, &formers);
        let selection = selection_hash(config, &config.source.tables);
        let known = stored.gaps.known_tables();
        known.is_some_and(|known| known.has_other_selection(selection))
    }

    /// Returns whether the topic has to be read as a former store.
    fn may_have_left_topic(&self, comments: &StateComments) -> bool {
        // A new state publication may replace a topic that the settings no longer name.
        let is_new = matches!(self.select(comments), Place::StatePublication(_))
            && !self.parts(comments, self.slot()).0.has_checkpoint();
        self.has_named_topic() || self.0.has_topics && is_new && !self.has_tried_topic()
    }

    fn has_tried_topic(&self) -> bool {
        self.0.content.lock().is_some() || self.0.failure.lock().is_some()
    }

    fn has_state_in_topic(&self) -> bool {
        let content = self.0.content.lock();
        content
            .as_ref()
            .is_some_and(|content| !content.text.is_empty())
    }

    /// Returns whether the last read of the topic has failed, although another may succeed.
    pub(super) fn is_topic_unread(&self) -> bool {
        matches!(
            *self.0.failure.lock(),
            Some(TransactionSetupError::Transient(_))
        )
    }

    /// Reads the topic, and remembers its content or the brokers' error.
    pub(super) async fn load_topic(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        let comments = self.comments(database).await?;
        let search = match self.select(&comments) {
            Place::Nowhere => Search::None,
            // A new owner's state may be under the key of a former slot or prefix.
            Place::Publication(_) if !self.has_only_former_topic(&comments) => Search::None,
            // The list only saves the wider search.
            _ => match database.idle_slots().await.unless_refused()? {
                Some(idle) if idle.iter().all(|slot| slot == self.slot()) => Search::IfMissing,
                _ => Search::OtherSlots,
            },
        };

        let _turn = self.0.turn.lock().await;
        let topic = self.topic(&comments);
        let mut result = topic.load(search).await;

        // An empty topic shows that no gap is open only if the connector could have stored one.
        let is_selected = matches!(self.select(&comments), Place::Topic(_));
        if result.is_ok() && self.0.is_command && is_selected && !self.has_state_in_topic() {
            result = async { topic.state_record()?.check_writable().await }.await;
        }
        *self.0.failure.lock() = result.err();
        Ok(())
    }

    async fn comments(&self, database: &dyn SlotSession) -> Result<StateComments, SourceError> {
        let role = self.0.role.as_deref();
        database.state_comments(&self.0.config.source, role).await
    }

    fn topic<'t>(&'t self, server: &'t StateComments) -> StateTopic<'t> {
        StateTopic {
            config: &self.0.config,
            server,
            content: &self.0.content,
            records: &self.0.records,
        }
    }

    fn select(&self, comments: &StateComments) -> Place {
        let config = self.config();
        let configured = &config.source.publication;
        match writable(comments) {
            Some(own) if own.publication != *configured => {
                Place::StatePublication(own.publication.clone())
            }
            Some(_) => Place::Publication(configured.clone()),
            None if comments.configured.is_none() => Place::Publication(configured.clone()),
            None if self.has_named_topic() => {
                Place::Topic(config.offsets.position_topic().to_owned())
            }
            None => Place::Nowhere,
        }
    }

    /// Returns what the selected store says about a slot, and what the others say.
    fn parts(&self, comments: &StateComments, slot: &SlotName) -> (Stored, Vec<Stored>) {
        let selected = writable(comments).map(|comment| &comment.publication);
        let mut current = Stored::default();
        let mut formers = Vec::new();
        for comment in comments.own.iter().chain(&comments.configured) {
            let stored = Stored::parse(comment.text.as_deref(), slot);
            if Some(&comment.publication) == selected {
                current = stored;
            } else {
                formers.push(stored);
            }
        }

        if let Some(content) = self.topic(comments).known() {
            let others = content.others.iter().flatten();
            formers.extend(others.map(|text| Stored::parse(Some(text), slot)));

            let stored = Stored::parse(Some(&content.text), slot);
            match self.select(comments) {
                Place::Topic(_) => current = stored,
                _ => formers.push(stored),
            }
        }
        (current, formers)
    }

    /// Unless the state `must_be_current`, the topic's last content stands in after a failed read.
    fn state(&self, comments: &StateComments, must_be_current: bool) -> State {
        let (current, formers) = self.parts(comments, self.slot());
        let mut stored = latest(&current, &formers);
        stored.forget_foreign_hold(&comments.system);
        if let Some(Comment {
            text: Some(text), ..
        }) = &comments.configured
        {
            stored.apply_upgrade_note(text, self.slot());
        }

        let place = self.select(comments);
        let has_content = self.topic(comments).known().is_some();
        let failure = self.0.failure.lock().clone();
        let access = match (&place, failure) {
            (Place::Nowhere, _) => Access::NoStore,
            (_, Some(TransactionSetupError::Transient(reason)))
                if must_be_current && self.depends_on_former_topic(comments) =>
            {
                Access::Unavailable(reason)
            }
            (Place::Publication(_) | Place::StatePublication(_), _) => Access::Writable,
            (_, Some(TransactionSetupError::Transient(_))) if has_content && !must_be_current => {
                Access::Writable
            }
            (_, Some(TransactionSetupError::Transient(reason))) => Access::Unavailable(reason),
            (_, Some(refusal)) => Access::Denied(refusal.to_string()),
            (_, None) if has_content => Access::Writable,
            (_, None) => Access::Unavailable("it has not been read yet".to_owned()),
        };

        let can_store = matches!(access, Access::Writable | Access::Unavailable(_));
        *self.0.selected.lock() = (place.clone(), can_store);

        let mut all = comments.configured.iter().chain(&comments.own);
        State {
            is_marked_in_database: all
                .any(|comment| Stored::parse(comment.text.as_deref(), self.slot()).is_marked),
            is_same_system: stored
                .record
                .as_ref()
                .is_some_and(|record| record.reads.system == comments.system),
            stored,
            place,
            access,
        }
    }
}

/// Returns the first comment that the role can write.
fn writable(comments: &StateComments) -> Option<&Comment> {
    let mut all = comments.configured.iter().chain(&comments.own);
    all.find(|comment| comment.may_write)
}
