//! The search for stranded rows, which are neither pending, delivered nor dead.
//!
//! A scan reads the table in short pages, so it needs no index. A command first tries one on the mark.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::interface::PollSession;
use super::{RowId, TableMapping};
use crate::clock;
use crate::model::finding::Finding;
use crate::model::{ErrorClass, MappingOptions, advice, quantity};
use crate::source::DatabaseError;

/// The stranded rows of a table, or of a part of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StrandedRows {
    pub(crate) count: u64,
    /// The status column, if there is one.
    pub(crate) column: Option<String>,
    /// The counts for a limited number of its values.
    pub(crate) by_state: BTreeMap<String, u64>,
    /// Whether some rows were not examined.
    pub(crate) is_partial: bool,
}

impl StrandedRows {
    pub(super) const NULL: &str = "NULL";
    pub(in crate::source) const MAX_STATES: usize = 10;
    pub(in crate::source) const MAX_STATE_LENGTH: usize = 40;

    pub(in crate::source) fn by_column(column: Option<&str>) -> Self {
        Self {
            column: column.map(str::to_owned),
            ..Self::default()
        }
    }

    /// Returns the result of having examined no row.
    pub(crate) fn unknown() -> Self {
        Self {
            is_partial: true,
            ..Self::default()
        }
    }

    /// Counts rows with this value in the status column.
    pub(in crate::source) fn add(&mut self, state: Option<&str>, count: u64) {
        self.count += count;
        self.add_state(state.unwrap_or(Self::NULL).trim_end(), count);
    }

    fn add_state(&mut self, state: &str, count: u64) {
        // Anything else may be a document or an error message.
        let is_label = state.chars().count() <= Self::MAX_STATE_LENGTH
            && state
                .chars()
                .all(|c| c.is_alphanumeric() || " _-./".contains(c));
        let has_capacity =
            self.by_state.len() < Self::MAX_STATES || self.by_state.contains_key(state);
        if self.column.is_some() && is_label && has_capacity {
            *self.by_state.entry(state.to_owned()).or_default() += count;
        }
    }

    fn merge(&mut self, page: Self) {
        self.count += page.count;
        (self.column, self.is_partial) = (page.column, page.is_partial);
        for (state, count) in page.by_state {
            self.add_state(&state, count);
        }
    }

    /// Raises each count to that of another search, which may have seen some of the same rows.
    pub(crate) fn raise_to(&mut self, other: &Self) {
        self.column = self.column.take().or_else(|| other.column.clone());
        for (state, count) in &other.by_state {
            let known = self.by_state.get(state).copied().unwrap_or_default();
            self.add_state(state, count.saturating_sub(known));
        }
        let count = other.count.max(self.by_state.values().sum());
        if count > self.count {
            (self.count, self.is_partial) = (count, true);
        }
    }

    /// Returns a warning, unless the table is known to have no stranded rows.
    pub(crate) fn to_finding(&self, table: &TableMapping) -> Option<Finding> {
        let name = table.name();
        if self.count == 0 {
            return self.is_partial.then(|| Finding::warning(
                format!("It is unknown whether table {name} has stranded rows: the search was partial, and found none."),
                advice(
                    "in a SQL table, create an index of all rows on the column that records delivery",
                ),
            ));
        }
        let due = table
            .due
            .as_ref()
            .map(|_| format!(" and {}", MappingOptions::DUE));
        Some(Finding::warning(
            format!(
                "Stranded rows in table {name}: {self}. They are neither pending, delivered nor dead, so they are not sent."
            ),
            advice(format!(
                "to send them, reset their state or make {}{} match them; if they must not be sent, make {} match them",
                MappingOptions::PENDING,
                due.unwrap_or_default(),
                MappingOptions::IGNORED
            )),
        ))
    }
}

impl fmt::Display for StrandedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", quantity(self.count, "row", "rows"))?;
        if self.is_partial {
            f.write_str(" in a partial search")?;
        }
        let Some(column) = self.column.as_ref().filter(|_| !self.by_state.is_empty()) else {
            return Ok(());
        };
        let states = self
            .by_state
            .iter()
            .map(|(state, count)| match state.as_str() {
                Self::NULL => format!("{state}: {count}"),
                _ => format!("'{state}': {count}"),
            });
        let others = self.count.saturating_sub(self.by_state.values().sum());
        let states: Vec<_> = states
            .chain((others > 0).then(|| format!("others: {others}")))
            .collect();
        write!(f, " ({column} {})", states.join(", "))
    }
}

