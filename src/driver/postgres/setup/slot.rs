//! Setup steps that create the replication slot.
//!
//! `run` takes no snapshot for a slot that `setup` has put on record, so slot creation is deferred to
//! `run` if a snapshot has rows to send. If the tables are empty, the slot is created immediately so that
//! it captures all subsequent events.

use postgres_protocol::escape::escape_literal;

use super::step::{RowFacts, SetupStep, StepKind, as_owner, extract_statement, notice, step};
use crate::config::PostgresSettings;
use crate::model::TableName;
use crate::relay::WalStore;
use crate::relay::wal::Survey;
use crate::relay::wal::findings::conversion::unconverted_slot;
use crate::source::postgres::{
    Database, Facts, SnapshotMode, quoted, slot_mark, slot_marking, unused_tables_sql,
    wrap_in_do_block,
};

const SLOT_SQL: &str = include_str!("../../../../sql/slot.sql");

/// Returns whether only `run` may create the slot, as when an initial snapshot may have rows to send.
pub(super) async fn is_left_to_run(database: &Database, survey: &Survey) -> bool {
    let (config, facts) = (survey.config(), &survey.facts);
    if facts.stream.slot.is_some() {
        return false;
    }
    // The rows since a wait for the table are owed in any snapshot mode.
    if survey.situation.is_slot_left_to_run()
        || !matches!(database.read_wait_marker(&config.source).await, Ok(None))
    {
        return true;
    }
    if config.source.snapshot == SnapshotMode::NoData {
        return false;
    }

    let outboxes = Vec::from_iter(&facts.stream.tables);
    !matches!(database.has_any_row(&outboxes).await, Ok(false))
}

/// Returns the notices for a slot that another tool has created, and that nobody has read.
pub(super) fn describe_unread_slot(survey: &Survey) -> Vec<SetupStep> {
    let (config, facts) = (survey.config(), &survey.facts);
    let mut notices = Vec::new();
    if !survey.situation.answers.is_unread || !survey.state.is_known() {
        return notices;
    }

    let name = &config.source.slot;
    if facts.stream.publication.is_none() {
        notices.push(notice(format!(
            "Replication slot {name} is older than the publication, and cannot be read if anything was written \
             in between. Run `outboxd check FILE` next, which tries it and prints the fix"
        )));
    }

    let findings = survey.older_rows_finding.iter();
    notices.extend(findings.map(|finding| notice(finding.to_string())));
    notices
}

pub(super) fn plan_steps(
    facts: Option<&Facts>,
    tables: &[&TableName],
    rows: &RowFacts,
    config: &PostgresSettings,
) -> Vec<SetupStep> {
    let mut steps = plan_slot_and_marker(facts, tables, rows, config);
    for step in &mut steps {
        step.kind = StepKind::Slot;
    }
    steps
}

fn plan_slot_and_marker(
    facts: Option<&Facts>,
    tables: &[&TableName],
    rows: &RowFacts,
    config: &PostgresSettings,
) -> Vec<SetupStep> {
    let name = &config.source.slot;
    if rows.is_snapshot_due {
        return vec![notice(format!(
            "Replication slot {name} will be created by `outboxd run`, which continues from the connector's \
             former slot, if there is one, or else first sends the existing rows (snapshot.mode). Rows deleted \
             before a first start are not sent"
        ))];
    }
    // The marker would assert that the publication has every event of the slot.
    if facts.is_some_and(|facts| unconverted_slot(&facts.stream).is_some()) {
        return vec![notice(format!(
            "Replication slot {name} has yet to be converted. Keep Debezium running until `outboxd check` says that it can stop"
        ))];
    }
    let exists = facts.is_some_and(|facts| facts.stream.slot.is_some());
    let mut slot = step(
        format!("replication slot {name}"),
        (!exists).then(|| create_slot_sql(config, supports_failover(facts))),
    );
    if config.source.snapshot != SnapshotMode::NoData && !tables.is_empty() {
        slot.sql = slot
            .sql
            .map(|sql| wrap_in_empty_check(&sql, tables, config));
        slot.note = "If the outbox is not empty at this point, `outboxd run` will create the slot instead and send the existing rows first.".to_owned();
    } else if !tables.is_empty() {
        if let Some(guard) = lost_slot_guard(facts, tables, config) {
            slot.sql = slot.sql.map(|sql| {
                let creation = sql.replacen("SELECT", "PERFORM", 1);
                wrap_in_do_block(&format!("BEGIN\n  {guard}\n  {creation}\nEND"))
            });
        }
        slot.note = "Rows that were written before the slot exists are not sent (snapshot.mode)."
            .to_owned();
    }
    let marker_step = step(
        format!("the marker of slot {name}"),
        (!rows.is_marked).then(|| as_owner(&slot_marking(&config.source), facts, config)),
    );
    vec![slot, marker_step]
}

