//! Findings about the privileges of the database role.

use postgres_protocol::escape::escape_identifier;

use crate::model::finding::Finding;
use crate::model::{advice, sql};
use crate::source::postgres::{
    Facts, OutboxFacts, PublicationAutocreate, RoleFacts, RowSecurity, SnapshotMode, SourceOptions,
    publication_addition,
};

/// Reports each privilege that the role lacks, with the statement that grants it.
pub(super) fn findings(facts: &Facts, source: &SourceOptions) -> Vec<Finding> {
    let Some(role) = &facts.role else {
        return vec![Finding::error(
            format!("Role {} does not exist.", source.user),
            advice("create the role; `outboxd setup` prints the SQL"),
        )];
    };
    let mut findings = Vec::new();
    findings.extend(check_replication(role, facts.server.on_rds));
    for outbox in &facts.stream.tables {
        findings.extend(check_read_access(
            role,
            outbox,
            facts.stream.slot.is_none(),
            source,
        ));
    }
    findings.extend(check_publication_privileges(role, facts, source));
    if findings.is_empty() {
        findings.push(Finding::ok(format!(
            "Role {} has the required privileges.",
            role.name
        )));
    }
    findings
}

fn check_replication(role: &RoleFacts, on_rds: bool) -> Option<Finding> {
    if role.superuser || role.replication {
        return None;
    }
    let name = escape_identifier(&role.name);
    Some(Finding::error(
        format!(
            "Role {} lacks the REPLICATION attribute, which is required to read the WAL.",
            role.name
        ),
        sql(if on_rds {
            format!("GRANT rds_replication TO {name};")
        } else {
            format!("ALTER ROLE {name} REPLICATION;")
        }),
    ))
}

/// Checks read access. Streaming needs no table privileges, but reading existing rows does.
fn check_read_access(
    role: &RoleFacts,
    outbox: &OutboxFacts,
    is_slot_missing: bool,
    source: &SourceOptions,
) -> Vec<Finding> {
    let is_required = is_slot_missing && source.snapshot != SnapshotMode::NoData;
    let access_finding = |reason: String, grant: String| {
        let message = format!(
            "Role {} {reason}; {}.",
            role.name,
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
    let grantee = escape_identifier(&role.name);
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

/// Checks the privileges needed to create or alter the publication (PostgreSQL documentation,
/// "CREATE PUBLICATION", "ALTER PUBLICATION").
fn check_publication_privileges(
    role: &RoleFacts,
    facts: &Facts,
    source: &SourceOptions,
) -> Vec<Finding> {
    let stream = &facts.stream;
    if role.superuser {
        return Vec::new();
    }
    let name = &source.publication;
    let mut findings = Vec::new();
    let (action, tables) = match &stream.publication {
        None => match source.autocreate {
            // The publication check reports the missing publication.
            PublicationAutocreate::Disabled => return Vec::new(),
            PublicationAutocreate::AllTables => {
                return vec![Finding::error(
                    format!(
                        "Publication {name} does not exist, and only a superuser can create a publication FOR ALL TABLES \
                         (publication.autocreate.mode=all_tables)."
                    ),
                    advice(
                        "set publication.autocreate.mode=filtered, or create the publication in advance; \
                         `outboxd setup` prints the SQL",
                    ),
                )];
            }
            PublicationAutocreate::Filtered
            | PublicationAutocreate::Unsaid
            | PublicationAutocreate::NoTables => {
                if !role.may_create {
                    findings.push(Finding::error(
                        format!(
                            "Role {} lacks CREATE on database {}, which is required to create publication {name}. \
                             If the publication is created in advance, the role needs neither this privilege nor \
                             ownership of the table; `outboxd setup` prints the SQL.",
                            role.name, facts.server.database
                        ),
                        sql(format!(
                            "GRANT CREATE ON DATABASE {} TO {};",
                            escape_identifier(&facts.server.database),
                            escape_identifier(&role.name)
                        )),
                    ));
                }
                ("create", stream.tables.iter().collect())
            }
        },
        Some(publication) => {
            let missing_tables = publication.lacks(&stream.tables);
            // Once the slot exists, the publication check reports what the role cannot add.
            if source.autocreate != PublicationAutocreate::Filtered
                || stream.slot.is_some()
                || publication.all_tables
                || missing_tables.is_empty()
            {
                return Vec::new();
            }
            if !publication.may_alter {
                return vec![Finding::error(
                    format!(
                        "Publication {name} is missing tables that match table.include.list, and role {} cannot alter the publication.",
                        role.name
                    ),
                    sql(publication_addition(source, &missing_tables)),
                )];
            }
            ("alter", missing_tables)
        }
    };
    if matches!(
        source.autocreate,
        PublicationAutocreate::Filtered | PublicationAutocreate::Unsaid
    ) {
        let unowned_tables = tables.into_iter().filter(|outbox| !outbox.owned);
        findings.extend(unowned_tables.map(|outbox| {
            Finding::error(
                format!(
                    "Role {} must be the owner of table {} to {action} publication {name}.",
                    role.name, outbox.table.name
                ),
                sql(format!(
                    "ALTER TABLE {} OWNER TO {};",
                    outbox.table.quoted(),
                    escape_identifier(&role.name)
                )),
            )
        }));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::Fix;
    use crate::model::finding::Severity;

    fn statements(facts: &Facts, source: &SourceOptions) -> Vec<String> {
        findings(facts, source)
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
            statements(&facts, &config.source),
            [
                r#"ALTER ROLE "relay" REPLICATION;"#,
                r#"GRANT USAGE ON SCHEMA "public" TO "relay";"#,
                r#"GRANT SELECT ON "public"."outbox" TO "relay";"#,
                r#"GRANT CREATE ON DATABASE "claims" TO "relay";"#,
                r#"ALTER TABLE "public"."outbox" OWNER TO "relay";"#,
            ]
        );
        facts.server.on_rds = true;
        assert_eq!(
            statements(&facts, &config.source)
                .first()
                .map(String::as_str),
            Some(r#"GRANT rds_replication TO "relay";"#)
        );
    }

    #[test]
    fn only_unpublished_tables_require_ownership() {
        let mut facts = samples::facts();
        facts.stream.slot = None;
        facts.stream.publication.as_mut().unwrap().may_alter = true;
        let mut extra_table = facts.stream.tables[0].clone();
        extra_table.table.name.name = "further".to_owned();
        facts.stream.tables.push(extra_table);
        assert_eq!(
            statements(&facts, &samples::config().source),
            [r#"ALTER TABLE "public"."further" OWNER TO "relay";"#]
        );
    }

    #[test]
    fn existing_publication_requires_no_extra_privileges() {
        let facts = samples::facts();
        let results = findings(&facts, &samples::config().source);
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
            statements(&facts, &samples::config().source),
            [r#"ALTER PUBLICATION "claims_pub" ADD TABLE "public"."outbox";"#]
        );
    }
}
