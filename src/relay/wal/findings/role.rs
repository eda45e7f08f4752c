//! Findings about the privileges of the database role.

use postgres_protocol::escape::escape_identifier;

use super::alteration::{create_with_setup, is_created_on_startup};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{advice, sql};
use crate::source::postgres::{
    Facts, PublicationAutocreate, RoleFacts, SnapshotMode, SourceOptions, publication_addition,
};
use crate::source::table::{OutboxFacts, RowSecurity};

/// Reports each privilege that the role lacks, with the statement that grants it.
pub(super) fn findings(facts: &Facts, config: &PostgresSettings) -> Vec<Finding> {
    let source = &config.source;
    let role = facts.role.as_ref();
    let mut findings = Vec::from_iter(role.and_then(|role| check_replication(role, facts)));

    let name = role.map_or(&source.user, |role| &role.name);
    for outbox in &facts.stream.tables {
        findings.extend(check_read_access(
            name,
            outbox,
            facts.stream.slot.is_none(),
            source,
        ));
    }

    let Some(role) = role else {
        return findings;
    };
    findings.extend(check_publishing(facts, config));
    if findings.is_empty() {
        findings.push(Finding::ok(format!(
            "Role {} has the required privileges.",
            role.name
        )));
    }
    findings
}

/// Reports a change of the publication that the first start needs, and that the role may not make.
pub(super) fn check_publishing(facts: &Facts, config: &PostgresSettings) -> Option<Finding> {
    let role = facts.role.as_ref().filter(|role| !role.superuser)?;
    let creation = check_publication_creation(role, facts, config);
    creation.or_else(|| check_publication_addition(role, facts, &config.source))
}

fn check_replication(role: &RoleFacts, facts: &Facts) -> Option<Finding> {
    if role.superuser || role.replication {
        return None;
    }

    let name = escape_identifier(&role.name);
    let owns_outbox = facts.stream.tables.iter().any(|outbox| outbox.owned);
    let fix = if owns_outbox && facts.stream.slot.is_none() {
        advice(
            "it owns the outbox, so it is probably the application's, which should not read every change on the \
             server; name a new role in database.user and database.password, and create it with \
             `outboxd setup FILE --apply --as postgres://ADMIN@HOST:PORT`",
        )
    } else if facts.server.on_rds {
        sql(format!("GRANT rds_replication TO {name};"))
    } else {
        sql(format!("ALTER ROLE {name} REPLICATION;"))
    };

    let message = format!(
        "Role {} lacks the REPLICATION attribute, which is required to read the WAL.",
        role.name
    );
    Some(Finding::error(message, fix))
}

/// Checks read access. Streaming needs no table privileges, but reading existing rows does.
fn check_read_access(
    role: &str,
    outbox: &OutboxFacts,
    is_slot_missing: bool,
    source: &SourceOptions,
) -> Vec<Finding> {
    let is_required = is_slot_missing && source.snapshot != SnapshotMode::NoData;
    let access_finding = |reason: String, grant: String| {
        let message = format!(
            "Role {role} {reason}; {}.",
            if is_required {
                "rows that predate the slot cannot be read"
            } else {
                "read access is required for `outboxd replay` and for finding rows that predate the slot on the first start"
            }
        );
        match is_required {
            true => Finding::error(message, sql(grant)),
            false => Finding::warning(message, sql(grant)),
        }
    };
    let grantee = escape_identifier(role);
    let mut findings = Vec::new();
    if !outbox.may_use_schema {
        let schema = &outbox.table.name.schema;
        findings.push(access_finding(
            format!("lacks USAGE on schema {schema}"),
            format!(
                "GRANT USAGE ON SCHEMA {} TO {grantee};",
                escape_identifier(schema)
            ),
        ));
    }
    if !outbox.may_select {
        findings.push(access_finding(
            format!("lacks SELECT on table {}", outbox.table.name),
            format!("GRANT SELECT ON {} TO {grantee};", outbox.table.quoted()),
        ));
    }
    if let RowSecurity::Hides(hidden) = &outbox.row_security {
        findings.push(access_finding(
            format!(
                "cannot see every row of table {}: {hidden}",
                outbox.table.name
            ),
            hidden.fix_sql(&outbox.table),
        ));
    }
    findings
}

