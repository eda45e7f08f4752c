//! The events that an operator has given up, and that no repair may send.

use std::collections::{HashMap, HashSet};

use super::proof::is_uuid;
use super::rows::id_column;
use super::{CLOCK_SKEW_MS, TIME_ZONE_MS};
use crate::model::{TableName, TypeOid};
use crate::relay::error::Failure;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::ledger::Skipped;
use crate::relay::replay::{Replay, SelectedRows};
use crate::source::poll::TableMapping;
use crate::source::table::{RowCondition, RowSelection, StoredRow, Table, TableReader};

/// What a log's ledger says about the events that its position has passed.
#[derive(Default)]
pub(crate) struct LogHistory {
    pub(in crate::relay) skipped: Vec<Skipped>,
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
    let mut decisions = Decisions::new();
    for table in &rows.tables {
        let name = table.table.name();
        let column = id_column(&mut rows.translator, table)?;
        let mut add = |id: IdHash, reason: String, is_ambiguous: bool| {
            decisions.insert(
                (name.clone(), id),
                Decision {
                    reason,
                    is_ambiguous,
                },
            );
        };

        for skip in skipped {
            if let Some(id) = skip.event_in(name)
                && absent.contains(IdHash::new(id.as_bytes()))
            {
                let is_ambiguous =
                    may_be_reused(&*rows.reader, table, column, id, skip.time).await?;
                add(
                    IdHash::new(id.as_bytes()),
                    skip.reason.clone(),
                    is_ambiguous,
                );
            }
        }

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
        let columns = (column, polled.error.as_deref());
        rows.reader
            .visit_errors(&table.table, columns, &table.selection, &mut on_row)
            .await?;
        for (id, reason) in discarded {
            add(id, reason, others.contains(&id));
        }
    }
    Ok(decisions)
}

/// Removes a log's skipped events from the selection, because they can be too large to read. Rows that
/// may merely have the same ID remain.
pub(in crate::relay) async fn exclude_skipped(
    rows: &mut Replay,
    skipped: &[Skipped],
) -> Result<(), Failure> {
    for table in &mut rows.tables {
        for skip in skipped {
            let Some(id) = skip.event_in(table.table.name()) else {
                continue;
            };
            let column = id_column(&mut rows.translator, table)?.to_owned();
            if !may_be_reused(&*rows.reader, table, &column, id, skip.time).await? {
                let texts = vec![id.to_owned()];
                table
                    .selection
                    .conditions
                    .push(RowCondition::NoneOf { column, texts });
            }
        }
    }
    Ok(())
}

/// Returns whether a row with a skipped ID can be another event: the table has several, or one that may
/// have been written after the skip.
async fn may_be_reused(
    reader: &dyn TableReader,
    rows: &SelectedRows,
    column: &str,
    id: &str,
    skipped_at: Option<u64>,
) -> Result<bool, Failure> {
    let is_key = is_primary_key(&rows.table, column);
    let is_random = is_uuid(id.as_bytes());
    if is_key && is_random {
        return Ok(false);
    }

    let has_id = RowCondition::OneOf {
        column: column.to_owned(),
        texts: vec![id.to_owned()],
    };
    let mut selection = RowSelection {
        conditions: vec![has_id],
        order_by: Vec::new(),
    };
    if !is_key && reader.count(&rows.table, &selection).await? > 1 {
        return Ok(true);
    }

    let margin = match rows.time_type() {
        Some(TypeOid::TIMESTAMP) => TIME_ZONE_MS,
        _ => CLOCK_SKEW_MS,
    };
    let cutoff = skipped_at.and_then(|seconds| {
        i64::try_from(seconds)
            .ok()?
            .checked_mul(1000)?
            .checked_add(margin)
    });
    let Some(is_later) = cutoff.and_then(|cutoff| rows.created_since(cutoff)) else {
        return Ok(!is_key && !is_random);
    };
    selection.conditions.push(is_later);
    Ok(reader.count(&rows.table, &selection).await? > 0)
}

fn is_primary_key(table: &Table, column: &str) -> bool {
    let is_in_key = |name: &&str| {
        table
            .facts
            .column(name)
            .is_some_and(|facts| facts.in_primary_key)
    };
    table.value_names().filter(is_in_key).eq([column])
}
