//! Guards on the state columns that a mapping detected by name does not use.
//!
//! Delivery stops at such a row, not at startup. The read that returns a row also judges it, so no
//! change can come in between.
//!
//! Such a column is harmless while it has the value of a new row. Any other value puts the row in
//! doubt: it may be delivered, abandoned or not yet due, so it is neither sent nor deleted.

use super::state_columns::{StateKind, is_business_date, state_kind};
use super::state_values::{
    DELIVERED_VALUES, NEUTRAL_VALUES, PENDING_VALUES, WITHHELD_VALUES, forbids_sending,
};
use super::{SqlCondition, TableMapping, is_timestamp};
use crate::model::finding::Finding;
use crate::model::{Cause, Column, TypeOid};
use crate::source::poll::findings::state_advice;
use crate::source::poll::{PolledRow, RowId};

/// The guards of a table.
#[derive(Debug, Clone, Default)]
pub(in crate::source) struct StateGuards {
    /// Whether the row states rest on column names alone. Otherwise there are no guards.
    pub(super) is_needed: bool,
    /// The columns that have a default other than NULL.
    pub(in crate::source) with_default: Vec<String>,
    list: Vec<Guard>,
}

#[derive(Debug, Clone)]
struct Guard {
    column: String,
    kind: StateKind,
    /// The harmless values besides NULL, in lower case. A timestamp has none.
    values: Vec<String>,
}

/// A pending row that must not be sent, or cannot be read.
#[derive(Debug)]
pub(crate) struct DoubtfulRow {
    pub(crate) id: RowId,
    pub(crate) finding: Finding,
}

impl Guard {
    /// Returns the condition that puts a row in doubt, or `None` if no value does.
    fn condition(&self, is_marked: bool) -> Option<SqlCondition> {
        let column = self.column.clone();
        Some(match self.kind {
            StateKind::Delivered if is_marked => return None,
            StateKind::DueTime => SqlCondition::Clock(column, ">"),
            _ if self.values.is_empty() => SqlCondition::test(&column, "IS NOT NULL"),
            kind => {
                let delivered = DELIVERED_VALUES.split(' ').map(str::to_owned);
                let delivered = delivered.filter(|_| is_marked && kind == StateKind::Status);
                let values = self.values.iter().cloned().chain(delivered);
                SqlCondition::Text(column, "NOT IN", values.collect())
            }
        })
    }

    fn describe(&self) -> String {
        let meaning = match self.kind {
            StateKind::Status => "has a value that is not known to mean pending",
            StateKind::Delivered => "is set, so the row may have been delivered",
            StateKind::Abandoned => "is set, so the row may have been abandoned",
            StateKind::DueTime => "is in the future, so the row may not be due",
        };
        format!("column {} {meaning}", self.column)
    }
}

impl TableMapping {
    /// Creates the guards, once the columns of the event are known.
    pub(super) fn guard_state_columns(&mut self) {
        let unmapped = self.unmapped_state_columns();
        let columns = self.relation().columns.iter();
        let columns = columns.filter(|it| self.guards.is_needed && unmapped.contains(&&*it.name));
        let list = columns.filter_map(|column| self.guard(column)).collect();
        self.guards.list = list;
    }

    fn guard(&self, column: &Column) -> Option<Guard> {
        let kind = state_kind(&self.table, column)?;
        let values = match is_timestamp(column) {
            false => self.initial_values(column),
            true if kind == StateKind::DueTime && is_business_date(&column.name) => return None,
            // Every new row has this time, so it is not a mark.
            true if kind != StateKind::DueTime
                && self.guards.with_default.contains(&column.name) =>
            {
                return None;
            }
            true => Vec::new(),
        };
        Some(Guard {
            column: column.name.clone(),
            kind,
            values,
        })
    }

    /// Returns the values that a status or a flag can have in a new row.
    fn initial_values(&self, column: &Column) -> Vec<String> {
        let facts = &self.table.facts;
        let constant = facts.column(&column.name);
        let default = constant.and_then(|it| it.constant_default.as_ref());
        let default = default.or_else(|| facts.default_values.get(&column.name));
        let default = default.map(|text| text.trim_end().to_ascii_lowercase());
        let mut values = match (column.type_oid, default.as_deref()) {
            (TypeOid::BOOL, Some("t" | "true")) => vec!["1", "true"],
            (TypeOid::BOOL, _) => vec!["0", "false"],
            (_, Some(text)) if !WITHHELD_VALUES.split(' ').any(|it| it == text) => vec![text],
            _ => vec!["0"],
        };
        if column.type_oid != TypeOid::BOOL && !super::is_integer(column) {
            values.extend(PENDING_VALUES.split(' ').chain([""]));
            values.extend(NEUTRAL_VALUES.split(' '));
        }
        values.into_iter().map(str::to_owned).collect()
    }

