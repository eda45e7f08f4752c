//! Connection to a polled database and discovery of its outbox tables.

use crate::config::PollConfig;
use crate::model::finding::Finding;
use crate::model::{KeySource, advice};
use crate::relay::error::{Failure, PreflightError};
use crate::relay::event::translation::build_translator;
use crate::relay::run_id::new_run_id;
use crate::router::MessageOptions;
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession};
use crate::source::poll::{EventColumns, TableMapping};
use crate::source::table::Table;
use crate::translate::{EventTranslator, TranslateError};

/// A session and the outbox tables that it discovered.
pub(crate) struct PolledOutboxes {
    pub(crate) session: Box<dyn PollSession>,
    /// The tables that can be polled.
    pub(crate) tables: Vec<TableMapping>,
    /// The findings of the inspection. `run` refuses to start if any of them is an error.
    pub(crate) findings: Vec<Finding>,
    /// A translator prepared for these tables.
    pub(super) translator: EventTranslator,
}

impl PolledOutboxes {
    /// Connects and discovers the tables, for a command that shows or changes rows.
    ///
    /// # Errors
    /// Fails if the database is unavailable or no table can be polled.
    pub(crate) async fn open(config: PollConfig<'_>) -> Result<Self, Failure> {
        let session = config.source.connect().await?;
        let mut planner = PollPlanner::new(config, &new_run_id().to_string())?;
        let Inspection { tables, findings } = session.inspect(config.polling, &mut planner).await?;
        match PreflightError::from_findings(&findings) {
            Some(error) if tables.is_empty() => Err(error.into()),
            _ => Ok(Self {
                session,
                tables,
                findings,
                translator: planner.translator,
            }),
        }
    }
}

/// A planner that prepares the translator for each table that a session discovers.
pub(crate) struct PollPlanner {
    pub(super) translator: EventTranslator,
    /// Whether a table has had the warning about message IDs, whose fix applies to all tables.
    has_id_finding: bool,
}

impl PollPlanner {
    /// Creates a planner. `run_id` identifies this process in the context headers.
    pub(crate) fn new(config: PollConfig<'_>, run_id: &str) -> Result<Self, Failure> {
        let translator = build_translator(config.common, config.source.origin(), run_id)?;
        Ok(Self {
            translator,
            has_id_finding: false,
        })
    }
}

impl EventPlanner for PollPlanner {
    fn plan(&mut self, table: &Table, findings: &mut Vec<Finding>) -> Option<EventColumns> {
        let Table {
            relation, facts, ..
        } = table;
        let mut problems = self.translator.problems(relation, facts);
        if problems.is_empty() {
            problems.extend(self.translator.register_relation(relation, facts).err());
        }
        if !problems.is_empty() {
            findings.extend(problems.iter().map(unusable_column));
            return None;
        }
        if !self.has_id_finding
            && let Some(finding) = self.translator.check_message_ids(relation)
        {
            self.has_id_finding = true;
            findings.push(finding);
        }
        findings.extend(self.translator.check_trace_columns(relation));
        findings.extend(self.translator.check_placeholders(relation, facts));
        let plan = self.translator.plan(relation.id)?;
        let name = |index: usize| {
            let column = relation.columns.get(index);
            column.map_or(String::new(), |column| column.name.clone())
        };
        let (mut key, mut key_source) = (name(plan.key_column()), self.translator.key_source());
        let mut route = plan.route_name().to_owned();
        // A source that does not compute a template groups rows by its last reference. That keeps
        // the rows of a key together, but can hold back more rows than necessary.
        let substitute = |option: &str| {
            let selector = self.translator.expression(option)?.selectors().last();
            Some(selector.filter(|_| table.value_names().all(|it| it != option)))
        };
        if let Some(selector) = substitute(MessageOptions::KEY) {
            key = selector
                .map_or(MessageOptions::KEY, |it| &it.column)
                .to_owned();
            if let Some(field) = selector.filter(|it| it.is_field()) {
                key_source = KeySource::Field(field.path.clone());
            }
        }
        if let Some(Some(selector)) = substitute(self.translator.topic_option()) {
            route.clone_from(&selector.column);
        }
        let is_input = |index| facts.computed.iter().any(|it| it.inputs.contains(&index));
        let indexes = 0..relation.columns.len();
        Some(EventColumns {
            id: name(plan.id_column()),
            key_index: table.value_names().position(|it| it == key)?,
            key,
            key_source,
            route,
            used: indexes
                .filter(|index| plan.uses_column(*index) || is_input(*index))
                .collect(),
        })
    }
}

/// Reports a required column that is missing or has an unsupported type.
fn unusable_column(problem: &TranslateError) -> Finding {
    Finding::error(
        format!("{problem}."),
        advice(
            "change the column, or select a different one with outboxd.message.topic, \
             outboxd.message.key or outboxd.message.value, or in an EventRouter transform \
             (table.field.event.id, table.field.event.key, table.field.event.payload, route.by.field)",
        ),
    )
}
