//! Rejected, dead and withdrawn rows, and the keys that they block.
//!
//! - A *rejected* row has an event that could not be sent. It is retried with a growing delay.
//! - A *dead* row was rejected too many times, and is no longer retried.
//! - A *withdrawn* row was taken back from the producer because its route accepts no events. It is
//!   retried like a rejected row, but sooner, and its retries do not count as attempts.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, Instant};

use super::held_topics::HeldTopics;
use super::retry_scan::{RetryScan, ScanStep};
use crate::clock;
use crate::model::{Cause, ExponentialBackoff, Problem, scale_limit};
use crate::sink::RouteRefusal;
use crate::source::poll::{HeldRows, OnRefusal, RowId};

const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The time after its due date within which a retry fails again, if its row still exists.
const RETRY_DURATION: Duration = Duration::from_secs(30);
/// The number of rejected rows that are retried together. Rows after them wait for these attempts.
const MAX_RELEASED_ROWS: usize = 10;

/// Returns the number of dead keys that are kept in memory.
pub(super) fn max_dead_keys() -> usize {
    scale_limit(10_000)
}

/// Returns the number of rejected rows that are kept in memory.
fn max_rejected_rows() -> usize {
    scale_limit(5_000)
}

/// Returns the delay before a retry that follows this many others.
fn backoff(retries: u32) -> Duration {
    let delays = ExponentialBackoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
    delays.after(retries).peek()
}

/// Returns the delay before a withdrawn row returns to the producer, which decides when it is sent.
fn withdrawal_backoff(retries: u32) -> Duration {
    const MAX_DOUBLINGS: u32 = 3;
    backoff(retries.min(MAX_DOUBLINGS))
}

/// The time of a retry, and a number that makes it unique.
type RetrySlot = (Instant, u64);

/// The rows of one table that cannot be sent now, and the keys that they block.
///
/// Rejected rows are listed in each query and have their own schedules. If there are too many, a
/// [`RetryScan`] replaces both the list and the schedules.
#[derive(Debug)]
pub(super) struct BlockedRows {
    on_refusal: OnRefusal,
    /// Rejected rows that will be retried. During a scan, these are only some of them.
    rejected: HashMap<RowId, RejectedRow>,
    /// The rejected rows that wait for a retry.
    schedule: BTreeMap<RetrySlot, RowId>,
    /// The number of the latest [`RetrySlot`].
    last_slot: u64,
    /// The keys of the rows in `schedule`, each of which has only one such row. During a scan, the
    /// keys of the rows that were rejected since the last read.
    waiting_keys: HashSet<String>,
    scan: Option<RetryScan>,
    /// Whether any of the rows was rejected, rather than withdrawn. A scan cannot tell which.
    has_rejections: bool,
    /// Whether any of the rows blocks its key. A scan cannot tell which.
    has_blocked_keys: bool,
    /// Keys of dead rows.
    dead_keys: HashSet<String>,
    /// Whether `dead_keys` is incomplete, because there are too many to keep in memory.
    has_unlisted_dead_keys: bool,
    last_withdrawal: Option<Withdrawal>,
}

/// A row whose record or dead letter was withdrawn from the producer.
#[derive(Debug)]
struct Withdrawal {
    row: RowId,
    reason: Problem,
    /// The time until which the reason is reported.
    until: Instant,
}

#[derive(Debug, Default)]
struct RejectedRow {
    key: Option<String>,
    /// The number of rejections.
    rejections: u32,
    /// The number of rejections that the row itself caused.
    attempts: i32,
    /// The row's place in the schedule; `None` while a retry is in progress, and during a scan.
    slot: Option<RetrySlot>,
    /// Whether the row was rejected since the scan's last round started.
    is_recent: bool,
    /// Whether the row only waits for its route.
    is_withdrawn: bool,
    /// The last reason, which names the event.
    problem: Option<Problem>,
}

