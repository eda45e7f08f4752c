//! The events that an operator has given up, and that no repair may send.

use std::collections::{HashMap, HashSet};

use super::limits::{AuditLimits, Omission};
use super::proof::is_uuid;
use super::rows::id_column;
use crate::config::DeliveryOptions;
use crate::model::TableName;
use crate::relay::error::Failure;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::event::scan::RowScan;
use crate::relay::gaps::ledger::Skipped;
use crate::relay::replay::{Replay, SelectedRows};
use crate::source::poll::TableMapping;
use crate::source::table::{RowCondition, RowSelection, StoredRow, TableReader};
use crate::translate::EventTranslator;

/// What a log's ledger says about the events that its position has passed.
#[derive(Default)]
pub(crate) struct LogHistory {
    pub(in crate::relay) skipped: Vec<Skipped>,
    /// The new outboxes whose rows have yet to be sent.
    pub(in crate::relay) backfilled: Vec<String>,
    /// Whether no gap is on record, although one would be.
    pub(in crate::relay) is_unbroken: bool,
    pub(crate) has_gap: bool,
    pub(in crate::relay) is_unreadable: bool,
}

impl LogHistory {
    pub(crate) fn unreadable() -> Self {
        Self {
            is_unreadable: true,
            ..Self::default()
        }
    }
}

/// The decision about each such event, by its table and ID.
pub(super) type Decisions = HashMap<(TableName, IdHash), Decision>;

pub(super) struct Decision {
    pub(super) reason: String,
    /// Whether the ID also has a row that may not have been meant.
    pub(super) is_ambiguous: bool,
}

/// Returns the decisions in a log's ledger, and in the error column of the selected rows. `absent` has
/// the IDs of the rows without a record.
pub(super) async fn read(
    rows: &mut Replay,
    absent: &IdSet,
    skipped: &[Skipped],
) -> Result<Decisions, Failure> {
    let mut decisions = read_skips(rows, absent, skipped).await?;
    decisions.extend(read_discards(rows, absent).await?);
    Ok(decisions)
}

/// Returns the decisions in a log's ledger about these IDs.
pub(super) async fn read_skips(
    rows: &mut Replay,
    ids: &IdSet,
    skipped: &[Skipped],
) -> Result<Decisions, Failure> {
    let mut decisions = Decisions::new();
    for table in &rows.tables {
        for (id, skip) in skips_in(table, skipped) {
            let hash = IdHash::new(id.as_bytes());
            if !ids.contains(hash) {
                continue;
            }

            let row = SkippedRow { table, id, skip };
            let is_proven =
                row.is_proven(&*rows.reader, &mut rows.translator, rows.config.delivery);
            let decision = Decision {
                reason: skip.reason.clone(),
                is_ambiguous: !is_proven.await?,
            };
            decisions.insert((table.table.name().clone(), hash), decision);
        }
    }
    Ok(decisions)
}

async fn read_discards(rows: &mut Replay, absent: &IdSet) -> Result<Decisions, Failure> {
    let mut decisions = Decisions::new();
    for table in &rows.tables {
        let Some(polled) = &table.polled else {
            continue;
        };

        let mut discarded = HashMap::new();
        let mut others = HashSet::new();
        let mut on_row = |row: &StoredRow| {
            let id = IdHash::new(row.get(0)?.unwrap_or_default().as_bytes());
            let error = row.get(1)?.unwrap_or_default();
            if let Some(reason) = error.strip_prefix(TableMapping::DISCARDED) {
                discarded.insert(id, reason.to_owned());
            } else if absent.contains(id) {
                others.insert(id);
            }
            Ok(())
        };
        let columns = (
            &*id_column(&mut rows.translator, table)?,
            polled.error.as_deref(),
        );
        rows.reader
            .visit_errors(&table.table, columns, &table.selection, &mut on_row)
            .await?;

        for (id, reason) in discarded {
            let decision = Decision {
                reason,
                is_ambiguous: others.contains(&id),
            };
            decisions.insert((table.table.name().clone(), id), decision);
        }
    }
    Ok(decisions)
}

/// Removes a log's skipped events from the selection. Rows that may merely have the same ID remain,
/// except that a row beyond the limits is left out unread, and reported as an omission.
pub(in crate::relay) async fn exclude_skipped(
    rows: &mut Replay,
    skipped: &[Skipped],
    limits: Option<AuditLimits>,
) -> Result<Option<Omission>, Failure> {
    let mut omission = None;
    for table in &mut rows.tables {
        let column = id_column(&mut rows.translator, table)?;
        let mut excluded = Vec::new();

        for (id, skip) in skips_in(table, skipped) {
            let mut selection = table.selection.clone();
            selection.conditions.push(has_id(&column, id));
            if rows.reader.count(&table.table, &selection).await? == 0 {
                continue;
            }

            let row = SkippedRow { table, id, skip };
            if limits.is_some_and(|limits| row.exceeds(limits)) {
                omission = Some(Omission::Memory);
            } else if !row
                .is_proven(&*rows.reader, &mut rows.translator, rows.config.delivery)
                .await?
            {
                continue;
            }
            excluded.push(id.to_owned());
        }

        if !excluded.is_empty() {
            let is_other = RowCondition::NoneOf {
                column,
                texts: excluded,
            };
            table.selection.conditions.push(is_other);
        }
    }
    Ok(omission)
}

/// Returns the skips of a table's events, with their IDs.
fn skips_in<'s>(table: &SelectedRows, skipped: &'s [Skipped]) -> Vec<(&'s str, &'s Skipped)> {
    let with_id = |skip: &'s Skipped| Some((skip.event_in(table.table.name())?, skip));
    skipped.iter().filter_map(with_id).collect()
}

fn has_id(column: &str, id: &str) -> RowCondition {
    RowCondition::OneOf {
        column: column.to_owned(),
        texts: vec![id.to_owned()],
    }
}

/// A row that has the ID of a skipped event.
struct SkippedRow<'r> {
    table: &'r SelectedRows,
    id: &'r str,
    skip: &'r Skipped,
}

impl SkippedRow<'_> {
    fn exceeds(&self, limits: AuditLimits) -> bool {
        let checksum = self.skip.checksum;
        checksum.is_some_and(|checksum| checksum.bytes as usize > limits.row_bytes)
    }

    /// Returns whether the row is that event: no other row has the ID, and its values are those that
    /// were skipped.
    async fn is_proven(
        &self,
        reader: &dyn TableReader,
        translator: &mut EventTranslator,
        limits: DeliveryOptions,
    ) -> Result<bool, Failure> {
        let table = &self.table.table;
        let selection = RowSelection {
            conditions: vec![has_id(&id_column(translator, self.table)?, self.id)],
            order_by: self.table.selection.order_by.clone(),
        };
        if reader.count(table, &selection).await? > 1 {
            return Ok(false);
        }

        // Earlier releases have stored only the ID.
        let Some(checksum) = self.skip.checksum else {
            return Ok(is_uuid(self.id.as_bytes()));
        };

        let mut scan = RowScan::new(reader, [(table, &selection)].into_iter(), limits);
        let mut checksums = Vec::new();
        while let Some(row) = scan.next(translator).await? {
            checksums.push(translator.row_checksum(&row.event()?));
        }
        Ok(checksums == [Some(checksum)])
    }
}
