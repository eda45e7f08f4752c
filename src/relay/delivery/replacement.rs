//! The rule that replaces a producer which has reported no failure (rule R10).
//!
//! A producer is replaced if its credentials have changed, or if it has made no progress on its
//! oldest record for a while and nothing known explains that. In both cases, a new client must first
//! show that it would work. If the producer's own connections leave no room for one, they must show
//! that instead. While nothing is in flight, a failing health check takes the place of the oldest record.
//!
//! The rule does not ask why a client is stuck. librdkafka, for example, ignores the leaders of a
//! topic that was created again (issue 4898), and can forget all of its brokers (issue 5301).
//!
//! A producer's connections are closed before the next one resends its events. A request that has
//! left the process can still arrive later, unless exactly-once delivery has fenced that producer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::clock;
use crate::model::{Sequence, scale_interval};
use crate::sink::{Credentials, DeliveryReport, SinkProbe};

/// The time without progress after which a first producer is replaced. It lets the Kafka client
/// reconnect after an outage, and report a throttle, each of which takes up to 10 s.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout doubles with each replacement in a row, up to 32 minutes.
const MAX_DOUBLINGS: u32 = 6;
/// The timeout once the brokers reject the producer's credentials, and accept the new ones.
const REJECTED_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which one record can hold up all topics, because their producer is being drained.
const MAX_DRAIN_WAIT: Duration = Duration::from_secs(5);
const CREDENTIALS_INTERVAL: Duration = Duration::from_secs(10);
/// The time that a new client has to show that it works.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the rule is evaluated.
const INTERVAL: Duration = Duration::from_millis(200);

/// The reason to replace a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Reason {
    #[error("its credentials have changed, and the brokers accept the new ones")]
    NewCredentials,
    #[error("it has made no progress for {} s, although a new client works", .0.as_secs())]
    Stalled(Duration),
}

/// What the rule needs to know about a delivery.
pub(super) struct Facts<'d> {
    /// The number of records that have left the window.
    pub(super) acknowledged: u64,
    pub(super) in_flight: usize,
    /// The topic of the oldest record in flight.
    pub(super) topic: Option<&'d str>,
    /// Whether a problem with the brokers is being reported.
    pub(super) is_unhealthy: bool,
}

/// The state of the rule for one producer.
pub(super) struct ReplacementRule {
    probe: Option<Arc<dyn SinkProbe>>,
    /// The number of producers in a row that have stalled, which the next one takes over.
    pub(super) stalls: u32,
    next_evaluation: Instant,
    /// [`Facts::acknowledged`] at the last evaluation.
    acknowledged: u64,
    wait: Option<Wait>,
    credentials: Credentials,
    credentials_check: JoinSet<Credentials>,
    next_credentials_check: Instant,
}

/// The wait for one record, or for the health check.
struct Wait {
    started: Instant,
    /// The first record that was not yet in flight at the start, unless none was in flight. A slow
    /// broker can serve the earlier ones in any order, so each of them counts as progress.
    horizon: Option<Sequence>,
    stall: Stall,
}

/// A period without progress and without an explanation.
///
/// A new client must work after a third of the timeout, and again at its end. In between, the
/// producer can recover from an outage that has just ended, which causes no duplicates.
struct Stall {
    since: Instant,
    first_trial_passed_at: Option<Instant>,
    trial: JoinSet<bool>,
}

impl ReplacementRule {
    pub(super) fn new(probe: Option<Arc<dyn SinkProbe>>, stalls: u32) -> Self {
        let now = clock::now();
        Self {
            probe,
            stalls,
            next_evaluation: now,
            acknowledged: 0,
            wait: None,
            credentials: Credentials::Unchanged,
            credentials_check: JoinSet::new(),
            next_credentials_check: now + scale_interval(CREDENTIALS_INTERVAL),
        }
    }

    /// Starts afresh, for a producer that continues the same window.
    pub(super) fn restart(&mut self, probe: Option<Arc<dyn SinkProbe>>) {
        *self = Self {
            acknowledged: self.acknowledged,
            ..Self::new(probe, self.stalls)
        };
    }

    /// Returns whether the producer is to be replaced as soon as it holds no record.
    pub(super) fn has_new_credentials(&self) -> bool {
        matches!(self.credentials, Credentials::Proved { .. })
    }

    /// Returns whether the producer must be given no further record, so that it can be replaced.
    pub(super) fn is_draining(&self) -> bool {
        let is_short = |wait: &Wait| clock::elapsed(wait.started) < MAX_DRAIN_WAIT;
        self.has_new_credentials() && self.wait.as_ref().is_none_or(is_short)
    }

