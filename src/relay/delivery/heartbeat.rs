//! Heartbeat records and statements.

mod record;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::connection::SinkConnection;
use crate::config::{self, Settings};
use crate::model::{ErrorChain, Header, Record, RepeatLimiter, Sequence};
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::sink::{SinkDriver, SinkError};
use crate::source::HeartbeatTarget;
use record::HeartbeatRecord;

/// A task that emits heartbeats while a source is read: a record on a dedicated topic and a
/// statement in the database (`heartbeat.interval.ms`, Debezium's `HeartbeatImpl`). Dropping it
/// stops the task.
///
/// Events never depend on heartbeats, which use a separate producer and session. A failure is
/// logged and retried at the next interval.
pub(crate) struct Heartbeats {
    _guard: DropGuard,
}

impl Heartbeats {
    /// Starts sending heartbeats for the current source server.
    ///
    /// # Errors
    /// Fails if a transform cannot process the heartbeat record.
    pub(crate) fn start(
        heartbeat: &config::Heartbeat,
        config: &Settings,
        sink: &Arc<dyn SinkDriver>,
        database: Box<dyn HeartbeatTarget>,
    ) -> Result<Self, Failure> {
        let record = HeartbeatRecord::new(heartbeat, config)?;
        let task = HeartbeatTask {
            record,
            action: heartbeat.action.clone(),
            database,
            sink: sink.for_heartbeats().unwrap_or_else(|| sink.clone()),
            connection: None,
        };
        let cancel = CancellationToken::new();
        tokio::spawn(task.run(heartbeat.every, cancel.clone()));
        Ok(Self {
            _guard: cancel.drop_guard(),
        })
    }
}

/// The delivery timeout for a heartbeat record.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between polls for its delivery report.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

struct HeartbeatTask {
    /// `None` if the transforms drop the record.
    record: Option<HeartbeatRecord>,
    action: Option<String>,
    database: Box<dyn HeartbeatTarget>,
    sink: Arc<dyn SinkDriver>,
    connection: Option<SinkConnection>,
}

impl HeartbeatTask {
    async fn run(mut self, interval: Duration, cancel: CancellationToken) {
        let mut ticks = interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut log_limit = RepeatLimiter::default();
        let heartbeat_loop = async {
            loop {
                ticks.tick().await;
                failpoint::maybe_crash(CrashPoint::BeforeHeartbeat);
                match self.emit().await {
                    Ok(()) => log_limit.reset(),
                    Err(error) => {
                        let message = ErrorChain(&error).to_string();
                        if log_limit.is_due(&message, Instant::now().into_std()) {
                            tracing::warn!(
                                error = message,
                                "A heartbeat failed and will be retried at the next interval. Events are not affected."
                            );
                        }
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = cancel.cancelled() => {}
            () = heartbeat_loop => {}
        }
        if let Some(connection) = self.connection {
            connection.close().await;
        }
    }

    /// Runs the statement first, like `DatabaseHeartbeatImpl`, then sends the record even if the
    /// statement failed.
    async fn emit(&mut self) -> Result<(), Failure> {
        let action_result = self.execute_action().await;
        let send_result = self.send().await;
        if send_result.is_err()
            && let Some(connection) = self.connection.take()
        {
            connection.close().await;
        }
        action_result.and(send_result)
    }

    async fn execute_action(&self) -> Result<(), Failure> {
        let Some(action) = &self.action else {
            return Ok(());
        };
        Ok(self.database.execute(action).await?)
    }

    async fn send(&mut self) -> Result<(), Failure> {
        let Some(heartbeat) = &mut self.record else {
            return Ok(());
        };
        let [key, value] = heartbeat.serialize().await?;

        let connection = match &mut self.connection {
            Some(connection) => connection,
            None => self
                .connection
                .insert(SinkConnection::open(&self.sink).await?),
        };

        let headers: Vec<Header<'_>> = heartbeat.headers().collect();
        let record = Record {
            topic: heartbeat.topic.as_str(),
            partition: heartbeat.partition,
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers,
            timestamp: None,
            properties: &heartbeat.properties,
        };

        // A missing topic must not delay the next statement indefinitely.
        let delivery_result = timeout(DELIVERY_TIMEOUT, deliver(connection, &record)).await;
        Ok(delivery_result.unwrap_or(Err(SinkError::Unanswered(DELIVERY_TIMEOUT)))?)
    }
}

/// Sends the record and waits until it is acknowledged.
async fn deliver(connection: &mut SinkConnection, record: &Record<'_>) -> Result<(), SinkError> {
    let producer = &mut connection.producer;
    let mut is_sent = false;
    let mut reports = Vec::new();
    loop {
        if !is_sent {
            match producer.enqueue(Sequence(0), record) {
                Ok(()) => is_sent = true,
                // The sink is still looking up the topic's metadata.
                Err(SinkError::Full) => {}
                Err(error) => return Err(error),
            }
        }

        producer.poll();
        connection.reports.take(&mut reports);
        match (reports.pop(), producer.terminal_failure()) {
            (Some(report), _) => return Ok(report.outcome?),
            (None, Some(failure)) => return Err(failure.into()),
            (None, None) => sleep(POLL_INTERVAL).await,
        }
    }
}
