//! Detection of row-level security policies that hide outbox rows.

use std::collections::HashMap;
use std::fmt;

use postgres_protocol::escape::escape_identifier;

use crate::model::{RelationId, TableName};
use crate::source::postgres::{Database, SourceError, quoted};
use crate::source::table::{CapturedTable, HiddenRows, RowSecurity};

impl HiddenRows {
    /// Returns the statement that makes every row visible to the role.
    pub fn fix_sql(&self, table: &CapturedTable) -> String {
        self.fix(&table.name)
    }

    fn fix(&self, table: &TableName) -> String {
        let role = escape_identifier(&self.role);
        let bypass_sql = format!("ALTER ROLE {role} BYPASSRLS;");
        if self.restrictive {
            return bypass_sql;
        }

        let policy_sql = format!(
            "CREATE POLICY {} ON {} FOR SELECT TO {role} USING (true);",
            escape_identifier(&format!("{} reads every row", self.role)),
            quoted(table)
        );
        format!("{policy_sql}  -- or, for every table: {bypass_sql}")
    }
}

/// Formats the problem as a clause for use in a message about the role.
impl fmt::Display for HiddenRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.policies.as_slice() {
            [] => {
                f.write_str("row-level security is enabled and no policy grants access to any row")
            }
            [policy] => write!(f, "row-level security policy {policy} hides rows"),
            policies => write!(
                f,
                "row-level security policies {} hide rows",
                policies.join(", ")
            ),
        }
    }
}

/// Evaluates the tables' policies. This is needed because `row_security = off` raises an error
/// whenever a policy applies, even one that permits every row. Only constants are deparsed, because
/// other expressions would need a lock on the table.
const POLICIES_QUERY: &str = "
SELECT r.rolname::text,
       c.relrowsecurity AND NOT r.rolsuper AND NOT r.rolbypassrls
           AND (c.relforcerowsecurity OR NOT pg_catalog.pg_has_role(r.oid, c.relowner, 'USAGE')),
       coalesce(bool_or(p.polpermissive AND p.passes), false),
       coalesce(bool_or(NOT p.polpermissive AND NOT p.passes), false),
       coalesce(array_agg(p.polname::text ORDER BY p.polname) FILTER (WHERE NOT p.passes), '{}'),
       c.oid
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($2::text, current_user::text)
LEFT JOIN LATERAL (
    SELECT polname, polpermissive,
           CASE WHEN polqual IS NULL THEN NOT polpermissive
                WHEN polqual::text LIKE '{CONST %' THEN pg_catalog.pg_get_expr(polqual, 0) = 'true'
                ELSE false END AS passes
    FROM pg_catalog.pg_policy
    WHERE polrelid = c.oid AND polcmd::text IN ($3, '*')
      AND EXISTS (SELECT FROM unnest(polroles) AS named (role)
                  WHERE role = 0 OR pg_catalog.pg_has_role(r.oid, role, 'USAGE'))
) p ON true
WHERE c.oid = ANY ($1) AND c.relrowsecurity
GROUP BY c.oid, r.oid, r.rolname, r.rolsuper, r.rolbypassrls, c.relrowsecurity, c.relforcerowsecurity, c.relowner";

/// Returns the effect of row-level security on `role`, or on the current role if it is `None`.
pub(super) async fn row_security(
    database: &Database,
    table: RelationId,
    role: Option<&str>,
) -> Result<RowSecurity, SourceError> {
    let mut tables = tables_row_security(database, &[table], role).await?;
    Ok(tables.remove(&table).unwrap_or_default())
}

/// Like [`row_security`], with one statement. Omits the tables on which it has no effect.
pub(super) async fn tables_row_security(
    database: &Database,
    tables: &[RelationId],
    role: Option<&str>,
) -> Result<HashMap<RelationId, RowSecurity>, SourceError> {
    command_row_security(database, tables, role, "r").await
}

/// Returns whether the policies let the current role update every row, and delete it if that is
/// required.
pub(in crate::source::postgres) async fn can_write_all_rows(
    database: &Database,
    table: RelationId,
    needs_delete: bool,
) -> Result<bool, SourceError> {
    for command in ["w"].into_iter().chain(needs_delete.then_some("d")) {
        let effects = command_row_security(database, &[table], None, command).await?;
        if matches!(effects.get(&table), Some(RowSecurity::Hides(_))) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Evaluates the policies for a command, which is given as in `pg_policy.polcmd`.
async fn command_row_security(
    database: &Database,
    tables: &[RelationId],
    role: Option<&str>,
    command: &str,
) -> Result<HashMap<RelationId, RowSecurity>, SourceError> {
    let operation = "looking up the outbox table's policies";
    let tables: Vec<u32> = tables.iter().map(|table| table.0).collect();
    let rows = database
        .query(operation, POLICIES_QUERY, &[&tables, &role, &command])
        .await?;
    let effects = rows.iter().filter(|row| row.get(1)).map(|row| {
        let (permits_all, restrictive): (bool, bool) = (row.get(2), row.get(3));
        let effect = match permits_all && !restrictive {
            true => RowSecurity::Open,
            false => RowSecurity::Hides(HiddenRows {
                role: row.get(0),
                policies: row.get(4),
                restrictive,
            }),
        };
        (RelationId(row.get(5)), effect)
    });
    Ok(effects.collect())
}

impl RowSecurity {
    /// Adds a suggested fix to an error caused by row-level security.
    pub(crate) fn explain(&self, error: SourceError, table: &TableName) -> SourceError {
        match (self, error) {
            (
                Self::Hides(hidden_rows),
                SourceError::Server {
                    doing,
                    message,
                    code,
                    routine,
                    ..
                },
            ) if code == "42501" => SourceError::Server {
                doing,
                message,
                code,
                routine,
                hint: format!(
                    "; for role {}, {hidden_rows}; to fix this, run: {}",
                    hidden_rows.role,
                    hidden_rows.fix(table)
                ),
            },
            (_, error) => error,
        }
    }
}
