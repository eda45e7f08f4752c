//! Decides which rows a mapping accounts for. All others are stranded.
//!
//! The result is only reported. It never decides whether a row is sent or deleted.

use super::state_columns::{StateKind, state_kind};
use super::state_values::{CLAIMED_VALUES, DELIVERED_VALUES, PENDING_VALUES, is_listed};
use super::states::match_mark;
use super::{SqlCondition, TableMapping, is_timestamp};
use crate::model::{Assignment, Column, MappingOptions, Predicate, ValueKind};
use crate::source::poll::{Instances, StrandedRows};

/// Returns the condition that a predicate is true, or that the passing of time will make it so.
fn now_or_later(predicate: &Predicate) -> SqlCondition {
    SqlCondition::Sql(match predicate.to_string() {
        now if now == predicate.future.sql => now,
        now => format!("({now} OR {})", predicate.future.sql),
    })
}

/// Returns whether the value is a constant, which may be cast to a type such as an enum.
fn is_constant(column: &Column, assignment: &Assignment) -> bool {
    let value = assignment.value("").to_lowercase();
    let is_cast = value.starts_with('\'') && value.contains("'::") || value.starts_with("cast('");
    assignment.kind == ValueKind::Constant || is_cast && !is_timestamp(column)
}

impl TableMapping {
    /// Returns the condition for rows that are not stranded, or `None` if every row meets it.
    pub(in crate::source) fn accounted_condition(&self) -> Option<SqlCondition> {
        let states = &self.states;
        let (delivered, waiting) = match states.predicate(MappingOptions::PENDING) {
            Some(pending) => (self.marked_condition(pending), now_or_later(pending)),
            None if self.due.is_some() => (states.delivered.clone(), states.pending.clone()),
            None => return None,
        };
        let will_be_due = self.due.as_ref().map(|due| match due.future.is_certain {
            true => now_or_later(due),
            // It may become true for any reason, unless it compares with NULL.
            false => SqlCondition::Sql(format!("({due} OR NOT {due})")),
        });
        let mut terms = vec![delivered, waiting.and(will_be_due)];
        terms.extend(states.dead.clone());
        terms.extend(self.ignored.as_ref().map(SqlCondition::from));
        Some(SqlCondition::Any(terms))
    }

    /// Returns the condition for rows that are not pending, and that count as delivered for any purpose.
    pub(in crate::source) fn seemingly_delivered_condition(&self) -> SqlCondition {
        let states = &self.states;
        let Some(pending) = states.predicate(MappingOptions::PENDING) else {
            return states.delivered.clone();
        };
        let is_settled = SqlCondition::NotTrue(states.undelivered.clone().into());
        let is_marked = states.delivered.clone().or(self.marked_condition(pending));
        is_marked.and([is_settled])
    }

    /// Returns whether [`Self::seemingly_delivered_condition`] may depend on a column.
    pub(in crate::source) fn decides_delivery(&self, name: &str) -> bool {
        let mut predicates = self.states.predicates.iter();
        let mut assigned = self.states.on_delivered.columns();
        predicates.any(|(_, predicate)| predicate.uses_column(name))
            || assigned.any(|column| column.name == name)
    }

    /// Returns the condition for rows that outboxd or an earlier worker has marked. Such a worker
    /// may not have made the assignments that have no bearing on the state.
    fn marked_condition(&self, pending: &Predicate) -> SqlCondition {
        let on_delivered = &self.states.on_delivered;
        let delivered = self.states.predicate(MappingOptions::DELIVERED);
        let is_described = delivered.is_some() || on_delivered.is_configured();
        let mut marks = Vec::new();
        for column in self.columns_of(pending) {
            let (name, kind) = (&column.name, state_kind(&self.table, column));
            let is_mark = matches!(kind, Some(StateKind::Status | StateKind::Delivered));
            let mark = match on_delivered.assignment_of(column) {
                Some(it) if is_constant(column, it) => {
                    SqlCondition::test(name, format!("= {}", it.value("")))
                }
                Some(it) if it.kind == ValueKind::Null => SqlCondition::test(name, "IS NULL"),
                Some(_) if kind != Some(StateKind::Status) && self.table.is_nullable(column) => {
                    SqlCondition::test(name, "IS NOT NULL")
                }
                _ if is_described || !is_mark => continue,
                // outboxd deletes its rows, so only names can identify an earlier worker's.
                _ if is_timestamp(column) => SqlCondition::test(name, "IS NOT NULL"),
                _ => {
                    let flag = (kind == Some(StateKind::Delivered)).then_some("1");
                    let values = DELIVERED_VALUES.split(' ').chain(flag).map(str::to_owned);
                    SqlCondition::Text(name.clone(), "IN", values.collect())
                }
            };
            marks.push((kind, mark));
        }
        let mut kinds = [Some(StateKind::Status), Some(StateKind::Delivered)].into_iter();
        if let Some(deciding) = kinds.find(|kind| marks.iter().any(|(it, _)| it == kind)) {
            marks.retain(|(kind, _)| *kind == deciding);
        }
        let marks: Vec<_> = marks.into_iter().map(|(_, mark)| mark).collect();
        match delivered {
            _ if marks.is_empty() => match_mark(delivered, on_delivered),
            Some(delivered) => SqlCondition::Any(vec![delivered.into(), SqlCondition::All(marks)]),
            None => SqlCondition::All(marks),
        }
    }

