//! The events that an operator has given up, and that no repair may send.

use std::collections::HashMap;

use super::rows::id_column;
use crate::model::TableName;
use crate::relay::error::Failure;
use crate::relay::event::ids::IdHash;
use crate::relay::ledger::Skipped;
use crate::relay::replay::Replay;
use crate::source::poll::TableMapping;
use crate::source::table::{RowCondition, StoredRow};

/// What a log's ledger says about the events that its position has passed.
#[derive(Default)]
pub(crate) struct LogHistory {
    pub(in crate::relay) skipped: Vec<Skipped>,
    /// Whether no gap is on record, although one would be.
    pub(in crate::relay) is_unbroken: bool,
}

/// The operator's reason for each such event, by its table and ID.
pub(super) type Decisions = HashMap<(TableName, IdHash), String>;

/// Returns the decisions in a log's ledger, and in the error column of the selected rows.
pub(super) async fn read(rows: &mut Replay, skipped: &[Skipped]) -> Result<Decisions, Failure> {
    let mut decisions = Decisions::new();
    for table in &rows.tables {
        let name = table.table.name();
        let mut add = |id: Option<&str>, reason: Option<&str>| {
            if let Some((id, reason)) = id.zip(reason) {
                decisions.insert(
                    (name.clone(), IdHash::new(id.as_bytes())),
                    reason.to_owned(),
                );
            }
        };
        skipped
            .iter()
            .for_each(|skip| add(skip.event_in(name), Some(&skip.reason)));

        let Some(polled) = &table.polled else {
            continue;
        };
        let mut on_row = |row: &StoredRow| {
            let error = row.get(1)?.unwrap_or_default();
            add(row.get(0)?, error.strip_prefix(TableMapping::DISCARDED));
            Ok(())
        };
        let columns = (
            id_column(&mut rows.translator, table)?,
            polled.error.as_deref(),
        );
        rows.reader
            .visit_errors(&table.table, columns, &table.selection, &mut on_row)
            .await?;
    }
    Ok(decisions)
}

/// Removes a log's skipped events from the selection.
pub(in crate::relay) fn exclude_skipped(
    rows: &mut Replay,
    skipped: &[Skipped],
) -> Result<(), Failure> {
    for table in &mut rows.tables {
        let ids = skipped
            .iter()
            .filter_map(|skip| skip.event_in(table.table.name()));
        let texts = Vec::from_iter(ids.map(str::to_owned));
        if !texts.is_empty() {
            let column = id_column(&mut rows.translator, table)?.to_owned();
            table
                .selection
                .conditions
                .push(RowCondition::NoneOf { column, texts });
        }
    }
    Ok(())
}
