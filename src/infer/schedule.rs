//! Finds the columns whose values postpone rows although their names do not say so, and asks about them.

use std::collections::HashSet;

use super::DUE_OPTION;
use super::clock::{Clocks, TimeReading};
use super::field::SurveyedField;
use super::role::InferredRole;
use super::setting::Setting;
use super::state::StateColumns;
use super::syntax::QuerySyntax;
use crate::source::table::schedule::{
    RowHistory, SampledTimes, StoredTime, TimeNotation, format_like,
};
use crate::source::table::survey::{ColumnKind, SampledRow};

/// The roles of the times that the options test anyway.
const TESTED: [InferredRole; 7] = [
    InferredRole::Mark,
    InferredRole::MarkOrDue,
    InferredRole::Due,
    InferredRole::LeaseEnd,
    InferredRole::LeaseStart,
    InferredRole::Abandoned,
    InferredRole::Deleted,
];
/// The seconds within which a worker that deletes its rows is expected to send one that is due.
const MAX_WAIT: i64 = 60 * 60;

impl<'t> StateColumns<'t> {
    /// Returns the columns that appear to hold rows back, and that no option would test.
    pub(super) fn unnamed_schedules(&self) -> Vec<&'t SurveyedField<'t>> {
        let created = self.table.created().map(|field| field.index);
        let is_schedule = |(field, times): &(&SurveyedField<'_>, SampledTimes)| {
            times.is_schedule(field.role != InferredRole::Unknown || created == Some(field.index))
        };
        let schedules = self.untested_times().into_iter().filter(is_schedule);
        schedules.map(|(field, _)| field).collect()
    }

    /// Returns those of them for which a worker that deletes its rows may be waiting. An old row that
    /// nothing holds back shows that the table has no such worker.
    pub(super) fn awaited_schedules(&self) -> Vec<&'t SurveyedField<'t>> {
        let table = self.table;
        let is_overdue = |field: &SurveyedField<'_>, row: &SampledRow| {
            let created = table.created().and_then(|created| created.time(row));
            let due = field.time(row).or(created);
            due.is_some_and(|due| due.seconds + MAX_WAIT < table.survey.clock.now)
        };

