//! SQL that makes the connector's role the owner of the publication, so that it can store gaps.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::inspect::slot_mark;
use super::publication::wrap_in_do_block;
use crate::source::postgres::SourceOptions;

/// Returns the statement that makes the connector's role the owner of the publication.
///
/// Unless the administrator is a superuser, PostgreSQL requires that it is a member of the role and
/// that the role has CREATE on the database. Both are granted and revoked within the statement. If
/// the transfer is not allowed, the statement changes nothing and raises a warning instead of an
/// error, because delivery does not depend on it. It also leaves a publication to an owner that may
/// be storing another connector's gaps.
pub(crate) fn publication_ownership_sql(options: &SourceOptions) -> String {
    let (role, role_name) = (
        escape_identifier(&options.user),
        escape_literal(&options.user),
    );
    let database = escape_identifier(&options.database);
    let publication = options.publication.as_str();
    let transfer = format!(
        "IF lacks_create THEN GRANT CREATE ON DATABASE {database} TO {role}; END IF;
  ALTER PUBLICATION {} OWNER TO {role};
  IF lacks_create THEN REVOKE CREATE ON DATABASE {database} FROM {role}; END IF;",
        escape_identifier(publication)
    );
    wrap_in_do_block(&format!(
        "DECLARE
  lacks_create boolean := NOT has_database_privilege({role_name}, current_database(), 'CREATE');
  lacks_membership boolean := NOT pg_has_role({role_name}, 'USAGE');
BEGIN
  IF pg_has_role({role_name}, ({owner}), 'USAGE') THEN RETURN; END IF;
  IF EXISTS (SELECT FROM pg_publication p JOIN pg_roles r ON r.oid = pubowner,
               regexp_split_to_table(obj_description(p.oid, 'pg_publication'), '[;\\n]') AS part
             WHERE pubname = {publication} AND NOT rolsuper AND rolname <> current_user
               AND btrim(part) ~ '^outboxd slot=\\w+$' AND btrim(part) <> {marker})
  THEN RAISE insufficient_privilege USING MESSAGE = 'another connector uses it and may need its owner'; END IF;
  {}
EXCEPTION WHEN insufficient_privilege OR invalid_grant_operation THEN
  RAISE WARNING 'role % was not made the owner of publication %, so it cannot store gaps: %',
    {role_name}, {publication}, SQLERRM;
END",
        with_membership(options, &transfer),
        owner = owner_query(options),
        publication = escape_literal(publication),
        marker = escape_literal(&slot_mark(&options.slot)),
    ))
}

/// Wraps a statement that changes the publication, so that an administrator who is not a superuser
/// can still run it after [`publication_ownership_sql`].
pub(crate) fn as_publication_owner_sql(options: &SourceOptions, statement: &str) -> String {
    let role_name = escape_literal(&options.user);
    wrap_in_do_block(&format!(
        "DECLARE
  lacks_membership boolean := NOT pg_has_role({role_name}, 'USAGE')
    AND pg_get_userbyid(({})) = {role_name};
BEGIN
  {}
END",
        owner_query(options),
        with_membership(options, statement)
    ))
}

/// Returns PL/pgSQL that runs `statements` as a member of the connector's role. The enclosing block
/// declares `lacks_membership`.
///
/// GRANT has no effect on an existing membership without inheritance. The block then fails, because
/// REVOKE would remove a membership that it did not grant.
fn with_membership(options: &SourceOptions, statements: &str) -> String {
    let (role, role_name) = (
        escape_identifier(&options.user),
        escape_literal(&options.user),
    );
    format!(
        "IF lacks_membership THEN
    GRANT {role} TO CURRENT_USER;
    IF NOT pg_has_role({role_name}, 'USAGE') THEN
      RAISE insufficient_privilege USING MESSAGE = format('%s does not inherit from role %s', current_user, {role_name});
    END IF;
  END IF;
  {statements}
  IF lacks_membership THEN REVOKE {role} FROM CURRENT_USER; END IF;"
    )
}

fn owner_query(options: &SourceOptions) -> String {
    format!(
        "SELECT pubowner FROM pg_publication WHERE pubname = {}",
        escape_literal(options.publication.as_str())
    )
}
