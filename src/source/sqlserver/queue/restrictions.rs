//! Detects dynamic data masking, Always Encrypted and row-level security.
//!
//! With each of them, a query succeeds but does not return what the application wrote.

use super::catalog::{is_true, query_catalog, text};
use super::dialect::{bracketed, quoted};
use crate::model::finding::Finding;
use crate::model::{TableName, TableSelection, advice, sql};
use crate::source::advisory::QueryError;
use crate::source::sqlserver::{Session, SqlServerError};

/// Returns the user, the table's columns and its security predicates, each row with a tag.
/// `HAS_PERMS_BY_NAME` returns NULL for `UNMASK` on an object before SQL Server 2022.
const RESTRICTIONS_SQL: &str = "SELECT N'user', USER_NAME(), \
    HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'UNMASK'), HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'UNMASK'); \
    SELECT N'column', c.name, c.encryption_type, c.is_masked, HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'UNMASK', c.name, 'COLUMN'), \
    c.is_computed, d.definition FROM sys.columns AS c \
    LEFT JOIN sys.computed_columns AS d ON d.object_id = c.object_id AND d.column_id = c.column_id \
    WHERE c.object_id = OBJECT_ID(@P1) AND (c.encryption_type IS NOT NULL OR c.is_masked = 1 OR c.is_computed = 1) ORDER BY c.column_id; \
    SELECT N'predicate', SCHEMA_NAME(y.schema_id), y.name, p.predicate_type, p.operation FROM sys.security_predicates AS p \
    JOIN sys.security_policies AS y ON y.object_id = p.object_id \
    WHERE p.target_object_id = OBJECT_ID(@P1) AND y.is_enabled = 1 ORDER BY p.predicate_type";
const POLICY_VISIBILITY_SQL: &str =
    "SELECT USER_NAME(), HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'VIEW DEFINITION')";
/// Values of `predicate_type` and `operation` in `sys.security_predicates`.
const FILTER_PREDICATE: &str = "0";
const AFTER_INSERT: &str = "1";

/// The ways in which outboxd uses a table.
#[derive(Debug, Clone, Default)]
pub(crate) struct TableUse {
    /// The columns whose values matter.
    pub(super) read: Vec<String>,
    /// The columns that are assigned.
    pub(super) written: Vec<String>,
    /// Whether rows are updated or deleted.
    pub(super) modifies_rows: bool,
}

impl TableUse {
    pub(crate) fn read_only(columns: impl IntoIterator<Item = String>) -> Self {
        Self {
            read: columns.into_iter().collect(),
            ..Self::default()
        }
    }
}

/// What keeps the current user from seeing a table's real contents.
#[derive(Debug)]
pub(crate) struct Restrictions {
    table: TableName,
    user: String,
    /// Whether `UNMASK` can be granted on less than the whole database.
    has_granular_unmask: bool,
    encrypted: Vec<String>,
    /// The masked columns on which the user lacks `UNMASK`.
    masked: Vec<String>,
    /// The computed columns, with their definitions if those are visible.
    computed: Vec<(String, Option<String>)>,
    /// The policies that can affect outboxd, and whether each hides rows or only blocks changes.
    policies: Vec<(TableName, bool)>,
}

impl Restrictions {
    pub(in crate::source::sqlserver) async fn query(
        session: &Session,
        table: &TableName,
    ) -> Result<Self, SqlServerError> {
        let rows = query_catalog(session, RESTRICTIONS_SQL, &quoted(table)).await?;
        Ok(Self::from_rows(table, &rows))
    }

