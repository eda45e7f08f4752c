//! PostgreSQL source errors and their classification.

use std::error::Error;
use std::io;

use tokio_postgres::error::SqlState;

use super::Server;
use super::connect::connection::ServerMessage;
use super::connect::tls;
use super::stream::pgoutput::DecodeError;
use super::version::MIN_SUPPORTED_VERSION;
use crate::model::{ErrorClass, Lsn, MatchError, PublicationName, SlotName, TableName};
use crate::source::advisory::QueryError;
use crate::source::table::InvalidRow;
use crate::source::{DatabaseError, DatabaseErrorKind, RowFailure};

/// An error from the PostgreSQL source.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The connection could not be established or was lost.
    #[error("the connection to PostgreSQL at {server} failed while {doing}")]
    Io {
        /// `host:port`.
        server: String,
        /// The operation in progress.
        doing: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The server returned an error.
    #[error("PostgreSQL returned an error while {doing}: {message} (SQLSTATE {code}){hint}")]
    Server {
        /// The operation in progress.
        doing: &'static str,
        /// The server's message.
        message: String,
        /// The SQLSTATE code.
        code: String,
        /// The name of the server function that reported the error.
        routine: String,
        /// A suggested fix from the server or from outboxd. Either empty or prefixed with `; `.
        hint: String,
    },
    /// The server violated the protocol.
    #[error("PostgreSQL sent an unexpected response while {doing}: {what}")]
    Protocol {
        /// The operation in progress.
        doing: &'static str,
        /// A description of the violation.
        what: String,
    },
    /// A replication message could not be decoded.
    #[error("could not decode the replication stream")]
    Decode(#[from] DecodeError),
    /// The TLS settings are invalid, or the server does not support them.
    #[error("{0}")]
    Tls(String),
    /// Authentication failed, or the server requested an unsupported or unsafe method.
    #[error("{0}")]
    Login(String),
    /// The slot's WAL position precedes the creation of the publication.
    #[error(
        "the WAL position of replication slot {slot} predates publication {publication}, which was created or \
         recreated later; the server cannot send events that were written before the publication existed. {}",
        skip_instructions(slot, *begins_at)
    )]
    PublicationIsYoung {
        slot: SlotName,
        publication: PublicationName,
        /// The WAL position at which the publication was created, if known.
        begins_at: Option<Lsn>,
    },
    /// The publication's row filter raised an error on a row before the row's transaction was sent.
    #[error(
        "PostgreSQL could not evaluate the row filter (WHERE) of publication {publication} for a row: {why}. \
         Nothing after that row can be sent. First publish the table without the filter; outboxd check prints the \
         required statements. The old filter will still apply to rows written earlier. {}",
        skip_instructions(slot, None)
    )]
    RowFilter {
        slot: SlotName,
        publication: PublicationName,
        /// The server's error.
        why: Box<SourceError>,
    },
    /// The server's version is not supported.
    #[error(
        "PostgreSQL {major} at {server} is not supported; outboxd requires PostgreSQL {MIN_SUPPORTED_VERSION} or later"
    )]
    TooOld { major: u32, server: String },
    /// A permanent problem that requires operator action.
    #[error("{0}")]
    Unusable(String),
    /// A transient problem that is expected to resolve without intervention.
    #[error("{0}")]
    NotYet(String),
    /// None of the configured servers is currently usable.
    #[error("no server in database.hostname is available: {}", format_failures(.0))]
    NoServer(Vec<(String, SourceError)>),
}

impl SourceError {
    pub(crate) const fn is_unsupported_version(&self) -> bool {
        matches!(self, Self::TooOld { .. })
    }

