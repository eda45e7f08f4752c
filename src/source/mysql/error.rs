//! MySQL errors, their classification and their diagnosis.

use std::error::Error;
use std::io;

use secrecy::{ExposeSecret, SecretString};

use super::options::MySqlOptions;
use crate::model::finding::Finding;
use crate::model::{ErrorChain, ErrorClass, advice};
use crate::source::advisory::QueryError;
use crate::source::error::omit_values;
use crate::source::{DatabaseError, DatabaseErrorKind, RowFailure};

/// An error from MySQL or MariaDB, or from the connection to it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MySqlError {
    /// The connection could not be established or was lost.
    #[error("the connection to MySQL at {server} failed while {doing}")]
    Io {
        /// `host:port`.
        server: String,
        doing: &'static str,
        source: io::Error,
    },
    /// The server returned an error. [`MySqlError::from_packet`] keeps values out of the message.
    #[error("MySQL returned error {code} while {doing}: {message}{}", hint(*code))]
    Server {
        code: u16,
        message: String,
        original: SecretString,
        doing: String,
        /// Whether a value, a constraint or a trigger has caused it.
        is_of_row: bool,
    },
    /// The server refused or ended a request for its binlog.
    #[error("MySQL cannot send its binlog: {message} (error {BINLOG_ERROR}){}", refusal.hint())]
    Dump {
        refusal: DumpRefusal,
        message: String,
    },
    /// An event of the binlog is damaged, in its file or on the way.
    #[error("the binlog event after {file}:{offset} {defect}{}", DumpRefusal::Unreadable.hint())]
    Event {
        file: String,
        offset: u64,
        defect: &'static str,
    },
    /// The server violated the protocol, or its data was damaged on the way.
    #[error("MySQL sent an invalid response: {0}")]
    Protocol(String),
    /// The server does not offer TLS, or a certificate was rejected or cannot be read.
    #[error("TLS with MySQL at {server} failed: {why}")]
    Tls { server: String, why: String },
    /// The account's authentication plugin cannot be used on this connection.
    #[error("could not authenticate to MySQL: {0}")]
    Plugin(String),
    /// A permanent error that requires operator action.
    #[error("{0}")]
    Unusable(String),
    /// A transient condition that is expected to resolve without intervention.
    #[error("{0}")]
    NotYet(String),
}

/// The reason for error 1236, which the server gives only as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DumpRefusal {
    /// The requested file is not in the server's index.
    MissingFile,
    /// The requested offset is beyond the end of its file.
    PastEnd,
    /// The server has purged transactions that the requested GTID set lacks.
    PurgedGtids,
    /// The requested GTID set has transactions of this server that the server does not have.
    UnknownGtids,
    /// GTIDs are off, or the log has transactions without one.
    GtidsOff,
    /// The offset is not the start of an event, or the file is damaged.
    Unreadable,
    /// The server cannot open a file in its index, usually because it was deleted by hand.
    Unopenable,
    /// Another reader has connected with the same server id.
    Evicted,
    /// The server writes no binlog.
    LogOff,
    /// Any other reason, such as a file that was removed during the request.
    Other,
}

const BINLOG_ERROR: u16 = 1236;
pub(super) const CONNECTING: &str = "connecting";

/// The server is starting, stopping or out of connections, or it ended the session.
#[rustfmt::skip]
const UNAVAILABLE_ERRORS: &[u16] = &[
    1040, 1053, 1077, 1135, 1152, 1158, 1159, 1160, 1161, 1184, 1927, 3032, 3168, 3169, 4031,
    // A proxy, such as MySQL Router or ProxySQL, cannot reach the server or has lost it.
    2002, 2003, 2006, 2013, 9001,
];

#[rustfmt::skip]
const TRANSIENT_ERRORS: &[u16] = &[
    // Lock timeouts, deadlocks and conflicts in a cluster.
    1205, 1213, 1020, 3058, 3100, 3101, 3572, 1180, 1047,
    // The statement was killed or ran out of time.
    1317, 1969, 3024, 1028,
    // The server is read-only, as during a failover.
    1290, 1836,
    // A table changed during the statement.
    1412, 1615, 1684,
    // The server or the account has reached a limit, or has blocked this host.
    1021, 1037, 1038, 1041, 1114, 1203, 1226, 1129, 1043,
];

