//! The rows of one table, delivered or not, by which its mapping is judged.

use super::pairing::PairingOutcome;
use super::sample::SCANNED_ROWS;
use super::verdict::WorkerVerdict;
use crate::model::{MappingOptions, TableName};
use crate::relay::Failure;
use crate::relay::sampler::{Extent, RowSource, SampledRow, values_by_column};
use crate::source::poll::{ColumnRole, ColumnUse, Rehearsal};
use crate::source::table::{RowCondition, RowSelection};

/// The number of characters that are kept of each value. Only states and types are compared.
const MAX_VALUE_CHARS: usize = 400;

/// A sampled row that the worker has delivered.
pub(super) struct DeliveredRow {
    pub(super) row: SampledRow,
    /// Whether it is one of the newest, and not an older example of its type.
    pub(super) is_recent: bool,
    /// Whether a record was found, even if that may belong to an identical row.
    pub(super) has_record: bool,
    pub(super) place: Option<WrittenAt>,
}

impl DeliveredRow {
    pub(super) fn new(row: &SampledRow, is_recent: bool, outcome: &PairingOutcome) -> Self {
        let place = match outcome {
            PairingOutcome::Found(record, offset) => Some(WrittenAt {
                topic: record.topic.clone(),
                partition: record.partition,
                offset: *offset,
                key: record.key.clone(),
                timestamp: record.timestamp,
            }),
            _ => None,
        };
        Self {
            row: shorten(row.clone()),
            is_recent,
            has_record: !matches!(outcome, PairingOutcome::NotFound),
            place,
        }
    }
}

/// Where and when the worker has written a row's record.
pub(super) struct WrittenAt {
    pub(super) topic: String,
    pub(super) partition: Option<i32>,
    pub(super) offset: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) timestamp: Option<i64>,
}

pub(super) struct WorkerEvidence<'e> {
    pub(super) name: &'e TableName,
    pub(super) rehearsal: &'e Rehearsal,
    /// The index of the creation time.
    pub(super) created: Option<usize>,
    /// The newest first.
    pub(super) delivered: &'e [DeliveredRow],
    pub(super) ready: Vec<SampledRow>,
    pub(super) scheduled: Vec<SampledRow>,
    /// The current time, in Unix milliseconds.
    pub(super) now: i64,
}

/// Drops the payload of a row, so that many rows can be kept.
fn shorten(mut row: SampledRow) -> SampledRow {
    for text in row.values.iter_mut().flatten() {
        *text = text.chars().take(MAX_VALUE_CHARS).collect();
    }
    if let Some(Ok(record)) = &mut row.message {
        record.value = None;
        record.headers = Vec::new();
    }
    row
}

impl WorkerEvidence<'_> {
    pub(super) fn columns(&self) -> impl Iterator<Item = (usize, &ColumnUse)> {
        self.rehearsal.columns.iter().enumerate()
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = &SampledRow> {
        self.ready.iter().chain(&self.scheduled)
    }

    pub(super) fn recent(&self) -> impl Iterator<Item = &DeliveredRow> {
        self.delivered.iter().filter(|row| row.is_recent)
    }

    /// Returns the recent rows whose record is known, newest first.
    pub(super) fn placed(&self) -> impl Iterator<Item = (&SampledRow, &WrittenAt)> {
        self.recent()
            .filter_map(|delivered| Some((&delivered.row, delivered.place.as_ref()?)))
    }

    /// Returns whether rows are selected by a status, beside which other columns matter little.
    pub(super) fn has_status(&self) -> bool {
        self.columns()
            .any(|(_, column)| column.role == ColumnRole::Status && column.is_tested)
    }

    /// Returns whether a worker appears to be busy with the row.
    pub(super) fn is_claimed(&self, row: &SampledRow) -> bool {
        let role = if self.has_status() {
            ColumnRole::Status
        } else {
            ColumnRole::Claim
        };
        self.columns().any(|(index, column)| {
            column.role == role
                && row
                    .text(index)
                    .is_some_and(|value| column.shows_claim(value))
        })
    }

    /// Returns whether a pending row is at least as new as every delivered one. An older one may be
    /// pending only because it has failed.
    pub(super) fn has_new_pending_row(&self) -> bool {
        let columns = self
            .rehearsal
            .order
            .first()
            .into_iter()
            .chain(&self.created);
        columns.copied().any(|column| {
            let pending = self.pending().filter_map(|row| row.number(column)).max();
            let delivered = self.recent().filter_map(|sent| sent.row.number(column));
            pending.is_some() && pending >= delivered.max()
        })
    }
}

/// The queries on one table. Each adds to the verdict what it could not read.
pub(super) struct Queries<'q> {
    pub(super) source: RowSource<'q>,
    pub(super) order_by: &'q [String],
    pub(super) verdict: &'q mut WorkerVerdict,
}

