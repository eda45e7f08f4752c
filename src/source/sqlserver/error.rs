//! SQL Server errors and their classification.

use std::io;

use crate::model::ErrorClass;
use crate::source::advisory::QueryError;
use crate::source::error::omit_values;
use crate::source::{DatabaseError, DatabaseErrorKind, RowFailure};
use crate::tls::is_verification_failure;
use crate::token::TokenError;

/// An error from SQL Server or from the connection to it.
#[derive(Debug, thiserror::Error)]
pub enum SqlServerError {
    /// The connection could not be established or was lost.
    #[error("the connection to SQL Server at {server} failed while {doing}")]
    Io {
        /// `host:port`.
        server: String,
        /// The operation in progress.
        doing: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The server returned an error.
    #[error("SQL Server returned an error while {doing}: {message} (error {number}){hint}")]
    Server {
        /// The operation in progress.
        doing: &'static str,
        /// The error number, which is independent of the server's language.
        number: u32,
        /// The server's message.
        message: String,
        /// A suggested fix. Either empty or starts with a semicolon.
        hint: String,
    },
    /// The server violated the protocol.
    #[error("SQL Server at {server} sent an invalid response while {doing}: {what}")]
    Protocol {
        /// `host:port`.
        server: String,
        /// The operation in progress.
        doing: &'static str,
        /// A description of the violation.
        what: String,
    },
    /// The server's certificate was rejected.
    #[error("TLS with SQL Server at {server} failed: {why}; {TLS_HINT}")]
    Tls {
        /// `host:port`.
        server: String,
        /// The reason for the failure.
        why: String,
    },
    /// An access token could not be obtained.
    #[error("could not authenticate to SQL Server: {0}")]
    Token(TokenError),
    /// A permanent error that requires operator action.
    #[error("{0}")]
    Unusable(String),
    /// A transient condition that is expected to resolve without intervention.
    #[error("{0}")]
    NotYet(String),
}

const TLS_HINT: &str = "install a server certificate that matches the host name and is signed by a CA that this \
    host trusts, or specify the expected name and CA (hostNameInCertificate, trustStore); on a trusted \
    network, set trustServerCertificate=true to accept any certificate";

/// Transient errors of one statement, after which others can succeed.
#[rustfmt::skip]
const CONTENTION_ERRORS: &[u32] = &[
    // Deadlock, lock timeout, data movement, conflicts in memory-optimised tables.
    1205, 1222, 601, 41301, 41302, 41305, 41325, 41839,
    // The server is out of memory, locks or disk space.
    701, 802, 8645, 8651, 1204, 1101, 1105, 9002, 40544,
];

/// Transient errors of the whole session: failover, server startup and overload.
#[rustfmt::skip]
const OUTAGE_ERRORS: &[u32] = &[
    // The database is temporarily unavailable, or is being recovered or restored.
    926, 4060, 4221, 615, 40613, 42108, 42109, 921, 922, 927, 952, 9001,
    // The replica or mirror is not the primary, or has just lost that role.
    954, 955, 976, 978, 983, 988, 3906, 3948,
    // The service is failing over, paused or being upgraded.
    40197, 40143, 40540, 6005, 6006, 17142, 18401,
    // The service is busy or has reached a limit.
    40501, 10928, 10929, 10930, 10936, 49918, 49919, 49920, 17830, 17809,
    // The session was killed, or its connection failed.
    20, 64, 121, 233, 596, 997, 10053, 10054, 10060,
];

/// The server closes the connection after errors of this severity or higher.
pub(super) const FATAL_SEVERITY: u8 = 20;

/// Babelfish's number for errors that SQL Server lacks. It is in the range of user-raised errors.
const BABELFISH_ERROR: u32 = 33_557_097;

pub(super) const LOCK_TIMEOUT_ERROR: u32 = 1222;

/// Authentication errors.
const LOGIN_ERRORS: &[u32] = &[18456, 18452, 18470, 18486, 18487, 18488, 40615, 40532];

impl SqlServerError {
    /// Returns the error's class, which determines whether it is retried (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Io { .. } | Self::Protocol { .. } | Self::NotYet(_) => ErrorClass::Retry,
            Self::Server { number, .. }
                if CONTENTION_ERRORS.contains(number) || OUTAGE_ERRORS.contains(number) =>
            {
                ErrorClass::Retry
            }
            Self::Token(error) => error.class(),
            Self::Server { .. } | Self::Tls { .. } | Self::Unusable(_) => ErrorClass::Fatal,
        }
    }

    /// Returns whether authentication failed. If an earlier login succeeded, a credential rotation
    /// may be in progress.
    pub fn is_login_failure(&self) -> bool {
        match self {
            Self::Tls { .. } | Self::Token(_) => true,
            Self::Server { number, .. } => LOGIN_ERRORS.contains(number),
            _ => false,
        }
    }

    /// Returns the error number if the server reported the error.
    pub fn number(&self) -> Option<u32> {
        match self {
            Self::Server { number, .. } => Some(*number),
            _ => None,
        }
    }

    fn from_server(operation: &'static str, number: u32, message: &str) -> Self {
        Self::Server {
            doing: operation,
            number,
            message: redact(number, message),
            hint: hint(number),
        }
    }

    /// Converts a Tiberius error.
    pub(super) fn from_client(
        operation: &'static str,
        server: &str,
        error: tiberius::error::Error,
    ) -> Self {
        let broken = |kind, message: String| Self::Io {
            server: server.to_owned(),
            doing: operation,
            source: io::Error::new(kind, message),
        };

        let server = server.to_owned();
        match error {
            tiberius::error::Error::Server(token) => {
                let number = token.code();
                let error = Self::from_server(operation, number, token.message());
                if token.class() >= FATAL_SEVERITY && error.is_refusal() {
                    let message = format!("{} (error {number})", redact(number, token.message()));
                    return broken(io::ErrorKind::ConnectionAborted, message);
                }
                error
            }
            // The client's text advises a change to its own API.
            tiberius::error::Error::Io { kind, message } if message.contains("command_timeout") => {
                let message = "the server did not respond in time; if the statement is only slow, increase database.query.timeout.ms";
                broken(kind, message.to_owned())
            }
            tiberius::error::Error::Io { kind, message } => broken(kind, message),
            tiberius::error::Error::Tls(why) if is_verification_failure(&why) => {
                Self::Tls { server, why }
            }
            tiberius::error::Error::Tls(why) => broken(
                io::ErrorKind::ConnectionAborted,
                format!("the TLS handshake failed: {why}"),
            ),
            error => Self::Protocol {
                server,
                doing: operation,
                what: error.to_string(),
            },
        }
    }
}