    fn from_rows(table: &TableName, rows: &[Vec<Option<String>>]) -> Self {
        let tagged = |tag: &'static str| rows.iter().filter(move |row| text(row, 0) == tag);
        let user = tagged("user").next().map(Vec::as_slice).unwrap_or_default();
        let has_granular_unmask = !text(user, 3).is_empty();
        let can_unmask = |column: &[Option<String>]| match has_granular_unmask {
            true => is_true(column, 4),
            false => is_true(user, 2),
        };
        let encrypted = tagged("column").filter(|row| !text(row, 2).is_empty());
        let masked = tagged("column").filter(|row| is_true(row, 3) && !can_unmask(row));
        let computed = tagged("column").filter(|row| is_true(row, 5));
        let predicates = tagged("predicate").filter(|row| text(row, 4) != AFTER_INSERT);
        let mut policies: Vec<(TableName, bool)> = Vec::new();
        for row in predicates {
            let (schema, name) = (text(row, 1), text(row, 2));
            let policy = TableName { schema, name };
            // Filter predicates are listed first.
            if policies.iter().all(|(other, _)| *other != policy) {
                policies.push((policy, text(row, 3) == FILTER_PREDICATE));
            }
        }
        Self {
            table: table.clone(),
            user: text(user, 1),
            has_granular_unmask,
            encrypted: encrypted.map(|row| text(row, 1)).collect(),
            masked: masked.map(|row| text(row, 1)).collect(),
            computed: computed
                .map(|row| (text(row, 1), row.get(6).cloned().flatten()))
                .collect(),
            policies,
        }
    }

    pub(super) fn is_encrypted(&self, column: &str) -> bool {
        self.encrypted.iter().any(|name| name == column)
    }

    /// Returns the use of a caller that may read any column.
    pub(super) fn use_of_all_columns(&self) -> TableUse {
        TableUse::read_only(self.encrypted.iter().chain(&self.masked).cloned())
    }

    /// Returns an error for each restriction that affects this use of the table.
    pub(crate) fn findings(&self, usage: &TableUse, selection: &TableSelection) -> Vec<Finding> {
        let columns = [self.check_encryption(usage), self.check_masks(usage)];
        let policies = self.policies.iter().filter(|(policy, hides_rows)| {
            (*hides_rows || usage.modifies_rows) && !selection.trusts_policy(policy)
        });
        let policies = policies.map(|(policy, hides_rows)| self.report_policy(policy, *hides_rows));
        columns.into_iter().flatten().chain(policies).collect()
    }

    pub(crate) fn check_encryption(&self, usage: &TableUse) -> Option<Finding> {
        let is_used = |name: &&String| usage.read.contains(name) || usage.written.contains(name);
        let names: Vec<String> = self.encrypted.iter().filter(is_used).cloned().collect();
        (!names.is_empty()).then(|| {
            Finding::error(
                format!(
                    "Table {} uses Always Encrypted for {}. outboxd cannot decrypt or encrypt values, whatever the \
                     Column Encryption Setting.",
                    self.table,
                    names.join(", ")
                ),
                advice(
                    "store these columns without Always Encrypted, or select other columns in the configuration; to keep \
                     a payload secret, encrypt it in the application",
                ),
            )
        })
    }

    pub(super) fn check_masks(&self, usage: &TableUse) -> Option<Finding> {
        // A computed column is masked if it depends on a masked one.
        let is_input = |name: &str| {
            let mut computed = self.computed.iter();
            computed.any(|(column, definition)| {
                let definition = definition.as_ref();
                usage.read.contains(column)
                    && definition.is_none_or(|it| it.contains(&bracketed(name)))
            })
        };
        let is_used = |name: &&String| usage.read.contains(name) || is_input(name);
        let names: Vec<String> = self.masked.iter().filter(is_used).cloned().collect();
        if names.is_empty() {
            return None;
        }
        let user = bracketed(&self.user);
        let columns: Vec<String> = names.iter().map(|name| bracketed(name)).collect();
        let fix = match self.has_granular_unmask {
            true => format!(
                "GRANT UNMASK ON {} ({}) TO {user};",
                quoted(&self.table),
                columns.join(", ")
            ),
            false => format!("GRANT UNMASK TO {user};"),
        };
        Some(Finding::error(
            format!(
                "Dynamic data masking hides the real values of {} in table {} from user {}.",
                names.join(", "),
                self.table,
                self.user
            ),
            sql(fix),
        ))
    }

    fn report_policy(&self, policy: &TableName, hides_rows: bool) -> Finding {
        let effect = match hides_rows {
            true => "hide rows from",
            false => "block updates and deletions by",
        };
        Finding::error(
            format!(
                "Row-level security policy {policy} on table {} can {effect} user {}.",
                self.table, self.user
            ),
            advice(format!(
                "make the policy's predicate function accept every row for this user, and then add {policy} to {}",
                TableSelection::TRUSTED_POLICIES
            )),
        )
    }
}