/// The result of examining one page of a table.
#[derive(Default)]
pub struct StrandedPage {
    pub(crate) rows: StrandedRows,
    /// The position of the next page, in the source's own terms, unless this is the last.
    pub(crate) next: Option<RowId>,
    /// With the first page, the number of rows that the table has ever received, if the server counts them.
    pub(crate) inserted: Option<u64>,
}

/// A command's pass over a table.
pub(crate) struct StrandedScan {
    /// The rows found so far.
    pub(crate) rows: StrandedRows,
    next: Option<RowId>,
    /// The size of the next page, as a multiple of the source's smallest.
    scale: u32,
    /// The number of consecutive slow pages.
    slow_pages: u32,
}

impl StrandedScan {
    /// The duration to which the size of pages is adjusted.
    const PAGE_TIME: Duration = Duration::from_millis(10);
    const SLOW_PAGE_TIME: Duration = Duration::from_millis(500);
    const MAX_SLOW_PAGES: u32 = 3;
    pub(crate) const MAX_SCALE: u32 = 16;

    pub(crate) fn new() -> Self {
        Self {
            rows: StrandedRows::unknown(),
            next: None,
            scale: 1,
            slow_pages: 0,
        }
    }

    /// Searches through an index, or else page by page for up to this time.
    pub(crate) async fn run_for(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
        limit: Duration,
    ) -> Result<(), DatabaseError> {
        // The pages report any failure that is not peculiar to this statement.
        if let Ok(Some(rows)) = session.seek_stranded_rows(table).await {
            self.rows = rows;
            return Ok(());
        }

        let started = clock::now();
        while !self.advance(session, table).await? && clock::elapsed(started) < limit {}
        Ok(())
    }

    /// Examines the next page, and returns whether it was the last.
    async fn advance(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
    ) -> Result<bool, DatabaseError> {
        let started = clock::now();
        let page = session
            .find_stranded_rows(table, self.next.as_ref(), self.scale)
            .await?;
        self.on_page(page, clock::elapsed(started))
    }

    fn on_page(&mut self, page: StrandedPage, duration: Duration) -> Result<bool, DatabaseError> {
        self.rows.merge(page.rows);
        self.rows.is_partial |= page.next.is_some();
        self.next = page.next;
        (self.scale, self.slow_pages) = match duration {
            time if time >= Self::SLOW_PAGE_TIME => (1, self.slow_pages + 1),
            time if time > Self::PAGE_TIME => (self.scale.div_ceil(2), 0),
            _ => ((self.scale + 1).min(Self::MAX_SCALE), 0),
        };
        if self.slow_pages >= Self::MAX_SLOW_PAGES && self.next.is_some() {
            let message = "the search was stopped because its statements are slow";
            return Err(DatabaseError::new(ErrorClass::Fatal, message));
        }
        Ok(self.next.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::mapping::tests::map_table;

    #[test]
    fn states_are_bounded_and_never_documents() {
        let mut rows = StrandedRows::by_column(Some("status"));
        for state in [
            None,
            Some("held  "),
            Some(r#"{"a":1}"#),
            Some(&"x".repeat(41)),
        ] {
            rows.add(state, 2);
        }
        assert_eq!(
            rows.to_string(),
            "8 rows (status NULL: 2, 'held': 2, others: 4)"
        );
        (0..50).for_each(|state| rows.add(Some(&state.to_string()), 1));
        assert_eq!((rows.count, rows.by_state.len()), (58, 10));
    }

    #[test]
    fn slow_scan_stops_and_is_not_shown_as_healthy() {
        let mut scan = StrandedScan::new();
        for (milliseconds, scale, is_ok) in [
            (1, 2, true),
            (1, 3, true),
            (20, 2, true),
            (600, 1, true),
            (600, 1, true),
            (600, 1, false),
        ] {
            let page = StrandedPage {
                next: Some(RowId::from_number(1)),
                ..StrandedPage::default()
            };
            let result = scan.on_page(page, Duration::from_millis(milliseconds));
            assert_eq!((scan.scale, result.is_ok()), (scale, is_ok));
        }
        let table = map_table("id int key, sent bool", &[]).unwrap();
        assert!(
            scan.rows
                .to_finding(&table)
                .unwrap()
                .what
                .contains("partial")
        );
    }
}
