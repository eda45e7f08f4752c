//! Decides whether a connector that has no outbox yet waits for one, instead of refusing to start.
//!
//! Waiting is of use only if the future table's first event reaches the stream. That takes a
//! publication of all tables, or of the table's schema. `all_tables` says when one is created.
//!
//! Updates and deletes are never published for all tables. A connector that wants them waits
//! without a position, and begins with a snapshot.

use super::all_tables::{creation_options, expects_debezium_default};
use super::{other_tables, table};
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{TableKind, TableName, registered_name};
use crate::source::postgres::{
    Facts, FirstStartFacts, PublicationAutocreate, PublicationFacts, StreamFacts,
};

/// The reason why a first start has no outbox yet.
#[derive(Debug, Default)]
pub(crate) struct AwaitedTable {
    /// The findings that would otherwise refuse the start.
    errors: Vec<Finding>,
    /// The listed tables that exist, but lack a column.
    pub(crate) incomplete: Vec<TableName>,
    /// Whether the publication, and therefore any position, has to wait for the table too.
    pub(crate) defers_publication: bool,
}

impl AwaitedTable {
    /// Returns `None` if the connector has a slot or an outbox, or may not wait.
    pub(crate) fn find(
        facts: &Facts,
        first_start: &FirstStartFacts,
        config: &PostgresSettings,
    ) -> Option<Self> {
        let stream = &facts.stream;
        if stream.slot.is_some() {
            return None;
        }

        // A script registers its connector without knowing how far the migrations have come. In a
        // file, a missing column is more likely to be a mistake.
        let mut awaited = Self::from_tables(stream, config)?;
        let is_registered = registered_name(&config.file).is_some();
        if !is_registered && !awaited.incomplete.is_empty() {
            return None;
        }

        let is_published = match &stream.publication {
            Some(publication) => awaited.is_covered(publication, first_start, config),
            None => {
                let wanted = config.source.tables.expected_operations();
                awaited.defers_publication = !wanted.is_inserts_only();
                let source = creation_options(config, facts.role.as_ref(), &[]);
                source.autocreate == PublicationAutocreate::AllTables
                    || awaited.defers_publication && expects_debezium_default(config)
            }
        };
        is_published.then_some(awaited)
    }

    /// Returns what the tables lack, unless one of them is a complete outbox.
    fn from_tables(stream: &StreamFacts, config: &PostgresSettings) -> Option<Self> {
        let source = &config.source;
        if source.has_messages_only() {
            return None;
        }

        let mut awaited = Self::default();
        for outbox in &stream.tables {
            let errors = table::check_missing_columns(outbox, config);
            if errors.is_empty() {
                return None;
            }
            awaited.errors.extend(errors);
            awaited.incomplete.push(outbox.table.name.clone());
        }

        let others = stream.others.iter();
        let unreadable = Vec::from_iter(others.filter(|other| other.kind == TableKind::Unreadable));
        if !unreadable.is_empty() {
            // Without a list, nothing says that these tables are meant to become outboxes.
            if !source.tables.has_include_list() {
                return None;
            }
            let error = other_tables::unreadable_tables_finding(&unreadable, config);
            awaited.errors.push(error);
            let names = unreadable.iter().map(|other| other.name.clone());
            awaited.incomplete.extend(names);
        }

        if awaited.errors.is_empty() {
            awaited
                .errors
                .push(table::no_outbox_finding(stream, config));
        }
        Some(awaited)
    }

    /// Returns whether the publication will have the outbox's inserts without being changed.
    fn is_covered(
        &self,
        publication: &PublicationFacts,
        first_start: &FirstStartFacts,
        config: &PostgresSettings,
    ) -> bool {
        if !publication.inserts {
            return false;
        }
        if publication.all_tables {
            return true;
        }
        if !self.incomplete.is_empty() {
            return self.incomplete.iter().all(|table| publication.has(table));
        }

        // A pattern names no table, and may match one in any of the schemas.
        let schemas = &first_start.published_schemas;
        let is_in_schema = |table: &TableName| {
            let mut schemas = schemas.iter();
            schemas.any(|schema| schema.eq_ignore_ascii_case(&table.schema))
        };
        let named = config.source.tables.named_outboxes();
        !schemas.is_empty() && named.is_ok_and(|tables| tables.iter().all(is_in_schema))
    }

