//! Maps and checks the outbox tables of a SQL database, at the start and after each migration.

use super::SqlDatabase;
use super::checklist::{FixSyntax, TableReport, judge};
use super::computed::add_computed_values;
use super::default_row::{self, ColumnDefault};
use super::validation::sample_statuses;
use crate::model::MappingOptions;
use crate::model::finding::{Finding, Severity};
use crate::source::advisory::QueryError;
use crate::source::poll::findings::{check_zone_setting, unmappable_table};
use crate::source::poll::interface::{EventPlanner, Inspection};
use crate::source::poll::{DefaultRow, EventColumns, MappingProblem, Polling, TableMapping};
use crate::source::table::{OutboxFacts, Table};

/// A table's mapping, or the reason why it has none.
pub(in crate::source) enum Mapping {
    Found(Box<TableMapping>),
    /// The table's columns do not fit the settings.
    Unfit(Vec<MappingProblem>),
    /// No query on the table can be trusted, for these reasons.
    Restricted(Vec<Finding>),
}

impl Mapping {
    /// Completes a resolved mapping with the table's computed values and its event columns.
    pub(in crate::source) fn of(
        resolved: Result<TableMapping, Vec<MappingProblem>>,
        table: Table,
        events: EventColumns,
    ) -> Self {
        match resolved {
            Ok(mut mapping) => {
                mapping.table = table;
                mapping.set_event_columns(events);
                Self::Found(Box::new(mapping))
            }
            Err(problems) => Self::Unfit(problems),
        }
    }
}

/// The settings by which tables are mapped.
#[derive(Clone, Copy)]
pub(in crate::source) struct PollSettings<'s> {
    pub(in crate::source) polling: &'s Polling,
    pub(in crate::source) mapping: &'s MappingOptions,
}

/// A database that supplies the facts about its tables, which `checklist` judges.
///
/// The methods are called in order for each table, at the start and after each migration. None has
/// a default, so that a new fact does not compile until every database supplies it.
///
/// # Guarantees
///
/// - **An inspection changes nothing** in the database, because `check` runs it too (rule R15).
/// - **The facts are current.** They come from the catalog, not from an earlier inspection.
/// - **A table's defect is a result, not an error.** An error ends the inspection of all tables.
/// - **What the role cannot see is reported as such,** never as absent (rule R8).
pub(in crate::source) trait Inspector: SqlDatabase {
    /// The SQL that findings suggest.
    const FIXES: FixSyntax;

    /// Builds a table's mapping, with its event columns. `table` has the computed values.
    async fn map_outbox(
        &self,
        outbox: &OutboxFacts,
        table: Table,
        events: EventColumns,
        settings: PollSettings<'_>,
    ) -> Result<Mapping, Self::Error>;

    /// Returns the name and the default of every column, including those that have none.
    ///
    /// The defaults show whether a new row already looks delivered. If one is missing, retention can
    /// delete rows that were never sent (rule R22).
    async fn column_defaults(
        &self,
        table: &TableMapping,
    ) -> Result<Vec<(String, ColumnDefault)>, Self::Error>;

    /// Examines a mapped table. It records the time zones and the indexes in the mapping.
    async fn report(
        &self,
        outbox: &OutboxFacts,
        table: &mut TableMapping,
        settings: PollSettings<'_>,
    ) -> Result<TableReport, Self::Error>;
}

/// Inspects these tables. `findings` has those that the database has about itself.
pub(in crate::source) async fn inspect<D: Inspector>(
    database: &D,
    outboxes: &[OutboxFacts],
    settings: PollSettings<'_>,
    planner: &mut dyn EventPlanner,
    mut findings: Vec<Finding>,
) -> Result<Inspection, D::Error> {
    let mut tables = Vec::new();
    for outbox in outboxes {
        let mut table = outbox.to_table();
        let computations = &settings.mapping.computations;
        if let Err(finding) = add_computed_values(database, &mut table, computations).await? {
            findings.push(finding);
            continue;
        }
        let Some(events) = planner.plan(&table, &mut findings) else {
            continue;
        };

        let mapping = database.map_outbox(outbox, table.clone(), events, settings);
        match mapping.await? {
            Mapping::Found(mut mapping) => {
                findings.extend(Box::pin(check(database, outbox, &mut mapping, settings)).await?);
                tables.push(*mapping);
            }
            Mapping::Unfit(problems) => {
                let describe = |problem| unmappable_table(&table, problem, D::FIXES.for_problem);
                findings.extend(problems.iter().map(describe));
            }
            Mapping::Restricted(reasons) => findings.extend(reasons),
        }
    }
    Ok(Inspection { tables, findings })
}

/// Gathers the facts about a mapped table, and has them judged.
async fn check<D: Inspector>(
    database: &D,
    outbox: &OutboxFacts,
    table: &mut TableMapping,
    settings: PollSettings<'_>,
) -> Result<Vec<Finding>, D::Error> {
    // This comes first, because it decides whether rows are deleted, and what marked rows prove.
    let default_row = match examine_defaults(database, table).await {
        Err(error) if error.is_refusal() => DefaultRow::Refused(error.to_safe_text()),
        row => row?,
    };
    table.set_default_row(default_row);
    sample_statuses(database, table).await?;

    let report = database.report(outbox, table, settings).await?;
    let mut findings = judge(table, report, settings.polling, &D::FIXES);
    findings.extend(check_zone_setting(table, &settings.mapping.time_zone));

    let is_harmless = |finding: &Finding| finding.severity < Severity::Wait;
    table.is_known_usable = findings.iter().all(is_harmless);
    Ok(findings)
}

async fn examine_defaults<D: Inspector>(
    database: &D,
    table: &TableMapping,
) -> Result<DefaultRow, D::Error> {
    let defaults = database.column_defaults(table).await?;
    default_row::examine(database, table, defaults).await
}
