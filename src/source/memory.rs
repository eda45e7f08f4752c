//! An in-memory polled table for testing the loop without servers.
//!
//! It is compiled only into test builds and passes the same contract tests as the databases. Its
//! rows are read through the same cursor as those of an SQL table, by number or as in `ordered`.
//! `changes` is a change log of such tables, and `application` has the statements of other sessions.

#[cfg(test)]
mod application;
#[cfg(test)]
pub(crate) mod changes;
mod ordered;
mod reader;
mod session;
#[cfg(test)]
mod snapshot;
mod state;

use std::error::Error;
use std::sync::Arc;
use std::time::SystemTime;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::model::finding::Finding;
use crate::model::{ErrorClass, TableSelection, advice};
use crate::source::poll::interface::{PollSession, PollSource};
use crate::source::{DatabaseError, SourceOrigin};
use session::MemorySession;
#[cfg(test)]
pub(crate) use session::table;
use state::MemoryState;
#[cfg(test)]
pub(crate) use state::Shape;

/// The table `public.outbox`, with the columns `id`, `aggregatetype`, `aggregateid` and `payload`.
/// Clones share it.
#[derive(Clone)]
pub struct MemorySource {
    tables: TableSelection,
    state: Arc<Mutex<MemoryState>>,
    /// A channel that is notified whenever rows are marked.
    progress: watch::Sender<()>,
}

/// A fault that is triggered once, just before the next rows are marked.
pub enum InjectedFault {
    /// The connection is lost.
    Disconnect,
    /// Another session updates the payload of the row with this ID.
    Update { id: String, payload: String },
}

impl MemorySource {
    /// Creates an empty table. `tables` must select `public.outbox`.
    pub fn new(tables: TableSelection) -> Self {
        Self {
            tables,
            state: Arc::default(),
            progress: watch::Sender::default(),
        }
    }

    /// Appends a pending row.
    pub fn insert(&self, id: &str, route: &str, key: &str, payload: &str) {
        self.state().insert([id, route, key, payload], None);
    }

    pub fn update(&self, id: &str, payload: &str) {
        self.state().update(id, payload);
    }

    pub fn inject(&self, fault: InjectedFault) {
        self.state().fault = Some(fault);
    }

    /// Returns the payloads that have been read, in order.
    pub fn payloads_read(&self) -> Vec<String> {
        self.state().payloads_read.clone()
    }

    /// Returns the IDs of the rows that were marked as delivered, in order.
    pub fn ids_marked(&self) -> Vec<String> {
        self.state().ids_marked.clone()
    }

    /// Waits until this many rows are marked as delivered.
    pub async fn wait_for_marks(&self, count: usize) {
        let mut progress = self.progress.subscribe();
        // The sender is in `self`, so the channel stays open.
        let _ = progress
            .wait_for(|()| self.state().ids_marked.len() >= count)
            .await;
    }

    fn state(&self) -> MutexGuard<'_, MemoryState> {
        self.state.lock()
    }
}

#[async_trait]
impl PollSource for MemorySource {
    fn database(&self) -> &str {
        "memory"
    }

    fn location(&self) -> String {
        "an in-memory table".to_owned()
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "memory",
            tables: &self.tables,
            messages: None,
            large_objects: None,
        }
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        None
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>, DatabaseError> {
        Ok(Box::new(MemorySession::open(self.clone())))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        Finding::failure(class, format!("{error}."), advice("try again"))
    }
}
