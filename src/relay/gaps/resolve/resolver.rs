//! The background task that audits open gaps while this process reads the log.

use std::collections::HashMap;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, MutexGuard, oneshot};
use tokio::task::JoinSet;
use tracing::Instrument;

use super::audit::GapAudit;
use super::outcome::GapOutcome;
use super::schedule::{MAX_ATTEMPTS, Schedule};
use crate::clock;
use crate::config::Settings;
use crate::convert::STACK_BYTES;
use crate::model::{Cause, ErrorChain, ErrorClass, GapAuditOptions, Problem};
use crate::ops::ConnectorStatus;
use crate::panics::inherit_watch;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::relay::gaps::ledger::{AuditResult, Gap};

/// Held during an audit, so that a process has the clients and buffers of only one.
pub(super) static AUDIT_LOCK: Mutex<()> = Mutex::const_new(());

/// A hold on the [`AUDIT_LOCK`].
pub(in crate::relay) type AuditPermit = MutexGuard<'static, ()>;

/// The ledger and the rows of a connector that is running.
pub(in crate::relay) trait AuditedLog: Clone + Send + Sync + 'static {
    fn settings(&self) -> &Settings;

    /// Returns the connector's [`routing_hash`](crate::relay::gaps::ledger::routing_hash).
    fn routing(&self) -> u32;

    /// Returns whether gaps survive a restart.
    fn can_store(&self) -> bool;

    /// Waits until a gap is open while this process reads the log, and returns the open gaps. It must
    /// not return more often than every few seconds.
    fn open_gaps(&self) -> impl Future<Output = Vec<Gap>> + Send;

    /// Waits until the gap is known to need no audit, which for most gaps is never.
    async fn wait_until_explained(&self, gap: &Gap);

    /// Waits until a gap that has ended can be audited, or returns the reason that this may take long.
    async fn wait_until_auditable(&self, gap: &Gap) -> Result<Option<String>, Failure>;

    /// Audits a gap within the [limits](crate::relay::audit::Limits).
    async fn audit(&self, gap: &Gap, permit: AuditPermit) -> Result<GapAudit, Failure>;

    /// Stores a gap's audited version, or closes it. Returns `false` if the gap has changed or been
    /// closed in the meantime.
    async fn replace(&self, old: &Gap, new: Option<&Gap>) -> Result<bool, Failure>;

    /// Adds a tentative gap to the unverified period, and returns that period.
    async fn add_unverified(&self, gap: &Gap, result: &AuditResult) -> Result<Gap, Failure>;
}

#[derive(Clone)]
struct Resolver<L> {
    log: L,
    status: ConnectorStatus,
}

/// Starts the task. Dropping the returned set stops it.
pub(in crate::relay) fn start(log: impl AuditedLog, status: &ConnectorStatus) -> JoinSet<()> {
    let resolver = Resolver {
        log,
        status: status.clone(),
    };
    let mut tasks = JoinSet::new();
    tasks.spawn(resolver.run().in_current_span());
    tasks
}

/// Runs an audit on a thread of its own, so that reading its rows does not delay the stream. Dropping
/// the future stops the thread.
pub(super) fn run_on_thread<T, F>(
    audit: impl FnOnce() -> F + Send + 'static,
) -> BoxFuture<'static, Result<T, Failure>>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Failure>>,
{
    let (mut sender, receiver) = oneshot::channel::<Result<T, Failure>>();
    let span = tracing::Span::current();
    let run = move || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().map_err(Failure::Runtime);
        let result = runtime.and_then(|runtime| {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    result = Box::pin(audit()).instrument(span) => result,
                    () = sender.closed() => Err(Failure::Overdue),
                }
            })
        });
        // The receiver is gone if the connector has stopped.
        let _ = sender.send(result);
    };

    let thread = std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(inherit_watch(run));
    Box::pin(async move {
        thread.map_err(Failure::Runtime)?;
        receiver.await.unwrap_or(Err(Failure::Overdue))
    })
}

impl<L: AuditedLog> Resolver<L> {
    async fn run(self) {
        let mut schedules = HashMap::new();
        loop {
            let open = self.log.open_gaps().await;
            let key = |gap: &Gap| (gap.id, gap.until_xid);
            schedules.retain(|known, _| open.iter().any(|gap| key(gap) == *known));
            for gap in &open {
                let schedule = schedules.entry(key(gap)).or_insert_with(Schedule::new);
                if schedule.is_finished || schedule.due_at > clock::now() {
                    continue;
                }
                match self.resolve_on_thread(gap, schedule).await {
                    Ok(updated) => *schedule = updated,
                    Err(error) => {
                        schedule.report_wait(gap, &ErrorChain(&error).to_string());
                        schedule.back_off();
                    }
                }
                schedule.due_at = clock::now() + schedule.delays.peek();
            }
        }
    }

    async fn resolve_on_thread(&self, gap: &Gap, schedule: &Schedule) -> Result<Schedule, Failure> {
        let resolver = self.clone();
        let gap = gap.clone();
        let mut schedule = schedule.clone();
        run_on_thread(move || async move {
            Box::pin(resolver.resolve(gap, &mut schedule)).await?;
            Ok(schedule)
        })
        .await
    }

