//! Guards on the state columns that a mapping detected by name does not use.
//!
//! Such a column is harmless while it has the value of a new row. Any other value puts the row in
//! doubt: it may be delivered, abandoned or not yet due, so it is neither sent nor deleted.

use super::state_columns::{StateKind, is_business_date, state_kind};
use super::state_values::{
    DELIVERED_VALUES, NEUTRAL_VALUES, PENDING_VALUES, WITHHELD_VALUES, forbids_sending,
};
use super::{TableMapping, is_timestamp, quote_identifier};
use crate::model::{Column, Finding, Severity, TypeOid};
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

/// The SQL of a guard that differs between databases. Each function takes an unquoted name or text.
pub(in crate::source) struct GuardSyntax {
    pub(in crate::source) quote: fn(&str) -> String,
    pub(in crate::source) literal: fn(&str) -> String,
    /// Returns a column's value as text in lower case.
    pub(in crate::source) lower_text: fn(&str) -> String,
    /// Returns the current time for comparison with a column, whose name is in double quotes.
    pub(in crate::source) now_for: fn(&TableMapping, &str) -> String,
}

/// A pending row that must not be sent.
pub(crate) struct DoubtfulRow {
    pub(crate) id: RowId,
    pub(crate) finding: Finding,
}

impl Guard {
    /// Returns the condition that puts a row in doubt, or `None` if no value does.
    fn condition(
        &self,
        table: &TableMapping,
        syntax: &GuardSyntax,
        is_marked: bool,
    ) -> Option<String> {
        let name = (syntax.quote)(&self.column);
        Some(match self.kind {
            StateKind::Delivered if is_marked => return None,
            StateKind::DueTime => {
                let now = (syntax.now_for)(table, &quote_identifier(&self.column));
                format!("{name} > {now}")
            }
            _ if self.values.is_empty() => format!("{name} IS NOT NULL"),
            kind => {
                let delivered = DELIVERED_VALUES.split(' ');
                let delivered = delivered.filter(|_| is_marked && kind == StateKind::Status);
                let values = self.values.iter().map(String::as_str).chain(delivered);
                let values: Vec<String> = values.map(syntax.literal).collect();
                let text = (syntax.lower_text)(&self.column);
                format!("{text} NOT IN ({})", values.join(", "))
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

    /// The number of marked rows that show whether a status is constant.
    pub(in crate::source) const STATUS_SAMPLE_ROWS: u32 = 1000;

    /// Returns the status columns whose harmless value only the marked rows can show.
    pub(in crate::source) fn statuses_without_default(&self) -> Vec<String> {
        let has_history = self.processed.is_some() && !self.has_default_mark;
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

    /// Returns an expression for the number of the first guard that puts a row in doubt, which is 0
    /// if none does. `is_marked` selects the rules for rows that have outboxd's mark. Reads return
    /// it after the table's columns.
    pub(in crate::source) fn doubt_expression(
        &self,
        syntax: &GuardSyntax,
        is_marked: bool,
    ) -> Option<String> {
        let branches = self.guards.list.iter().zip(1..);
        let branches = branches.filter_map(|(guard, number): (_, usize)| {
            let condition = guard.condition(self, syntax, is_marked)?;
            Some(format!("WHEN {condition} THEN {number}"))
        });
        let branches: Vec<String> = branches.collect();
        (!branches.is_empty()).then(|| format!("CASE {} ELSE 0 END", branches.join(" ")))
    }

    /// Restricts a condition to the rows that are not in doubt.
    pub(in crate::source) fn without_doubt(
        &self,
        condition: String,
        syntax: &GuardSyntax,
        is_marked: bool,
    ) -> String {
        match self.doubt_expression(syntax, is_marked) {
            Some(doubt) => format!("({condition} AND {doubt} = 0)"),
            None => condition,
        }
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
        let event = self.table.column_index(&self.events.id);
        let event = event.and_then(|index| row.values.get(index).ok()?);
        let message = format!(
            "Delivery from table {} stops at event {}: {}.",
            self.name(),
            event.unwrap_or("without an id"),
            guard.map_or("its state cannot be read".to_owned(), Guard::describe)
        );
        Some(DoubtfulRow {
            id: row.id().clone(),
            finding: Finding::with_fix(Severity::Wait, message, state_advice(self)),
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::source::poll::mapping::tests::map_table;
    use crate::source::poll::{EventColumns, RowHandle};
    use crate::source::table::StoredRow;

    pub(in crate::source::poll::mapping) const SYNTAX: GuardSyntax = GuardSyntax {
        quote: str::to_owned,
        literal: |text| format!("'{text}'"),
        lower_text: str::to_owned,
        now_for: |_, _| "now".to_owned(),
    };

    /// Maps a table with a mark and one further column, which may have a default.
    fn guarded(column: &str, default: Option<&str>, settings: &[&str]) -> TableMapping {
        let definition = format!("id int key, processed_at time null, {column}");
        let mut table = map_table(&definition, settings).unwrap();
        if let Some(default) = default {
            let name = table.column_name(2).to_owned();
            table.guards.with_default.push(name.clone());
            let defaults = &mut table.table.facts.default_values;
            defaults.insert(name, default.to_owned());
        }
        table.set_event_columns(EventColumns {
            id: "id".to_owned(),
            ..EventColumns::default()
        });
        table
    }

    #[test]
    fn value_of_a_new_row_is_not_in_doubt() {
        for (column, default, expected) in [
            ("next_attempt_at time null", None, "next_attempt_at > now"),
            ("available_at time", Some("now"), "available_at > now"),
            ("failed_at time null", None, "failed_at IS NOT NULL"),
            ("is_sent bool", None, "is_sent NOT IN ('0', 'false')"),
            ("is_sent bool", Some("t"), "is_sent NOT IN ('1', 'true')"),
            ("status int", None, "status NOT IN ('0')"),
            ("status int", Some("1"), "status NOT IN ('1')"),
            ("status text", Some("Neu"), "status NOT IN ('neu', 'new',"),
            ("status text", Some("DRAFT"), "status NOT IN ('0', 'new',"),
        ] {
            let sql = guarded(column, default, &[]).doubt_expression(&SYNTAX, false);
            let sql = sql.unwrap();
            assert!(sql.starts_with(&format!("CASE WHEN {expected}")), "{sql}");
        }
    }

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
    fn only_a_constant_harmless_status_is_accepted() {
        for (values, is_accepted) in [
            (&["booked"][..], true),
            (&["booked", "void"], false),
            (&["failed"], false),
            (&["sent"], false),
        ] {
            let mut table = guarded("status text", None, &[]);
            let sample = Vec::from_iter(values.iter().map(|it| Some(it.to_string())));
            table.accept_constant_status("status", &sample);
            let sql = table.doubt_expression(&SYNTAX, false).unwrap();
            assert_eq!(sql.contains(&format!("'{}'", values[0])), is_accepted);
        }
    }

    #[test]
    fn marked_row_may_also_look_delivered() {
        let sql = |column| guarded(column, None, &[]).doubt_expression(&SYNTAX, true);
        assert_eq!(sql("sent_at time null"), None);
        assert!(sql("status text").unwrap().contains("'sent'"));
        assert!(sql("failed_at time null").unwrap().contains("IS NOT NULL"));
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
