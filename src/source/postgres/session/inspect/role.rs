//! Inspection of a role's attributes and database privileges.

use crate::source::postgres::{Database, SourceError};

/// A role's attributes and database privileges. Table and publication privileges are part of the
/// facts for those objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleFacts {
    pub name: String,
    /// Whether the role is a superuser.
    pub superuser: bool,
    /// Whether the role has LOGIN.
    pub login: bool,
    /// Whether the role has REPLICATION or is a member of `rds_replication`, the RDS equivalent.
    pub replication: bool,
    /// Whether the role has CONNECT on the database.
    pub may_connect: bool,
    /// Whether the role has CREATE on the database, which is required to create a publication.
    pub may_create: bool,
}

impl Database {
    /// Inspects the named role, or the current role. Returns `None` if the role does not exist.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn role_facts(&self, name: Option<&str>) -> Result<Option<RoleFacts>, SourceError> {
        let rows = self
            .query(
                "reading the role's privileges",
                "SELECT r.rolname::text, r.rolsuper, r.rolcanlogin,
                        r.rolreplication OR coalesce(pg_catalog.pg_has_role(r.oid, rds.oid, 'MEMBER'), false),
                        pg_catalog.has_database_privilege(r.oid, d.oid, 'CONNECT'),
                        pg_catalog.has_database_privilege(r.oid, d.oid, 'CREATE')
                 FROM pg_catalog.pg_roles r
                 JOIN pg_catalog.pg_database d ON d.datname = pg_catalog.current_database()
                 LEFT JOIN pg_catalog.pg_roles rds ON rds.rolname = 'rds_replication'
                 WHERE r.rolname = coalesce($1::text, current_user::text)",
                &[&name],
            )
            .await?;
        Ok(rows.first().map(|row| RoleFacts {
            name: row.get(0),
            superuser: row.get(1),
            login: row.get(2),
            replication: row.get(3),
            may_connect: row.get(4),
            may_create: row.get(5),
        }))
    }
}
