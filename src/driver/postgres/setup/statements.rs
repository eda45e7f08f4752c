//! Setup steps for reading the WAL, built from the templates in sql/.

use std::collections::BTreeSet;

use postgres_protocol::escape::escape_identifier;

use super::slot;
use super::step::{
    RowFacts, SetupStep, StepKind, as_owner, extract_statement, is_superuser, step, table_step,
};
use crate::config::PostgresSettings;
use crate::driver::setup::{ColumnTypes, event_columns};
use crate::model::{PublicationName, TableName};
use crate::relay::wal::findings::{
    check_addable, check_omitted_operations, check_publishable, creation_options,
    replica_identity_sql,
};
use crate::router;
use crate::source::postgres::{
    Facts, Password, owned_publication_sql, quoted, state_publication_sql,
};
use crate::source::table::OutboxFacts;

const OUTBOX_SQL: &str = include_str!("../../../../sql/outbox.sql");
pub(super) const ROLE_SQL: &str = include_str!("../../../../sql/role.sql");

/// Placeholder for the role's password, which psql replaces with a literal.
pub(super) const PASSWORD_PLACEHOLDER: &str = ":'password'";

/// Returns the setup steps in execution order.
///
/// The publication must be created before the slot is created, or it would appear
/// newer than the slot. The slot must exist before it is marked as in use. If `facts` is `None`, an
/// empty database is assumed.
///
/// # Errors
/// Fails if an existing object must not be modified, or if a name cannot be determined.
pub(super) fn plan_steps(
    facts: Option<&Facts>,
    rows: &RowFacts,
    config: &PostgresSettings,
) -> Result<Vec<SetupStep>, String> {
    if let Some(refusal) = facts.and_then(|facts| check_publishable(&facts.stream, &config.source))
    {
        return Err(refusal.to_string());
    }

    let tables = resolve_tables(facts, config)?;
    let mut steps: Vec<SetupStep> = tables
        .iter()
        .map(|(name, existing)| {
            let sql = existing
                .is_none()
                .then(|| create_outbox_table_sql(name, &config.router));
            table_step(name, sql)
        })
        .collect();
    steps.extend(plan_role_steps(facts, config));
    steps.extend(plan_grant_steps(facts, &tables, rows, config));
    steps.extend(plan_identity_steps(facts, config)?);
    steps.push(SetupStep {
        kind: StepKind::Publication,
        ..plan_publication_step(facts, &tables, config)
    });
    // Its owner may have narrowed the publication on purpose, so `setup` does not widen it.
    let omitted = facts.and_then(|facts| check_omitted_operations(&facts.stream, &config.source));
    steps.extend(omitted.map(|finding| SetupStep {
        is_notice: true,
        ..step(finding.to_string(), None)
    }));
    steps.push(plan_store_step(
        rows.has_store || is_superuser(facts),
        config,
    ));
    let names: Vec<&TableName> = tables.iter().map(|(name, _)| name).collect();
    steps.extend(slot::plan_steps(facts, &names, rows, config));
    Ok(steps)
}

pub(super) type Tables<'f> = Vec<(TableName, Option<&'f OutboxFacts>)>;

/// Returns the existing outbox tables or, if none exist, the tables in `table.include.list`.
pub(super) fn resolve_tables<'f>(
    facts: Option<&'f Facts>,
    config: &PostgresSettings,
) -> Result<Tables<'f>, String> {
    let existing = facts.map_or(&[][..], |facts| facts.stream.tables.as_slice());
    if !existing.is_empty() {
        let to_entry = |outbox: &'f OutboxFacts| (outbox.table.name.clone(), Some(outbox));
        return Ok(existing.iter().map(to_entry).collect());
    }
    if !config.source.tables.has_router() {
        let fix = match facts {
            Some(_) => "create the table, or correct table.include.list",
            None => "connect as an administrator, with --as postgres://ADMIN@HOST",
        };
        return Err(format!(
            "without the event router, the setup depends on the table's definition, and no table could be inspected; {fix}"
        ));
    }

    let names = config.source.tables.named_outboxes();
    let names = names.map_err(|error| error.to_string())?;
    if names.is_empty() && !config.source.has_messages_only() {
        return Err(
            "no outbox table exists yet, and its name cannot be derived from table.include.list; \
            specify the list as schema.table"
                .to_owned(),
        );
    }
    Ok(names.into_iter().map(|name| (name, None)).collect())
}