    async fn resolve(&self, mut gap: Gap, schedule: &mut Schedule) -> Result<(), Failure> {
        let original = gap.clone();
        let outcome = tokio::select! {
            biased;
            () = self.log.wait_until_explained(&original) => {
                tracing::debug!("The position in Kafka accounts for the slot's progress before the crash.");
                self.log.replace(&gap, None).await?;
                return Ok(());
            }
            outcome = Box::pin(self.attempt(&mut gap, schedule)) => outcome?,
        };
        if let Some(outcome) = outcome {
            schedule.back_off();
            let is_stored = self.store(&gap, outcome, schedule).await?;
            schedule.is_finished &= is_stored;
        }
        Ok(())
    }

    /// Stores an attempt in the gap, and then audits it. Returns `None` to try again later.
    async fn attempt(
        &self,
        gap: &mut Gap,
        schedule: &mut Schedule,
    ) -> Result<Option<GapOutcome>, Failure> {
        let wait = match gap.reason_to_wait() {
            None => self.log.wait_until_auditable(gap).await,
            reason => Ok(reason),
        };
        match wait {
            Ok(None) => {}
            Ok(Some(reason)) => {
                schedule.report_wait(gap, &reason);
                return Ok(None);
            }
            Err(error) => return Ok(schedule.on_error(gap, &error)),
        }
        if let Some(reason) = self.find_refusal(gap, schedule) {
            schedule.is_finished = true;
            return Ok(Some(GapOutcome::without_result(gap, reason)));
        }
        let permit = AUDIT_LOCK.lock().await;
        if !schedule.has_open_attempt {
            let counted = Gap {
                attempts: gap.attempts + 1,
                ..gap.clone()
            };
            if !self.log.replace(gap, Some(&counted)).await? {
                return Ok(None);
            }
            (*gap, schedule.has_open_attempt) = (counted, true);
        }
        tracing::info!(
            "Auditing {} (attempt {} of {MAX_ATTEMPTS}). Delivery continues.",
            gap.subject(),
            gap.attempts
        );
        failpoint::maybe_crash(CrashPoint::DuringAudit);
        let is_rerouted = gap.is_rerouted(self.log.routing());
        let audit = Box::pin(self.log.audit(gap, permit));
        let outcome = schedule.run_audit(gap, is_rerouted, audit).await;
        if schedule.has_open_attempt {
            // An outage does not count. If the database is unavailable, the attempt is reused instead.
            let refunded = Gap {
                attempts: gap.attempts.saturating_sub(1),
                ..gap.clone()
            };
            let result = self.log.replace(gap, Some(&refunded)).await;
            schedule.has_open_attempt = !matches!(result, Ok(true));
        }
        Ok(outcome)
    }

    /// Returns the reason that a gap must not be audited automatically.
    fn find_refusal(&self, gap: &Gap, schedule: &Schedule) -> Option<String> {
        let is_disabled = self.log.settings().gap_audit.max_bytes == 0;
        // The rows of a paid debt were acknowledged, so no topic is read.
        if is_disabled && !gap.is_paid() {
            return Some(format!(
                "automatic audits are disabled ({}=0)",
                GapAuditOptions::MAX_BYTES
            ));
        }
        (gap.attempts >= MAX_ATTEMPTS && !schedule.has_open_attempt).then(|| {
            format!("the automatic audit gave up after {MAX_ATTEMPTS} interrupted attempts")
        })
    }

    /// Stores and logs an outcome. Returns `false` if the gap has changed in the meantime.
    async fn store(
        &self,
        gap: &Gap,
        outcome: GapOutcome,
        schedule: &mut Schedule,
    ) -> Result<bool, Failure> {
        let log = &self.log;
        let describe = |gap: &Gap| {
            gap.view(log.settings(), log.routing(), log.can_store())
                .description
        };
        let audited = match &outcome {
            GapOutcome::Open(audited) => Some(&**audited),
            GapOutcome::Proven | GapOutcome::PublishedAtCreation(_) => None,
            GapOutcome::Unverified(result) => {
                // This comes first, so that a kill cannot leave the period without a record.
                let period = self.log.add_unverified(gap, result).await?;
                if period.is_quiet() {
                    tracing::info!("{}", describe(&period));
                } else {
                    tracing::warn!(cause = %Cause::GapUnverified, "{}", describe(&period));
                }
                None
            }
        };
        if !self.log.replace(gap, audited).await? {
            return Ok(false);
        }
        let (id, cause) = (gap.id, &gap.cause);
        match outcome {
            // A change of the publication is rare enough to be worth a line.
            GapOutcome::Proven if gap.is_tentative && !gap.holds_cleanup => {
                tracing::debug!("The background audit has found no missing event.");
            }
            GapOutcome::Proven => {
                tracing::info!("Gap {id} closed: no event is missing, although {cause}.")
            }
            GapOutcome::PublishedAtCreation(reason) => tracing::info!(
                "No gap was opened for an outbox that was created and published in one transaction, but the \
                 events of that transaction could not be verified: {reason}."
            ),
            GapOutcome::Unverified(_) => {}
            GapOutcome::Open(gap) => {
                let message = describe(&gap);
                if schedule.is_news(&message) {
                    let problem = Problem::new(Cause::GapOpen, message);
                    tracing::error!(cause = %problem.cause, "{problem}");
                    self.status.record_problem(ErrorClass::Fatal, &problem);
                }
            }
        }
        Ok(true)
    }
}
