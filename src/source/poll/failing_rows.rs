//! The pending rows for which the database cannot evaluate a configured expression (rule R21).
//!
//! One such row makes every read fail. Once it has been found, the expression is *masked*: queries
//! skip it for that row. The row is then read in its turn, and is rejected instead of being sent.

use std::collections::HashMap;

use async_trait::async_trait;

use super::{Backlog, Narrowing, RowId, TableMapping};
use crate::model::finding::Finding;
use crate::model::{Cause, advice, shell_word};
use crate::source::{DatabaseError, RowFailure};

type Result<T> = std::result::Result<T, DatabaseError>;

/// The option whose expression yields the record key.
pub(in crate::source) const KEY_OPTION: &str = "outboxd.message.key";
/// The number of rows that one statement lists, and therefore the number that can be masked.
const MAX_LISTED_ROWS: usize = 500;
/// The number of pending rows with which a search starts. It continues with four times as many.
const FIRST_SEARCH_ROWS: usize = 8192;

/// A database that evaluates the expressions of a mapping. Each is known by its option's name.
///
/// The search repeats [`evaluate`](Self::evaluate) on ever fewer rows. An implementation must
/// therefore fail there for exactly the rows that make a read fail, with [`RowFailure::Refused`],
/// and must not evaluate a maskable expression in any other method. No method may change a row.
#[async_trait]
pub trait Evaluator: Sync {
    /// Returns the options whose expressions can fail for one row, and can be masked.
    fn maskable_options(&self, table: &TableMapping) -> Vec<String>;

    /// Returns the first rows that are pending and not dead, without evaluating such an expression.
    async fn list_pending(&self, table: &TableMapping, limit: usize) -> Result<Vec<RowId>>;

    /// Evaluates expressions, without their masks, for those of the rows that are still pending.
    async fn evaluate(
        &self,
        table: &TableMapping,
        rows: &[RowId],
        options: &[String],
    ) -> Result<()>;

    /// Returns the ID of the row's event, by which messages name the row.
    async fn event_id(&self, table: &TableMapping, row: &RowId) -> Result<Option<String>>;

    /// Returns the condition that selects these rows.
    fn mask_for(&self, table: &TableMapping, rows: &[RowId]) -> Result<String>;
}

/// A row whose event cannot be built.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailingRow {
    pub(crate) event: String,
    /// The options whose expressions fail.
    pub(crate) options: Vec<String>,
    /// The database's reason for the first of them.
    pub(crate) reason: String,
}

impl FailingRow {
    pub(crate) fn has_unknown_key(&self) -> bool {
        self.options.iter().any(|option| option == KEY_OPTION)
    }

    /// Says which expressions fail and why, as a clause.
    pub(crate) fn describe(&self) -> String {
        let options = self.options.join(" and ");
        format!("the database cannot evaluate {options}: {}", self.reason)
    }

    pub(crate) fn to_finding(&self, table: &TableMapping) -> Finding {
        let message = format!(
            "Event {} from {} cannot be sent, because {}.",
            self.event.escape_debug(),
            table.name(),
            self.describe()
        );
        let mut fix = "correct the row or the expression".to_owned();
        if !self.event.is_empty() {
            fix += &format!(
                ", or give the event up with `outboxd skip FILE --id={} --table={} --reason 'cannot be sent'`",
                shell_word(&self.event),
                shell_word(&table.name().to_string())
            );
        }
        Finding::hazard(message, advice(fix)).with_cause(Cause::RowFailed)
    }
}

/// The failing rows that are known, and the masks that keep them from failing a query.
#[derive(Debug, Clone, Default)]
pub(crate) struct FailingRows {
    rows: HashMap<RowId, FailingRow>,
    /// The condition for the rows that each option's expression must skip.
    masks: HashMap<String, String>,
}

impl FailingRows {
    pub(crate) fn get(&self, row: &RowId) -> Option<&FailingRow> {
        self.rows.get(row)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RowId, &FailingRow)> {
        self.rows.iter()
    }

    pub(crate) fn with_unknown_key(&self) -> impl Iterator<Item = (&RowId, &FailingRow)> {
        self.iter().filter(|(_, row)| row.has_unknown_key())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns whether no further row can be masked.
    pub(crate) fn is_full(&self) -> bool {
        self.rows.len() >= MAX_LISTED_ROWS
    }

    pub(crate) fn mask(&self, option: &str) -> Option<&str> {
        self.masks.get(option).map(String::as_str)
    }
}

impl TableMapping {
    pub(crate) const fn failing_rows(&self) -> &FailingRows {
        &self.failing_rows
    }