    pub(super) fn on_reports(&mut self, reports: &[DeliveryReport]) {
        if let Some(wait) = &mut self.wait
            && let Some(horizon) = wait.horizon
            && reports.iter().any(|report| report.sequence < horizon)
        {
            wait.stall = Stall::new(clock::now());
        }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.next_evaluation
    }

    /// Returns the reason to replace the producer now, whatever it holds. Never blocks.
    pub(super) fn evaluate(&mut self, facts: &Facts<'_>, now: Instant) -> Option<Reason> {
        self.next_evaluation = now + INTERVAL;
        let probe = self.probe.clone()?;
        self.follow_credentials(&probe, facts.topic, now);
        self.follow_wait(facts, now);

        let stall = &mut self.wait.as_mut()?.stall;
        if probe.is_broker_busy() {
            *stall = Stall::new(now);
            return None;
        }

        let backoff = 2_u32.pow(self.stalls.min(MAX_DOUBLINGS));
        let reason = if let Credentials::Proved { are_old_rejected } = self.credentials
            && are_old_rejected
            && now >= stall.since + REJECTED_TIMEOUT * backoff
        {
            Reason::NewCredentials
        } else if stall.is_confirmed(&probe, facts.topic, STALL_TIMEOUT * backoff, now) {
            Reason::Stalled(STALL_TIMEOUT * backoff)
        } else {
            return None;
        };

        self.stalls = self.stalls.saturating_add(1);
        Some(reason)
    }

    /// Takes the result of the last check of the credentials, and starts the next when it is due.
    fn follow_credentials(
        &mut self,
        probe: &Arc<dyn SinkProbe>,
        topic: Option<&str>,
        now: Instant,
    ) {
        if let Some(result) = self.credentials_check.try_join_next() {
            let credentials = result.unwrap_or(Credentials::Unchanged);
            if let Credentials::Unproved(reason) = &credentials
                && !matches!(self.credentials, Credentials::Unproved(_))
            {
                tracing::warn!(
                    "The producer's credentials have changed, but the new ones do not work: {reason}. This \
                     producer keeps the old ones, but a restart or an error would open one with the new ones."
                );
            }
            self.credentials = credentials;
            self.next_credentials_check = now + scale_interval(CREDENTIALS_INTERVAL);
        }

        if self.credentials_check.is_empty() && now >= self.next_credentials_check {
            let probe = Arc::clone(probe);
            let topic = topic.map(str::to_owned);
            self.credentials_check.spawn(async move {
                probe
                    .check_credentials(topic.as_deref(), TRIAL_TIMEOUT)
                    .await
            });
        }
    }

    /// Ends the wait if it is over, and starts the next.
    fn follow_wait(&mut self, facts: &Facts<'_>, now: Instant) {
        if self.acknowledged != facts.acknowledged {
            self.acknowledged = facts.acknowledged;

            // A broker that has needed the longer timeout will need it for the next record too.
            let wait = self.wait.take();
            if wait.is_none_or(|wait| now < wait.started + STALL_TIMEOUT) {
                self.stalls = 0;
            }
        }

        let has_records = facts.in_flight > 0;
        let is_waiting = has_records || facts.is_unhealthy;
        self.wait
            .take_if(|wait| !is_waiting || wait.horizon.is_some() != has_records);

        if is_waiting && self.wait.is_none() {
            let next = Sequence(facts.acknowledged + facts.in_flight as u64);
            self.wait = Some(Wait {
                started: now,
                horizon: has_records.then_some(next),
                stall: Stall::new(now),
            });
        }
    }
}

impl Stall {
    fn new(since: Instant) -> Self {
        Self {
            since,
            first_trial_passed_at: None,
            trial: JoinSet::new(),
        }
    }

    /// Runs the two trials, and returns `true` once the second has passed.
    fn is_confirmed(
        &mut self,
        probe: &Arc<dyn SinkProbe>,
        topic: Option<&str>,
        timeout: Duration,
        now: Instant,
    ) -> bool {
        match self.trial.try_join_next() {
            Some(Ok(true)) if self.first_trial_passed_at.is_some() => return true,
            Some(Ok(true)) => self.first_trial_passed_at = Some(now),
            Some(_) => *self = Self::new(now),
            None => {}
        }

        let next_trial = match self.first_trial_passed_at {
            None => self.since + timeout / 3,
            Some(passed_at) => passed_at + timeout * 2 / 3,
        };
        if self.trial.is_empty() && now >= next_trial {
            let probe = Arc::clone(probe);
            let topic = topic.map(str::to_owned);
            self.trial.spawn(async move {
                probe
                    .could_new_producer_deliver(topic.as_deref(), TRIAL_TIMEOUT)
                    .await
            });
        }
        false
    }
}
