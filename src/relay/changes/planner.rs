//! The connector's side of a session: the translator with which it registers tables.

use crate::config::Settings;
use crate::model::finding::Finding;
use crate::relay::error::Failure;
use crate::relay::event::translation::build_translator;
use crate::relay::recovery_command::missing_events_command;
use crate::source::DatabaseError;
use crate::source::changes::{ChangeContext, ChangeSession, ChangeSource, LogInspection};
use crate::source::table::Table;
use crate::translate::EventTranslator;

pub(in crate::relay) struct ChangePlanner<'c> {
    pub(super) settings: &'c Settings,
    pub(super) translator: EventTranslator,
}

impl<'c> ChangePlanner<'c> {
    pub(super) fn new(
        settings: &'c Settings,
        source: &dyn ChangeSource,
        run_id: &str,
    ) -> Result<Self, Failure> {
        Ok(Self {
            settings,
            translator: build_translator(settings, source.origin(), run_id)?,
        })
    }

    /// Finds and registers the outboxes.
    pub(super) async fn inspect(
        &mut self,
        session: &mut dyn ChangeSession,
    ) -> Result<LogInspection, Failure> {
        session.inspect(self).await.map_err(to_failure)
    }

    /// Checks the tables' columns against the configuration.
    pub(super) fn check_columns(&self, tables: &[Table]) -> Vec<Finding> {
        let translator = &self.translator;
        let relations = || tables.iter().map(|table| &table.relation);
        let ids = relations().find_map(|relation| translator.check_message_ids(relation));
        let traces = relations().filter_map(|relation| translator.check_trace_columns(relation));

        let findings = ids.into_iter().chain(traces);
        findings.chain(self.check_placeholders(tables)).collect()
    }

    /// Returns the warnings about columns that are sent as placeholders.
    pub(super) fn check_placeholders(&self, tables: &[Table]) -> Vec<Finding> {
        let check = |table: &Table| {
            self.translator
                .check_placeholders(&table.relation, &table.facts)
        };
        tables.iter().flat_map(check).collect()
    }
}

impl ChangeContext for ChangePlanner<'_> {
    fn register(&mut self, table: &Table) -> Result<Option<Vec<bool>>, DatabaseError> {
        let relation = &table.relation;
        let result = self.translator.register_relation(relation, &table.facts);
        let failure = result.map_err(Failure::from);
        failure.map_err(|failure| DatabaseError::new(failure.class(), failure))?;

        Ok(self.translator.needed_columns(relation))
    }

    fn wants_updates(&self) -> bool {
        self.translator.applies_updates()
    }

    fn recovery_command(&self) -> String {
        missing_events_command(self.settings, None)
    }
}

/// Converts the error of a call that can register tables, which may be the planner's own.
pub(super) fn to_failure(error: DatabaseError) -> Failure {
    error.downcast().unwrap_or_else(Failure::from)
}
