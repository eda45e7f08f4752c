//! The queries on a table that only feed metrics and warnings. Delivery continues without them.

use std::time::Duration;

use super::{MIN_BACKLOG_ROWS, PolledTable};
use crate::clock;
use crate::config::Polling;
use crate::model::{Cause, OldestEvent, Problem};
use crate::relay::error::Failure;
use crate::relay::poll::backlog::dead_rows_finding;
use crate::relay::poll::stranded::StrandedWatch;
use crate::source::DatabaseError;
use crate::source::advisory::QueryError;
use crate::source::poll::Backlog;
use crate::source::poll::interface::PollSession;

/// The pause between polls from which its reason is logged, and how often that is done.
const NOTABLE_PAUSE: Duration = Duration::from_millis(100);
const EXPLANATION_INTERVAL: Duration = Duration::from_secs(600);
/// The number of consecutive refusals that is reported. A migration can cause one.
const LASTING_REFUSALS: u64 = 2;

impl PolledTable {
    /// Refreshes the metrics of the undelivered rows, and the problems that need a query.
    pub(in crate::relay::poll) async fn report(
        &mut self,
        session: &dyn PollSession,
        polling: &Polling,
        holds_locks: bool,
    ) -> Result<(), Failure> {
        // Another refusal would abort the transaction that holds the locks.
        let may_count = self.is_counted || !holds_locks;
        let has_backlog = self.has_backlog && self.is_counted && self.is_readable();
        if may_count && (has_backlog || self.must_count || self.counts.is_due(clock::now())) {
            self.report_rows(session, polling).await?;
            self.check_default_mark(session).await?;
        }
        self.metrics.set_rejected_rows(self.blocked.count());

        let detail = session.find_frozen_instance(&self.mapping).await;
        let detail = self.tolerate_refusal(session, "other instances", detail);
        let detail = detail.await?.flatten();
        self.frozen_instance = detail.map(|detail| Problem::new(Cause::InstanceFrozen, detail));
        Ok(())
    }

    /// Puts a count into the metrics. Returns `None` if the server has refused it.
    pub(in crate::relay::poll) async fn record_backlog(
        &self,
        session: &dyn PollSession,
        count: Result<Backlog, DatabaseError>,
    ) -> Result<Option<Backlog>, Failure> {
        const SUBJECT: &str = "backlog";
        let metrics = &self.metrics;
        metrics.set_undated(!self.mapping.has_creation_time());
        metrics.set_default_mark(self.mapping.has_default_mark());

        let backlog = self.tolerate_refusal(session, SUBJECT, count).await?;
        let is_owned = !self.share.is_empty();
        match backlog {
            Some(rows) => metrics.set_backlog(rows.pending, rows.dead, rows.oldest, is_owned),
            None => metrics.clear_backlog(),
        }
        metrics.set_count_refused(self.refusals.lock().get(SUBJECT) >= Some(&LASTING_REFUSALS));
        metrics.set_rejected_rows(self.blocked.count());
        Ok(backlog)
    }

    /// Counts the undelivered rows, and logs the dead ones.
    async fn report_rows(
        &mut self,
        session: &dyn PollSession,
        polling: &Polling,
    ) -> Result<(), Failure> {
        let mut count = self.count_rows(session).await;
        // Polls would otherwise run without a pause until the next count.
        let has_few_rows = matches!(&count, Ok(rows) if rows.pending < MIN_BACKLOG_ROWS as u64);
        if has_few_rows && self.counts.is_unconfirmed() {
            count = self.count_rows(session).await;
        }

        let is_row_at_fault = matches!(&count, Err(error) if error.row_failure().is_some());
        let backlog = self.record_backlog(session, count).await?;
        self.is_counted = backlog.is_some();
        // An alert about late rows must end as soon as they are delivered.
        self.must_count =
            backlog.is_some_and(|rows| OldestEvent::with_age_seconds(rows.oldest).is_late());
        if is_row_at_fault {
            self.mask_failing_rows(session).await?;
        }

        if let Some(Backlog { dead, .. }) = backlog {
            let finding = dead_rows_finding(&self.mapping, dead, polling);
            self.dead_log.report(self.mapping.name(), "dead", finding);
            if dead == 0 {
                self.named_dead_rows.clear();
            } else {
                self.name_dead_rows(session).await?;
            }
        }

        if self.share.is_empty() {
            self.stranded = StrandedWatch::new(clock::now());
        }
        self.record_stranded_rows();
        Ok(())
    }

    async fn count_rows(&mut self, session: &dyn PollSession) -> Result<Backlog, DatabaseError> {
        let started = clock::now();
        let count = session.backlog(&self.mapping).await;
        self.counts.record(started, clock::now(), self.round_trip);
        count
    }

    pub(super) fn record_stranded_rows(&mut self) {
        let rows = &self.stranded.rows;
        self.metrics
            .set_stranded_rows(rows.count, &rows.by_state, rows.is_partial);
    }

    /// Checks whether the mark's default keeps new rows from being sent.
    async fn check_default_mark(&mut self, session: &dyn PollSession) -> Result<(), Failure> {
        if !self.share.is_empty() {
            let result = self.default_mark.examine(session, &self.mapping).await;
            self.tolerate_refusal(session, "newest rows", result)
                .await?;
        }
        Ok(())
    }

    /// Logs that the cost of polls delays events, and any transaction that causes it.
    pub(super) async fn explain_pause(&mut self, session: &dyn PollSession) -> Result<(), Failure> {
        let pause = self.poll_pause();
        if pause < NOTABLE_PAUSE || clock::now() < self.next_explanation {
            return Ok(());
        }
        self.next_explanation = clock::now() + EXPLANATION_INTERVAL;

        tracing::info!(
            "Polls of {} are slow, so they are {:.1} s apart unless there is a backlog. `outboxd check FILE` \
             shows any missing index.",
            self.mapping.name(),
            pause.as_secs_f64()
        );
        let tables = std::slice::from_ref(&*self.mapping);
        let found = session.open_transactions(tables).await;
        let found = self.tolerate_refusal(session, "old row versions", found);
        for transaction in found.await?.unwrap_or_default() {
            tracing::warn!("{}.", transaction.to_finding());
        }
        Ok(())
    }

    /// Returns the result of a query, or `None` if the server has refused it.
    pub(super) async fn tolerate_refusal<T>(
        &self,
        session: &dyn PollSession,
        subject: &'static str,
        result: Result<T, DatabaseError>,
    ) -> Result<Option<T>, Failure> {
        let name = self.mapping.name();
        let error = result.as_ref().err();
        let unknown = error.and_then(|error| error.to_unknown(format!("the {subject} of {name}")));
        let Some(unknown) = unknown else {
            self.refusals.lock().remove(subject);
            return self.tolerate_row_failure(session, result).await;
        };

        let count = self
            .refusals
            .lock()
            .get(subject)
            .map_or(1, |count| count + 1);
        self.refusals.lock().insert(subject, count);
        if count == LASTING_REFUSALS {
            tracing::warn!("{unknown}.");
        }

        self.end_transaction(session).await?;
        Ok(None)
    }
}