    /// Returns the status columns whose harmless value only the marked rows can show.
    pub(in crate::source) fn statuses_without_default(&self) -> Vec<String> {
        let has_history = self.processed.is_some() && !self.has_default_mark();
        let guards = self
            .guards
            .list
            .iter()
            .filter(|it| has_history && it.kind == StateKind::Status);
        let columns = guards.map(|it| it.column.clone());
        columns
            .filter(|it| !self.guards.with_default.contains(it))
            .collect()
    }

    /// Accepts a status if it is the only one of the marked rows, because such rows have evidently
    /// been sent before. `values` are their distinct values, in lower case.
    pub(in crate::source) fn accept_constant_status(
        &mut self,
        column: &str,
        values: &[Option<String>],
    ) {
        if let [Some(value)] = values
            && !forbids_sending(value.trim_end())
            && let Some(guard) = self.guards.list.iter_mut().find(|it| it.column == column)
        {
            guard.values.push(value.clone());
        }
    }

    pub(in crate::source) fn guarded_columns(&self) -> impl Iterator<Item = &str> {
        self.guards.list.iter().map(|guard| guard.column.as_str())
    }

    /// Returns the guarded columns that are compared with the current time.
    pub(super) fn guarded_due_times(&self) -> impl Iterator<Item = &str> {
        let guards = self.guards.list.iter();
        let guards = guards.filter(|guard| guard.kind == StateKind::DueTime);
        guards.map(|guard| guard.column.as_str())
    }

    pub(in crate::source) const fn has_guards(&self) -> bool {
        !self.guards.list.is_empty()
    }

    /// Returns the conditions that put a row in doubt, each with the number of its guard.
    /// `is_marked` selects the rules for rows that have outboxd's mark.
    pub(in crate::source) fn doubts(
        &self,
        is_marked: bool,
    ) -> impl Iterator<Item = (SqlCondition, usize)> {
        let guards = self.guards.list.iter().zip(1..);
        guards.filter_map(move |(guard, number)| Some((guard.condition(is_marked)?, number)))
    }

    /// Ends a batch before its first row that is in doubt, and returns that row. Must be called
    /// once for each batch, because it removes the guards' result from the rows.
    pub(crate) fn cut_at_doubt(&self, rows: &mut Vec<PolledRow>) -> Option<DoubtfulRow> {
        if !self.has_guards() {
            return None;
        }
        let numbers = rows.iter_mut().map(|row| row.values.pop::<usize>());
        let (index, number) = numbers.enumerate().find(|(_, number)| *number != Some(0))?;
        let row = rows.drain(index..).next()?;
        let guard = number.and_then(|number| self.guards.list.get(number.checked_sub(1)?));
        let message = format!(
            "Delivery from table {} stops at event {}: {}.",
            self.name(),
            self.event_id(&row),
            guard.map_or("its state cannot be read".to_owned(), Guard::describe)
        );
        Some(DoubtfulRow {
            id: row.id().clone(),
            finding: Finding::wait(message, state_advice(self)).with_cause(Cause::RowStateUnclear),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::RowHandle;
    use crate::source::poll::mapping::tests::guarded;
    use crate::source::table::StoredRow;

    #[test]
    fn stated_mapping_and_prefilled_time_have_no_guard() {
        assert!(!guarded("status text", None, &["column.processed=processed_at"]).has_guards());
        assert!(!guarded("status text", None, &["pending=true", "keep.days=0"]).has_guards());
        assert!(!guarded("sent_at time null", Some("now"), &[]).has_guards());
    }

    #[test]
    fn business_date_has_no_guard() {
        for (name, has_guard) in [
            ("due_date", false),
            ("NextBillingDate", false),
            ("due_at", true),
            ("next_payment_retry", true),
        ] {
            assert_eq!(
                guarded(&format!("{name} time"), None, &[]).has_guards(),
                has_guard,
                "{name}"
            );
        }
    }

    #[test]
    fn batch_ends_before_a_row_that_is_in_doubt_or_has_no_verdict() {
        let table = guarded("status text", None, &[]);
        for verdict in [Some("1"), Some("9"), None] {
            let rows = [Some("0"), verdict, Some("0")].into_iter().zip(1..);
            let rows = rows.map(|(verdict, id): (_, i64)| {
                let values = vec![Some(id.to_string()), None, None, verdict.map(Into::into)];
                let handle = RowHandle::new(RowId::from_number(id), 0);
                PolledRow::new(handle, StoredRow::from_texts(values))
            });
            let mut rows: Vec<PolledRow> = rows.collect();
            let doubt = table.cut_at_doubt(&mut rows).unwrap();
            assert_eq!((rows.len(), doubt.id.number()), (1, Some(2)));
            assert!(rows[0].values.get(3).is_err(), "the verdict is removed");
        }
    }
}