impl BlockedRows {
    pub(super) fn new(on_refusal: OnRefusal) -> Self {
        Self {
            on_refusal,
            rejected: HashMap::new(),
            schedule: BTreeMap::new(),
            last_slot: 0,
            waiting_keys: HashSet::new(),
            scan: None,
            has_rejections: false,
            has_blocked_keys: false,
            dead_keys: HashSet::new(),
            has_unlisted_dead_keys: false,
            last_withdrawal: None,
        }
    }

    /// Returns whether a rejected or dead row blocks the later rows with its key.
    pub(super) fn blocks_keys(&self) -> bool {
        self.on_refusal == OnRefusal::Hold
    }

    /// Returns the entry for a row, unless it has none and the limit is reached.
    fn entry(&mut self, row: &RowId) -> Option<&mut RejectedRow> {
        let fits = self.rejected.len() < max_rejected_rows() || self.rejected.contains_key(row);
        fits.then(|| self.rejected.entry(row.clone()).or_default())
    }

    /// Records a rejection and schedules a retry with exponential backoff.
    pub(super) fn on_rejected(&mut self, row: &RowId, key: Option<String>, now: Instant) {
        let key = key.filter(|_| self.blocks_keys());
        self.block(row, key, false, now);
    }

    /// Blocks a row until its retry, together with `key` if one is given.
    fn block(&mut self, row: &RowId, key: Option<String>, is_withdrawn: bool, now: Instant) {
        if self.scan.is_none() && self.rejected.is_empty() {
            self.has_rejections = false;
            self.has_blocked_keys = false;
        }
        self.has_rejections |= !is_withdrawn;
        self.has_blocked_keys |= key.is_some();

        let backoff = if is_withdrawn {
            withdrawal_backoff
        } else {
            backoff
        };
        self.unschedule(row);
        self.waiting_keys.extend(key.clone());

        self.last_slot += 1;
        let number = self.last_slot;
        let has_schedule = self.scan.is_none();
        let slot = self.entry(row).and_then(|rejected| {
            rejected.slot = has_schedule.then(|| (now + backoff(rejected.rejections), number));
            rejected.key = key;
            rejected.is_recent = true;
            rejected.rejections += 1;
            rejected.is_withdrawn = is_withdrawn;
            rejected.slot
        });

        if let Some(slot) = slot {
            self.schedule.insert(slot, row.clone());
        } else if let Some(scan) = &mut self.scan {
            scan.on_rejected(row);
        } else {
            // The rows have become too many to list, so a scan replaces the schedule.
            let rows = std::mem::take(&mut self.schedule).len() + 1;
            self.rejected.values_mut().for_each(|row| row.slot = None);
            self.scan = Some(RetryScan::new(row.clone(), rows, now, backoff));
        }
    }

    /// Schedules a retry for a row whose dead letter has nowhere to go, and reports the reason
    /// until then.
    pub(super) fn on_dead_letter_stuck(
        &mut self,
        row: &RowId,
        key: Option<String>,
        reason: Problem,
    ) {
        self.on_rejected(row, key, clock::now());
        self.report_until_retry(row, reason);
    }

    /// Schedules a retry for a row whose route is held, and reports the reason until then.
    pub(super) fn on_withdrawn(
        &mut self,
        row: &RowId,
        key: Option<String>,
        refusal: RouteRefusal,
        reason: Problem,
    ) {
        // An outage is no refusal of the row, so no option lets later rows pass it.
        let key = key.filter(|_| self.blocks_keys() || refusal == RouteRefusal::Unavailable);
        self.block(row, key, true, clock::now());
        self.describe(row, reason.clone());
        self.report_until_retry(row, reason);
    }

    fn report_until_retry(&mut self, row: &RowId, reason: Problem) {
        let slot = self.rejected.get(row).and_then(|rejected| rejected.slot);
        let until = slot.map_or_else(clock::now, |(due, _)| due) + RETRY_DURATION;
        let row = row.clone();
        self.last_withdrawal = Some(Withdrawal { row, reason, until });
    }

    /// Records why a rejected or withdrawn row waits.
    pub(super) fn describe(&mut self, row: &RowId, mut problem: Problem) {
        if let Some(rejected) = self.rejected.get_mut(row) {
            problem.continue_from(rejected.problem.as_ref());
            rejected.problem = Some(problem);
        }
    }

