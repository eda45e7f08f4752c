//! Criteria that select the events to replay.

use crate::model::{TableName, Xid};
use crate::relay::error::Failure;
use crate::source::table::RowCondition;

/// The criteria for events to resend. An event must meet all criteria that are set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Event ids to include. If empty, any id matches.
    pub ids: Vec<String>,
    /// Aggregates to include, matched on the record key. If empty, any aggregate matches.
    pub aggregates: Vec<String>,
    /// Event ids to exclude.
    pub except: Vec<String>,
    /// The inclusive lower time bound, as text that the database parses.
    pub since: Option<String>,
    /// The exclusive upper time bound.
    pub until: Option<String>,
    /// The oldest transaction id to include.
    pub since_xid: Option<u32>,
    /// The column that contains a row's creation time. Defaults to `table.field.event.timestamp`,
    /// or to the table's only timestamp column whose name does not suggest another time.
    pub time_column: Option<String>,
}

/// The columns by which events are selected.
pub(super) struct SelectionColumns<'c> {
    pub(super) id: &'c str,
    pub(super) key: &'c str,
    /// The creation time column, if any.
    pub(super) time: Option<&'c str>,
}

impl Selection {
    /// Returns whether one of two rows with the same key and value can be selected without the other.
    pub(in crate::relay) fn may_omit_twins(&self) -> bool {
        let by_id = !self.ids.is_empty() || !self.except.is_empty();
        by_id || self.since.is_some() || self.until.is_some() || self.since_xid.is_some()
    }

    /// Returns the conditions that the rows of a table must meet.
    pub(super) fn conditions(
        &self,
        table: &TableName,
        columns: &SelectionColumns<'_>,
    ) -> Result<Vec<RowCondition>, Failure> {
        let mut conditions = Vec::new();
        let since_xid = self.since_xid.map(Xid);
        conditions.extend(since_xid.map(RowCondition::SinceTransaction));
        for (column, values) in [(columns.id, &self.ids), (columns.key, &self.aggregates)] {
            if !values.is_empty() {
                conditions.push(RowCondition::OneOf {
                    column: column.to_owned(),
                    texts: values.clone(),
                });
            }
        }
        if !self.except.is_empty() {
            conditions.push(RowCondition::NoneOf {
                column: columns.id.to_owned(),
                texts: self.except.clone(),
            });
        }
        if self.since.is_none() && self.until.is_none() {
            return Ok(conditions);
        }
        let Some(column) = columns.time.map(str::to_owned) else {
            let message = format!(
                "table {table} does not have exactly one timestamp column that can be a row's creation time, so row \
                 age cannot be determined; specify a column with --time-column, or use --all instead of times"
            );
            return Err(Failure::Unusable(message));
        };
        let since = self.since.clone().map(|text| RowCondition::Since {
            column: column.clone(),
            text,
        });
        let until = self.until.clone();
        let until = until.map(|text| RowCondition::Until { column, text });
        conditions.extend(since.into_iter().chain(until));
        Ok(conditions)
    }
}
