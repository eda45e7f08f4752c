//! The background task that audits open gaps while this process reads the slot.

use std::collections::HashMap;

use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinSet;
use tracing::Instrument;

use super::audit::{GapAudit, wait_until_auditable};
use super::outcome::Outcome;
use super::schedule::{MAX_ATTEMPTS, Schedule};
use crate::clock;
use crate::config::PostgresSettings;
use crate::convert::STACK_BYTES;
use crate::model::{Cause, ErrorChain, ErrorClass, GapAuditOptions, Problem};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::relay::log::gaps::{BackfillState, Gap, Gaps};

/// Held during an audit, so that a process has the clients and buffers of only one.
static AUDIT_LOCK: Mutex<()> = Mutex::const_new(());

#[derive(Clone)]
struct Resolver {
    config: PostgresSettings,
    status: ConnectorStatus,
    gaps: Gaps,
}

/// Starts the task. Dropping the returned set stops it.
pub(in crate::relay) fn start(
    config: &PostgresSettings,
    status: &ConnectorStatus,
    gaps: &Gaps,
) -> JoinSet<()> {
    let resolver = Resolver {
        config: config.clone(),
        status: status.clone(),
        gaps: gaps.clone(),
    };
    let mut tasks = JoinSet::new();
    tasks.spawn(resolver.run().in_current_span());
    tasks
}

impl Resolver {
    async fn run(self) {
        let mut schedules = HashMap::new();
        loop {
            let open = self.gaps.open_gaps().await;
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

    /// Audits a gap on a thread of its own, so that reading its rows does not delay the stream.
    /// Dropping the future stops the thread.
    async fn resolve_on_thread(&self, gap: &Gap, schedule: &Schedule) -> Result<Schedule, Failure> {
        let (resolver, gap, mut schedule) = (self.clone(), gap.clone(), schedule.clone());
        let (mut sender, receiver) = oneshot::channel();
        let span = tracing::Span::current();
        let audit = move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().map_err(Failure::Runtime);
            let result = runtime.and_then(|runtime| {
                runtime.block_on(async {
                    tokio::select! {
                        biased;
                        result = Box::pin(resolver.resolve(gap, &mut schedule)).instrument(span) => result,
                        () = sender.closed() => Err(Failure::Overdue),
                    }
                })
            });
            // The receiver is gone if the connector has stopped.
            let _ = sender.send(result.map(|()| schedule));
        };
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn(audit).map_err(Failure::Runtime)?;
        receiver.await.unwrap_or(Err(Failure::Overdue))
    }

    async fn resolve(&self, mut gap: Gap, schedule: &mut Schedule) -> Result<(), Failure> {
        let original = gap.clone();
        let outcome = tokio::select! {
            biased;
            () = self.gaps.wait_until_explained(&original) => {
                tracing::debug!("The position in Kafka accounts for the slot's progress before the crash.");
                self.gaps.replace(&gap, None).await?;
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
    ) -> Result<Option<Outcome>, Failure> {
        match wait_until_auditable(&self.config, gap, true).await {
            Ok(None) => {}
            Ok(Some(reason)) => {
                schedule.report_wait(gap, &reason);
                return Ok(None);
            }
            Err(error) => return Ok(schedule.on_error(gap, &error)),
        }
        if let Some(reason) = self.find_refusal(gap, schedule) {
            schedule.is_finished = true;
            return Ok(Some(Outcome::without_result(gap, reason)));
        }
        let _lock = AUDIT_LOCK.lock().await;
        if !schedule.has_open_attempt {
            let counted = Gap {
                attempts: gap.attempts + 1,
                ..gap.clone()
            };
            if !self.gaps.replace(gap, Some(&counted)).await? {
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
        let mut on_missing = drop;
        let audit = GapAudit::run_with(&self.config, gap, Some(&self.gaps), &mut on_missing);
        let outcome = schedule
            .run_audit(gap, gap.is_rerouted(&self.config), Box::pin(audit))
            .await;
        if schedule.has_open_attempt {
            // An outage does not count. If the database is unavailable, the attempt is reused instead.
            let refunded = Gap {
                attempts: gap.attempts.saturating_sub(1),
                ..gap.clone()
            };
            let result = self.gaps.replace(gap, Some(&refunded)).await;
            schedule.has_open_attempt = !matches!(result, Ok(true));
        }
        Ok(outcome)
    }

    /// Returns the reason that a gap must not be audited automatically.
    fn find_refusal(&self, gap: &Gap, schedule: &Schedule) -> Option<String> {
        let is_disabled = self.config.gap_audit.max_bytes == 0;
        // The rows of a backfill were acknowledged, so only the statistics remain to be checked.
        if is_disabled && !gap.has_backfill(BackfillState::Sent) {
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
        outcome: Outcome,
        schedule: &mut Schedule,
    ) -> Result<bool, Failure> {
        let describe = |gap: &Gap| gap.view(&self.config, self.gaps.can_store()).description;
        let audited = match &outcome {
            Outcome::Open(audited) => Some(&**audited),
            Outcome::Proven | Outcome::PublishedAtCreation(_) => None,
            Outcome::Unverified(result) => {
                // This comes first, so that a kill cannot leave the period without a record.
                let period = self.gaps.add_unverified(gap, result).await?;
                tracing::warn!(cause = %Cause::GapUnverified, "{}", describe(&period));
                None
            }
        };
        if !self.gaps.replace(gap, audited).await? {
            return Ok(false);
        }
        let (id, cause) = (gap.id, &gap.cause);
        match outcome {
            // A change of the publication is rare enough to be worth a line.
            Outcome::Proven if gap.is_tentative && !gap.holds_cleanup => {
                tracing::debug!("The background audit has found no missing event.");
            }
            Outcome::Proven => {
                tracing::info!("Gap {id} closed: no event is missing, although {cause}.")
            }
            Outcome::PublishedAtCreation(reason) => tracing::info!(
                "No gap was opened for an outbox that was created and published in one transaction, but the \
                 events of that transaction could not be verified: {reason}."
            ),
            Outcome::Unverified(_) => {}
            Outcome::Open(gap) => {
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
