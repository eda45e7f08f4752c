//! SQL that gives the connector's role a new publication, or changes one that it owns. An existing
//! publication is never taken from its owner (rule R16).

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::publication::wrap_in_do_block;
use crate::model::PublicationName;
use crate::source::postgres::SourceOptions;

/// Returns the statement that creates an empty publication for the role's state, unless the role owns
/// the configured one.
pub(crate) fn state_publication_sql(options: &SourceOptions) -> String {
    let name = PublicationName::for_state_of(&options.user);
    let creation = format!(
        "IF EXISTS (SELECT FROM pg_publication WHERE pubname IN ({}, {})
             AND pg_has_role({}, pubowner, 'USAGE')) THEN RETURN; END IF;
  CREATE PUBLICATION {} WITH (publish = '');
  ",
        escape_literal(options.publication.as_str()),
        escape_literal(name.as_str()),
        escape_literal(&options.user),
        escape_identifier(name.as_str())
    );
    wrap_in_do_block(&handover_block(options, &name, &creation))
}

/// Extends the statement that creates the configured publication, so that the role owns it. Both are one
/// statement, which fails as a whole if the publication exists.
pub(crate) fn owned_publication_sql(options: &SourceOptions, creation: &str) -> String {
    let handover = handover_block(options, &options.publication, "");
    wrap_in_do_block(&format!("BEGIN\n{creation}\n{handover};\nEND"))
}

/// Returns PL/pgSQL that runs `preparation`, and gives a new publication to the connector's role.
///
/// Unless the administrator is a superuser, PostgreSQL requires that it is a member of the role, and
/// that the role has CREATE on the database. Both are granted and revoked within the block. If that is
/// not allowed, the block changes nothing and only warns, because delivery does not depend on it.
fn handover_block(
    options: &SourceOptions,
    publication: &PublicationName,
    preparation: &str,
) -> String {
    let role = escape_identifier(&options.user);
    let role_name = escape_literal(&options.user);
    let database = escape_identifier(&options.database);

    let handover = format!(
        "IF lacks_create THEN GRANT CREATE ON DATABASE {database} TO {role}; END IF;
  ALTER PUBLICATION {} OWNER TO {role};
  IF lacks_create THEN REVOKE CREATE ON DATABASE {database} FROM {role}; END IF;",
        escape_identifier(publication.as_str())
    );
    format!(
        "DECLARE
  lacks_create boolean := NOT has_database_privilege({role_name}, current_database(), 'CREATE');
  lacks_membership boolean := NOT pg_has_role({role_name}, 'USAGE');
BEGIN
  {preparation}{}
EXCEPTION WHEN insufficient_privilege OR invalid_grant_operation OR duplicate_object THEN
  RAISE WARNING 'role % was not given publication %: %', {role_name}, {}, SQLERRM;
END",
        with_membership(options, &handover),
        escape_literal(publication.as_str())
    )
}

/// Wraps a statement that changes the publication, so that an administrator who is not a superuser
/// can run it if the connector's role is the owner.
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
