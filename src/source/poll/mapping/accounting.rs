//! Decides which rows a mapping accounts for. All others are stranded.
//!
//! The result is only reported. It never decides whether a row is sent or deleted.

use super::state_columns::{StateKind, state_kind};
use super::state_values::{CLAIMED_VALUES, DELIVERED_VALUES, PENDING_VALUES, is_listed};
use super::{GuardSyntax, RowStates, TableMapping, is_timestamp};
use crate::model::{Assignment, Column, Predicate, ValueKind};
use crate::source::poll::{Instances, StrandedRows};

/// Returns the condition that a predicate is true, or that the passing of time will make it so.
fn now_or_later(predicate: &Predicate) -> String {
    match predicate.to_string() {
        now if now == predicate.future.sql => now,
        now => format!("({now} OR {})", predicate.future.sql),
    }
}

/// Returns whether the value is a constant, which may be cast to a type such as an enum.
fn is_constant(column: &Column, assignment: &Assignment) -> bool {
    let value = assignment.value("").to_lowercase();
    let is_cast = value.starts_with('\'') && value.contains("'::") || value.starts_with("cast('");
    assignment.kind == ValueKind::Constant || is_cast && !is_timestamp(column)
}

impl TableMapping {
    /// Returns the condition for rows that are not stranded, or `None` if every row meets it.
    /// `pending` and `dead` are the database's conditions for those states.
    pub(in crate::source) fn accounted_condition(
        &self,
        syntax: &GuardSyntax,
        pending: String,
        dead: Option<String>,
    ) -> Option<String> {
        let (delivered, mut waiting) = match &self.states {
            Some(states) => (
                self.marked_condition(states, syntax),
                now_or_later(&states.pending),
            ),
            None if self.due.is_some() => (format!("NOT ({pending})"), pending),
            None => return None,
        };
        if let Some(due) = &self.due {
            waiting += &match due.future.is_certain {
                true => format!(" AND {}", now_or_later(due)),
                // It may become true for any reason, unless it compares with NULL.
                false => format!(" AND ({due} OR NOT {due})"),
            };
        }
        let ignored = self.ignored.as_ref().map(ToString::to_string);
        let terms: Vec<_> = [delivered, waiting]
            .into_iter()
            .chain(dead)
            .chain(ignored)
            .collect();
        Some(terms.join(" OR "))
    }

    /// Returns the condition for rows that outboxd or an earlier worker has marked. Such a worker
    /// may not have made the assignments that have no bearing on the state.
    fn marked_condition(&self, states: &RowStates, syntax: &GuardSyntax) -> String {
        let mut marks = Vec::new();
        for column in self.columns_of(&states.pending) {
            let (name, kind) = (
                (syntax.quote)(&column.name),
                state_kind(&self.table, column),
            );
            let is_described =
                states.delivered.is_some() || !states.on_delivered.assignments.is_empty();
            let is_mark = matches!(kind, Some(StateKind::Status | StateKind::Delivered));
            let mark = match states.on_delivered.assignment_of(column) {
                Some(it) if is_constant(column, it) => format!("{name} = {}", it.value("")),
                Some(it) if it.kind == ValueKind::Null => format!("{name} IS NULL"),
                Some(_) if kind != Some(StateKind::Status) && self.table.is_nullable(column) => {
                    format!("{name} IS NOT NULL")
                }
                _ if is_described || !is_mark => continue,
                // outboxd deletes its rows, so only names can identify an earlier worker's.
                _ if is_timestamp(column) => format!("{name} IS NOT NULL"),
                _ => {
                    let flag = (kind == Some(StateKind::Delivered)).then_some("1");
                    let values: Vec<_> = DELIVERED_VALUES
                        .split(' ')
                        .chain(flag)
                        .map(syntax.literal)
                        .collect();
                    format!(
                        "{} IN ({})",
                        (syntax.lower_text)(&column.name),
                        values.join(", ")
                    )
                }
            };
            marks.push((kind, mark));
        }
        let mut kinds = [Some(StateKind::Status), Some(StateKind::Delivered)].into_iter();
        if let Some(deciding) = kinds.find(|kind| marks.iter().any(|(it, _)| it == kind)) {
            marks.retain(|(kind, _)| *kind == deciding);
        }
        let marks: Vec<_> = marks.into_iter().map(|(_, mark)| mark).collect();
        match &states.delivered {
            _ if marks.is_empty() => states.delivered_condition(syntax.quote),
            Some(delivered) => format!("{delivered} OR {}", marks.join(" AND ")),
            None => marks.join(" AND "),
        }
    }