    /// Masks the failing rows among the oldest pending ones, after a query has failed. Returns
    /// whether the masks have changed, so that the query is worth repeating.
    pub(crate) async fn search_failing_rows(&mut self, evaluator: &dyn Evaluator) -> Result<bool> {
        let max_rows = Backlog::MAX_COUNT as usize;
        self.search_up_to(evaluator, max_rows).await
    }

    /// Like [`Self::search_failing_rows`], for a command that has no reason to expect any.
    pub(crate) async fn sample_failing_rows(&mut self, evaluator: &dyn Evaluator) -> Result<bool> {
        self.search_up_to(evaluator, FIRST_SEARCH_ROWS).await
    }

    async fn search_up_to(&mut self, evaluator: &dyn Evaluator, max_rows: usize) -> Result<bool> {
        if evaluator.maskable_options(self).is_empty() {
            return Ok(false);
        }

        let mut searched = 0;
        let mut limit = FIRST_SEARCH_ROWS;
        while !self.failing_rows.is_full() {
            let mut rows = evaluator.list_pending(self, limit).await?;
            let is_last = rows.len() < limit || limit >= max_rows;
            rows.drain(..searched.min(rows.len()));
            rows.retain(|row| self.failing_rows.get(row).is_none());

            if self.examine_rows(evaluator, &rows).await? {
                return Ok(true);
            }
            if is_last {
                break;
            }
            searched = limit;
            limit = max_rows.min(limit * 4);
        }

        // This makes room, and notices a known row for which another expression has begun to fail.
        let known = Vec::from_iter(self.failing_rows.rows.keys().cloned());
        self.examine_rows(evaluator, &known).await
    }

    /// Masks those of the rows that fail, and unmasks the others. Returns whether anything changed.
    pub(crate) async fn examine_rows(
        &mut self,
        evaluator: &dyn Evaluator,
        rows: &[RowId],
    ) -> Result<bool> {
        let options = evaluator.maskable_options(self);
        let mut failing = self.failing_rows.rows.clone();
        for row in rows {
            failing.remove(row);
        }

        let mut narrowing = Narrowing::new(rows.len(), MAX_LISTED_ROWS);
        while failing.len() < MAX_LISTED_ROWS
            && let Some(range) = narrowing.next_range()
        {
            let part = rows.get(range.clone()).unwrap_or_default();
            if find_refusal(evaluator.evaluate(self, part, &options).await)?.is_some()
                && let Some(row) = narrowing
                    .on_failure(range)
                    .and_then(|index| rows.get(index))
                && let Some(found) = self.examine_row(evaluator, row, &options).await?
            {
                failing.insert(row.clone(), found);
            }
        }
        if failing == self.failing_rows.rows {
            return Ok(false);
        }

        let mut masks = HashMap::new();
        for option in options {
            let rows = failing
                .iter()
                .filter(|(_, row)| row.options.contains(&option));
            let rows = Vec::from_iter(rows.map(|(id, _)| id.clone()));
            if !rows.is_empty() {
                masks.insert(option, evaluator.mask_for(self, &rows)?);
            }
        }
        self.failing_rows = FailingRows {
            rows: failing,
            masks,
        };
        Ok(true)
    }

    /// Finds the expressions that fail for a row. There are none if it has just been corrected.
    async fn examine_row(
        &self,
        evaluator: &dyn Evaluator,
        row: &RowId,
        options: &[String],
    ) -> Result<Option<FailingRow>> {
        let mut failing = Vec::new();
        let mut first_reason = None;
        for option in options.chunks(1) {
            let result = evaluator.evaluate(self, std::slice::from_ref(row), option);
            if let Some(reason) = find_refusal(result.await)? {
                failing.extend_from_slice(option);
                first_reason.get_or_insert(reason);
            }
        }

        let Some(reason) = first_reason else {
            return Ok(None);
        };
        Ok(Some(FailingRow {
            event: evaluator.event_id(self, row).await?.unwrap_or_default(),
            options: failing,
            reason,
        }))
    }
}

/// Returns the reason if the database has refused a statement because of one of its rows.
fn find_refusal<T>(result: Result<T>) -> Result<Option<String>> {
    let Err(error) = result else {
        return Ok(None);
    };
    match error.row_failure() {
        Some(RowFailure::Refused(reason)) => Ok(Some(reason.clone())),
        _ => Err(error),
    }
}
