//! The definition and inspection of the lease table. `lease` uses it.

use postgres_protocol::escape::escape_identifier;

use crate::model::{LeaseHolder, RelationId, TableName};
use crate::source::poll::Instance;
use crate::source::postgres::{Database, SourceError, quoted};

/// The names, types and defaults of the columns.
const COLUMNS: [(&str, &str, &str); 9] = [
    ("instance", "uuid", "PRIMARY KEY"),
    ("host", "text", "NOT NULL"),
    ("role", "text", "NOT NULL DEFAULT current_user"),
    ("started_at", "timestamptz", "NOT NULL DEFAULT now()"),
    ("expires_at", "timestamptz", "NOT NULL"),
    ("version", "bigint", "NOT NULL"),
    ("shares_keys", "boolean", "NOT NULL"),
    ("tables", "oid[]", "NOT NULL"),
    ("parts", "bigint[]", "NOT NULL"),
];

/// The state of the lease table, as far as one role is concerned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LeaseTable {
    pub(crate) has_schema: bool,
    pub(crate) exists: bool,
    /// Whether it has the columns of a lease table.
    pub(crate) has_columns: bool,
    pub(crate) has_privileges: bool,
    pub(crate) has_row_security: bool,
}

impl LeaseTable {
    /// Returns the statements that make the table usable for the role, or `None` if it is.
    pub(crate) fn setup_sql(&self, name: &TableName, role: &str) -> Option<String> {
        let (table, role) = (quoted(name), escape_identifier(role));
        let schema = escape_identifier(&name.schema);
        let columns = COLUMNS.map(|(name, kind, rest)| format!("    {name} {kind} {rest}"));
        let statements = [
            (!self.has_schema).then(|| format!("CREATE SCHEMA IF NOT EXISTS {schema};")),
            (!self.exists).then(|| {
                format!(
                    "CREATE TABLE IF NOT EXISTS {table} (\n{}\n);",
                    columns.join(",\n")
                )
            }),
            (!self.has_privileges).then(|| {
                format!(
                    "GRANT USAGE ON SCHEMA {schema} TO {role};\n\
                     GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {role};"
                )
            }),
            self.has_row_security
                .then(|| format!("ALTER TABLE {table} DISABLE ROW LEVEL SECURITY;")),
        ];
        let statements: Vec<String> = statements.into_iter().flatten().collect();
        (!statements.is_empty()).then(|| statements.join("\n"))
    }

    /// Returns why the table cannot be used, if its name is taken by one with other columns.
    pub(crate) fn conflict(&self, name: &TableName) -> Option<String> {
        (self.exists && !self.has_columns)
            .then(|| format!("Table {name} exists, but does not have the columns of a lease table"))
    }

    /// Inspects the lease table for a role, which need not exist. The default is the session's role.
    pub(crate) async fn inspect(
        database: &Database,
        name: &TableName,
        role: Option<&str>,
    ) -> Result<Self, SourceError> {
        let sql = "SELECT c.oid IS NOT NULL,
                    (SELECT count(*) = cardinality($4::text[]) FROM unnest($4::text[], $5::text[]) AS wanted (name, kind)
                     JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attname = wanted.name
                         AND a.atttypid = wanted.kind::regtype),
                    coalesce((SELECT bool_and(pg_catalog.has_table_privilege(r.oid, c.oid, privilege))
                              FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) privilege)
                             AND pg_catalog.has_schema_privilege(r.oid, n.oid, 'USAGE'), false),
                    coalesce(c.relrowsecurity, false)
             FROM pg_catalog.pg_namespace n
             LEFT JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = $2::text
             LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($3::text, current_user)
             WHERE n.nspname = $1::text";
        let names = COLUMNS.map(|(name, ..)| name).to_vec();
        let types = COLUMNS.map(|(_, kind, _)| kind).to_vec();
        let rows = database
            .query(
                "inspecting the lease table",
                sql,
                &[&name.schema, &name.name, &role, &names, &types],
            )
            .await?;
        Ok(rows.first().map_or_else(Self::default, |row| Self {
            has_schema: true,
            exists: row.get(0),
            has_columns: row.get(1),
            has_privileges: row.get(2),
            has_row_security: row.get(3),
        }))
    }

    /// Returns the instances that have a valid lease and poll the table, publishers first.
    pub(in crate::source::postgres) async fn holders(
        database: &Database,
        lease_table: &TableName,
        table: RelationId,
    ) -> Result<Vec<Instance>, SourceError> {
        let sql = format!(
            "SELECT role, host, date_trunc('second', started_at)::text, parts[array_position(tables, $1::oid)]
             FROM {} WHERE $1::oid = ANY (tables) AND expires_at > now() ORDER BY started_at",
            quoted(lease_table)
        );
        let operation = "listing the instances that poll the outbox table";
        let rows = database.query(operation, &sql, &[&table.0]).await?;
        let instance = |row: &tokio_postgres::Row| Instance {
            pid: 0,
            application: Some("outboxd".to_owned()),
            role: row.get(0),
            client: Some(LeaseHolder::parse(row.get(1)).instance.to_owned()),
            since: row.get(2),
            parts: row.get::<_, i64>(3).count_ones(),
        };
        let mut instances: Vec<Instance> = rows.iter().map(instance).collect();
        instances.sort_by_key(|instance| std::cmp::Reverse(instance.parts));
        Ok(instances)
    }
}
