//! A lease that determines which instance publishes a container's events.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, watch};
use tokio::task::AbortHandle;

use super::key::KeyPaths;
use super::lease_document::LeaseDocument;
use super::{ClientOptions, Container, CosmosError};
use crate::model::{ConnectorIdentity, LeaseHolder};

/// An exclusive lease on a container's events, stored as a document.
///
/// A single publisher preserves per-key order. By default the document is in the same container, so
/// the lease requires no second container or additional permission. It costs one write every ten
/// seconds.
pub struct Lease {
    document: LeaseDocument,
    /// The lease at its default location, if this one is stored elsewhere. It takes precedence,
    /// because the instances that use it do not know about this one.
    default_document: Option<LeaseDocument>,
    /// The ID of this instance, followed by its connector if it delivers.
    holder: String,
    /// The instance that held the lease at the last attempt to acquire it.
    other_holder: Option<String>,
    state: Option<LeaseState>,
    /// The error to report if the lease was lost and another instance may have acquired it.
    loss_error: Option<CosmosError>,
    last_attempt: Option<Instant>,
}

struct LeaseState {
    etag: String,
    renewed_at: Instant,
}

const NOT_RENEWED: &str = "the lease could not be renewed in time";
/// The holder's deadline for renewal. It is shorter than the lease duration as a safety margin.
const RENEW_DEADLINE: Duration = Duration::from_secs(25);
pub(super) const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between a standby's attempts to acquire the lease.
const ACQUIRE_INTERVAL: Duration = Duration::from_secs(5);

impl Lease {
    /// Creates the lease for documents whose type value is `events`.
    pub fn new(container: Container, key: &KeyPaths, events: &str, holder: &str) -> Self {
        Self {
            document: LeaseDocument::new(&container, key, events),
            default_document: None,
            holder: holder.to_owned(),
            other_holder: None,
            state: None,
            loss_error: None,
            last_attempt: None,
        }
    }

    /// Stores the lease in another document than the default one.
    pub(super) fn relocate(&mut self, document: LeaseDocument) {
        self.default_document = Some(std::mem::replace(&mut self.document, document));
    }

    /// Acquires or renews the lease if possible. Returns whether this instance holds it.
    ///
    /// # Errors
    /// Fails if the lease was lost, or if the server rejects the request or is unavailable.
    pub async fn try_acquire(&mut self) -> Result<bool, CosmosError> {
        self.renew().await;
        if let Some(error) = self.loss_error.take() {
            return Err(error);
        }
        if self.state.is_some() {
            return Ok(true);
        }
        let now = Instant::now();
        if self
            .last_attempt
            .is_some_and(|last_attempt| now - last_attempt < ACQUIRE_INTERVAL)
        {
            return Ok(false);
        }
        let is_first_attempt = self.last_attempt.replace(now).is_none();
        let etag = self.claim(is_first_attempt).await?;
        self.state = etag.map(|etag| LeaseState {
            etag,
            renewed_at: now,
        });
        Ok(self.state.is_some())
    }

    /// Becomes the holder unless another instance is, and returns the new ETag.
    async fn claim(&mut self, is_first_attempt: bool) -> Result<Option<String>, CosmosError> {
        self.other_holder = self.default_holder().await?;
        if self.other_holder.is_some() {
            return Ok(None);
        }
        let (document, holder) = (&self.document, &self.holder);
        // Some emulators fail to read a document that does not exist.
        if is_first_attempt {
            match document.create(holder).await {
                Ok(None) | Err(CosmosError::Forbidden { .. }) => {}
                outcome => return outcome,
            }
        }
        match document.read().await? {
            None => document.create(holder).await,
            Some(lease) if lease.holder.as_ref().is_none_or(|it| it == holder) => {
                document.set_holder(&lease.etag, holder).await
            }
            Some(lease) => {
                self.other_holder = lease.holder;
                Ok(None)
            }
        }
    }

    /// Returns the holder of the lease at the default location, if this one is stored elsewhere.
    async fn default_holder(&self) -> Result<Option<String>, CosmosError> {
        match &self.default_document {
            Some(document) => document.holder().await,
            None => Ok(None),
        }
    }

    /// Returns the time until which this instance is certain to hold the lease, if it holds it.
    fn deadline(&self) -> Option<Instant> {
        Some(self.state.as_ref()?.renewed_at + RENEW_DEADLINE)
    }

    /// Renews the lease if renewal is due.
    async fn renew(&mut self) {
        let Some(LeaseState { etag, renewed_at }) = &self.state else {
            return;
        };
        if renewed_at.elapsed() < RENEW_INTERVAL {
            return;
        }
        let (now, deadline) = (Instant::now(), *renewed_at + RENEW_DEADLINE);
        let result = tokio::time::timeout_at(
            deadline.into(),
            self.document.set_holder(etag, &self.holder),
        );
        let reason = match result.await {
            Ok(Ok(Some(etag))) => {
                self.state = Some(LeaseState {
                    etag,
                    renewed_at: now,
                });
                return;
            }
            Ok(Ok(None)) => "the lease was acquired by another instance".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => NOT_RENEWED.to_owned(),
        };
        (self.state, self.loss_error) = (None, Some(CosmosError::TakenOver(reason)));
    }

