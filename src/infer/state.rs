//! Finds the columns that record delivery, and writes the options that set and test them.

use super::clock::Clocks;
use super::mark::Mark;
use super::role::InferredRole;
use super::setting::{Basis, Setting};
use super::status::{Meaning, StatusColumn};
use super::syntax::QuerySyntax;
use super::table::CandidateTable;
use super::words::{ACKNOWLEDGED, CHANGED, NEGATION, PENDING};
use super::{DELIVERED_OPTION, ON_DELIVERED_OPTION};
use crate::source::table::survey::{ColumnKind, SampledRow};

/// The columns that tell delivered rows from pending ones.
pub(super) struct StateColumns<'t> {
    pub(super) table: &'t CandidateTable<'t>,
    pub(super) status: Option<StatusColumn<'t>>,
    /// The flags and times that are set on delivery. Without a status, the first one decides.
    pub(super) marks: Vec<Mark<'t>>,
    /// Columns that are named like marks, but that are not known to be set on delivery.
    pub(super) others: Vec<Mark<'t>>,
    /// Columns that may be the mark of a table that has no certain one.
    pub(super) suspects: Vec<Mark<'t>>,
    /// The columns with which other workers may record their own deliveries.
    pub(super) rivals: Vec<StateColumns<'t>>,
}

impl<'t> StateColumns<'t> {
    pub(super) fn new(table: &'t CandidateTable<'t>, status: Option<StatusColumn<'t>>) -> Self {
        Self {
            table,
            status,
            marks: Vec::new(),
            others: Vec::new(),
            suspects: Vec::new(),
            rivals: Vec::new(),
        }
    }

