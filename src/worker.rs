//! Worker mode: runs the connectors in a Kafka Connect cluster's config topic (rule R7).
//!
//! - `records` reads and writes Connect's record formats, `store` follows the topic, and `retention`
//!   checks that it keeps its records.
//! - `plan` decides which connectors run, `fleet` applies that, and `member` runs one.
//! - `sharing` leaves connectors to the replicas that `preference` selects.
//! - `reporter` tells the other replicas about the connectors, in the format of `status_records`.
//! - `requests` turns the REST API's requests into records.
//! - `idle_slots` watches the slots of deleted connectors.
//! - `offsets` lets Kafka Connect take the connectors back.
//! - `host` has all I/O apart from the config topic, so that tests can replace it.
//!
//! There is no leader. Every replica applies the topic's records in order, and runs every connector
//! that it does not leave to another. As with files, the source decides which replica delivers and
//! which stands by.

mod fleet;
mod host;
mod idle_slots;
mod member;
mod offsets;
mod plan;
mod preference;
mod records;
mod reporter;
mod requests;
mod retention;
mod sharing;
mod status_records;
mod store;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use member::StatusFactory;
pub(crate) use store::ConfigStore;

use crate::config::{Connector, WorkerConfig};
use crate::model::{Problem, scale_interval};
use crate::ops::{Freshness, Monitor, Registrar, WorkerStatus};
use crate::relay::RunFailure;
use fleet::Fleet;
use host::{ThreadHost, WorkerHost};
use member::Launcher;
use retention::RetentionWatch;

/// The interval between reads of the config topic, unless a request needs one.
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a connector that cannot be loaded is tried again, and the group is checked.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The time by which storing the final offsets can delay the exit.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of configurations that are validated at a time, each on its own thread.
const MAX_VALIDATIONS: usize = 4;

/// A worker that has not been started.
pub(crate) struct Worker {
    shared: Arc<Shared>,
    exits: mpsc::Receiver<RunFailure>,
}

/// What the worker's loop shares with the requests.
struct Shared {
    config: Arc<WorkerConfig>,
    host: Arc<dyn WorkerHost>,
    state: Mutex<State>,
    freshness: Arc<Freshness>,
    validations: Semaphore,
    started_at: Instant,
    shutdown: CancellationToken,
}

struct State {
    store: ConfigStore,
    freshness: Arc<Freshness>,
    fleet: Fleet,
    status: WorkerStatus,
    retention: RetentionWatch,
    /// The reason that nothing may be written or started.
    obstacle: Option<Problem>,
    next_retry: Instant,
}

impl Worker {
    pub(crate) fn new(
        config: Arc<WorkerConfig>,
        files: Vec<Connector>,
        monitor: &Monitor,
        new_status: StatusFactory,
        shutdown: CancellationToken,
    ) -> Self {
        let host = Arc::new(ThreadHost {
            config: Arc::clone(&config),
            shutdown: shutdown.clone(),
        });
        Self::with_host(host, config, files, monitor, new_status, shutdown)
    }

    fn with_host(
        host: Arc<dyn WorkerHost>,
        config: Arc<WorkerConfig>,
        files: Vec<Connector>,
        monitor: &Monitor,
        new_status: StatusFactory,
        shutdown: CancellationToken,
    ) -> Self {
        let (exit_sender, exits) = mpsc::channel(1);
        let freshness = Arc::<Freshness>::default();
        let launcher = Launcher {
            freshness: Arc::clone(&freshness),
            config: Arc::clone(&config),
            host: Arc::clone(&host),
            monitor: monitor.clone(),
            new_status,
            exits: exit_sender,
            shutdown: shutdown.clone(),
        };
        let state = State {
            store: ConfigStore::new(Arc::clone(&config.settings.topic)),
            freshness: Arc::clone(&freshness),
            fleet: Fleet::new(launcher, files),
            status: monitor.enable_worker(),
            retention: RetentionWatch::default(),
            obstacle: None,
            next_retry: Instant::now(),
        };
        let shared = Arc::new(Shared {
            config,
            host,
            state: Mutex::new(state),
            freshness,
            validations: Semaphore::new(MAX_VALIDATIONS),
            started_at: Instant::now(),
            shutdown,
        });
        Self { shared, exits }
    }

    pub(crate) fn registrar(&self) -> Arc<dyn Registrar> {
        Arc::new(requests::Requests(Arc::clone(&self.shared)))
    }

    /// Follows the config topic until a shutdown is requested, and then stops the connectors.
    ///
    /// # Errors
    /// Returns the error of the first connector that fails with `outboxd.on.fatal=exit`.
    pub(crate) async fn run(mut self) -> Result<(), RunFailure> {
        let shared = &self.shared;
        let topic = &*shared.config.settings.topic;
        let follow = async {
            // Connectors from files do not wait for the brokers.
            shared.state.lock().await.reconcile(false).await;
            loop {
                shared.state.lock().await.refresh(false).await;
                let demand = shared.freshness.wait_for_demand();
                let _ = tokio::time::timeout(scale_interval(READ_INTERVAL), demand).await;
            }
        };
        // After a shutdown request, `follow` would replace the connectors that are still stopping.
        let exit = tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => None,
            exit = self.exits.recv() => exit,
            never = follow => never,
        };
        shared.shutdown.cancel();
        let mut state = shared.state.lock().await;
        state.fleet.join().await;
        if state.obstacle.is_none() {
            let write = state.fleet.offsets.write_all(topic);
            if tokio::time::timeout(FINAL_WRITE_TIMEOUT, write)
                .await
                .is_err()
            {
                tracing::warn!(
                    "Debezium's offsets were not stored in time. A return to Kafka Connect needs the \
                     steps that `outboxd adopt` prints."
                );
            }
        }
        let failure = exit.or_else(|| self.exits.try_recv().ok());
        failure.map_or(Ok(()), Err)
    }
}

impl State {
    /// Reads the topic to its end, applies it, and stores the offsets that are due. Listing groups is
    /// slow on a large cluster, so the group is checked only if something may be written or started.
    async fn refresh(&mut self, is_before_write: bool) {
        let is_retry_due = self.next_retry <= Instant::now();
        if is_retry_due {
            self.next_retry = Instant::now() + scale_interval(RETRY_INTERVAL);
        }
        let needs_check = is_before_write || is_retry_due || self.obstacle.is_some();
        self.freshness.begin_read();
        let read = self.store.read().await;
        let has_read = read.is_ok();
        self.obstacle = match read {
            Ok(has_news) if has_news || needs_check => self.store.check_group().await.err(),
            read => read.err(),
        };
        self.reconcile(is_retry_due).await;
        self.freshness.end_read(has_read);

        if has_read {
            self.retention.check_if_due(&*self.store.topic).await;
            self.status.set_loaded(self.store.cluster_id.clone());
        }
        self.status
            .report(self.obstacle.clone().or_else(|| self.retention.problem()));
        self.fleet
            .store_offsets(&*self.store.topic, self.obstacle.as_ref())
            .await;
    }

    async fn reconcile(&mut self, is_retry_due: bool) {
        let (stored, obstacle) = (self.store.connectors(), self.obstacle.as_ref());
        self.fleet.reconcile(stored, obstacle, is_retry_due).await;
    }
}