/// Returns whether the values of one row can cause an error.
fn is_row_error(number: u32) -> bool {
    let is_listed = matches!(
        number,
        // Conversion
        210 | 234..=237 | 241 | 242 | 289 | 292..=296 | 298 | 8114 | 8169 | 8170 | 9807..=9820
        // Arithmetic, and the arguments of functions
        | 512 | 517 | 535..=537 | 3623 | 8115 | 8134
        // JSON and XML
        | 13600..=13629 | 9400..=9499
        // Constraints and sizes
        | 511 | 515 | 547 | 550 | 1946 | 8152 | 33504
        // A trigger has ended the transaction.
        | 266 | 3609 | 3616 | 3930
    );
    is_listed || substitute_message(number).is_some()
}

/// Returns a description of an error whose own message can quote a row's value.
fn substitute_message(number: u32) -> Option<&'static str> {
    Some(match number {
        244..=248 | 9819 => "Conversion failed for a value in the statement or in a row",
        220 | 232 => "Arithmetic overflow",
        2628 => "String or binary data would be truncated",
        2601 | 2627 => "A unique index would have a duplicate key",
        13609 => "JSON text is not properly formatted",
        13630..=13699 | 6900..=6999 => "A JSON or XML value is not valid",
        6522 | 6549 | 50_000.. if number != BABELFISH_ERROR => {
            "A trigger or a function has raised an error"
        }
        _ => return None,
    })
}

fn redact(number: u32, message: &str) -> String {
    let has_only_names =
        message.ends_with("does not exist") || message.contains("supported in Babelfish");
    if number == BABELFISH_ERROR && !has_only_names {
        return "The message is omitted, because it may quote a row".to_owned();
    }

    let message = message.trim_end_matches('.');
    match substitute_message(number) {
        Some(substitute) => substitute.to_owned(),
        None if number == BABELFISH_ERROR || quotes_only_names(number) => message.to_owned(),
        None => omit_values(message),
    }
}

/// Returns whether an error's message is known to quote nothing but names and the statement.
fn quotes_only_names(number: u32) -> bool {
    let is_listed = matches!(
        number,
        // Syntax, names, types and collations
        100..=209 | 243 | 257 | 264 | 271..=273 | 334 | 402 | 446..=468 | 2812 | 4104 | 4121 | 4145 | 8102
        // Privileges, session options and logins
        | 229 | 230 | 262 | 300 | 916 | 1088 | 1934 | 18_400..=18_499 | 40_615
        // The statements of `setup`
        | 2714 | 2760 | 15_000..=15_999 | 22_800..=22_999
        // Constraints
        | 515 | 547
    );
    is_listed || CONTENTION_ERRORS.contains(&number) || OUTAGE_ERRORS.contains(&number)
}