/// Reports a user from whom policies are hidden. A policy can be in any schema, and is visible only
/// with a privilege on the policy itself.
pub(in crate::source::sqlserver) async fn check_policy_visibility(
    session: &Session,
) -> Result<Option<Finding>, SqlServerError> {
    let rows = match query_catalog(session, POLICY_VISIBILITY_SQL, "").await {
        Ok(rows) => rows,
        Err(error) => {
            let unknown = error.to_unknown("whether the user can see row-level security policies");
            return Ok(Some(Finding {
                is_hazard: true,
                ..unknown.ok_or(error)?
            }));
        }
    };

    let row = rows.first().map(Vec::as_slice).unwrap_or_default();
    let user = text(row, 0);
    Ok((!is_true(row, 1)).then(|| {
        Finding::hazard(
            format!(
                "It is unknown whether row-level security hides outbox rows. User {user} lacks VIEW DEFINITION on the \
                 database, so it sees neither security policies nor the tables on which it has no privileges."
            ),
            sql(format!("GRANT VIEW DEFINITION TO {};", bracketed(&user))),
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::TableFilter;

    /// Returns the findings for catalog rows whose values are separated by `|`.
    fn report(rows: &[&str], usage: &TableUse) -> String {
        let value = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let rows = rows.iter().map(|row| row.split('|').map(value).collect());
        let (schema, name) = ("dbo".to_owned(), "Outbox".to_owned());
        let restrictions =
            Restrictions::from_rows(&TableName { schema, name }, &rows.collect::<Vec<_>>());
        let selection = TableSelection::new(TableFilter::new(None, None).unwrap());
        let findings = restrictions.findings(usage, &selection);
        findings.iter().map(ToString::to_string).collect()
    }

    fn reading(column: &str) -> TableUse {
        TableUse::read_only([column.to_owned()])
    }

    #[test]
    fn unmask_is_checked_and_granted_at_the_level_that_the_server_has() {
        let usage = reading("Body");
        let old = |user| report(&[user, "column|Body||t||f|"], &usage);
        assert!(old("user|u|0|").ends_with("GRANT UNMASK TO [u];"));
        assert_eq!(old("user|u|1|"), "");
        assert_eq!(report(&["user|u|0|0", "column|Body||t|1|f|"], &usage), "");
        // A DENY on the column overrides the grant on the database.
        let denied = report(&["user|u|1|0", "column|Body||t|0|f|"], &usage);
        assert!(denied.ends_with("GRANT UNMASK ON [dbo].[Outbox] ([Body]) TO [u];"));
    }

    #[test]
    fn computed_column_is_masked_by_its_inputs() {
        for (computed, is_refused) in [
            ("column|Key||f|0|t|(upper([Email]))", true),
            ("column|Key||f|0|t|", true),
            ("column|Key||f|0|t|(upper([EmailDomain]))", false),
            ("column|Unused||f|0|t|(upper([Email]))", false),
        ] {
            let rows = ["user|u|0|0", "column|Email||t|0|f|", computed];
            let report = report(&rows, &reading("Key"));
            assert_eq!(report.contains("values of Email"), is_refused, "{computed}");
        }
    }

    #[test]
    fn column_that_is_only_written_may_be_masked_but_not_encrypted() {
        let usage = TableUse {
            written: vec!["Error".to_owned()],
            ..TableUse::default()
        };
        assert_eq!(report(&["user|u|0|0", "column|Error||t|0|f|"], &usage), "");
        let encrypted = report(&["user|u|0|0", "column|Error|2|f|0|f|"], &usage);
        assert!(encrypted.contains("Always Encrypted for Error"));
    }

    #[test]
    fn block_predicate_matters_only_if_it_can_stop_a_mark() {
        let marking = TableUse {
            modifies_rows: true,
            ..TableUse::default()
        };
        for (operation, is_refused) in [("", true), ("1", false), ("2", true), ("4", true)] {
            let rows = ["user|u|0|0", &format!("predicate|s|p|1|{operation}")];
            assert_eq!(report(&rows, &marking).contains("block"), is_refused);
            assert_eq!(report(&rows, &reading("Body")), "");
        }
    }
}