const LOGIN_ERRORS: &[u16] = &[
    1045, 1130, 1251, 1524, 1698, 1820, 1862, 3118, 3159, 3955, 4151,
];

/// The errors for a row that another session has locked.
const LOCK_ERRORS: &[u16] = &[1205, 1213, 3572];

/// The errors that a statement has whichever rows it reaches. Their messages contain only names.
#[rustfmt::skip]
const STATEMENT_ERRORS: &[u16] = &[
    // Privileges.
    1044, 1095, 1142, 1143, 1227, 1370,
    // Missing, ambiguous or existing objects.
    1046, 1049, 1050, 1052, 1054, 1094, 1109, 1146, 1176, 1193, 1305, 1356, 1381, 1630,
    // Writes that are not allowed.
    1136, 1175, 1288, 1442, 1665, 1792, 3105,
    // Expressions.
    1111, 1235, 1241, 1253, 1267, 1270, 1271, 1273, 1298, 1582,
    // Sizes, and the storage engine.
    1030, 1071, 1153,
];

/// The SQLSTATE classes of a row's errors: a truncated, missing, ambiguous or invalid value, a
/// constraint, and a trigger's signal.
const ROW_STATES: &[&str] = &["01", "02", "20", "21", "22", "23", "45"];

/// The errors of a row whose messages contain only names.
const QUOTABLE_ERRORS: &[u16] = &[
    1048, 1118, 1242, 1264, 1265, 1301, 1364, 1406, 1451, 1452, 3819, 4025,
];

const SYNTAX_ERROR: u16 = 1064;
const UNKNOWN_ERROR: u16 = 1105;

impl MySqlError {
    #[cfg(test)]
    pub(crate) fn from_server(code: u16, message: &str) -> Self {
        Self::from_packet(code, "HY000", message, "testing")
    }

    /// Creates the error for a server's error packet, without any value that it quotes.
    pub(super) fn from_packet(code: u16, state: &str, message: &str, doing: &str) -> Self {
        let message = message.trim_end_matches('.');
        if code == BINLOG_ERROR {
            return Self::Dump {
                refusal: DumpRefusal::from_message(message),
                message: message.to_owned(),
            };
        }
        // Aurora has no number for this.
        if code == UNKNOWN_ERROR && message.starts_with("The last transaction was aborted due to") {
            return Self::NotYet(format!("Aurora has interrupted the session: {message}"));
        }

        let lists = [
            UNAVAILABLE_ERRORS,
            TRANSIENT_ERRORS,
            LOGIN_ERRORS,
            STATEMENT_ERRORS,
        ];
        let is_general = lists.iter().any(|list| list.contains(&code));
        let row_error = describe_row_error(code, state, message).filter(|_| !is_general);

        Self::Server {
            code,
            message: match row_error {
                Some(text) => text.to_owned(),
                None if is_general => message.to_owned(),
                None if code == SYNTAX_ERROR => "The statement has a syntax error".to_owned(),
                None => omit_values(message),
            },
            original: message.into(),
            doing: doing.to_owned(),
            is_of_row: row_error.is_some(),
        }
    }

    /// Names the operation that the server has refused.
    pub(super) fn during(mut self, operation: impl Into<String>) -> Self {
        if let Self::Server { doing, .. } = &mut self {
            *doing = operation.into();
        }
        self
    }

    /// Creates the error for a failed socket operation. The TLS libraries report a refused
    /// certificate in the same way, and with TLS 1.3 only at the first read after the handshake.
    pub(super) fn from_io(server: &str, doing: &'static str, source: io::Error) -> Self {
        let (server, why) = (server.to_owned(), source.to_string());
        let is_refusal = why.contains("SSL routines") && !why.contains("unexpected eof");
        match doing == CONNECTING && is_refusal {
            true => Self::Tls { server, why },
            false => Self::Io {
                server,
                doing,
                source,
            },
        }
    }

    /// Creates the error for an authentication plugin that this connection cannot use.
    pub(super) fn from_plugin(name: &str) -> Self {
        Self::Plugin(match name {
            "mysql_clear_password" => "the server asks for the password in clear text, which \
                outboxd sends only over TLS; enable TLS on the server, and set database.ssl.mode \
                to required or higher"
                .to_owned(),
            _ => format!(
                "the server asks for the plugin {name}, which outboxd does not support; check \
                 database.user, because an unknown account gets a random plugin, or use an \
                 account with caching_sha2_password or mysql_native_password"
            ),
        })
    }