    pub(super) fn infer(table: &'t CandidateTable<'t>) -> Self {
        let marks_with = |role| table.all(role).map(|field| Mark::new(table, field));
        let mut named: Vec<_> = marks_with(InferredRole::Mark).collect();
        // `processed` may be set by a consumer if the table also has `published`.
        named.sort_by_key(|mark| {
            let has = |list| mark.field.words.has(list);
            let is_inverted = has(PENDING) || has(NEGATION);
            (
                mark.is_set_by_default(),
                !mark.is_flag(),
                is_inverted,
                !has("sent published dispatched relayed"),
            )
        });
        let weak = marks_with(InferredRole::WeakMark).chain(marks_with(InferredRole::MarkOrDue));
        let rows: Vec<_> = table.rows().iter().collect();
        let in_use = named
            .iter()
            .copied()
            .chain(weak.clone())
            .find(|mark| mark.count_set(&rows) > 0);
        let mut statuses =
            StatusColumn::infer(table, in_use.or(named.first().copied()).as_ref()).into_iter();
        let unnamed = table.all(InferredRole::Unknown);
        let unnamed = unnamed.filter(|field| {
            field.kind == ColumnKind::Boolean || field.is_time() && field.is_nullable
        });
        let unnamed = unnamed.map(|field| Mark::new(table, field));
        let mut state = Self::new(table, statuses.next());
        let rivals = statuses.filter(|it| {
            !it.is_doubtful() && (it.has(Meaning::Pending) || it.has(Meaning::Delivered))
        });
        state
            .rivals
            .extend(rivals.map(|status| Self::new(table, Some(status))));
        if state.status.is_none() {
            let mut possible = weak.clone().chain(marks_with(InferredRole::Deleted));
            let proven = || possible.clone().find(Mark::follows_age);
            match named.first().copied().or_else(proven) {
                Some(mark) => state.marks.push(mark),
                None => {
                    let is_suspect = |mark: &Mark<'_>| {
                        mark.follows_age() || mark.field.index_predicates().next().is_some()
                    };
                    state.suspects = possible
                        .by_ref()
                        .chain(unnamed.filter(is_suspect))
                        .collect();
                    return state;
                }
            }
        }
        let unnamed_times = unnamed.filter(|mark| !mark.is_flag());
        let outcomes = marks_with(InferredRole::WeakMark)
            .filter(|mark| !mark.field.words.has(ACKNOWLEDGED) && !mark.field.words.has(CHANGED));
        let candidates = named
            .into_iter()
            .chain(outcomes)
            .chain(marks_with(InferredRole::MarkOrDue))
            .chain(unnamed_times);
        for mark in candidates {
            state.add_if_set_on_delivery(mark);
        }
        state
    }

    fn add_if_set_on_delivery(&mut self, mark: Mark<'t>) {
        if self.is_mark(mark.field.index) {
            return;
        }
        let is_named = mark.field.role == InferredRole::Mark;
        let is_first = !self
            .marks
            .iter()
            .any(|other| other.is_flag() == mark.is_flag());
        let delivered = self.delivered_rows();
        let set = mark.count_set(&delivered);
        let is_set = match delivered.len() {
            0 => is_named && is_first && !mark.is_set_by_default(),
            _ if is_named && is_first => set > 0 && !mark.is_set_by_default(),
            all => {
                let unmarked = self.unmarked_rows();
                set == all && mark.count_set(&unmarked) == 0 && (is_named || !unmarked.is_empty())
            }
        };
        let is_in_use = is_set || is_named && !mark.is_set_by_default();
        if is_in_use && !self.is_same_worker(&mark) {
            self.add_to_rival(mark);
        } else if is_set {
            self.marks.push(mark);
        } else if is_named {
            self.others.push(mark);
        }
    }

    /// Returns whether the column is a flag or time of any worker.
    pub(super) fn is_mark(&self, column: usize) -> bool {
        self.marks.iter().any(|mark| mark.field.index == column)
            || self.rivals.iter().any(|rival| rival.is_mark(column))
    }

    /// Returns whether any column records delivery, or may do so.
    pub(super) fn has_mark(&self) -> bool {
        self.status.is_some() || !self.marks.is_empty() || !self.suspects.is_empty()
    }

    fn rows_by_first_mark(&self, is_set: bool) -> Vec<&'t SampledRow> {
        let is_match =
            |row: &&SampledRow| self.marks.first().is_some_and(|mark| mark.is_set(row)) == is_set;
        self.table.rows().iter().filter(is_match).collect()
    }

    pub(super) fn delivered_rows(&self) -> Vec<&'t SampledRow> {
        match &self.status {
            Some(status) => status.rows(Meaning::Delivered),
            None => self.rows_by_first_mark(true),
        }
    }

    /// Returns the sampled rows that the deciding column shows as pending.
    pub(super) fn unmarked_rows(&self) -> Vec<&'t SampledRow> {
        match &self.status {
            Some(status) => status.rows(Meaning::Pending),
            None => self.rows_by_first_mark(false),
        }
    }

    /// Returns the condition under which the deciding column shows a row as pending.
    pub(super) fn unmarked_sql(&self) -> Option<String> {
        match &self.status {
            Some(status) => status.pending_sql(),
            None => self.marks.first().map(Mark::unset_sql),
        }
    }

    /// Returns the conditions for kinds of rows that the sample lacks, and that would be evidence.
    pub(super) fn unsampled_sql(&self) -> Option<String> {
        match (&self.status, self.marks.first()) {
            (Some(status), _) => status.unsampled_sql(),
            (None, Some(mark)) if self.unmarked_rows().is_empty() => Some(mark.unset_sql()),
            (None, Some(mark)) if self.delivered_rows().is_empty() => Some(mark.set_sql()),
            _ => None,
        }
    }

    /// Returns the options that mark a row and that recognise a marked one.
    pub(super) fn mark_settings(&self, clocks: &Clocks) -> Vec<Setting> {
        let question = self.ask_for_mark(clocks);
        let on_delivered = question.unwrap_or_else(|| self.on_delivered(clocks, true));
        // Otherwise, the predicate is derived from the user's answer.
        let delivered = on_delivered.value.as_ref().and_then(|_| self.delivered());
        [on_delivered].into_iter().chain(delivered).collect()
    }

    /// Returns what the options that test and set the mark rest on.
    pub(super) fn basis(&self) -> Basis {
        match self.delivered_rows().is_empty() {
            true => Basis::Guess,
            false => Basis::Evidence,
        }
    }

    /// Returns the option that marks a row. Only a table's sole worker may also clear leftovers.
    pub(super) fn on_delivered(&self, clocks: &Clocks, is_sole_worker: bool) -> Setting {
        let render = |status: Option<&String>, marks: &[Mark<'_>]| {
            clocks.render_record(|clock| {
                let marks = marks.iter().map(|mark| mark.assignment(clock));
                let leftovers = is_sole_worker.then(|| self.leftover_assignments(clock));
                status
                    .cloned()
                    .into_iter()
                    .chain(marks)
                    .chain(leftovers.unwrap_or_default())
                    .collect::<Vec<_>>()
                    .join(", ")
            })
        };
        let mut doubt = None;
        let statuses: Vec<Option<String>> = match &self.status {
            None => vec![None],
            Some(status) => {
                let name = &status.field.name;
                let mut values = status.assignments(Meaning::Delivered);
                if values.len() > 1 {
                    doubt = Some(format!(
                        "Which {name} does your worker give a delivered row? Several values may mean that."
                    ));
                } else if values.is_empty() {
                    let alternative = match self.table.dialect {
                        QuerySyntax::Sql(_) => {
                            " If your worker deletes rows instead, run init again with --delete-delivered."
                        }
                        QuerySyntax::Document => "",
                    };
                    doubt = Some(format!(
                        "Which {name} does your worker give a delivered row? No value of {name} is known to mean that.{alternative}"
                    ));
                    values = status.assignments(Meaning::Unknown);
                    // Marked rows that keep their status show that the worker does not change it.
                    let mut rows = self.table.rows().iter();
                    let is_unused = rows.any(|row| self.marks.iter().any(|it| it.is_set(row)));
                    let usual = status.usual_deliveries(self.marks.first());
                    if values.is_empty() && !is_unused && !usual.is_empty() {
                        values = usual;
                        doubt =
                            doubt.map(|doubt| format!("{doubt} The choices are only examples."));
                    }
                }
                values.into_iter().map(Some).collect()
            }
        };
        let mut mark_sets = vec![self.marks.clone()];
        if !self.suspects.is_empty() {
            doubt = Some(
                "How does your worker mark a delivered row? No column is known to record delivery."
                    .to_owned(),
            );
            mark_sets = self.suspects.iter().map(|mark| vec![*mark]).collect();
        } else if let Some(other) = self
            .others
            .first()
            .filter(|_| self.delivered_rows().is_empty())
        {
            let name = &other.field.name;
            doubt.get_or_insert(format!(
                "Does your worker set {name} when it delivers a row? No delivered row shows that."
            ));
            mark_sets.push([&self.marks[..], &self.others].concat());
            if self.status.is_none() {
                mark_sets.push(self.others.clone());
            }
        }
        let combinations = statuses
            .iter()
            .flat_map(|status| mark_sets.iter().map(move |marks| (status, marks)));
        let mut choices: Vec<_> = combinations
            .flat_map(|(status, marks)| render(status.as_ref(), marks))
            .collect();
        if choices.is_empty() && !self.marks.is_empty() {
            let names: Vec<_> = self
                .marks
                .iter()
                .map(|mark| mark.field.name.as_str())
                .collect();
            doubt = doubt.map(|doubt| format!("{doubt} Also set {}.", names.join(" and ")));
            // The worker may not use the status at all.
            choices = render(None, &self.marks);
        }
        let setting = match &doubt {
            Some(doubt) => Setting::question(ON_DELIVERED_OPTION, choices).explain(doubt),
            None => Setting::from_choices(ON_DELIVERED_OPTION, choices)
                .based_on(self.basis())
                .ask_if_open("In which unit does your worker write the time of delivery?"),
        };
        let fields: Vec<_> = self.marks.iter().map(|mark| mark.field).collect();
        let unset = self.others.iter().filter(|_| doubt.is_none()).map(|mark| {
            format!(
                "{} is not set, because the sample does not show that delivery sets it.",
                mark.field.name
            )
        });
        setting
            .explain("The assignments that mark a row once the broker has acknowledged it.")
            .explain_all(unset)
            .explain_all(clocks.evidence(&fields))
    }

    fn delivered(&self) -> Option<Setting> {
        let by_mark = self.marks.first().map(Mark::set_sql);
        let has_own_predicate = self
            .table
            .framework
            .is_some_and(|framework| framework.pending.is_some());
        let sql = match &self.status {
            Some(status) if by_mark.is_none() || !has_own_predicate => status.delivered_sql(),
            _ => by_mark,
        };
        Some(
            Setting::new(DELIVERED_OPTION, sql?)
                .explain("Delivered rows, for retention and audits."),
        )
    }
}
