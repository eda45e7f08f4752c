//! Schedules the search for stranded rows between the polls of a running instance.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::backlog::failed_search;
use super::count_log::CountLog;
use crate::clock;
use crate::model::{ErrorClass, scale_interval};
use crate::source::DatabaseError;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{StrandedRows, StrandedScan, TableMapping};

/// The shortest interval between passes, and the interval between checks of the newest rows.
const INTERVAL: Duration = Duration::from_secs(30);
/// The delay after a pass has failed.
const FAILURE_DELAY: Duration = Duration::from_secs(600);
/// The pause after a page, as a multiple of its duration.
const PAGE_PAUSE: u32 = 19;
/// The pause after a pass, as a multiple of the duration of its pages.
const PASS_PAUSE: u32 = 100;

/// The share of a session's time that the searches of all its tables can use.
#[derive(Clone, Default)]
pub(super) struct SearchBudget(Arc<Mutex<Option<Instant>>>);

impl SearchBudget {
    /// Accounts for a page, and returns the time at which its table can have the next.
    fn spend(&self, duration: Duration, now: Instant) -> Instant {
        let mut spent_until = self.0.lock();
        let start = spent_until.map_or(now, |until| until.max(now));
        *spent_until.insert(start + scale_interval(duration * PAGE_PAUSE))
    }
}

/// The search of one table.
pub(super) struct StrandedWatch {
    budget: SearchBudget,
    scan: StrandedScan,
    /// The duration of the current pass's pages.
    work: Duration,
    last_pass: Option<StrandedRows>,
    /// The rows in the first page, which is checked more often than a large table can be read.
    newest: StrandedRows,
    next_page: Instant,
    next_newest: Instant,
    log: CountLog,
}

impl StrandedWatch {
    pub(super) fn new(budget: SearchBudget, now: Instant) -> Self {
        Self {
            budget,
            scan: StrandedScan::new(),
            work: Duration::ZERO,
            last_pass: None,
            newest: StrandedRows::unknown(),
            next_page: now,
            next_newest: now + scale_interval(INTERVAL),
            log: CountLog::default(),
        }
    }

    /// Discards all results.
    pub(super) fn reset(&mut self, start: Instant) {
        *self = Self::new(self.budget.clone(), start);
    }

    pub(super) fn next_run(&self) -> Instant {
        self.next_page.min(self.next_newest)
    }

    /// Returns the result of the last pass, with any further rows that partial searches have found.
    pub(super) fn rows(&self) -> StrandedRows {
        let mut rows = self.last_pass.clone().unwrap_or_else(StrandedRows::unknown);
        rows.raise_to(&self.scan.rows);
        rows.raise_to(&self.newest);
        rows
    }

    /// Examines one page. Fails only if the session may be unusable.
    pub(super) async fn run(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
    ) -> Result<(), DatabaseError> {
        if let Err(error) = self.examine_page(session, table).await {
            let is_transient = error.class() != ErrorClass::Fatal;
            let delay = if is_transient {
                INTERVAL
            } else {
                FAILURE_DELAY
            };
            let known = StrandedRows {
                is_partial: true,
                ..self.rows()
            };
            self.reset(clock::now() + scale_interval(delay));
            self.last_pass = Some(known);
            if is_transient {
                return Err(error);
            }
            tracing::warn!(
                "{}. Delivery is not affected.",
                failed_search(table, &error)
            );
        } else if self.rows().count > 0 || !self.rows().is_partial {
            let finding = self.rows().to_finding(table);
            self.log.report(table.name(), "stranded", finding);
        }
        Ok(())
    }

    async fn examine_page(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
    ) -> Result<(), DatabaseError> {
        let started = clock::now();
        if self.next_newest < self.next_page {
            let mut scan = StrandedScan::new();
            if scan.advance(session, table).await? {
                self.last_pass = Some(scan.rows.clone());
            }
            self.newest = scan.rows;
            self.next_newest = clock::now() + scale_interval(INTERVAL);
        } else {
            let is_last = self.scan.advance(session, table).await?;
            self.on_page(is_last, clock::elapsed(started), clock::now());
        }
        Ok(())
    }

    fn on_page(&mut self, is_last: bool, duration: Duration, now: Instant) {
        // A longer time was probably spent waiting for a lock.
        let duration = duration.min(StrandedScan::SLOW_PAGE_TIME);
        self.work += duration;
        self.next_page = self.budget.spend(duration, now);
        if !is_last {
            return;
        }
        let rows = std::mem::replace(&mut self.scan, StrandedScan::new()).rows;
        if self.last_pass.replace(rows).is_none() {
            // The first total is logged even if a partial count has just been.
            self.log = CountLog::default();
        }
        let pause = INTERVAL.max(std::mem::take(&mut self.work) * PASS_PAUSE);
        self.next_newest = self.next_page + scale_interval(INTERVAL);
        self.next_page += scale_interval(pause);
        if pause == INTERVAL {
            // The next pass takes the place of that check.
            self.newest = StrandedRows::unknown();
            self.next_newest += scale_interval(INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: Duration = Duration::from_millis(400);

    #[test]
    fn tables_share_one_budget() {
        let (budget, now) = (SearchBudget::default(), Instant::now());
        for tables in 1..=3 {
            let mut watch = StrandedWatch::new(budget.clone(), now);
            watch.on_page(false, PAGE, now);
            assert_eq!(watch.next_page, now + PAGE * PAGE_PAUSE * tables);
        }
    }

    #[test]
    fn newest_rows_are_reported_between_costly_passes() {
        let now = Instant::now();
        let mut watch = StrandedWatch::new(SearchBudget::default(), now);
        assert_eq!(watch.rows(), StrandedRows::unknown());
        watch.scan.rows.is_partial = false;
        watch.on_page(true, PAGE, now);
        assert_eq!(watch.rows(), StrandedRows::default());
        assert!(watch.next_page > now + PAGE * PASS_PAUSE && watch.next_run() < watch.next_page);
        let with = |state: &str, count| StrandedRows {
            count,
            column: Some("status".into()),
            by_state: [(state.into(), count)].into(),
            is_partial: false,
        };
        (watch.last_pass, watch.newest) = (Some(with("sending", 50)), with("sending", 2));
        assert_eq!(watch.rows(), with("sending", 50));
        watch.newest = with("failed", 2);
        assert_eq!((watch.rows().count, watch.rows().is_partial), (52, true));
    }
}