    /// Releases the lease so that a standby can acquire it immediately.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable. A standby must then wait for the
    /// lease to expire.
    pub async fn release(&mut self) -> Result<(), CosmosError> {
        if let Some(state) = self.state.take() {
            self.document.set_holder(&state.etag, "").await?;
        }
        Ok(())
    }
}

/// A lease that is renewed in the background, even while its holder is waiting for a broker.
pub(super) struct AutoRenewedLease {
    lease: Arc<Mutex<Lease>>,
    /// Copies of the lease's fields, which can be used during a renewal.
    document: LeaseDocument,
    default_document: Option<LeaseDocument>,
    /// The lease's [deadline](Lease::deadline), which can be read during a renewal.
    deadline: watch::Sender<Option<Instant>>,
    renewal_task: AbortHandle,
}

impl AutoRenewedLease {
    pub(super) fn new(lease: Lease) -> Self {
        let (document, default_document) = (lease.document.clone(), lease.default_document.clone());
        let (lease, deadline) = (Arc::new(Mutex::new(lease)), watch::Sender::new(None));
        let (task_lease, task_deadline) = (Arc::clone(&lease), deadline.clone());
        let task = tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEW_INTERVAL / 4).await;
                let mut lease = task_lease.lock().await;
                lease.renew().await;
                task_deadline.send_replace(lease.deadline());
            }
        });
        Self {
            lease,
            document,
            default_document,
            deadline,
            renewal_task: task.abort_handle(),
        }
    }

    pub(super) fn document(&self) -> &LeaseDocument {
        &self.document
    }

    /// Returns the lease's document, and the one at the default location if that is another.
    pub(super) fn documents(&self) -> impl Iterator<Item = &LeaseDocument> {
        std::iter::once(&self.document).chain(&self.default_document)
    }

    pub(super) async fn identify(&self, connector: &ConnectorIdentity) {
        let mut lease = self.lease.lock().await;
        lease.holder = connector.to_lease_holder(&lease.holder);
    }

    /// Returns the other instance that holds the lease. An instance that delivers reads the lease
    /// anyway, so only a command spends a request on this.
    pub(super) async fn other_holder(&self) -> Result<Option<String>, CosmosError> {
        let lease = self.lease.lock().await;
        if LeaseHolder::parse(&lease.holder).connector.is_some() {
            return Ok(lease.other_holder.clone());
        }
        match lease.default_holder().await? {
            None => self.document.holder().await,
            holder => Ok(holder),
        }
    }

    /// Fails if the lease is relocated and another instance holds the one at the default location.
    pub(super) async fn check_not_superseded(&self) -> Result<(), CosmosError> {
        match &self.default_document {
            Some(document) if document.holder().await?.is_some() => {
                Err(CosmosError::TakenOver(format!(
                    "an instance without {} is publishing",
                    ClientOptions::LEASE_CONTAINER
                )))
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn try_acquire(&self) -> Result<bool, CosmosError> {
        let mut lease = self.lease.lock().await;
        let result = lease.try_acquire().await;
        self.deadline.send_replace(lease.deadline());
        result
    }

    pub(super) async fn check_not_lost(&self) -> Result<(), CosmosError> {
        let error = self.lease.lock().await.loss_error.take();
        error.map_or(Ok(()), Err)
    }

    /// Runs `work`, and abandons it as soon as this instance may not hold the lease. That is checked
    /// before each step, so a process that was suspended does not even retry a request.
    pub(super) async fn while_held<T>(
        &self,
        work: impl Future<Output = Result<T, CosmosError>>,
    ) -> Result<T, CosmosError> {
        let mut work = Box::pin(work);
        let outcome = poll_fn(|context| {
            let deadline = *self.deadline.borrow();
            match deadline.is_some_and(|deadline| Instant::now() < deadline) {
                true => work.as_mut().poll(context).map(Some),
                false => Poll::Ready(None),
            }
        });
        if let Some(outcome) = outcome.await {
            return outcome;
        }
        drop(work);
        self.check_not_lost().await?;
        Err(CosmosError::TakenOver(NOT_RENEWED.to_owned()))
    }

    pub(super) async fn release(&self) -> Result<(), CosmosError> {
        let mut lease = self.lease.lock().await;
        self.deadline.send_replace(None);
        lease.release().await
    }
}

impl Drop for AutoRenewedLease {
    fn drop(&mut self) {
        self.renewal_task.abort();
    }
}