    /// Returns the error's class, which determines whether it is retried (rule R9).
    pub(crate) fn class(&self) -> ErrorClass {
        let is_transient = match self {
            Self::Io { .. } | Self::Event { .. } | Self::Protocol(_) | Self::NotYet(_) => true,
            Self::Server { code, .. } => {
                UNAVAILABLE_ERRORS.contains(code) || TRANSIENT_ERRORS.contains(code)
            }
            Self::Dump { refusal, .. } => {
                matches!(refusal, DumpRefusal::Unopenable | DumpRefusal::Other)
            }
            Self::Tls { .. } | Self::Plugin(_) | Self::Unusable(_) => false,
        };
        match is_transient {
            true => ErrorClass::Retry,
            false => ErrorClass::Fatal,
        }
    }

    /// Returns the error number if the server reported the error.
    pub(crate) fn code(&self) -> Option<u16> {
        match self {
            Self::Server { code, .. } => Some(*code),
            Self::Dump { .. } => Some(BINLOG_ERROR),
            _ => None,
        }
    }

    /// Returns the server's own message. Show it only for a statement that reads no rows and
    /// contains none of their values.
    pub(crate) fn server_message(&self) -> Option<&str> {
        match self {
            Self::Server { original, .. } => Some(original.expose_secret()),
            _ => None,
        }
    }

    /// Returns why a request for the binlog was refused or cannot continue, if that is the error.
    pub(crate) fn refusal(&self) -> Option<DumpRefusal> {
        match self {
            Self::Dump { refusal, .. } => Some(*refusal),
            // By default, the server leaves it to the reader to verify events.
            Self::Event { .. } => Some(DumpRefusal::Unreadable),
            _ => None,
        }
    }

    /// See [`DumpRefusal::is_damage`].
    pub(crate) fn is_damage(&self) -> bool {
        self.refusal().is_some_and(DumpRefusal::is_damage)
    }

    pub(crate) fn kind(&self) -> DatabaseErrorKind {
        match self {
            Self::Tls { .. } | Self::Plugin(_) => DatabaseErrorKind::Login,
            Self::Server { code, .. } if LOGIN_ERRORS.contains(code) => DatabaseErrorKind::Login,
            Self::Server { code, .. } if UNAVAILABLE_ERRORS.contains(code) => {
                DatabaseErrorKind::Unavailable
            }
            Self::Io { .. } => DatabaseErrorKind::Unavailable,
            _ => DatabaseErrorKind::Other,
        }
    }
}

impl QueryError for MySqlError {
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Server { .. }) && self.kind() == DatabaseErrorKind::Other
    }

    fn to_row_failure(&self) -> Option<RowFailure> {
        let Self::Server {
            code,
            message,
            is_of_row,
            ..
        } = self
        else {
            return None;
        };
        if LOCK_ERRORS.contains(code) {
            return Some(RowFailure::Locked);
        }

        is_of_row.then(|| RowFailure::Refused(format!("{message} (error {code})")))
    }
}

impl From<MySqlError> for DatabaseError {
    fn from(error: MySqlError) -> Self {
        let kind = error.kind();
        let row_failure = error.to_row_failure();
        let is_refusal = error.is_refusal();
        let error = Self::new(error.class(), error).with_kind(kind);
        error.with_row_failure(row_failure).with_refusal(is_refusal)
    }
}

/// Returns the text for an error that a row has caused, or `None` for any other.
fn describe_row_error<'m>(code: u16, state: &str, message: &'m str) -> Option<&'m str> {
    const OMITTED: &str =
        "The message is omitted, because it may quote a row (`perror` explains the number)";

    Some(match code {
        _ if QUOTABLE_ERRORS.contains(&code) => message,
        1062 | 1586 => "A unique index would have a duplicate key",
        1292 | 1300 | 1366 | 1367 | 1411 | 1525 | 1690 | 3140 | 3141 | 3854 | 3988 => {
            "A value in the statement or in a row cannot be converted"
        }
        // The server sends neither of the ranges, so a signal has set the number.
        1644 | 5000..=5999 | 20_000.. => "A trigger or routine signalled an error",
        // Partitions, functional indexes, and a trigger's query.
        1172 | 1369 | 1456 | 1526 | 1591 | 1748 | 3751 | 3752 | 3903..=3907 => OMITTED,
        // The arguments of functions, including regular expressions and JSON.
        1139 | 1210 | 1256..=1260 | 3143..=3158 | 3685..=3700 | 4035..=4046 => OMITTED,
        _ if ROW_STATES.iter().any(|class| state.starts_with(class)) => OMITTED,
        _ => return None,
    })
}