    fn columns_of<'m>(&'m self, predicate: &'m Predicate) -> impl Iterator<Item = &'m Column> {
        let columns = self.relation().columns.iter();
        columns.filter(|column| predicate.uses_column(&column.name))
    }

    /// Returns the column by which stranded rows are counted. It is never part of an event.
    pub(in crate::source) fn status_column(&self) -> Option<&str> {
        let (states, pending) = (
            &self.states,
            self.states.predicate(MappingOptions::PENDING)?,
        );
        let is_private =
            |index| self.events.used.contains(&index) || self.keys.identity.contains(&index);
        let candidates = || {
            let columns = self.columns_of(pending);
            columns.filter(|it| !self.table.column_index(&it.name).is_some_and(is_private))
        };
        let is_named = |it: &&Column| state_kind(&self.table, it) == Some(StateKind::Status);
        let is_assigned = |column: &&Column| {
            let assignment = states.on_delivered.assignment_of(column);
            assignment.is_some_and(|it| is_constant(column, it))
        };
        let column = candidates()
            .find(is_named)
            .or_else(|| candidates().find(is_assigned))?;
        Some(&column.name)
    }

    /// Returns whether any of these rows should be sent. `lists_ignored` tells whether the file says
    /// which rows are left out deliberately. Otherwise only the name of a state can suggest that.
    pub(crate) fn should_send_any(
        &self,
        rows: &StrandedRows,
        instances: Instances,
        lists_ignored: bool,
    ) -> bool {
        // Only in this mode can the application's workers be running too.
        let has_workers = instances == Instances::Any;
        let is_claim = |value: &str| is_listed(value, CLAIMED_VALUES);
        if lists_ignored {
            let states = rows.by_state.iter();
            let claimed = states.filter(|(value, _)| has_workers && is_claim(value));
            return rows.count > claimed.map(|(_, count)| count).sum();
        }

        // A value that the condition names was excluded for another reason, such as its tenant.
        let is_named = |value: &str| {
            let pending = self.states.predicate(MappingOptions::PENDING);
            pending.is_some_and(|it| it.text().contains(&format!("'{value}'")))
        };
        let is_waiting = |value: &String| {
            value == StrandedRows::NULL
                || is_listed(value, PENDING_VALUES) && !is_named(value)
                || is_claim(value) && !has_workers
        };
        rows.by_state.keys().any(is_waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::mapping::tests::map_table;

    fn table(settings: &[&str]) -> TableMapping {
        let columns = "id int key, status text, phase text, tries int, sent_at time null";
        map_table(columns, settings).unwrap()
    }

    #[test]
    fn column_of_the_event_is_never_shown() {
        let mut table = table(&["pending=phase = 'a'", "on.delivered=phase = 'b'"]);
        assert_eq!(table.status_column(), Some("phase"));
        table.events.used.push(2);
        assert_eq!(table.status_column(), None);
    }

    #[test]
    fn every_stranded_row_needs_delivery_only_if_the_file_lists_the_ignored_ones() {
        let table = table(&["pending=status = 'NEW' AND tries < 5", "keep.days=0"]);
        for (state, instances, by_name, by_list) in [
            (None, Instances::Single, true, true),
            (Some("new"), Instances::Single, true, true),
            (Some("NEW"), Instances::Single, false, true),
            (Some("RETRYABLE"), Instances::Single, false, true),
            (Some("2"), Instances::Any, false, true),
            (Some("Sending"), Instances::Single, true, true),
            (Some("Sending"), Instances::Any, false, false),
        ] {
            let mut rows = StrandedRows::by_column(Some("status"));
            rows.add(state, 1);
            let verdicts =
                [false, true].map(|lists| table.should_send_any(&rows, instances, lists));
            assert_eq!(verdicts, [by_name, by_list], "{state:?}");
        }
    }
}