impl Queries<'_> {
    fn select(&self, conditions: &[&RowCondition]) -> RowSelection {
        RowSelection {
            conditions: conditions.iter().copied().cloned().collect(),
            order_by: self.order_by.to_vec(),
        }
    }

    /// Returns the newest rows that meet the conditions. `what` describes them.
    pub(super) async fn read(
        &mut self,
        what: &str,
        conditions: &[&RowCondition],
    ) -> Result<(Vec<SampledRow>, Extent), Failure> {
        let mut rows = Vec::new();
        let selection = self.select(conditions);
        let mut keep = |row| rows.push(shorten(row));
        let extent = self
            .source
            .visit(&selection, SCANNED_ROWS, &mut keep)
            .await?;

        if extent == Extent::Nothing {
            self.verdict.doubt(format!(
                "The search for {what} rows of {} took too long. Create any index that `outboxd check FILE` \
                 suggests, or try again when the server is less busy.",
                self.source.table.name()
            ));
        }
        Ok((rows, extent))
    }

    /// Returns the newest pending rows that meet a condition, and some of each other kind.
    pub(super) async fn read_pending(
        &mut self,
        condition: Option<&RowCondition>,
        kind_columns: &[usize],
    ) -> Result<Vec<SampledRow>, Failure> {
        let Some(condition) = condition else {
            return Ok(Vec::new());
        };
        let (mut rows, extent) = self.read("pending", &[condition]).await?;
        if rows.is_empty() {
            return Ok(rows);
        }

        // A source may return fewer rows than it has, so this does not depend on the extent.
        let selection = self.select(&[condition]);
        let known = values_by_column(&rows, kind_columns);
        let count = rows.len();
        let mut keep = |row| rows.push(shorten(row));
        let has_all_kinds = self
            .source
            .visit_other_kinds(&selection, known, &mut keep)
            .await?;

        let name = self.source.table.name();
        if extent == Extent::Newest && has_all_kinds {
            self.verdict.not_compared.push(format!(
                "the pending rows of {name} before the newest {count}, apart from their types"
            ));
        } else if extent == Extent::Newest {
            self.verdict.doubt(format!(
                "The pending rows of {name} before the newest {count} may have other types. Run this command \
                 again when fewer rows are pending."
            ));
        }
        Ok(rows)
    }

    /// Has the server test whether the connector would have selected the sampled delivered rows, and
    /// whether it selects rows that the file leaves out.
    pub(super) async fn test_selection(
        &mut self,
        evidence: &WorkerEvidence<'_>,
        id_column: &str,
    ) -> Result<(), Failure> {
        let WorkerEvidence {
            name, rehearsal, ..
        } = evidence;
        if let Some((ready, ignored)) = rehearsal.ready.as_ref().zip(rehearsal.ignored.as_ref())
            && let Some(id) = self.find_id("ignored", &[ready, ignored]).await?
        {
            // `init` lists the states that it asks about, so each answer overlaps with them.
            self.verdict.notes.push(format!(
                "Row {id:?} of {name} matches both {} and {}, so it will be sent. If that is right, remove the \
                 states that are sent from the second option, because it hides stranded rows in them.",
                MappingOptions::PENDING,
                MappingOptions::IGNORED
            ));
        }

        // The event's id may be only a part of its column, and may have no index.
        let columns = &self.source.table.relation.columns;
        let id_column = match Vec::from_iter(columns.iter().filter(|column| column.is_key))[..] {
            [key] => key.name.as_str(),
            _ => id_column,
        };
        let index = columns.iter().position(|column| column.name == id_column);
        let ids = evidence
            .delivered
            .iter()
            .filter_map(|sent| sent.row.text(index?));
        let texts = Vec::from_iter(ids.map(str::to_owned));
        if texts.is_empty() {
            return Ok(());
        }
        let column = id_column.to_owned();
        let sampled = RowCondition::OneOf { column, texts };

        for requirement in &rehearsal.requirements {
            if let Some(id) = self
                .find_id("delivered", &[&sampled, &requirement.violated])
                .await?
            {
                self.verdict.block(format!(
                    "The worker has delivered row {id:?} of {name}, which does not fit this part of {}: {:?}. No \
                     line can be derived: correct or remove that part.",
                    requirement.option, requirement.sql
                ));
            }
        }

        if let Some(never_due) = &rehearsal.never_due
            && !evidence.has_new_pending_row()
            && let Some(id) = self.find_id("delivered", &[&sampled, never_due]).await?
        {
            self.verdict.doubt(format!(
                "A row like {id:?} of {name} would never be due. No line can be derived: make {} match it, also \
                 where a column is NULL. If the worker changes that column, run this command again while a new row \
                 is pending.",
                MappingOptions::DUE
            ));
        }
        Ok(())
    }

    async fn find_id(
        &mut self,
        what: &str,
        conditions: &[&RowCondition],
    ) -> Result<Option<String>, Failure> {
        let (rows, _) = self.read(what, conditions).await?;
        Ok(rows.into_iter().next().map(|row| row.id))
    }
}
