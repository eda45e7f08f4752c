//! A step of PostgreSQL's setup, and the helpers that build its statement.

use crate::config::PostgresSettings;
use crate::model::TableName;
use crate::source::postgres::{Facts, as_publication_owner_sql};

/// Facts about the rows of the existing outbox tables, and about the connector's state.
#[derive(Debug, Default)]
pub(super) struct RowFacts {
    /// Whether `run` has begun a first start, or its snapshot is due and may have rows to send.
    pub(super) is_snapshot_due: bool,
    /// The tables from which the connector's role can already delete, if cleanup is configured.
    pub(super) deletable: Vec<TableName>,
    /// Whether the connector has a store for its state without a new publication.
    pub(super) has_store: bool,
    pub(super) is_marked: bool,
}

/// A database object or privilege that a connector requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SetupStep {
    pub(super) description: String,
    /// The statement to run, or `None` if the requirement is already met.
    pub(super) sql: Option<String>,
    /// Additional notes for the user; may span several lines.
    pub(super) note: String,
    /// Whether the step is only an informational message and does not describe an object.
    pub(super) is_notice: bool,
    pub(super) kind: StepKind,
    /// The table that the statement creates unless it exists, and the option that names it.
    pub(super) new_table: Option<(TableName, &'static str)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepKind {
    Statement,
    /// It creates or alters the connector's role.
    Role,
    /// It creates or extends the configured publication.
    Publication,
    /// It creates or marks the slot.
    Slot,
    /// It creates the state publication. Its statement also succeeds if that is not allowed, so the
    /// result must be checked.
    StatePublication,
    /// It records the connector in a publication's comment.
    OwnerInComment,
    /// It records the connector in the offsets topic, which no statement can do.
    OwnerInTopic,
}

pub(super) fn step(description: String, sql: Option<String>) -> SetupStep {
    SetupStep {
        description,
        sql,
        note: String::new(),
        is_notice: false,
        kind: StepKind::Statement,
        new_table: None,
    }
}

/// Returns the step for an outbox table, which `sql` creates.
pub(super) fn table_step(name: &TableName, sql: Option<String>) -> SetupStep {
    SetupStep {
        new_table: sql.is_some().then(|| (name.clone(), "table.include.list")),
        ..step(format!("table {name}"), sql)
    }
}

pub(super) fn notice(description: String) -> SetupStep {
    SetupStep {
        is_notice: true,
        ..step(description, None)
    }
}

/// Adapts a statement that changes the publication to the connector's role being its owner.
pub(super) fn as_owner(sql: &str, facts: Option<&Facts>, config: &PostgresSettings) -> String {
    match is_superuser(facts) {
        true => sql.to_owned(),
        false => as_publication_owner_sql(&config.source, sql),
    }
}

pub(super) fn is_superuser(facts: Option<&Facts>) -> bool {
    let role = facts.and_then(|facts| facts.role.as_ref());
    role.is_some_and(|role| role.superuser)
}

/// Extracts the statement with the given prefix from an SQL file, without comments.
pub(super) fn extract_statement(file: &str, prefix: &str) -> String {
    let code: Vec<&str> = file
        .lines()
        .map(|line| line.split("--").next().unwrap_or_default().trim_end())
        .collect();
    let code = code.join("\n");
    code.find(prefix)
        .and_then(|start| code.get(start..))
        .and_then(|rest| rest.split_inclusive(';').next())
        .unwrap_or_default()
        .to_owned()
}