        let mut schedules = self.unnamed_schedules();
        schedules.retain(|field| !table.rows().iter().any(|row| is_overdue(field, row)));
        schedules
    }

    /// Returns a condition for the postponed rows of each time of which the sample shows nothing.
    pub(super) fn postponed_sql(&self, clocks: &Clocks) -> Vec<String> {
        let table = self.table;
        let schedules = self.unnamed_schedules();

        let mut conditions = Vec::new();
        for (field, times) in self.untested_times() {
            let is_schedule = schedules
                .iter()
                .any(|schedule| schedule.index == field.index);
            if times.has_early_delivery() || is_schedule {
                continue;
            }

            let present = if field.is_timestamp() || field.kind == ColumnKind::Date {
                clocks.render_record(|clock| clock.now(table, field)).pop()
            } else {
                // Unlike a cast, a comparison of texts cannot fail on a row that was not sampled.
                let mut examples = field.values();
                let now = examples.find_map(|value| format_like(value, table.survey.clock.now));
                now.map(|now| table.constant(field, &now))
            };
            let Some(present) = present else {
                continue;
            };

            let is_future = format!("{} > {present}", field.sql);
            conditions.push(match self.unmarked_sql() {
                Some(pending) => format!("{pending} AND {is_future}"),
                None => is_future,
            });
        }
        conditions
    }

    /// Makes the option for due times a question if other columns may postpone rows too.
    pub(super) fn ask_for_schedules(
        &self,
        known: Option<Setting>,
        clocks: &Clocks,
    ) -> Option<Setting> {
        let schedules = self.unnamed_schedules();
        if schedules.is_empty() {
            return known;
        }

        let known_choices = match &known {
            Some(setting) => Vec::from_iter(setting.value.iter().chain(&setting.choices)),
            None => Vec::new(),
        };
        let mut selections = vec![schedules.as_slice()];
        if schedules.len() > 1 {
            selections.extend(schedules.chunks(1));
        }

        let mut choices = Vec::new();
        for fields in selections {
            let tests = clocks.render(|clock| {
                let tests = fields.iter().map(|field| self.has_come(field, clock));
                Vec::from_iter(tests).join(" AND ")
            });
            for test in tests {
                if known_choices.is_empty() {
                    choices.push(test);
                } else {
                    choices.extend(known_choices.iter().map(|sql| format!("{sql} AND {test}")));
                }
            }
        }
        if known_choices.is_empty() {
            choices.push(self.table.dialect.always().to_owned());
        }
        choices.extend(known_choices.into_iter().cloned());

        let names = Vec::from_iter(schedules.iter().map(|field| field.name.as_str()));
        let question = format!(
            "Does your worker hold a row back until its {}? A sampled row has a time there that is later than its creation, and none was delivered before that time. If the worker does not wait, choose the last value.",
            names.join(" or ")
        );
        let setting = Setting::question(DUE_OPTION, choices).explain(question);
        Some(match known {
            Some(known) => setting.explain(known.comment),
            None => setting.explain_all(clocks.evidence(&schedules)),
        })
    }

    /// Returns the condition that a row has no time in the column, or one that has come.
    fn has_come(&self, field: &SurveyedField<'_>, clock: &TimeReading) -> String {
        let table = self.table;
        let column = &field.sql;
        let example = field.values().find_map(StoredTime::parse);

        let notation = example.map(|time| time.notation);
        let (time, now) = match (notation, table.dialect, field.kind) {
            (Some(TimeNotation::Epoch(unit)), QuerySyntax::Sql(dialect), ColumnKind::Text) => {
                (dialect.text_to_number(column), dialect.epoch_now(unit))
            }
            (Some(TimeNotation::Epoch(unit)), ..) => {
                (column.clone(), table.dialect.epoch_now(unit))
            }
            (Some(TimeNotation::Zoned), QuerySyntax::Sql(dialect), ColumnKind::Text) => {
                let (time, now) = dialect.text_to_instant(column);
                (time, now.to_owned())
            }
            (_, QuerySyntax::Sql(dialect), ColumnKind::Text) => {
                (dialect.text_to_local_time(column), clock.now(table, field))
            }
            _ => (column.clone(), clock.now(table, field)),
        };

        // A document that was not sampled may lack the property.
        let is_document = table.dialect == QuerySyntax::Document;
        if field.kind == ColumnKind::Text && !is_document {
            return format!("(COALESCE({column}, '') = '' OR {time} <= {now})");
        }
        if field.is_nullable || is_document {
            return format!("({column} IS NULL OR {time} <= {now})");
        }
        format!("{time} <= {now}")
    }

    /// Returns the columns that have only times, and that neither a name nor a framework explains.
    fn untested_times(&self) -> Vec<(&'t SurveyedField<'t>, SampledTimes)> {
        let table = self.table;
        let templates = table
            .framework
            .into_iter()
            .flat_map(|framework| [framework.pending, framework.due]);
        let templates = String::from_iter(templates.flatten());
        let is_untested = |field: &&SurveyedField<'_>| {
            let is_id = field.is_auto_increment || field.is_unique() || field.words.ends_with("id");
            field.kind.can_hold_time()
                && !is_id
                && !TESTED.contains(&field.role)
                && !templates.contains(&format!("{{{}}}", field.words.joined()))
        };

        let histories = self.histories();
        let with_times = |field: &'t SurveyedField<'t>| {
            let values = table.rows().iter().map(|row| field.value(row));
            let rows = values.zip(histories.iter().copied());
            Some((field, SampledTimes::new(rows, table.survey.clock.now)?))
        };
        let fields = table.fields.iter().filter(is_untested);
        fields.filter_map(with_times).collect()
    }

    /// Returns the history of each sampled row.
    fn histories(&self) -> Vec<RowHistory> {
        let table = self.table;
        let delivered: HashSet<&SampledRow> = self.delivered_rows().into_iter().collect();
        let sent_at = self.marks.iter().find(|mark| !mark.is_flag());
        let created = table.created();

        let describe = |row: &SampledRow| {
            let is_delivered = delivered.contains(row);
            let sent_at = sent_at.filter(|_| is_delivered);
            RowHistory {
                created: created.and_then(|field| field.time(row)),
                is_delivered,
                sent: sent_at.and_then(|mark| mark.field.time(row)),
                has_failed: table.has_failed(row),
            }
        };
        table.rows().iter().map(describe).collect()
    }
}