    /// Returns the error class, which determines how the error is handled (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Io { .. } | Self::NotYet(_) | Self::NoServer(_) => ErrorClass::Retry,
            // During shutdown the server closes the stream instead of waiting for the synchronized
            // standbys (`NeedToWaitForStandbys`, walsender.c).
            Self::Server { routine, .. } if routine == "StandbySlotsHaveCaughtup" => {
                ErrorClass::Retry
            }
            Self::Server { code, .. } => classify_sqlstate(code),
            Self::Protocol { .. } => ErrorClass::Retry,
            Self::Decode(_)
            | Self::Tls(_)
            | Self::Login(_)
            | Self::PublicationIsYoung { .. }
            | Self::RowFilter { .. }
            | Self::TooOld { .. }
            | Self::Unusable(_) => ErrorClass::Fatal,
        }
    }

    /// Returns whether login failed because of a wrong password, name or certificate, or a TLS
    /// mismatch. If the credentials worked before, they may be in the middle of a rotation.
    pub fn is_login(&self) -> bool {
        match self {
            Self::Tls(_) | Self::Login(_) => true,
            Self::Server { code, .. } => ["28P01", "28000", "3D000"].contains(&code.as_str()),
            _ => false,
        }
    }

    /// Returns whether the role exists but lacks the LOGIN attribute. Checks the routine because a
    /// missing pg_hba.conf entry has the same SQLSTATE and the message is localised.
    pub fn lacks_login(&self) -> bool {
        matches!(self, Self::Server { routine, code, .. }
            if code == "28000" && routine == "InitializeSessionUserId")
    }

    /// Returns whether a shutdown or an administrator terminated the session.
    pub fn is_shutdown(&self) -> bool {
        self.sqlstate() == Some(SqlState::ADMIN_SHUTDOWN.code())
    }

    /// Returns whether the server rejects all connections, as it does during startup or shutdown.
    pub fn is_cannot_connect_now(&self) -> bool {
        self.sqlstate() == Some(SqlState::CANNOT_CONNECT_NOW.code())
    }

    /// Returns whether a statement names a table or column that does not exist, as it does if a
    /// migration has committed since the table was inspected.
    pub(crate) fn is_undefined_name(&self) -> bool {
        let states = [SqlState::UNDEFINED_COLUMN, SqlState::UNDEFINED_TABLE];
        states.iter().any(|it| self.sqlstate() == Some(it.code()))
    }

    /// Returns whether the server's disk is full, or a statement has exceeded `temp_file_limit`.
    pub(crate) fn is_lack_of_space(&self) -> bool {
        matches!(self.sqlstate(), Some("53100" | "53400"))
    }

    /// Returns the SQLSTATE of a server error. With several servers, returns the first one found.
    pub fn sqlstate(&self) -> Option<&str> {
        match self {
            Self::Server { code, .. } => Some(code),
            Self::NoServer(failures) => failures.iter().find_map(|(_, error)| error.sqlstate()),
            _ => None,
        }
    }

    /// Returns whether another server process has the replication slot.
    pub(crate) fn is_slot_in_use(&self) -> bool {
        self.sqlstate() == Some("55006")
    }

    /// Wraps an error from the SQL client.
    pub(super) fn from_client(
        operation: &'static str,
        server: &Server,
        error: tokio_postgres::Error,
    ) -> Self {
        match error.as_db_error() {
            Some(db) => ServerMessage::from(db).into_error(operation),
            None => Self::Io {
                server: server.to_string(),
                doing: operation,
                source: io::Error::other(error),
            },
        }
    }

    pub(super) fn lease_lost() -> Self {
        Self::NotYet(
            "this instance did not renew its lease in time, and another instance may have taken over"
                .to_owned(),
        )
    }

    /// Creates the error for a table list pattern that could not be matched against a table name.
    pub(crate) fn table_match_failed(table: &TableName, error: &MatchError) -> Self {
        Self::Unusable(format!(
            "could not match table.include.list against {table}: {error}"
        ))
    }

    /// Creates the error for a prefix list pattern that could not be matched against a prefix.
    pub(crate) fn prefix_match_failed(prefix: &str, error: &MatchError) -> Self {
        Self::Unusable(format!(
            "could not match message.prefix.include.list or message.prefix.exclude.list against {prefix:?}: {error}"
        ))
    }

    /// Creates the error for a failed TLS handshake: permanent if either side rejected it, and
    /// transient if the connection was lost.
    pub(super) fn from_handshake(server: &Server, error: io::Error) -> Self {
        match tls::rejection_reason(&error) {
            Some(reason) => Self::Tls(format!(
                "TLS with {server} failed: {reason}; check database.sslmode, database.sslcert, and that the server has ssl=on"
            )),
            None => Self::Io {
                server: server.to_string(),
                doing: "setting up TLS",
                source: error,
            },
        }
    }

    /// Combines the failures of all configured servers into one error.
    pub(super) fn from_server_failures(mut failures: Vec<(String, Self)>) -> Self {
        match failures.pop() {
            Some((_, only_error)) if failures.is_empty() => only_error,
            last => {
                failures.extend(last);
                Self::NoServer(failures)
            }
        }
    }

    /// Wraps an error response, adding a suggested fix if the server sent no hint.
    pub(super) fn from_server(operation: &'static str, response: ServerMessage) -> Self {
        let ServerMessage {
            code,
            routine,
            message,
            hint,
        } = response;
        if message.contains(LEASE_LOST) {
            return Self::lease_lost();
        }
        if is_from_pooler(&code, &message) {
            return Self::Unusable(format!(
                "database.hostname appears to point to a connection pooler such as PgBouncer rather than to \
                 PostgreSQL: received '{message}' (SQLSTATE {code}) while {operation}. Logical replication requires a \
                 direct connection; set database.hostname and database.port to the database server itself"
            ));
        }
        let suggestion = match code.as_str() {
            "28P01" | "28000" => {
                Some("check database.user, database.password and the server's pg_hba.conf")
            }
            "3D000" => Some("check database.dbname"),
            "42501" => Some(
                "the role needs LOGIN, REPLICATION and SELECT on the outbox table, and DELETE for cleanup; `outboxd check` lists the missing privileges",
            ),
            "53300" => Some("raise max_connections or max_wal_senders, or close unused sessions"),
            "55006" => Some(
                "another process is using this slot, which needs no action if it is a replica of this connector",
            ),
            _ => None,
        };
        let hint = hint
            .as_deref()
            .or(suggestion)
            .map(|text| format!("; {text}"))
            .unwrap_or_default();
        Self::Server {
            doing: operation,
            message,
            code,
            routine,
            hint,
        }
    }
}