    /// Returns why each row waits. A row whose retry has started is left out, because it may no longer
    /// exist.
    pub(super) fn problems(&self) -> impl Iterator<Item = &Problem> {
        let rows = self.rejected.values();
        let waiting =
            rows.filter(|row| row.slot.is_some() || (self.scan.is_some() && row.is_recent));
        waiting.filter_map(|row| row.problem.as_ref())
    }

    /// Releases the key of an event whose row has been discarded.
    pub(super) fn on_discarded(&mut self, event: &str) {
        let is_event = |row: &RejectedRow| {
            let mut blockers = row.problem.iter().flat_map(|problem| &problem.blocker);
            blockers.any(|blocker| blocker.id == event)
        };
        let rows = self.rejected.iter().filter(|(_, row)| is_event(row));
        for row in Vec::from_iter(rows.map(|(id, _)| id.clone())) {
            self.remove(&row);
        }
    }

    /// Counts a rejection that the row caused, and returns the number so far. A row beyond the limit
    /// is not counted until others have made room.
    pub(super) fn count_attempt(&mut self, row: &RowId) -> i32 {
        self.entry(row).map_or(1, |rejected| {
            rejected.attempts = rejected.attempts.saturating_add(1);
            rejected.attempts
        })
    }

    /// Marks the row as dead, and returns the number of attempts that were counted for it.
    pub(super) fn mark_dead(&mut self, row: &RowId, key: Option<String>) -> i32 {
        self.dead_keys.extend(key.filter(|_| self.blocks_keys()));
        self.remove(row).map_or(1, |row| row.attempts)
    }

    fn remove(&mut self, row: &RowId) -> Option<RejectedRow> {
        self.last_withdrawal.take_if(|last| last.row == *row);
        self.unschedule(row);
        self.rejected.remove(row)
    }

    /// Stops blocking a row and its key.
    fn unschedule(&mut self, row: &RowId) {
        if let Some(rejected) = self.rejected.get_mut(row)
            && let Some(slot) = rejected.slot.take()
        {
            self.schedule.remove(&slot);
            if let Some(key) = &rejected.key {
                self.waiting_keys.remove(key);
            }
        }
    }

    /// Replaces the set of keys that have dead rows. More than [`max_dead_keys`] stand for an
    /// incomplete list. Returns whether any key may have been unblocked.
    pub(super) fn set_dead_keys(&mut self, mut keys: Vec<String>) -> bool {
        let was_incomplete = self.has_unlisted_dead_keys;
        self.has_unlisted_dead_keys = keys.len() > max_dead_keys();
        if self.has_unlisted_dead_keys {
            keys.clear();
        }

        let previous_keys = std::mem::replace(&mut self.dead_keys, keys.into_iter().collect());
        was_incomplete || !previous_keys.is_subset(&self.dead_keys)
    }

    /// Returns the rows that a read must exclude, apart from [`Self::rows`] and [`Self::keys`].
    pub(super) fn held<'r>(&'r self, topics: &'r HeldTopics) -> HeldRows<'r> {
        let up_to = self.scan.as_ref().and_then(RetryScan::position);
        let routes = topics.routes();
        let are_bypassed = !routes.is_empty() && topics.are_bypassed();

        // One flag covers the rows of a scan and those of held topics. A scan decides it, because
        // its rows may have blocked keys even if a held topic may be overtaken.
        let blocks_keys = match up_to {
            Some(_) => self.blocks_keys() || self.has_blocked_keys,
            None => self.blocks_keys() && !are_bypassed,
        };
        HeldRows {
            routes,
            up_to,
            blocks_keys,
            has_dead_keys: self.has_unlisted_dead_keys,
        }
    }

    /// Returns whether the next read is for a scan's retries rather than for new rows.
    pub(super) fn is_retrying(&self) -> bool {
        self.scan.as_ref().is_some_and(RetryScan::is_retrying)
    }

    /// Returns whether those retries must be sent one at a time.
    pub(super) fn is_isolating(&self) -> bool {
        self.is_retrying() && self.has_rejections
    }