/// Returns the statement that keeps a script from replacing a lost slot that nothing records, if `setup` could
/// not ask the database. A role that owns the publication has a store.
pub(super) fn lost_slot_guard(
    facts: Option<&Facts>,
    tables: &[&TableName],
    config: &PostgresSettings,
) -> Option<String> {
    let source = &config.source;
    let is_unasked = facts.is_none() && source.snapshot == SnapshotMode::NoData;
    if !is_unasked || tables.is_empty() || WalStore::for_setup(config).has_named_topic() {
        return None;
    }

    let names = Vec::from_iter(tables.iter().map(|table| escape_literal(&quoted(table))));
    let unused = unused_tables_sql(&format!("ARRAY[{}]::regclass[]", names.join(", ")));
    Some(format!(
        "IF NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {})
    AND NOT EXISTS (SELECT FROM pg_publication WHERE pubname = {} AND pg_has_role({}, pubowner, 'USAGE'))
    AND (SELECT count(*) FROM ({unused}) AS unused) < {}
  THEN RAISE 'the outbox is in use, and its slot may have been lost; add --as to outboxd setup'; END IF;",
        escape_literal(source.slot.as_str()),
        escape_literal(source.publication.as_str()),
        escape_literal(&source.user),
        names.len()
    ))
}

/// Returns a query that creates the slot if it does not exist.
pub(super) fn create_slot_sql(config: &PostgresSettings, supports_failover: bool) -> String {
    let name = &config.source.slot;
    // During a first start, `outboxd run` has this lock or a holding slot, and creates the slot itself.
    let lock_condition = format!(
        "WHERE pg_try_advisory_xact_lock(hashtextextended({}, 0))\n  \
         AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {})\n  AND ",
        escape_literal(&slot_mark(name)),
        escape_literal(name.holding().as_str())
    );
    let sql = extract_statement(SLOT_SQL, "SELECT pg_create_logical_replication_slot")
        .replace("'claims_outbox_slot'", &escape_literal(name.as_str()))
        .replacen("WHERE ", &lock_condition, 1);
    if config.source.failover && supports_failover {
        return sql.replacen("'pgoutput')", "'pgoutput', false, false, true)", 1);
    }
    sql
}

pub(super) fn supports_failover(facts: Option<&Facts>) -> bool {
    facts.is_some_and(|facts| facts.server.major_version() >= 17)
}

/// Wraps `create_sql` so that the slot is kept only if the tables are empty.
///
/// The tables are checked beforehand, because a printed script may be run much later, and again
/// afterwards, because slot creation waits for open transactions, whose rows then precede the slot.
fn wrap_in_empty_check(
    create_sql: &str,
    tables: &[&TableName],
    config: &PostgresSettings,
) -> String {
    let has_rows = has_rows_sql(tables);
    let block = wrap_in_do_block(&format!(
        "BEGIN
  IF {has_rows} THEN RETURN; END IF;
  {}
  IF FOUND AND ({has_rows}) THEN PERFORM pg_drop_replication_slot({}); END IF;
END",
        create_sql
            .replacen("SELECT", "PERFORM", 1)
            .replace('\n', "\n  "),
        escape_literal(config.source.slot.as_str())
    ));
    format!("BEGIN ISOLATION LEVEL READ COMMITTED;\n{block}\nCOMMIT;")
}

/// Returns the condition that one of the tables has a row, or may hide one by row-level security.
pub(super) fn has_rows_sql(tables: &[&TableName]) -> String {
    let conditions = tables.iter().map(|table| {
        let table = quoted(table);
        let name = escape_literal(&table);
        format!("row_security_active({name}) OR EXISTS (SELECT FROM {table})")
    });
    Vec::from_iter(conditions).join(" OR ")
}
