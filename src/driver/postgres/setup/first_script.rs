//! Shortens the printed script of a first setup, which an administrator has to review.
//!
//! The general steps each guard against whatever exists already. A first setup needs only two guards,
//! which also hold if the script is run late or twice: the role and the publication are created in one
//! transaction, and the slot only for a publication that nothing has used.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::slot::{create_slot_sql, has_rows_sql, lost_slot_guard, supports_failover};
use super::statements::{plan_new_publication, resolve_tables};
use super::step::{SetupStep, StepKind};
use crate::config::PostgresSettings;
use crate::model::TableName;
use crate::source::postgres::{
    Facts, Password, SnapshotMode, SourceOptions, owner_record_prefix, publication_lock_sql,
    slot_mark, wrap_in_do_block,
};

/// Returns the steps unchanged if the publication or the slot exists. Without `facts`, an empty
/// database is assumed.
pub(super) fn shorten(
    mut steps: Vec<SetupStep>,
    facts: Option<&Facts>,
    config: &PostgresSettings,
) -> Result<Vec<SetupStep>, String> {
    let source = &config.source;
    let is_first = match facts {
        Some(facts) => facts.stream.publication.is_none() && facts.stream.slot.is_none(),
        // The role of a cloud identity is usually created beforehand, by other means.
        None => !matches!(source.password, Some(Password::Token(_))),
    };
    if !is_first {
        return Ok(steps);
    }

    let tables = resolve_tables(facts, config)?;
    let publication = plan_new_publication(facts, &tables, config);
    if publication.is_for_role {
        // The role's own publication is its store.
        steps.retain(|step| step.kind != StepKind::StatePublication);
        if facts.is_none_or(|facts| facts.role.is_none()) {
            create_role_with_publication(&mut steps, &publication.sql, source);
        }
    }

    let names = Vec::from_iter(tables.iter().map(|(name, _)| name));
    let creates_slot = |step: &SetupStep| step.kind == StepKind::Slot && step.sql.is_some();
    if let Some(index) = steps.iter().position(creates_slot) {
        let mut slot = steps.remove(index);
        slot.sql = Some(recorded_slot_sql(facts, &names, config));
        steps.retain(|step| !matches!(step.kind, StepKind::Slot | StepKind::OwnerInComment));
        steps.push(slot);
    }
    Ok(steps)
}

/// Puts the steps from the role to the publication into one transaction. It fails as a whole if either
/// exists, so it can take no publication from its owner, and no privilege from a role (rule R16).
fn create_role_with_publication(steps: &mut [SetupStep], creation: &str, source: &SourceOptions) {
    for step in steps {
        match step.kind {
            StepKind::Role => {
                step.note = "If the role or the publication exists, this transaction fails. Then add --as to `outboxd setup`.".to_owned();
                step.sql = step.sql.take().map(|sql| format!("BEGIN;\n{sql}"));
            }
            StepKind::Publication => {
                step.note = "The role owns it, to keep its state in the comment. Only the handover needs the two grants.".to_owned();
                step.sql = Some(format!("{creation}\n{}\nCOMMIT;", handover_sql(source)));
            }
            _ => {}
        }
    }
}

/// Returns the statement that gives the new publication to the new role. A refusal only warns, because
/// delivery does not depend on it.
fn handover_sql(source: &SourceOptions) -> String {
    let role = escape_identifier(&source.user);
    let database = escape_identifier(&source.database);
    let publication = escape_identifier(source.publication.as_str());

    wrap_in_do_block(&format!(
        "BEGIN
  GRANT {role} TO CURRENT_USER; GRANT CREATE ON DATABASE {database} TO {role};
  ALTER PUBLICATION {publication} OWNER TO {role};
  REVOKE {role} FROM CURRENT_USER; REVOKE CREATE ON DATABASE {database} FROM {role};
EXCEPTION WHEN insufficient_privilege OR invalid_grant_operation THEN
  RAISE WARNING 'the publication keeps its owner: %', SQLERRM;
END"
    ))
}

/// Returns the statement that creates the slot, marks it, and records its connector.
///
/// The publication's lock keeps other connectors from writing the comment in between. A membership is
/// revoked only after it has let the administrator write the comment, and so has not existed before.
fn recorded_slot_sql(
    facts: Option<&Facts>,
    tables: &[&TableName],
    config: &PostgresSettings,
) -> String {
    let source = &config.source;
    let role = escape_identifier(&source.user);
    let comment = format!(
        "{}; {}{}",
        slot_mark(&source.slot),
        owner_record_prefix(&source.slot),
        config.identity()
    );

    let perform =
        |is_supported| create_slot_sql(config, is_supported).replacen("SELECT", "PERFORM", 1);
    let creation = if facts.is_none() && source.failover {
        format!(
            "IF current_setting('server_version_num')::int >= 170000 THEN\n{}\nELSE\n{}\nEND IF;",
            perform(true),
            perform(false)
        )
    } else {
        perform(supports_failover(facts))
    };
    let mut creation = format!(
        "{}\n  IF NOT FOUND THEN RETURN; END IF;",
        creation.replace('\n', "\n  ")
    );
    if let Some(guard) = lost_slot_guard(facts, tables, config) {
        creation = format!("{guard}\n  {creation}");
    }
    // Creating the slot waits for open transactions, whose rows then precede it.
    if source.snapshot != SnapshotMode::NoData && !tables.is_empty() {
        let has_rows = has_rows_sql(tables);
        let slot = escape_literal(source.slot.as_str());
        creation = format!(
            "IF {has_rows} THEN RETURN; END IF;
  {creation}
  IF {has_rows} THEN PERFORM pg_drop_replication_slot({slot}); RETURN; END IF;"
        );
    }

    let block = wrap_in_do_block(&format!(
        "DECLARE is_owner boolean;
BEGIN
  PERFORM {lock};
  SELECT pg_has_role(pubowner, 'USAGE') INTO is_owner FROM pg_publication WHERE pubname = {name} AND obj_description(oid, 'pg_publication') IS NULL;
  IF NOT FOUND THEN RAISE 'the publication is missing or in use; add --as to outboxd setup'; END IF;
  {creation}
  IF NOT is_owner THEN GRANT {role} TO CURRENT_USER; END IF;
  COMMENT ON PUBLICATION {publication} IS {comment};
  IF NOT is_owner THEN REVOKE {role} FROM CURRENT_USER; END IF;
END",
        lock = publication_lock_sql(source),
        name = escape_literal(source.publication.as_str()),
        publication = escape_identifier(source.publication.as_str()),
        comment = escape_literal(&comment)
    ));
    format!("BEGIN ISOLATION LEVEL READ COMMITTED;\n{block}\nCOMMIT;")
}