    /// Records the result of a read, before its rows are sent.
    pub(super) fn on_read(&mut self, has_rows: bool, has_more: bool) {
        if let Some(scan) = &mut self.scan {
            scan.on_read(has_rows, has_more);
            self.waiting_keys.clear();
        }
    }

    /// Returns whether the row may have been rejected before.
    pub(super) fn was_rejected(&self, row: &RowId) -> bool {
        self.is_isolating() || self.rejected.get(row).is_some_and(|row| !row.is_withdrawn)
    }

    /// Records that the row was delivered.
    pub(super) fn on_delivered(&mut self, row: &RowId) {
        if !self.rejected.is_empty() {
            self.remove(row);
        }
    }

    /// Releases the rows whose retry is the most overdue, if `may_retry` is set. Returns whether
    /// reading must restart.
    pub(super) fn release(&mut self, now: Instant, may_retry: bool) -> bool {
        if self.scan.is_some() {
            return self.advance_scan(now, may_retry);
        }
        if !may_retry {
            return false;
        }

        let mut due = Vec::new();
        let mut rejected_rows = 0;
        for (_, row) in self.schedule.range(..=(now, u64::MAX)) {
            due.push(row.clone());
            rejected_rows += usize::from(self.was_rejected(row));
            if rejected_rows == MAX_RELEASED_ROWS {
                break;
            }
        }

        due.iter().for_each(|row| self.unschedule(row));
        !due.is_empty()
    }

    /// Lets the scan switch between retries and new rows, and returns whether reading must restart.
    fn advance_scan(&mut self, now: Instant, may_retry: bool) -> bool {
        let Some(scan) = &mut self.scan else {
            return false;
        };

        match scan.advance(now, may_retry) {
            ScanStep::Unchanged => return false,
            ScanStep::Switched => {}
            ScanStep::RoundStarted { rejected_rows } => {
                // A row that the last round did not reject was deleted or marked by another session.
                self.rejected
                    .retain(|_, row| std::mem::take(&mut row.is_recent));

                // The rows are few enough to be listed again.
                if rejected_rows <= max_rejected_rows() / 2 {
                    self.scan = None;
                    self.waiting_keys.clear();
                }
            }
        }
        true
    }

