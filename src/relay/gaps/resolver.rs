//! The background task that audits open gaps while this process reads the slot.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::audit::{GapAudit, Progress};
use crate::config::Config;
use crate::convert::STACK_BYTES;
use crate::model::{ErrorChain, ErrorClass, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::error::RelayError;
use crate::relay::log::gaps::{AuditResult, Gap, Gaps};

/// The bounds of the delay between audits of a gap. It doubles, because each audit scans a table.
const MIN_DELAY: Duration = Duration::from_secs(10);
const MAX_DELAY: Duration = Duration::from_secs(3600);
/// The number of audits of a gap that a migration may interrupt. The same error can also be
/// permanent, and must then become the gap's result.
const MAX_INTERRUPTIONS: u32 = 5;

#[derive(Clone)]
struct Resolver {
    config: Config,
    status: ConnectorStatus,
    gaps: Gaps,
}

/// The audits of one gap so far.
#[derive(Clone)]
struct Schedule {
    due_at: Instant,
    delay: Duration,
    last_message: String,
    interruptions: u32,
}

/// Starts the task. Dropping the returned set stops it.
pub(in crate::relay) fn start(
    config: &Config,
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
                let schedule = schedules.entry(key(gap)).or_insert_with(|| Schedule {
                    due_at: Instant::now(),
                    delay: scale_interval(MIN_DELAY),
                    last_message: String::new(),
                    interruptions: 0,
                });
                if schedule.due_at > Instant::now() {
                    continue;
                }
                match self.resolve_on_thread(gap, schedule).await {
                    Ok(updated) => *schedule = updated,
                    Err(error) => {
                        schedule.report_wait(gap, &ErrorChain(&error).to_string());
                        schedule.back_off();
                    }
                }
                schedule.due_at = Instant::now() + schedule.delay;
            }
        }
    }

    /// Audits a gap on a thread of its own, so that reading its rows does not delay the stream.
    /// Dropping the future stops the thread.
    async fn resolve_on_thread(
        &self,
        gap: &Gap,
        schedule: &Schedule,
    ) -> Result<Schedule, RelayError> {
        let (resolver, gap, mut schedule) = (self.clone(), gap.clone(), schedule.clone());
        let (mut sender, receiver) = oneshot::channel();
        let span = tracing::Span::current();
        let audit = move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().map_err(RelayError::Runtime);
            let result = runtime.and_then(|runtime| {
                runtime.block_on(async {
                    tokio::select! {
                        result = Box::pin(resolver.resolve(&gap, &mut schedule)).instrument(span) => result,
                        () = sender.closed() => Err(RelayError::Overdue),
                    }
                })
            });
            // The receiver is gone if the connector has stopped.
            let _ = sender.send(result.map(|()| schedule));
        };
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn(audit).map_err(RelayError::Runtime)?;
        receiver.await.unwrap_or(Err(RelayError::Overdue))
    }

    async fn resolve(&self, gap: &Gap, schedule: &mut Schedule) -> Result<(), RelayError> {
        let (id, cause) = (gap.id, &gap.cause);
        let mut on_missing = drop;
        let audit = GapAudit::run_with(&self.config, gap, Some(&self.gaps), &mut on_missing);
        let progress = tokio::select! {
            biased;
            () = self.gaps.wait_until_explained(gap) => {
                tracing::debug!("The position in Kafka accounts for the slot's progress before the crash.");
                self.gaps.replace(gap, None).await?;
                return Ok(());
            }
            progress = Box::pin(audit) => progress,
        };
        let audited = match progress {
            Ok(Progress::Waiting(reason)) => {
                schedule.report_wait(gap, &reason);
                return Ok(());
            }
            Ok(Progress::Done(result)) => {
                let counts = &result.audit.counts;
                let is_clear = gap.is_tentative
                    && gap.backfill.is_none()
                    && counts.missing == counts.unsendable;
                if is_clear && !result.is_complete() {
                    report_unverified(&result.summary());
                }
                (!is_clear && !result.is_complete()).then(|| result.apply_to(gap))
            }
            // The stream has logged in, so the credentials may be in the middle of a rotation.
            Err(error) if error.class().is_transient() || error.is_auth_failure() => {
                return Err(error);
            }
            Err(RelayError::Source(error))
                if error.is_undefined_name() && schedule.interruptions < MAX_INTERRUPTIONS =>
            {
                schedule.interruptions += 1;
                schedule.report_wait(gap, &error.to_string());
                return Ok(());
            }
            Err(error) if gap.is_tentative && gap.backfill.is_none() => {
                report_unverified(&ErrorChain(&error));
                None
            }
            // An earlier result remains true.
            Err(_) if gap.result.is_some() => Some(gap.clone()),
            Err(error) => Some(Gap {
                result: Some(AuditResult {
                    missing: 0,
                    summary: format!("the audit failed: {}", ErrorChain(&error)),
                }),
                is_tentative: false,
                ..gap.clone()
            }),
        };
        schedule.back_off();
        if !self.gaps.replace(gap, audited.as_ref()).await? {
            return Ok(());
        }
        match audited {
            None if gap.is_tentative => {
                tracing::debug!("The background audit has found no missing event.");
            }
            None => tracing::info!("Gap {id} closed: no event is missing, although {cause}."),
            Some(gap) => {
                let message = gap.view(&self.config, self.gaps.can_store()).description;
                if schedule.is_news(&message) {
                    tracing::error!("{message}");
                    self.status.record_error(ErrorClass::Fatal, &message);
                }
            }
        }
        Ok(())
    }
}

/// Logs that the audit of a tentative gap was inconclusive.
fn report_unverified(reason: &dyn std::fmt::Display) {
    tracing::info!(
        "No gap was opened after a crash, a change of the publication's owner or the creation of an outbox, but \
         the events of that period could not all be verified: {reason}."
    );
}

impl Schedule {
    fn back_off(&mut self) {
        self.delay = (self.delay * 2).min(MAX_DELAY);
    }

    /// Logs why a gap has no result yet, unless that has been reported.
    fn report_wait(&mut self, gap: &Gap, reason: &str) {
        if !gap.is_tentative && gap.ongoing.is_none() && self.is_news(reason) {
            tracing::info!("Gap {} cannot be audited yet: {reason}.", gap.id);
        }
    }

    /// Returns whether the message differs from the last one.
    fn is_news(&mut self, message: &str) -> bool {
        std::mem::replace(&mut self.last_message, message.to_owned()) != message
    }
}
