//! The comments in which a connector can keep its state, and the empty publication that provides one.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::ownership::with_membership;
use super::publication::wrap_in_do_block;
use super::slot_record::slot_reads_sql;
use crate::model::PublicationName;
use crate::source::postgres::{Database, SourceError, SourceOptions};

/// The comments that may hold a connector's state, and the server that has them.
#[derive(Debug, Clone, Default)]
pub(crate) struct StateComments {
    /// See [`SlotReads`](crate::source::postgres::SlotReads) for these two.
    pub(crate) system: String,
    pub(crate) since: i64,
    /// That of the configured publication, if it exists.
    pub(crate) configured: Option<Comment>,
    /// Those of the state publications of all roles, by name.
    pub(crate) own: Vec<Comment>,
}

#[derive(Debug, Clone)]
pub(crate) struct Comment {
    pub(crate) publication: PublicationName,
    pub(crate) text: Option<String>,
    pub(crate) may_write: bool,
}

impl Database {
    /// Reads the comments. Privileges are those of `role`, or else of the current role.
    pub(crate) async fn state_comments(
        &self,
        options: &SourceOptions,
        role: Option<&str>,
    ) -> Result<StateComments, SourceError> {
        let sql = format!(
            "SELECT reads.system::text, reads.since, p.pubname::text,
                    pg_catalog.obj_description(p.oid, 'pg_publication'),
                    coalesce(pg_catalog.pg_has_role(r.oid, p.pubowner, 'USAGE'), false)
             FROM (SELECT {}) AS reads
             LEFT JOIN pg_catalog.pg_publication p ON p.pubname = $1 OR pg_catalog.starts_with(p.pubname::text, '{}')
             LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($2::text, current_user::text)
             ORDER BY p.pubname",
            slot_reads_sql("NULL"),
            PublicationName::STATE_PREFIX
        );
        let name = options.publication.as_str();
        let rows = self
            .query("reading the connector's state", &sql, &[&name, &role])
            .await?;

        let mut comments = StateComments::default();
        for row in rows {
            comments.system = row.get(0);
            comments.since = row.get(1);
            let Some(Ok(publication)) = row.get::<_, Option<&str>>(2).map(PublicationName::new)
            else {
                continue;
            };

            let comment = Comment {
                publication,
                text: row.get(3),
                may_write: row.get(4),
            };
            if comment.publication == options.publication {
                comments.configured = Some(comment);
            } else {
                comments.own.push(comment);
            }
        }
        Ok(comments)
    }
}

/// Returns the statement that creates an empty publication for the connector's role, unless that owns
/// the configured one.
///
/// Unless the administrator is a superuser, PostgreSQL requires that it is a member of the role, and
/// that the role has CREATE on the database. Both are granted and revoked within the statement. If that
/// is not allowed, the statement changes nothing and only warns, because delivery does not depend on it.
pub(crate) fn state_publication_sql(options: &SourceOptions) -> String {
    let role = escape_identifier(&options.user);
    let role_name = escape_literal(&options.user);
    let database = escape_identifier(&options.database);
    let name = PublicationName::for_state_of(&options.user);
    let publication = escape_identifier(name.as_str());

    let creation = format!(
        "CREATE PUBLICATION {publication} WITH (publish = '');
  IF lacks_create THEN GRANT CREATE ON DATABASE {database} TO {role}; END IF;
  ALTER PUBLICATION {publication} OWNER TO {role};
  IF lacks_create THEN REVOKE CREATE ON DATABASE {database} FROM {role}; END IF;"
    );
    wrap_in_do_block(&format!(
        "DECLARE
  lacks_create boolean := NOT has_database_privilege({role_name}, current_database(), 'CREATE');
  lacks_membership boolean := NOT pg_has_role({role_name}, 'USAGE');
BEGIN
  IF EXISTS (SELECT FROM pg_publication WHERE pubname IN ({configured}, {name})
             AND pg_has_role({role_name}, pubowner, 'USAGE')) THEN RETURN; END IF;
  {}
EXCEPTION WHEN insufficient_privilege OR invalid_grant_operation OR duplicate_object THEN
  RAISE WARNING 'role % was not given publication %, so it cannot store gaps: %', {role_name}, {name}, SQLERRM;
END",
        with_membership(options, &creation),
        configured = escape_literal(options.publication.as_str()),
        name = escape_literal(name.as_str()),
    ))
}