    /// Returns the time of the next retry.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        match &self.scan {
            Some(scan) => Some(scan.next_round()),
            None => self.schedule.first_key_value().map(|((at, _), _)| *at),
        }
    }

    /// Returns whether the row or its key is blocked.
    pub(super) fn is_blocked(&self, row: &RowId, key: Option<&str>) -> bool {
        self.rejected.get(row).is_some_and(|row| row.slot.is_some())
            || key
                .is_some_and(|key| self.dead_keys.contains(key) || self.waiting_keys.contains(key))
    }

    /// Returns the blocked keys.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.dead_keys.union(&self.waiting_keys).map(String::as_str)
    }

    /// Returns the blocked rows.
    pub(super) fn rows(&self) -> impl Iterator<Item = &RowId> {
        self.schedule.values()
    }

    /// Returns the number of rejected rows that wait for a retry. During a scan it is an estimate.
    pub(super) fn count(&self) -> usize {
        let scan = self.scan.as_ref();
        scan.map_or(self.schedule.len(), RetryScan::rejected_rows)
    }

    /// Returns why a record or a dead letter was withdrawn, or why rows that are not blocked can be
    /// delayed.
    pub(super) fn problem(&self, table: impl std::fmt::Display) -> Option<Problem> {
        if let Some(withdrawal) = &self.last_withdrawal
            && clock::now() < withdrawal.until
        {
            return Some(withdrawal.reason.clone());
        }

        self.scan.as_ref().map(|_| {
            let detail = format!(
                "too many rows of {table} were rejected to track each one; new rows are delivered, but a row \
                 that commits late or becomes due among them waits for the next round of retries; fix the \
                 cause in the log, or discard the rows as `outboxd runbook poison-event#dead-rows` shows"
            );
            Problem::new(Cause::RowsRejected, detail)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: u8) -> RowId {
        RowId::from_bytes(&[key])
    }

    #[test]
    fn unroutable_row_blocks_only_its_key_and_is_retried_soon_among_others() {
        let mut blocked = BlockedRows::new(OnRefusal::Hold);
        for _ in 0..10 {
            let reason = Problem::new(Cause::Unroutable, "no queue");
            blocked.on_withdrawn(
                &row(1),
                Some("a".to_owned()),
                RouteRefusal::Unroutable,
                reason,
            );
        }
        assert!(blocked.is_blocked(&row(2), Some("a")) && !blocked.is_blocked(&row(3), Some("b")));
        assert_eq!(blocked.problem("t").unwrap().cause, Cause::Unroutable);
        assert!(blocked.release(clock::now() + Duration::from_secs(8), true));
        assert!(!blocked.was_rejected(&row(1)));
        blocked.on_delivered(&row(1));
        assert_eq!(blocked.problem("t"), None);
    }

    #[test]
    fn rejected_row_blocks_its_key_until_retried() {
        let now = Instant::now();
        let mut blocked = BlockedRows::new(OnRefusal::Hold);
        blocked.on_rejected(&row(7), Some("a".to_owned()), now);
        assert!(
            blocked.is_blocked(&row(7), None)
                && blocked.is_blocked(&row(8), Some("a"))
                && !blocked.is_blocked(&row(8), Some("b"))
        );
        assert!(!blocked.release(now, true));
        let due = blocked.next_retry().unwrap();
        assert!(blocked.release(due, true) && !blocked.is_blocked(&row(7), Some("a")));
        blocked.on_rejected(&row(7), Some("a".to_owned()), due);
        assert!(blocked.next_retry().unwrap() - due > INITIAL_BACKOFF);
        blocked.mark_dead(&row(7), Some("a".to_owned()));
        assert!(blocked.is_blocked(&row(8), Some("a")) && blocked.next_retry().is_none());
        assert!(blocked.set_dead_keys(Vec::new()) && !blocked.is_blocked(&row(8), Some("a")));
    }

    #[test]
    fn retries_are_released_a_few_at_a_time_oldest_first() {
        let (mut blocked, start) = (BlockedRows::new(OnRefusal::Hold), Instant::now());
        for key in 0..25 {
            blocked.on_rejected(&row(key), None, start + Duration::from_secs(key.into()));
        }
        assert!(blocked.release(start + MAX_BACKOFF, true));
        let released = (0..25).filter(|key| !blocked.is_blocked(&row(*key), None));
        assert!(released.eq(0..10));
    }

    #[test]
    fn rejected_rows_beyond_the_limit_are_neither_stored_nor_listed() {
        let (mut blocked, now) = (BlockedRows::new(OnRefusal::Hold), Instant::now());
        for key in 0..200 {
            blocked.count_attempt(&row(key));
            blocked.on_rejected(&row(key), Some(key.to_string()), now);
        }
        assert!(blocked.is_blocked(&row(201), Some("199")));
        blocked.on_read(false, false);
        assert_eq!(
            (blocked.rejected.len(), blocked.count()),
            (max_rejected_rows(), 200)
        );
        assert_eq!(blocked.rows().count() + blocked.keys().count(), 0);
        assert_eq!(blocked.held(&HeldTopics::default()).up_to, Some(&row(199)));

        // A round without rejections ends the scan.
        assert!(blocked.release(now + MAX_BACKOFF, true) && blocked.is_retrying());
        blocked.on_read(false, false);
        assert!(blocked.release(now + MAX_BACKOFF, false) && blocked.problem("t").is_some());
        assert!(blocked.release(now + MAX_BACKOFF * 2, true) && blocked.problem("t").is_none());
        assert!(blocked.rejected.is_empty() && blocked.held(&HeldTopics::default()).is_empty());
    }

    #[test]
    fn skip_policy_blocks_only_the_rejected_row() {
        let mut blocked = BlockedRows::new(OnRefusal::Skip);
        blocked.on_rejected(&row(7), Some("a".to_owned()), Instant::now());
        assert!(blocked.is_blocked(&row(7), Some("a")) && !blocked.is_blocked(&row(8), Some("a")));
    }
}
