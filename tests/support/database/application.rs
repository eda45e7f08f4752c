//! The application's own role in a test's database.

use tokio_postgres::Client;

use super::{TestDatabase, execute};

/// Lists what the role `$1` owns, and its privileges on tables, schemas and the database. A table is
/// identified by its OID, because advice may rename it.
const RIGHTS_SQL: &str = "
    WITH role AS (SELECT oid AS id FROM pg_roles WHERE rolname = $1::text)
    SELECT 'ownership of ' || classid::regclass || ' ' || objid
    FROM role, pg_shdepend WHERE refobjid = id AND deptype = 'o'
    UNION ALL
    SELECT privilege || ' on table ' || oid
    FROM role, pg_class, unnest('{SELECT,INSERT,UPDATE,DELETE,TRUNCATE,REFERENCES,TRIGGER}'::text[]) privilege
    WHERE oid >= 16384 AND relkind IN ('r', 'p') AND has_table_privilege(id, oid, privilege)
    UNION ALL
    SELECT privilege || ' on schema ' || nspname
    FROM role, pg_namespace, unnest('{USAGE,CREATE}'::text[]) privilege
    WHERE has_schema_privilege(id, oid, privilege)
    UNION ALL
    SELECT privilege || ' on the database'
    FROM role, unnest('{CONNECT,CREATE,TEMPORARY}'::text[]) privilege
    WHERE has_database_privilege(id, current_database(), privilege)";

impl TestDatabase {
    pub fn application_role(&self) -> String {
        format!("{}_app", self.name)
    }

    /// Creates an ordinary role that may create tables and publications.
    pub async fn create_application_role(&self) {
        let (role, name) = (self.application_role(), &self.name);
        let sql = format!(
            "CREATE ROLE {role};
             GRANT CREATE ON DATABASE {name} TO {role};
             GRANT USAGE, CREATE ON SCHEMA public TO {role}"
        );
        self.execute(&sql).await;
    }

    pub async fn open_application_session(&self) -> Client {
        let session = self.open_session().await;
        let sql = format!("SET SESSION AUTHORIZATION {}", self.application_role());
        execute(&session, &sql).await;
        session
    }

    /// Returns a line for each object that the application owns, and for each of its privileges.
    pub async fn application_rights(&self) -> Vec<String> {
        let role = self.application_role();
        let rows = self.client.query(RIGHTS_SQL, &[&role]).await;
        let rows = rows.expect("list the application's rights");
        rows.iter().map(|row| row.get(0)).collect()
    }
}