impl DumpRefusal {
    fn from_message(message: &str) -> Self {
        // MySQL 8.0 has replaced "master" and "slave" between releases, so no phrase has them.
        const PHRASES: &[(&str, DumpRefusal)] = &[
            ("same server_uuid/server_id", DumpRefusal::Evicted),
            ("find first log file name", DumpRefusal::MissingFile),
            ("position > file size", DumpRefusal::PastEnd),
            ("purged", DumpRefusal::PurgedGtids),
            ("has more GTIDs than", DumpRefusal::UnknownGtids),
            ("GTID_MODE", DumpRefusal::GtidsOff),
            ("anonymous transaction", DumpRefusal::GtidsOff),
            ("Binary log is not open", DumpRefusal::LogOff),
            ("position < 4", DumpRefusal::Unreadable),
            ("bogus data", DumpRefusal::Unreadable),
            ("truncated in the middle", DumpRefusal::Unreadable),
            ("exceeded max_allowed_packet", DumpRefusal::Unreadable),
            ("crc check", DumpRefusal::Unreadable),
            ("Could not open log file", DumpRefusal::Unopenable),
            (
                "Error reading header of binary log",
                DumpRefusal::Unopenable,
            ),
        ];
        let found = PHRASES.iter().find(|it| message.contains(it.0));
        found.map_or(Self::Other, |it| it.1)
    }

    /// Returns whether a file is damaged or deleted. The files after it may still be readable.
    pub(crate) const fn is_damage(self) -> bool {
        matches!(self, Self::Unreadable | Self::Unopenable)
    }

    const fn hint(self) -> &'static str {
        match self {
            Self::Evicted => {
                "; stop the other reader if it is Debezium or a copy of this connector, and \
                 otherwise give each one its own database.server.id"
            }
            Self::Unreadable | Self::Unopenable => {
                "; if the server is still writing to that file, run FLUSH BINARY LOGS, after which \
                 outboxd prints the command that skips it"
            }
            Self::LogOff => "; start the server with log_bin, or poll the table",
            _ => "",
        }
    }
}

/// Returns a suggested fix, starting with a semicolon, if the server's message does not have one.
const fn hint(code: u16) -> &'static str {
    match code {
        1045 | 1698 => {
            "; check database.user and database.password, and whether the account requires TLS or \
             a client certificate"
        }
        1130 => "; create the account for this host, or for '%'",
        1820 | 1862 => "; give the account a new password",
        3118 | 3955 | 4151 => "; unlock the account with ALTER USER ... ACCOUNT UNLOCK",
        3159 => "; set database.ssl.mode to required or higher",
        1251 | 1524 => "; use an account with caching_sha2_password",
        1044 | 1142 | 1143 | 1227 => "; `outboxd setup FILE` prints the necessary privileges",
        1290 | 1836 => {
            "; this is expected during a failover; if it persists, connect to the primary server"
        }
        1665 => "; set binlog_format to ROW or MIXED",
        _ => "",
    }
}