/// Reports a publication that the first start would fail to create.
///
/// PostgreSQL lets only a table's owner publish it. The fix is never to make the role that owner,
/// because the application would lose its own table (rule R16).
fn check_publication_creation(
    role: &RoleFacts,
    facts: &Facts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let stream = &facts.stream;
    let source = &config.source;
    // The publication check reports a missing publication that no start would create.
    if stream.publication.is_some() || !is_created_on_startup(stream, source) {
        return None;
    }

    let (publication, name) = (&source.publication, &role.name);
    if role.may_create && source.publishes_all_tables(&stream.tables) {
        let message = format!(
            "Publication {publication} does not exist, and `run` will try to create it for all tables. Role {name} is \
             no superuser, so the server will refuse that, unless a managed service allows it."
        );
        return Some(Finding::warning(message, create_with_setup(config)));
    }
    if role.may_create && stream.tables.iter().all(|outbox| outbox.owned) {
        return None;
    }

    let message =
        format!("Publication {publication} does not exist, and role {name} may not create it.");
    Some(Finding::error(message, create_with_setup(config)))
}

/// Reports the outboxes that the first start would fail to add to the publication.
fn check_publication_addition(
    role: &RoleFacts,
    facts: &Facts,
    source: &SourceOptions,
) -> Option<Finding> {
    let stream = &facts.stream;
    let publication = stream.publication.as_ref()?;
    // Otherwise, the publication check reports the missing tables.
    let is_added_on_startup = source.autocreate == PublicationAutocreate::Filtered
        && stream.slot.is_none()
        && !publication.all_tables;

    let mut missing_tables = publication.lacks(&stream.tables);
    missing_tables.retain(|outbox| !outbox.lacks_identity_for(publication));
    let may_add = |outbox: &&OutboxFacts| publication.may_alter && outbox.owned;
    if !is_added_on_startup || missing_tables.iter().all(may_add) {
        return None;
    }

    let message = format!(
        "Publication {} is missing tables that match table.include.list, and role {} may not add them.",
        source.publication, role.name
    );
    let fix = publication_addition(source, &missing_tables);
    Some(Finding::error(message, sql(fix)))
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::Fix;
    use crate::model::finding::Severity;

    fn statements(facts: &Facts, config: &PostgresSettings) -> Vec<String> {
        findings(facts, config)
            .into_iter()
            .filter_map(|finding| match finding.mend {
                Some(Fix::Sql(sql)) => Some(sql),
                _ => None,
            })
            .collect()
    }

    fn unprivileged_facts() -> Facts {
        let mut facts = samples::facts();
        let role = facts.role.as_mut().unwrap();
        role.replication = false;
        role.may_create = false;
        for outbox in &mut facts.stream.tables {
            outbox.may_use_schema = false;
            outbox.may_select = false;
            outbox.owned = false;
        }
        facts
    }

    #[test]
    fn suggested_sql_grants_missing_privileges() {
        let mut facts = unprivileged_facts();
        facts.stream.publication = None;
        let config = samples::config();
        assert_eq!(
            statements(&facts, &config),
            [
                r#"ALTER ROLE "relay" REPLICATION;"#,
                r#"GRANT USAGE ON SCHEMA "public" TO "relay";"#,
                r#"GRANT SELECT ON "public"."outbox" TO "relay";"#,
            ]
        );
        facts.server.on_rds = true;
        assert_eq!(
            statements(&facts, &config).first().map(String::as_str),
            Some(r#"GRANT rds_replication TO "relay";"#)
        );
    }

    #[test]
    fn applications_role_is_not_advised_to_replicate() {
        let mut facts = samples::facts();
        facts.role.as_mut().unwrap().replication = false;
        facts.stream.slot = None;
        facts.stream.tables[0].owned = true;

        let findings = findings(&facts, &samples::config());
        samples::assert_single_finding(&findings, Severity::Error, &["name a new role"]);
    }

    #[test]
    fn table_of_another_role_is_added_by_an_administrator() {
        let mut facts = samples::facts();
        facts.stream.slot = None;
        facts.stream.publication.as_mut().unwrap().may_alter = true;
        let mut extra_table = facts.stream.tables[0].clone();
        extra_table.table.name.name = "further".to_owned();
        facts.stream.tables.push(extra_table);
        assert_eq!(
            statements(&facts, &samples::config()),
            [r#"ALTER PUBLICATION "claims_pub" ADD TABLE "public"."further";"#]
        );
    }

    #[test]
    fn existing_publication_requires_no_extra_privileges() {
        let facts = samples::facts();
        let results = findings(&facts, &samples::config());
        assert!(
            results
                .iter()
                .all(|finding| finding.severity == Severity::Ok),
            "{results:#?}"
        );
    }

    #[test]
    fn table_missing_from_unowned_publication_is_an_error() {
        let mut facts = samples::facts();
        facts.stream.publication.as_mut().unwrap().tables.clear();
        facts.stream.slot = None;
        assert_eq!(
            statements(&facts, &samples::config()),
            [r#"ALTER PUBLICATION "claims_pub" ADD TABLE "public"."outbox";"#]
        );
    }
}