/// Returns instructions for advancing the slot past the events that the server cannot send.
fn skip_instructions(slot: &SlotName, begins_at: Option<Lsn>) -> String {
    let (scope, target) = match begins_at {
        Some(lsn) => ("only these events", format!("'{lsn}'")),
        None => (
            "these events and everything else written so far",
            "pg_current_wal_lsn()".to_owned(),
        ),
    };
    format!(
        "To skip {scope}, run: SELECT pg_replication_slot_advance('{slot}', {target}). If outboxd is running, it \
         will then report which of the skipped events are still in the table and how to send them"
    )
}

fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Formats each server's failure with its full error chain.
fn format_failures(failures: &[(String, SourceError)]) -> String {
    let format_failure = |(server, error): &(String, SourceError)| {
        let causes: Vec<String> = causes(error).map(ToString::to_string).collect();
        let reason = causes.join(": ");
        if reason.contains(server) {
            reason
        } else {
            format!("{server}: {reason}")
        }
    };
    failures
        .iter()
        .map(format_failure)
        .collect::<Vec<_>>()
        .join("; ")
}

/// The text in the server's error for a statement of an instance that has lost its lease.
pub(super) const LEASE_LOST: &str = "outboxd: the lease has ended";

/// Returns whether the error can only come from a pooler or proxy. PgBouncer before 1.23 rejects
/// the `replication` startup parameter, and Amazon RDS Proxy does so with its own message. A proxy
/// that drops the parameter forwards the command to an SQL session, which reports a syntax error.
fn is_from_pooler(code: &str, message: &str) -> bool {
    match code {
        "08P01" => message.contains("unsupported startup parameter"),
        "0A000" => message.contains("RDS Proxy"),
        "42601" => message.contains("START_REPLICATION"),
        _ => false,
    }
}