/// Returns the DDL from sql/outbox.sql, with the column names from the router options.
pub(super) fn create_outbox_table_sql(name: &TableName, router: &router::RouterSettings) -> String {
    let sql = extract_statement(OUTBOX_SQL, "CREATE TABLE IF NOT EXISTS public.outbox");
    let (_, body) = sql.split_once('(').unwrap_or_default();
    let body = body.trim_end_matches(';').trim_end().trim_end_matches(')');
    let template = body.lines().filter_map(|line| {
        let (column, definition) = line.trim().trim_end_matches(',').split_once(' ')?;
        Some((column, definition.trim()))
    });
    let types = ColumnTypes {
        text: "text",
        json: "jsonb",
        integer: "integer",
        timestamp: "timestamp",
    };
    let mut columns = event_columns(router, template, &types);
    // An insert without a column list can leave out only the last columns.
    columns.sort_by_key(|(_, definition)| definition.ends_with("IDENTITY"));
    let columns: Vec<String> = columns
        .into_iter()
        .map(|(name, rest)| format!("    {} {rest}", escape_identifier(&name)))
        .collect();
    format!(
        "CREATE TABLE IF NOT EXISTS {} (\n{}\n);",
        quoted(name),
        columns.join(",\n")
    )
}

fn plan_role_steps(facts: Option<&Facts>, config: &PostgresSettings) -> Vec<SetupStep> {
    let source = &config.source;
    let name = escape_identifier(&source.user);
    let description = format!("role {}", source.user);
    let on_rds = facts.is_some_and(|facts| facts.server.on_rds);
    let sql = extract_statement(ROLE_SQL, "ALTER ROLE debezium").replace("debezium", &name);
    let sql = match on_rds {
        true => sql.replace(" REPLICATION", ""),
        false => sql,
    };
    let without_password = sql.replace(&format!(" PASSWORD {PASSWORD_PLACEHOLDER}"), "");
    let existing = facts.and_then(|facts| facts.role.as_ref());
    let role_sql = match existing {
        None => {
            let sql = match &source.password {
                Some(Password::Text(_)) => sql,
                Some(Password::Token(_)) | None => without_password,
            };
            Some(sql.replacen("ALTER", "CREATE", 1))
        }
        Some(role) if role.superuser || (role.login && (role.replication || on_rds)) => None,
        Some(_) => Some(without_password),
    };
    let mut steps = vec![SetupStep {
        kind: StepKind::Role,
        ..step(description, role_sql)
    }];
    if on_rds && !existing.is_some_and(|role| role.replication) {
        steps.push(step(
            format!("replication privilege for role {}", source.user),
            Some(format!("GRANT rds_replication TO {name};")),
        ));
    }
    steps
}

fn plan_grant_steps(
    facts: Option<&Facts>,
    tables: &Tables<'_>,
    rows: &RowFacts,
    config: &PostgresSettings,
) -> Vec<SetupStep> {
    let source = &config.source;
    // Match the whole clause, as other names may contain "debezium".
    let substitute_role = |sql: String| {
        let role = escape_identifier(&source.user);
        sql.replace(" TO debezium;", &format!(" TO {role};"))
    };
    let role = facts.and_then(|facts| facts.role.as_ref());
    let connect_sql = extract_statement(ROLE_SQL, "GRANT CONNECT")
        .replace(":\"database\"", &escape_identifier(&source.database));
    let mut steps = vec![step(
        format!("CONNECT on database {}", source.database),
        (!role.is_some_and(|role| role.may_connect)).then(|| substitute_role(connect_sql)),
    )];
    let mut schemas = BTreeSet::new();
    for (table, existing) in tables {
        if schemas.insert(&table.schema) {
            let usage_sql = extract_statement(ROLE_SQL, "GRANT USAGE")
                .replace("public", &escape_identifier(&table.schema));
            steps.push(step(
                format!("USAGE on schema {}", table.schema),
                (!existing.is_some_and(|outbox| outbox.may_use_schema))
                    .then(|| substitute_role(usage_sql)),
            ));
        }
        let select_sql =
            extract_statement(ROLE_SQL, "GRANT SELECT").replace("public.outbox", &quoted(table));
        steps.push(step(
            format!("SELECT on table {table}"),
            (!existing.is_some_and(|outbox| outbox.may_select))
                .then(|| substitute_role(select_sql)),
        ));
        if config.capture.cleanup_after.is_some() && source.tables.allows_cleanup(table) {
            let delete_sql = format!("GRANT DELETE ON {} TO debezium;", quoted(table));
            steps.push(step(
                format!("DELETE on table {table}, for outboxd.cleanup.after"),
                (!rows.deletable.contains(table)).then(|| substitute_role(delete_sql)),
            ));
        }
    }
    steps
}

