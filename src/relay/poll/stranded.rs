//! A running instance's search for stranded rows, whose cost does not depend on the table's size.
//!
//! An index on the mark finds them all. Without one, a search reads the page with the newest rows.
//! A new row can also land elsewhere, in reused space or under a random key, so one older page is
//! read too if rows have arrived. The search stays at that page while it has stranded rows.

use std::time::{Duration, Instant};

use super::backlog::failed_search;
use super::count_log::CountLog;
use super::pace::Pace;
use crate::clock;
use crate::model::{ErrorClass, scale_interval};
use crate::source::DatabaseError;
use crate::source::advisory::{Advisory, QueryError};
use crate::source::poll::interface::PollSession;
use crate::source::poll::{RowId, StrandedRows, StrandedScan, TableMapping};

/// The shortest interval between searches.
const INTERVAL: Duration = Duration::from_secs(30);
/// The number of new rows for which a page grows by its smallest size.
const ROWS_PER_SCALE: u64 = 500;

/// The search of one table.
pub(super) struct StrandedWatch {
    pub(super) rows: StrandedRows,
    pub(super) next_run: Instant,
    /// The number of rows that have been marked since the last search.
    pub(super) new_rows: u64,
    /// The server's count of inserted rows at the last search. It also has the rows that nothing marks.
    inserted: Option<u64>,
    /// The stranded rows that the newest page had.
    newest: StrandedRows,
    older_page: Option<RowId>,
    /// The size of that page, if it must be read again.
    watched_scale: Option<u32>,
    pace: Pace,
    log: CountLog,
}

impl StrandedWatch {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            rows: StrandedRows::unknown(),
            next_run: now,
            new_rows: 0,
            inserted: None,
            newest: StrandedRows::default(),
            older_page: None,
            // The first search also covers the rows that arrived shortly before the start.
            watched_scale: Some(StrandedScan::MAX_SCALE),
            pace: Pace::UPKEEP,
            log: CountLog::default(),
        }
    }

    /// Searches once. Fails only if the session may be unusable.
    pub(super) async fn run(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
        round_trip: Duration,
    ) -> Result<(), DatabaseError> {
        let started = clock::now();
        let result = self.search(session, table).await;
        self.pace.record(started, clock::now(), round_trip);
        self.next_run = clock::now() + scale_interval(INTERVAL).max(self.pace.pause());

        let finding = match result {
            Ok(rows) => {
                self.rows = rows;
                if self.rows.count == 0 && self.rows.is_partial {
                    return Ok(());
                }
                self.rows.to_finding(table)
            }
            Err(error) if error.is_refusal() || error.class() == ErrorClass::Fatal => {
                self.rows.is_partial = true;
                Some(failed_search(table, &error))
            }
            Err(error) => return Err(error),
        };
        self.log.report(table.name(), "stranded", finding);
        Ok(())
    }

    async fn search(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
    ) -> Result<StrandedRows, DatabaseError> {
        let new_rows = std::mem::take(&mut self.new_rows);
        // The pages report any refusal that is not peculiar to this statement.
        let sought = session.seek_stranded_rows(table).await.unless_refused()?;
        if let Some(rows) = sought.flatten() {
            return Ok(rows);
        }

        let newest = session.find_stranded_rows(table, None, to_scale(new_rows));
        let newest = newest.await?;
        let earlier = std::mem::replace(&mut self.inserted, newest.inserted);
        let counts = earlier.zip(newest.inserted);
        let new_rows = new_rows.max(counts.map_or(0, |(earlier, now)| now.saturating_sub(earlier)));

        let mut rows = newest.rows;
        let mut known = std::mem::replace(&mut self.newest, rows.clone());
        known.raise_to(&rows);
        let Some(second_page) = newest.next else {
            self.watched_scale = None;
            return Ok(rows);
        };
        rows.is_partial = true;

        // Newer rows may only have pushed stranded ones out of the page.
        if known.count > rows.count && self.watched_scale.is_none() {
            self.older_page = None;
            self.watched_scale = Some(StrandedScan::MAX_SCALE);
        }
        let Some(scale) = self
            .watched_scale
            .or((new_rows > 0).then(|| to_scale(new_rows)))
        else {
            return Ok(rows);
        };

        let position = &*self.older_page.get_or_insert(second_page);
        let older = session.find_stranded_rows(table, Some(position), scale);
        let older = older.await?;
        self.watched_scale = (older.rows.count > 0).then_some(scale);
        if self.watched_scale.is_none() {
            self.older_page = older.next;
        }

        rows.raise_to(&older.rows);
        Ok(rows)
    }
}

/// Returns the size of a page for this many new rows.
fn to_scale(new_rows: u64) -> u32 {
    (1 + new_rows / ROWS_PER_SCALE).min(StrandedScan::MAX_SCALE.into()) as u32
}