    fn columns_of<'m>(&'m self, predicate: &'m Predicate) -> impl Iterator<Item = &'m Column> {
        let columns = self.relation().columns.iter();
        columns.filter(|column| predicate.uses_column(&column.name))
    }

    /// Returns the column by which stranded rows are counted. It is never part of an event.
    pub(in crate::source) fn status_column(&self) -> Option<&str> {
        let states = self.states.as_ref()?;
        let is_private =
            |index| self.events.used.contains(&index) || self.keys.identity.contains(&index);
        let candidates = || {
            let columns = self.columns_of(&states.pending);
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

    /// Returns whether any of these rows evidently should be sent. Others may have been abandoned
    /// deliberately.
    pub(crate) fn should_send_any(&self, rows: &StrandedRows, instances: Instances) -> bool {
        // A value that the condition names was excluded for another reason, such as its tenant.
        let is_named = |value: &str| {
            let mut states = self.states.iter();
            states.any(|it| it.pending.text().contains(&format!("'{value}'")))
        };
        let is_waiting = |value: &String| {
            value == StrandedRows::NULL
                || is_listed(value, PENDING_VALUES) && !is_named(value)
                // Only in this mode can the application's workers be running too.
                || is_listed(value, CLAIMED_VALUES) && instances != Instances::Any
        };
        rows.by_state.keys().any(is_waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::mapping::guards::tests::SYNTAX;
    use crate::source::poll::mapping::tests::map_table;

    fn table(settings: &[&str]) -> TableMapping {
        let columns = "id int key, status text, phase text, tries int, sent_at time null";
        map_table(columns, settings).unwrap()
    }

    #[test]
    fn deciding_assignment_identifies_marked_rows() {
        for (settings, expected) in [
            (
                [
                    "pending=status = 'a' AND tries < 5",
                    "on.delivered=status = 'b', tries = 0",
                ],
                "status = 'b' OR",
            ),
            (
                ["pending=status = 'a'", "on.delivered=status = 'b'::kind"],
                "status = 'b'::kind OR",
            ),
            (
                [
                    "pending=sent_at IS NULL",
                    "on.delivered=sent_at = now(), phase = 'b'",
                ],
                "sent_at IS NOT NULL OR",
            ),
            (
                ["pending=sent_at IS NULL", "keep.days=0"],
                "sent_at IS NOT NULL OR",
            ),
            (
                ["pending=status = 'a'", "keep.days=0"],
                "status IN ('sent',",
            ),
            (
                ["due=tries = 0", "ignored=tries = 9"],
                "NOT (p) OR p AND (tries = 0) OR (tries = 9)",
            ),
            (
                ["due=f(id)", ""],
                "NOT (p) OR p AND ((f(id)) OR NOT (f(id)))",
            ),
        ] {
            let sql = table(&settings).accounted_condition(&SYNTAX, "p".into(), None);
            assert!(sql.as_ref().unwrap().starts_with(expected), "{sql:?}");
        }
        assert_eq!(
            table(&[]).accounted_condition(&SYNTAX, "p".into(), None),
            None
        );
    }

    #[test]
    fn column_of_the_event_is_never_shown() {
        let mut table = table(&["pending=phase = 'a'", "on.delivered=phase = 'b'"]);
        assert_eq!(table.status_column(), Some("phase"));
        table.events.used.push(2);
        assert_eq!(table.status_column(), None);
    }

    #[test]
    fn only_waiting_states_evidently_need_delivery() {
        let table = table(&["pending=status = 'NEW' AND tries < 5", "keep.days=0"]);
        for (state, instances, expected) in [
            (None, Instances::Single, true),
            (Some("new"), Instances::Single, true),
            (Some("NEW"), Instances::Single, false),
            (Some("FAILED"), Instances::Single, false),
            (Some("Sending"), Instances::Single, true),
            (Some("Sending"), Instances::Any, false),
        ] {
            let mut rows = StrandedRows::by_column(Some("status"));
            rows.add(state, 1);
            assert_eq!(
                table.should_send_any(&rows, instances),
                expected,
                "{state:?}"
            );
        }
    }
}
