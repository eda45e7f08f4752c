//! Looks after a session that reads stored rows. It notices nothing itself while the rows wait for a
//! broker or a person.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::model::scale_interval;
use crate::relay::error::Failure;
use crate::relay::event::scan::ScanActivity;
use crate::source::advisory::Advisory;
use crate::source::postgres::{SlotReader, SlotServer, SlotSession, SourceError, SourceOptions};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// This is less than the time after which the server ends the session of an unreachable client.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// The time without an acknowledgement from which the rows count as waiting.
const MIN_WAIT: Duration = Duration::from_secs(2);
/// The time for which a transaction may wait, and so keep vacuum from removing any table's dead rows.
const MAX_TRANSACTION_WAIT: Duration = Duration::from_secs(300);
/// The interval between the checks for a shutdown during a wait.
const SHUTDOWN_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::relay::wal) struct ReaderWatch<'w> {
    /// Another session than the reader's, which can have unread rows.
    pub(in crate::relay::wal) observer: &'w dyn SlotSession,
    /// The reader's server process, if its claim on the slot is what excludes other instances. Once that
    /// is lost, one of them can stream newer changes, which these rows would then follow.
    pub(in crate::relay::wal) claimant: Option<i32>,
    pub(in crate::relay::wal) servers: &'w dyn SlotServer,
    pub(in crate::relay::wal) source: &'w SourceOptions,
}

impl ReaderWatch<'_> {
    /// Returns as soon as no more rows may be sent. `transaction` is the reader with its server process,
    /// if it still has a transaction.
    pub(super) async fn run(
        &self,
        mut transaction: Option<(&dyn SlotReader, i32)>,
        activity: &ScanActivity,
    ) -> Failure {
        let mut wait = Wait::new(activity);
        let mut checked_at = Instant::now();
        loop {
            sleep(scale_interval(CHECK_INTERVAL)).await;
            let check = async {
                self.check_claim().await?;
                if let Some((reader, backend)) = transaction
                    && self.release_if_harmful(reader, backend, &mut wait).await?
                {
                    transaction = None;
                }

                let is_due = checked_at.elapsed() >= scale_interval(SHUTDOWN_CHECK_INTERVAL);
                if wait.duration() >= MIN_WAIT && is_due {
                    self.check_shutdown().await?;
                    checked_at = Instant::now();
                }
                Ok::<_, SourceError>(())
            };
            match timeout(CHECK_TIMEOUT, check).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return error.into(),
                Err(_) => {
                    let seconds = CHECK_TIMEOUT.as_secs();
                    return Failure::Silent { seconds };
                }
            }
        }
    }

    async fn check_claim(&self) -> Result<(), SourceError> {
        let slot = &self.source.slot;
        if self.claimant.is_some() && self.observer.slot_claimant(slot).await? != self.claimant {
            let reason = "the snapshot's database session has ended";
            return Err(SourceError::NotYet(reason.to_owned()));
        }
        Ok(())
    }

    /// Rolls the transaction back if it has waited too long, or waits while another session waits for it.
    /// The rows in memory still wait, so the snapshot begins again only when the cause is gone.
    async fn release_if_harmful(
        &self,
        reader: &dyn SlotReader,
        backend: i32,
        wait: &mut Wait<'_>,
    ) -> Result<bool, SourceError> {
        if wait.duration() < MIN_WAIT {
            return Ok(false);
        }

        let is_blocking = self.observer.is_blocking(backend).await.unless_refused()?;
        // The scan may have continued during that query.
        let duration = wait.duration();
        let reason = match is_blocking {
            _ if duration < MIN_WAIT => return Ok(false),
            Some(true) => "another session is waiting for it",
            None => "the server does not say whether another session is waiting for it",
            Some(false) if duration < scale_interval(MAX_TRANSACTION_WAIT) => {
                return Ok(false);
            }
            Some(false) => "it holds back vacuum",
        };

        reader.roll_back().await?;
        tracing::warn!(
            "The snapshot cannot continue at present. Its transaction was rolled back, because {reason}. If rows \
             are still unread, it will begin again, without those that have been deleted by then."
        );
        Ok(true)
    }

    /// Fails if a smart shutdown is waiting for the sessions to end.
    async fn check_shutdown(&self) -> Result<(), SourceError> {
        let (source, server) = (self.source, self.observer.server());
        self.servers.check_accepts_connections(source, server).await
    }
}

/// The time for which a scan has neither read from the database nor had a row acknowledged.
struct Wait<'a> {
    activity: &'a ScanActivity,
    rows: u64,
    since: Instant,
}

impl<'a> Wait<'a> {
    fn new(activity: &'a ScanActivity) -> Self {
        Self {
            activity,
            rows: 0,
            since: Instant::now(),
        }
    }

    fn duration(&mut self) -> Duration {
        let rows = self.activity.rows_acknowledged();
        if self.activity.is_reading() || rows != self.rows {
            (self.rows, self.since) = (rows, Instant::now());
        }
        self.since.elapsed()
    }
}
