//! Findings about the user's privileges, and about masked, encrypted or hidden data.

use super::captured::CapturedTables;
use super::{CaptureInstance, ChangeLog, ChangeTableSource};
use crate::model::finding::{Finding, Severity};
use crate::model::{TableName, sql};
use crate::source::advisory::advise;
use crate::source::sqlserver::{SqlServerError, bracketed, quoted};

type Result<T> = std::result::Result<T, SqlServerError>;

const PERMISSION_DENIED: u32 = 229;
const POSITION_PRIVILEGES: [&str; 3] = ["SELECT", "INSERT", "UPDATE"];

async fn check_privileges(
    log: &ChangeLog,
    table: &TableName,
    privileges: &[&str],
) -> Result<Option<Finding>> {
    let missing = log.missing_privileges(table, privileges).await?.join(", ");
    if missing.is_empty() {
        return Ok(None);
    }
    let user = log.session.user_name().await?;
    Ok(Some(Finding::error(
        format!("User {user} lacks privileges on table {table}: {missing}."),
        sql(format!(
            "GRANT {missing} ON {} TO {};",
            quoted(table),
            bracketed(&user)
        )),
    )))
}

/// Reports the missing privileges without which the other checks cannot run.
pub(super) async fn check_metadata(
    log: &ChangeLog,
    source: &ChangeTableSource,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    if !log.is_enabled().await? {
        return Ok(findings);
    }
    for name in ["change_tables", "lsn_time_mapping"] {
        let (schema, name) = ("cdc".to_owned(), name.to_owned());
        findings.extend(check_privileges(log, &TableName { schema, name }, &["SELECT"]).await?);
    }
    // Only a query tells a hidden table from a missing one.
    let position_table = &source.position_table;
    match log.positions(position_table, &source.connector).await {
        Err(error) if error.number() == Some(PERMISSION_DENIED) => {
            findings.extend(check_privileges(log, position_table, &POSITION_PRIVILEGES).await?);
        }
        result => drop(result?),
    }
    Ok(findings)
}

/// Reports a position table that exists but cannot be written.
pub(super) async fn check_position_table(
    log: &ChangeLog,
    source: &ChangeTableSource,
) -> Result<Option<Finding>> {
    let table = &source.position_table;
    match log.positions(table, &source.connector).await? {
        Some(_) => check_privileges(log, table, &POSITION_PRIVILEGES).await,
        None => Ok(None),
    }
}

/// Reports change tables that cannot be read, or that do not show what the application wrote.
pub(super) async fn check_change_tables(
    log: &ChangeLog,
    tables: &CapturedTables,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for instances in tables.by_table() {
        for (index, instance) in instances.iter().enumerate() {
            let table = instance.change_table();
            let missing = check_privileges(log, &table, &["SELECT"]).await;
            for mut finding in advise(format!("the privileges on table {table}"), missing)? {
                // A migration can grant the privilege only after it has added the capture instance.
                if index > 0 {
                    finding.severity = finding.severity.min(Severity::Wait);
                }
                findings.push(finding);
            }

            for finding in log.find_restrictions(instance).await? {
                if !findings.contains(&finding) {
                    findings.push(finding);
                }
            }
        }
    }
    Ok(findings)
}

/// Reports what keeps `audit`, `find` and `replay` from reading the outbox tables themselves.
pub(super) async fn check_source_tables(
    log: &ChangeLog,
    tables: &CapturedTables,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for instance in tables.by_table().filter_map(<[_]>::last) {
        let Some(table) = &instance.table else {
            continue;
        };
        let errors = log.find_restrictions(instance).await?;
        findings.extend(check_privileges(log, table, &["SELECT"]).await?);
        let restrictions = log.find_source_restrictions(instance, table).await?;
        findings.extend(restrictions.into_iter().filter(|it| !errors.contains(it)));
    }
    findings.extend(log.check_policy_visibility().await?);
    let findings = findings.into_iter().map(|finding| Finding {
        severity: finding.severity.min(Severity::Warning),
        what: format!(
            "{} This affects audit, find and replay, but not delivery.",
            finding.what
        ),
        ..finding
    });
    Ok(findings.collect())
}

/// Reports change tables whose source table is hidden from the user, and may be an outbox.
pub(super) fn check_visibility(
    instances: &[CaptureInstance],
    source: &ChangeTableSource,
    user: &str,
) -> Option<Finding> {
    let hidden = instances.iter().filter(|instance| instance.table.is_none());
    let hidden: Vec<&str> = hidden.map(|instance| instance.name.as_str()).collect();
    let is_visible = |name: &TableName| {
        let mut visible = instances.iter().filter_map(|it| it.table.as_ref());
        visible.any(|it| it.to_string().eq_ignore_ascii_case(&name.to_string()))
    };
    let named = source.options.tables.named_outboxes().unwrap_or_default();
    let are_all_found = !named.is_empty() && named.iter().all(is_visible);
    (!hidden.is_empty() && !are_all_found).then(|| {
        Finding::warning(
            format!(
                "Capture instances {} will not be read because their source tables are not visible to this user.",
                hidden.join(", ")
            ),
            sql(format!("GRANT VIEW DEFINITION TO {};", bracketed(user))),
        )
    })
}
