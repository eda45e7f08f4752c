//! Connections between the processes and the database.
//!
//! When a connection breaks, each end notices at a time of its own. The server can thus give a
//! claim to another instance while the first still relies on it, or keep the claim of a dead one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::fault::{Fault, ReadFault};
use super::process::{Peer, Process};
use super::world::{delay, latency};
use crate::model::ErrorClass;
use crate::source::postgres::SourceError;
use crate::source::{DatabaseError, DatabaseErrorKind};

/// The error of a connection that is broken or was refused.
#[derive(Debug)]
pub(super) struct Lost;

impl From<Lost> for DatabaseError {
    fn from(_: Lost) -> Self {
        Self::new(ErrorClass::Retry, "the connection is lost")
            .with_kind(DatabaseErrorKind::Unavailable)
    }
}

impl From<Lost> for SourceError {
    fn from(_: Lost) -> Self {
        Self::Io {
            server: "a simulated server".to_owned(),
            doing: "exchanging a message",
            source: std::io::ErrorKind::ConnectionReset.into(),
        }
    }
}

/// The database's listener, with the connections that it has accepted.
#[derive(Default)]
pub(super) struct Network {
    links: Mutex<Vec<Arc<Link>>>,
    down_until: Mutex<Option<Instant>>,
    /// The number of connections that precede a single refused one.
    until_refusal: Mutex<Option<usize>>,
}

impl Network {
    pub(super) async fn connect(&self, process: &Arc<Process>) -> Result<Arc<Link>, Lost> {
        let link = Arc::new(Link {
            process: Arc::clone(process),
            broken: CancellationToken::new(),
            client_end: CancellationToken::new(),
            server_end: CancellationToken::new(),
        });
        let accept = || {
            let mut until_refusal = self.until_refusal.lock();
            let is_refused = *until_refusal == Some(0);
            *until_refusal = until_refusal.and_then(|count| count.checked_sub(1));

            let is_up = !is_refused
                && self.down_until.lock().is_none_or(|it| it <= Instant::now())
                && process.can_reach(Peer::Database);
            let mut links = self.links.lock();
            links.retain(|it| !it.server_end.is_cancelled());
            links.extend(is_up.then(|| Arc::clone(&link)));
            is_up
        };
        let is_accepted = link.request(accept).await?;
        is_accepted.then_some(link).ok_or(Lost)
    }

    /// Refuses only the connection that follows this many others.
    pub(super) fn refuse_after(&self, count: usize) {
        *self.until_refusal.lock() = Some(count);
    }

    /// Returns the connections of a process that the server has not ended.
    pub(super) fn links_of(&self, process: &Arc<Process>) -> Vec<Arc<Link>> {
        let mut links = self.links.lock().clone();
        links.retain(|it| Arc::ptr_eq(&it.process, process) && !it.server_end.is_cancelled());
        links
    }

    /// Ends every session, and refuses new ones for a while.
    pub(super) fn shut_down(&self, downtime: Duration) {
        *self.down_until.lock() = Some(Instant::now() + downtime);
        for link in std::mem::take(&mut *self.links.lock()) {
            link.break_after(delay(), Duration::ZERO);
        }
    }
}

pub(super) struct Link {
    pub(super) process: Arc<Process>,
    /// No message passes any more.
    pub(super) broken: CancellationToken,
    /// The client knows that.
    pub(super) client_end: CancellationToken,
    /// The server knows that, and has ended the session.
    pub(super) server_end: CancellationToken,
}

impl Link {
    /// Breaks the connection, which the client and the server notice after these times.
    pub(super) fn break_after(&self, client: Duration, server: Duration) {
        self.broken.cancel();
        for (end, delay) in [(&self.client_end, client), (&self.server_end, server)] {
            match delay {
                Duration::ZERO => end.cancel(),
                _ => {
                    let end = end.clone();
                    tokio::spawn(async move {
                        sleep(delay).await;
                        end.cancel();
                    });
                }
            }
        }
    }

    /// Applies [`ReadFault::Disconnect`], when the server is about to send an event.
    pub(super) fn on_event_read(&self) {
        if self.process.world.read_fault() == Some(ReadFault::Disconnect) {
            self.break_after(Duration::from_secs(1), Duration::ZERO);
        }
    }

    /// Closes the connection from either end, unless it is broken.
    pub(super) fn close(&self) {
        if !self.broken.is_cancelled() {
            self.break_after(Duration::ZERO, Duration::ZERO);
        }
    }

    /// Carries one message, which `loss` can hit. Fails once the client knows that it is lost.
    pub(super) async fn carry(&self, loss: Fault) -> Result<(), Lost> {
        let (process, world) = (&self.process, &self.process.world);
        if !self.broken.is_cancelled() {
            let is_delayed = world.hits(process, Fault::DelayedQuery);
            sleep(if is_delayed { delay() } else { latency() }).await;
        }
        if !self.broken.is_cancelled() && world.hits(process, loss) {
            self.break_after(delay(), delay());
        }
        if self.broken.is_cancelled() {
            self.client_end.cancelled().await;
            return Err(Lost);
        }
        Ok(())
    }

    /// Has the server run a statement.
    pub(super) async fn request<T>(&self, statement: impl FnOnce() -> T) -> Result<T, Lost> {
        self.process.pass_message().await;
        let result = async {
            self.carry(Fault::LostQuery).await?;
            let result = statement();
            self.process.on_message();
            self.carry(Fault::LostResult).await.map(|()| result)
        };
        let result = result.await;
        self.process.pass_message().await;
        result
    }
}

/// A connection with the server's state for it, which is dropped when the server ends the session.
pub(super) struct Session<S: ?Sized> {
    pub(super) link: Arc<Link>,
    state: Arc<Mutex<Option<Box<S>>>>,
}

impl<S: ?Sized + Send + 'static> Session<S> {
    pub(super) fn new(link: Arc<Link>, state: Box<S>) -> Self {
        let state = Arc::new(Mutex::new(Some(state)));
        let (server_end, server_state) = (link.server_end.clone(), Arc::clone(&state));
        tokio::spawn(async move {
            server_end.cancelled().await;
            server_state.lock().take();
        });
        Self { link, state }
    }

    /// Accesses the state without a message.
    pub(super) fn peek<T>(&self, access: impl FnOnce(&mut S) -> T) -> Option<T> {
        self.state.lock().as_deref_mut().map(access)
    }

    pub(super) async fn request<T, E: From<Lost>>(
        &self,
        statement: impl FnOnce(&mut S) -> Result<T, E>,
    ) -> Result<T, E> {
        self.link
            .request(|| self.peek(statement))
            .await?
            .ok_or(Lost)?
    }
}

impl<S: ?Sized> Drop for Session<S> {
    fn drop(&mut self) {
        self.link.close();
    }
}