/// Returns a suggested fix for errors whose server message does not include one.
fn hint(number: u32) -> String {
    let advice = match number {
        18456 | 18452 => "check the user name and password",
        40615 => "allow this host's IP address in the server's firewall",
        4060 => "check the database name, and that the user is allowed to connect to it",
        229 | 230 | 297 | 300 => "run outboxd check to find the missing privilege",
        195 => {
            "if that function is DATEDIFF_BIG, the server is too old: outboxd requires SQL Server 2016 or later"
        }
        208 => "run outboxd check to find the missing object",
        3906 => {
            "this is expected during a failover; if it persists, connect to the primary replica or the availability group's listener, without ApplicationIntent=ReadOnly"
        }
        1934 => {
            "a filtered index requires ANSI_NULLS, ANSI_PADDING, ANSI_WARNINGS, ARITHABORT, CONCAT_NULL_YIELDS_NULL and QUOTED_IDENTIFIER to be ON, including in the table's triggers; recreate any affected trigger with these options ON"
        }
        _ => return String::new(),
    };
    format!("; {advice}")
}

impl SqlServerError {
    pub(crate) fn kind(&self) -> DatabaseErrorKind {
        match self {
            _ if self.is_login_failure() => DatabaseErrorKind::Login,
            Self::Io { .. } => DatabaseErrorKind::Unavailable,
            _ => DatabaseErrorKind::Other,
        }
    }
}

impl QueryError for SqlServerError {
    fn is_refusal(&self) -> bool {
        self.number()
            .is_some_and(|number| !OUTAGE_ERRORS.contains(&number))
            && !self.is_login_failure()
    }

    fn to_row_failure(&self) -> Option<RowFailure> {
        let Self::Server {
            number, message, ..
        } = self
        else {
            return None;
        };

        if *number == LOCK_TIMEOUT_ERROR {
            return Some(RowFailure::Locked);
        }
        is_row_error(*number).then(|| RowFailure::Refused(format!("{message} (error {number})")))
    }
}

impl From<SqlServerError> for DatabaseError {
    fn from(error: SqlServerError) -> Self {
        let kind = error.kind();
        let row_failure = error.to_row_failure();
        let is_refusal = error.is_refusal();
        let error = Self::new(error.class(), error).with_kind(kind);
        error.with_row_failure(row_failure).with_refusal(is_refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server_error(number: u32) -> SqlServerError {
        SqlServerError::from_server("marking rows", number, "The server's text.")
    }

    #[test]
    fn babelfish_error_keeps_names_but_no_values() {
        let missing = r#"relation "outbox" does not exist"#;
        let invalid = r#"invalid input syntax for type integer: "secret""#;
        assert_eq!(redact(BABELFISH_ERROR, missing), missing);
        assert!(!redact(BABELFISH_ERROR, invalid).contains("secret"));
    }

    #[test]
    fn other_errors_keep_their_operation_and_text_and_blame_no_row() {
        for number in [40544, 701, 468, 1047, 208, 297] {
            let error = server_error(number);
            assert_eq!(error.to_row_failure(), None, "{number}");
            assert!(
                error
                    .to_string()
                    .contains("marking rows: The server's text")
            );
            assert!(error.is_refusal());
        }
    }

    #[test]
    fn row_error_keeps_its_text_unless_that_can_quote_a_value() {
        let kept = [241, 547, 3609, 8114, 8134, 8152].map(|number| (number, true));
        let replaced = [220, 245, 2627, 13609, 50_000, 51_234].map(|number| (number, false));

        for (number, is_kept) in kept.into_iter().chain(replaced) {
            let error = server_error(number);
            for text in [
                error.to_string(),
                error.to_row_failure().unwrap().to_string(),
            ] {
                assert_eq!(text.contains("The server's text"), is_kept, "{text}");
            }
        }
    }

    #[test]
    fn only_a_familiar_error_keeps_what_it_quotes() {
        for (number, is_kept) in [(207, true), (547, true), (9820, false), (1505, false)] {
            let text = redact(number, "It has 'quoted' this.");
            assert_eq!(text.contains("quoted"), is_kept, "{number}");
        }
    }

    #[test]
    fn outage_is_no_refusal() {
        for number in [596, 40197, 18456] {
            assert!(!server_error(number).is_refusal(), "{number}");
        }
    }

    #[test]
    fn errors_are_classified_by_number() {
        for number in [
            1205, 1222, 4060, 40613, 40197, 40501, 10928, 10936, 596, 3906, 954, 701, 40544,
        ] {
            assert_eq!(server_error(number).class(), ErrorClass::Retry, "{number}");
        }
        for number in [18456, 40615, 650, 1934, 334, 208, 229] {
            assert_eq!(server_error(number).class(), ErrorClass::Fatal, "{number}");
        }
        assert!(server_error(18456).is_login_failure() && !server_error(229).is_login_failure());
    }
}