/// Describes a failure to use the server, for `check` and the start.
pub(crate) fn diagnose(
    options: &MySqlOptions,
    error: &(dyn Error + 'static),
    class: ErrorClass,
) -> Finding {
    let mut causes = std::iter::successors(Some(error), |it| (*it).source());
    let specific = causes.find_map(|it| match it.downcast_ref::<DatabaseError>() {
        Some(general) => general.specific().downcast_ref::<MySqlError>(),
        None => it.downcast_ref(),
    });
    let MySqlOptions { host, port, .. } = options;
    let fix = match specific {
        Some(MySqlError::Tls { .. }) => format!(
            "check database.ssl.mode and the certificates: the server must offer TLS, verify_ca \
             needs its CA in database.ssl.truststore, and verify_identity also needs the name \
             {host} in its certificate"
        ),
        Some(error) if error.kind() == DatabaseErrorKind::Login => {
            format!("check the account {} on the server", options.user)
        }
        Some(error) if error.kind() == DatabaseErrorKind::Unavailable => format!(
            "check that the server is running and reachable at {host}:{port}; `run` keeps retrying"
        ),
        _ if class.is_transient() => "if this persists, see the server's error log".to_owned(),
        _ => "correct this, and start outboxd again".to_owned(),
    };
    let message = format!("Cannot use the database: {}.", ErrorChain(error));
    Finding::failure(class, message, advice(fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_number() {
        use DatabaseErrorKind::{Login, Other, Unavailable};
        for (code, class, kind) in [
            (1045, ErrorClass::Fatal, Login),
            (3159, ErrorClass::Fatal, Login),
            (1053, ErrorClass::Retry, Unavailable),
            (1040, ErrorClass::Retry, Unavailable),
            (2003, ErrorClass::Retry, Unavailable),
            (9001, ErrorClass::Retry, Unavailable),
            (1105, ErrorClass::Fatal, Other),
            (1213, ErrorClass::Retry, Other),
            (1290, ErrorClass::Retry, Other),
            (1142, ErrorClass::Fatal, Other),
            (9999, ErrorClass::Fatal, Other),
        ] {
            let error = DatabaseError::from(MySqlError::from_server(code, ""));
            assert_eq!((error.class(), error.kind()), (class, kind), "{code}");
        }
    }

    #[test]
    fn aborted_transaction_on_aurora_is_retried() {
        let message = "The last transaction was aborted due to Seamless Scaling. Please retry.";
        assert_eq!(
            MySqlError::from_server(1105, message).class(),
            ErrorClass::Retry
        );
    }

    #[test]
    fn messages_that_can_quote_values_are_omitted() {
        for code in [1062, 1064, 1292, 1366, 1644, 3140, 9999] {
            let error = MySqlError::from_server(code, "near 'secret'");
            assert!(!format!("{error} {error:?}").contains("secret"), "{code}");
        }
        let error = MySqlError::from_server(1054, "Unknown column 'sent_at'");
        assert!(error.to_string().contains("sent_at"));
    }

    #[test]
    fn unknown_error_keeps_its_operation_and_text_and_blames_no_row() {
        let error =
            MySqlError::from_packet(9999, "HY000", "Can't route 'it's secret' today", "counting");
        assert_eq!(
            error.to_string(),
            "MySQL returned error 9999 while counting: Can't route '...' today"
        );
        assert_eq!(error.to_row_failure(), None);
    }

    #[test]
    fn error_of_a_value_or_a_trigger_belongs_to_its_row() {
        for (code, state) in [
            (1526, "HY000"),
            (3146, "22032"),
            (9999, "22003"),
            (30001, "45000"),
            (30001, "HY000"),
        ] {
            let error = MySqlError::from_packet(code, state, "secret", "marking");
            assert!(error.to_row_failure().is_some(), "{code}");
            assert!(!error.to_string().contains("secret"), "{code}");
        }
    }

    #[test]
    fn eviction_is_fatal_and_an_unknown_refusal_is_retried() {
        let evicted = "A replica with the same server_uuid/server_id as this replica has connected";
        let evicted = MySqlError::from_server(1236, evicted);
        assert_eq!(evicted.refusal(), Some(DumpRefusal::Evicted));
        assert_eq!(evicted.class(), ErrorClass::Fatal);
        let other = MySqlError::from_server(1236, "could not find next log");
        assert_eq!(other.class(), ErrorClass::Retry);
    }

    #[test]
    fn connection_lost_during_the_tls_handshake_is_retried() {
        let class = |text| MySqlError::from_io("db:1", CONNECTING, io::Error::other(text)).class();
        let lost = "error:0A000126:SSL routines::unexpected eof while reading";
        let refused = "error:0A000418:SSL routines::tlsv1 alert unknown ca";
        assert_eq!(class(lost), ErrorClass::Retry);
        assert_eq!(class(refused), ErrorClass::Fatal);
    }
}
