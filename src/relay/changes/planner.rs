//! The connector's side of a session: its translator, and its recovery commands.

use crate::config::Settings;
use crate::model::finding::Finding;
use crate::relay::error::Failure;
use crate::relay::recovery_command::{missing_events_command, time_range_command};
use crate::source::DatabaseError;
use crate::source::changes::ChangeContext;
use crate::source::table::Table;
use crate::translate::EventTranslator;

pub(in crate::relay) struct Planner<'c> {
    pub(super) settings: &'c Settings,
    pub(super) translator: EventTranslator,
}

impl Planner<'_> {
    /// Checks the tables' columns against the configuration.
    pub(super) fn check_columns(&self, tables: &[Table]) -> Vec<Finding> {
        let translator = &self.translator;
        let relations = || tables.iter().map(|table| &table.relation);
        let ids = relations().find_map(|it| translator.check_message_ids(it));
        let traces = relations().filter_map(|it| translator.check_trace_columns(it));
        let findings = ids.into_iter().chain(traces);
        findings.chain(self.check_placeholders(tables)).collect()
    }

    /// Returns the warnings about columns that are sent as placeholders.
    pub(super) fn check_placeholders(&self, tables: &[Table]) -> Vec<Finding> {
        let check = |it: &Table| self.translator.check_placeholders(&it.relation, &it.facts);
        tables.iter().flat_map(check).collect()
    }
}

impl ChangeContext for Planner<'_> {
    fn register(&mut self, table: &Table) -> Result<Option<Vec<bool>>, DatabaseError> {
        let relation = &table.relation;
        let result = self.translator.register_relation(relation, &table.facts);
        let failure = result.map_err(Failure::from);
        failure.map_err(|failure| DatabaseError::new(failure.class(), failure))?;
        let columns = 0..relation.columns.len();
        let plan = self.translator.plan(relation.id);
        Ok(plan.map(|plan| columns.map(|index| plan.uses_column(index)).collect()))
    }

    fn recovery_command(&self, period: Option<(&str, &str)>) -> String {
        match period {
            Some((since, until)) => time_range_command(self.settings, since, until),
            None => missing_events_command(self.settings, None),
        }
    }
}

/// Converts the error of a call that can register tables, which may be the planner's own.
pub(super) fn to_failure(error: DatabaseError) -> Failure {
    error.downcast().unwrap_or_else(Failure::from)
}