    /// Turns the errors that the wait is expected to end into warnings.
    pub(super) fn tolerate(&self, findings: &mut [Finding]) {
        let consequence = if self.defers_publication {
            " `run` waits for the table, and then publishes it and sends its rows. It cannot send a row that is \
             deleted before then."
        } else {
            " `run` secures its position, and waits for the outbox."
        };

        for finding in findings {
            if self.errors.contains(finding) {
                finding.severity = Severity::Warning;
                finding.what.push_str(consequence);
            }
        }
    }

    /// Returns the detail of the connector's problem.
    pub(crate) fn describe(&self) -> String {
        let reasons = Vec::from_iter(self.errors.iter().map(Finding::to_string));
        format!("Waiting for an outbox. {}.", reasons.join(". Also: "))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Checklist, samples};
    use super::*;
    use crate::model::registered_argument;

    /// A first start by a superuser in an empty database.
    struct Case {
        facts: Facts,
        first_start: FirstStartFacts,
        config: PostgresSettings,
    }

    impl Case {
        fn new(autocreate: PublicationAutocreate) -> Self {
            let mut facts = samples::facts();
            facts.role.as_mut().unwrap().superuser = true;
            facts.stream.slot = None;
            facts.stream.publication = None;
            facts.stream.tables.clear();

            let mut config = samples::config();
            config.source.autocreate = autocreate;
            Self {
                facts,
                first_start: FirstStartFacts::default(),
                config,
            }
        }

        fn registered(mut self) -> Self {
            self.config.common.file = registered_argument("claims");
            self
        }

        /// Also asserts that the start is refused unless it waits.
        #[track_caller]
        fn waits(&self) -> bool {
            let waits = AwaitedTable::find(&self.facts, &self.first_start, &self.config).is_some();

            let stored = samples::stored(&self.facts.stream);
            let checklist =
                Checklist::strict(&self.facts, &stored, &self.first_start, &self.config);
            let findings = checklist.around([]);
            let is_refused = findings
                .iter()
                .any(|finding| finding.severity == Severity::Error);
            assert_ne!(waits, is_refused, "{findings:#?}");
            waits
        }
    }

    #[test]
    fn publication_of_all_tables_is_created_only_if_the_user_allows_it() {
        use PublicationAutocreate::{AllTables, Disabled, Filtered, NoTables, Unsaid};
        for (autocreate, for_file, for_registered) in [
            (AllTables, true, true),
            (Unsaid, false, true),
            (Filtered, false, false),
            (NoTables, false, false),
            (Disabled, false, false),
        ] {
            assert_eq!(Case::new(autocreate).waits(), for_file, "{autocreate:?}");

            let mut case = Case::new(autocreate).registered();
            assert_eq!(case.waits(), for_registered, "{autocreate:?}");
            // The server decides whether another role may do as the file asks.
            let role = case.facts.role.as_mut().unwrap();
            (role.superuser, role.may_create) = (false, true);
            assert_eq!(case.waits(), for_file, "{autocreate:?}");
        }
    }

    #[test]
    fn existing_publication_must_cover_the_future_table() {
        for (all_tables, schema, inserts, expected) in [
            (true, None, true, true),
            (true, None, false, false),
            (false, Some("public"), true, true),
            (false, Some("archive"), true, false),
            (false, None, true, false),
        ] {
            let mut case = Case::new(PublicationAutocreate::AllTables);
            case.facts.role.as_mut().unwrap().superuser = false;
            case.facts.stream.publication = Some(PublicationFacts {
                all_tables,
                inserts,
                ..PublicationFacts::default()
            });
            case.first_start
                .published_schemas
                .extend(schema.map(str::to_owned));
            assert_eq!(case.waits(), expected, "{all_tables} {schema:?} {inserts}");
        }
    }

    #[test]
    fn only_a_registered_connector_waits_for_a_column() {
        let mut case = Case::new(PublicationAutocreate::AllTables);
        case.facts.stream.tables = samples::facts().stream.tables;
        case.facts.stream.tables[0].columns.remove(0);

        assert!(!case.waits());
        assert!(case.registered().waits());
    }
}