/// Prepares the outboxes that are about to join a publication of updates or deletes.
fn plan_identity_steps(
    facts: Option<&Facts>,
    config: &PostgresSettings,
) -> Result<Vec<SetupStep>, String> {
    let Some(Facts { stream, .. }) = facts else {
        return Ok(Vec::new());
    };
    let publication = stream.publication.as_ref();
    let Some(publication) = publication.filter(|publication| !publication.all_tables) else {
        return Ok(Vec::new());
    };

    let joining = publication.lacks(&stream.tables);
    for outbox in &joining {
        if let Some(refusal) = check_addable(outbox, stream, &config.source) {
            return Err(refusal.to_string());
        }
    }

    let to_step = |outbox: &OutboxFacts| {
        let sql = replica_identity_sql(outbox, publication)?;
        Some(SetupStep {
            note: "Without it, the publication would make the application's UPDATE or DELETE fail."
                .to_owned(),
            ..step(
                format!("replica identity of table {}", outbox.table.name),
                Some(sql),
            )
        })
    };
    Ok(joining.into_iter().filter_map(to_step).collect())
}

/// Names a table in a publication. Tables that inherit from it are left out, because they may have no
/// replica identity.
fn publication_member((name, existing): &(TableName, Option<&OutboxFacts>)) -> String {
    existing.map_or_else(|| quoted(name), OutboxFacts::member)
}

fn plan_publication_step(
    facts: Option<&Facts>,
    tables: &Tables<'_>,
    config: &PostgresSettings,
) -> SetupStep {
    let name = &config.source.publication;
    let quoted_name = escape_identifier(name.as_str());
    let description = format!("publication {name}");
    let existing = facts.and_then(|facts| facts.stream.publication.as_ref());
    if let Some(publication) = existing {
        let missing_tables: Vec<String> = tables
            .iter()
            .filter(|(_, outbox)| {
                !outbox.is_some_and(|outbox| publication.published_as(outbox).is_some())
            })
            .map(publication_member)
            .collect();
        let sql = (!publication.all_tables && !missing_tables.is_empty()).then(|| {
            format!(
                "ALTER PUBLICATION {quoted_name} ADD TABLE {};",
                missing_tables.join(", ")
            )
        });
        let sql = match publication.may_alter {
            true => sql.map(|sql| as_owner(&sql, facts, config)),
            false => sql,
        };
        return step(description, sql);
    }

    let NewPublication { sql, is_for_role } = plan_new_publication(facts, tables, config);
    if is_for_role {
        step(
            description,
            Some(owned_publication_sql(&config.source, &sql)),
        )
    } else {
        step(description, Some(sql))
    }
}

pub(super) struct NewPublication {
    /// The statement that creates it.
    pub(super) sql: String,
    /// Whether it is then given to the connector's role.
    pub(super) is_for_role: bool,
}

pub(super) fn plan_new_publication(
    facts: Option<&Facts>,
    tables: &Tables<'_>,
    config: &PostgresSettings,
) -> NewPublication {
    let role = facts.and_then(|facts| facts.role.as_ref());
    let outboxes = facts.map_or(&[][..], |facts| facts.stream.tables.as_slice());
    let source = creation_options(config, role, outboxes);
    let members = Vec::from_iter(tables.iter().map(publication_member));

    NewPublication {
        sql: source.publication_creation_for(&members.join(", "), outboxes),
        // Only a superuser can own a publication of all tables.
        is_for_role: !is_superuser(facts) && !source.publishes_all_tables(outboxes),
    }
}

fn plan_store_step(has_store: bool, config: &PostgresSettings) -> SetupStep {
    let source = &config.source;
    SetupStep {
        note: format!(
            "Unless role {} owns publication {}, it gets the empty publication {}.\n\
             outboxd stores its gaps in that one's comment.",
            source.user,
            source.publication,
            PublicationName::for_state_of(&source.user)
        ),
        kind: StepKind::StatePublication,
        ..step(
            "a store for the connector's state".to_owned(),
            (!has_store).then(|| state_publication_sql(source)),
        )
    }
}

#[cfg(test)]
mod tests;
