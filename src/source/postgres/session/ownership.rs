//! SQL with which an administrator acts as the connector's role.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::publication::wrap_in_do_block;
use crate::source::postgres::SourceOptions;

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
pub(super) fn with_membership(options: &SourceOptions, statements: &str) -> String {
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