/// Classifies a SQLSTATE as transient or permanent (PostgreSQL documentation, "PostgreSQL Error
/// Codes").
fn classify_sqlstate(code: &str) -> ErrorClass {
    let transient_states = [
        SqlState::ADMIN_SHUTDOWN,
        SqlState::CRASH_SHUTDOWN,
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::OBJECT_IN_USE,
        SqlState::QUERY_CANCELED,
        SqlState::T_R_SERIALIZATION_FAILURE,
        SqlState::T_R_DEADLOCK_DETECTED,
        SqlState::LOCK_NOT_AVAILABLE,
        SqlState::IDLE_SESSION_TIMEOUT,
        SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
    ];
    // Class 08 is connection exceptions, class 53 insufficient resources.
    if transient_states.iter().any(|state| state.code() == code)
        || code.starts_with("08")
        || code.starts_with("53")
    {
        ErrorClass::Retry
    } else {
        ErrorClass::Fatal
    }
}

impl SourceError {
    pub(crate) fn kind(&self) -> DatabaseErrorKind {
        /// The server has no free connection, is shutting down, has crashed, or is starting.
        const UNAVAILABLE: [&str; 4] = ["53300", "57P01", "57P02", "57P03"];
        match self {
            _ if self.is_login() => DatabaseErrorKind::Login,
            Self::Io { .. } | Self::NoServer(_) => DatabaseErrorKind::Unavailable,
            Self::Server { code, .. } if UNAVAILABLE.contains(&code.as_str()) => {
                DatabaseErrorKind::Unavailable
            }
            _ => DatabaseErrorKind::Other,
        }
    }
}

impl QueryError for SourceError {
    fn is_refusal(&self) -> bool {
        // Class 08 is connection exceptions, and the others end the session too.
        let ends_session = |code: &str| {
            code.starts_with("08") || code.starts_with("57P") || ["25P03", "25P04"].contains(&code)
        };
        matches!(self, Self::Server { code, .. } if !ends_session(code))
            && self.kind() == DatabaseErrorKind::Other
    }

    fn to_row_failure(&self) -> Option<RowFailure> {
        let Self::Server {
            code,
            message,
            routine,
            ..
        } = self
        else {
            return None;
        };
        if code == SqlState::LOCK_NOT_AVAILABLE.code() {
            return Some(RowFailure::Locked);
        }

        let reason = match code.get(..2)? {
            // A function can raise any code, with any text.
            _ if routine == "exec_stmt_raise" => "a trigger or function has raised an error",
            // These messages name the constraint, and leave the values to their detail.
            "23" | "44" => message,
            "21" | "22" | "54" => "a value is invalid or out of range",
            "09" | "27" | "2F" | "38" | "39" | "P0" => "a trigger or function has failed",
            _ => return None,
        };
        Some(RowFailure::Refused(format!("{reason} (SQLSTATE {code})")))
    }
}

impl From<SourceError> for DatabaseError {
    fn from(error: SourceError) -> Self {
        let kind = error.kind();
        let row_failure = error.to_row_failure();
        let is_refusal = error.is_refusal();
        let error = Self::new(error.class(), error).with_kind(kind);
        error.with_row_failure(row_failure).with_refusal(is_refusal)
    }
}

