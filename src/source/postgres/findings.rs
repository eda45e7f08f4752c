//! Findings about the server and authentication, shared by WAL streaming and polling.

use postgres_protocol::escape::escape_identifier;

use super::version::MIN_SUPPORTED_VERSION;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorChain, ErrorClass, SlotName, advice, sql};
use crate::source::postgres::{ServerFacts, SourceError, SourceOptions};

/// Returns the finding for an unreachable database or a failed login.
pub(crate) fn diagnose_login(error: &SourceError, source: &SourceOptions) -> Finding {
    let message = format!("Cannot use the database: {}", ErrorChain(error));
    let role = escape_identifier(&source.user);
    let fix = match error.sqlstate() {
        _ if error.is_unsupported_version() => advice("upgrade the server"),
        _ if error.lacks_login() => sql(format!("ALTER ROLE {role} LOGIN;")),
        Some("42501") => sql(format!(
            "GRANT CONNECT ON DATABASE {} TO {role};",
            escape_identifier(&source.database)
        )),
        Some("3D000") => {
            advice("correct the database's name; `psql --list` shows those that exist")
        }
        Some("28P01") => advice(
            "set database.user and database.password; if the role does not exist yet, `outboxd setup` prints the \
             SQL to create it, and `outboxd setup FILE --apply --as postgres://ADMIN@HOST:PORT` runs it",
        ),
        _ => advice(match error.class() {
            ErrorClass::Retry | ErrorClass::Rewind => {
                "check database.hostname and database.port, and that the server is running; `outboxd run` will keep retrying"
            }
            ErrorClass::Poison | ErrorClass::Fatal => "check the database.* settings",
        }),
    };
    Finding::failure(error.class(), message, fix)
}

/// Returns the finding for a replication connection that fails although SQL sessions work.
pub(crate) fn diagnose_replication_login(error: &SourceError, source: &SourceOptions) -> Finding {
    let message = format!(
        "Cannot open a replication connection: {}",
        ErrorChain(error)
    );
    let fix = match error.sqlstate() {
        Some("42501") => sql(format!(
            "ALTER ROLE {} REPLICATION;",
            escape_identifier(&source.user)
        )),
        Some("53300") => {
            advice("raise max_wal_senders and restart the server, or terminate unused walsenders")
        }
        _ => advice(
            "point database.hostname and database.port at the server itself rather than at a pooler, and allow \
             the role in pg_hba.conf",
        ),
    };
    Finding::failure(error.class(), message, fix)
}

/// Checks that the server version is supported.
pub(crate) fn check_version(server: &ServerFacts) -> Finding {
    let major = server.major_version();
    if major >= MIN_SUPPORTED_VERSION {
        Finding::ok(format!("PostgreSQL {major}, database {}.", server.database))
    } else {
        Finding::warning(
            format!("PostgreSQL {major} is not supported; outboxd supports version 14 and later."),
            advice("upgrade the server"),
        )
    }
}

/// Returns the warning for a slot that the connector may have read with an earlier setting.
pub(crate) fn idle_slot(slot: &SlotName, setting: &str) -> Finding {
    let finding = Finding::warning(
        format!(
            "Replication slot {slot} has no reader, and retains WAL. This connector does not send the events that wait in it."
        ),
        advice(format!(
            "reading a slot consumes its events, so leave another connector's alone; if this one has used it before, \
             run it with {setting} until it has caught up, and if the slot is then no longer needed: \
             SELECT pg_drop_replication_slot('{slot}');"
        )),
    );
    finding.with_cause(Cause::SlotAbandoned)
}