impl From<InvalidRow> for SourceError {
    fn from(error: InvalidRow) -> Self {
        Self::Protocol {
            doing: "reading the outbox table's rows",
            what: error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server_error(operation: &'static str, code: &str, message: &str) -> SourceError {
        let response = ServerMessage {
            code: code.to_owned(),
            message: message.to_owned(),
            ..ServerMessage::default()
        };
        response.into_error(operation)
    }

    /// A slot for each replica would duplicate every event.
    #[test]
    fn replica_that_loses_the_race_for_the_slot_needs_no_action() {
        let error = server_error("starting replication", "55006", "the slot is active");
        assert_eq!(error.class(), ErrorClass::Retry);
        assert!(error.to_string().contains("needs no action"), "{error}");
    }

    #[test]
    fn only_transient_sqlstates_are_retried() {
        for code in [
            "57P01", "57P02", "57P03", "08006", "08P01", "53300", "53400", "55006", "40001",
            "57014",
        ] {
            assert_eq!(classify_sqlstate(code), ErrorClass::Retry, "{code}");
        }
        for code in [
            "55000", "42704", "42501", "0A000", "58P01", "28P01", "3D000", "XX000",
        ] {
            assert_eq!(classify_sqlstate(code), ErrorClass::Fatal, "{code}");
        }
    }

    #[test]
    fn pooler_error_is_identified_and_fatal() {
        for (code, message) in [
            ("08P01", "unsupported startup parameter: replication"),
            (
                "0A000",
                "Feature not supported: RDS Proxy currently doesn't support the option replication",
            ),
            ("42601", "syntax error at or near \"START_REPLICATION\""),
        ] {
            let error = server_error("logging in", code, message);
            assert_eq!(error.class(), ErrorClass::Fatal);
            let text = error.to_string();
            assert!(text.contains("pooler") && text.contains(message), "{text}");
        }
    }

    #[test]
    fn multi_server_error_lists_each_failure() {
        let refused_connection = |server: &str| {
            let error = SourceError::Io {
                server: server.to_owned(),
                doing: "connecting",
                source: io::ErrorKind::ConnectionRefused.into(),
            };
            (server.to_owned(), error)
        };
        let startup_error = server_error("logging in", "57P03", "starting up");
        let error = SourceError::from_server_failures(vec![
            refused_connection("a:1"),
            ("b:1".to_owned(), startup_error),
        ]);
        assert_eq!(
            error.to_string(),
            "no server in database.hostname is available: the connection to PostgreSQL at a:1 failed while connecting: connection refused; b:1: PostgreSQL returned an error while logging in: starting up (SQLSTATE 57P03)"
        );
        assert_eq!(
            (error.class(), error.sqlstate()),
            (ErrorClass::Retry, Some("57P03"))
        );
        let single_error = SourceError::from_server_failures(vec![refused_connection("a:1")]);
        assert!(matches!(single_error, SourceError::Io { .. }));
    }

    #[test]
    fn known_errors_suggest_a_fix() {
        let error = server_error("logging in", "28P01", "password authentication failed");
        assert!(error.to_string().contains("database.password"), "{error}");
    }

    /// SQLSTATE 42501 does not always mean a missing privilege (`output_plugin_libraries`).
    #[test]
    fn server_hint_takes_precedence() {
        let response = ServerMessage {
            code: "42501".to_owned(),
            message: "library \"pgoutput\" may not be used as an output plugin".to_owned(),
            hint: Some("add it to \"output_plugin_libraries\"".to_owned()),
            ..ServerMessage::default()
        };
        let text = response.into_error("creating the slot").to_string();
        assert!(
            text.contains("pgoutput") && text.contains("add it to"),
            "{text}"
        );
        assert!(!text.contains("SELECT"), "{text}");
        let text = server_error("reading", "42501", "permission denied").to_string();
        assert!(text.contains("SELECT on the outbox table"), "{text}");
    }

    #[test]
    fn localised_errors_are_identified_by_code_and_routine() {
        let response = |code: &str, routine: &str| ServerMessage {
            code: code.to_owned(),
            routine: routine.to_owned(),
            ..ServerMessage::default()
        };
        let no_login = response("28000", "InitializeSessionUserId").into_error("logging in");
        let no_hba_entry = response("28000", "ClientAuthentication").into_error("logging in");
        assert!(no_login.lacks_login() && !no_hba_entry.lacks_login());
        let standby_unavailable =
            response("55000", "StandbySlotsHaveCaughtup").into_error("reading");
        assert_eq!(standby_unavailable.class(), ErrorClass::Retry);
    }
}
