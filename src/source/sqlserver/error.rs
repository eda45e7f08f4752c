//! SQL Server errors and their classification.

use std::io;

use crate::model::ErrorClass;
use crate::source::advisory::QueryError;
use crate::source::{DatabaseError, DatabaseErrorKind, RowFailure};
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
    /// The server does not support the requested encryption, or its certificate was rejected.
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

/// Transient errors: transaction conflicts, failover, server startup and overload.
#[rustfmt::skip]
const TRANSIENT_ERRORS: &[u32] = &[
    // Deadlock, lock timeout, data movement, conflicts in memory-optimised tables.
    1205, 1222, 601, 41301, 41302, 41305, 41325, 41839,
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

/// The errors that a statement has whichever rows it reaches: syntax, missing objects, privileges,
/// session options, hints and limits.
const STATEMENT_ERRORS: &[u32] = &[
    102, 156, 207, 208, 229, 230, 262, 297, 300, 334, 650, 916, 1088, 1934, 2812, 4104, 4121, 8003,
    8622, 9002, 10724,
];

pub(super) const LOCK_TIMEOUT_ERROR: u32 = 1222;

/// Authentication errors.
const LOGIN_ERRORS: &[u32] = &[18456, 18452, 18470, 18486, 18487, 18488, 40615, 40532];

impl SqlServerError {
    /// Returns the error's class, which determines whether it is retried (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Io { .. } | Self::Protocol { .. } | Self::NotYet(_) => ErrorClass::Retry,
            Self::Server { number, .. } if TRANSIENT_ERRORS.contains(number) => ErrorClass::Retry,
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

    /// Converts a Tiberius error.
    pub(super) fn from_client(
        operation: &'static str,
        server: &str,
        error: tiberius::error::Error,
    ) -> Self {
        let server = server.to_owned();
        match error {
            tiberius::error::Error::Server(error) => Self::Server {
                doing: operation,
                number: error.code(),
                message: redact(error.code(), error.message()),
                hint: hint(error.code()),
            },
            tiberius::error::Error::Io { kind, message } => Self::Io {
                server,
                doing: operation,
                source: io::Error::new(kind, message),
            },
            tiberius::error::Error::Tls(reason) => Self::Tls {
                server,
                why: reason,
            },
            error => Self::Protocol {
                server,
                doing: operation,
                what: error.to_string(),
            },
        }
    }
}

/// Returns the server's message, or a description of it if the message quotes a row's value.
fn redact(number: u32, message: &str) -> String {
    let message = match number {
        244 | 245 | 248 => "Conversion failed for a value in the statement or in a row",
        2628 => "String or binary data would be truncated",
        2601 | 2627 => "A unique index would have a duplicate key",
        _ => message.trim_end_matches('.'),
    };
    message.to_owned()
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

    /// See [`DatabaseError::row_failure`].
    pub(super) fn row_failure(&self) -> Option<RowFailure> {
        let Self::Server {
            number, message, ..
        } = self
        else {
            return None;
        };

        let reason = match number {
            &LOCK_TIMEOUT_ERROR => return Some(RowFailure::Locked),
            _ if self.class().is_transient() || self.is_login_failure() => return None,
            _ if STATEMENT_ERRORS.contains(number) => return None,
            // These name a column or a constraint, or have been redacted.
            244 | 245 | 248 | 515 | 547 | 2601 | 2627 | 2628 => message,
            _ => "an expression or a trigger has failed",
        };
        Some(RowFailure::Refused(format!("{reason} (error {number})")))
    }
}

impl QueryError for SqlServerError {
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Server { .. }) && self.kind() == DatabaseErrorKind::Other
    }

    fn to_row_failure(&self) -> Option<RowFailure> {
        self.row_failure()
    }
}

impl From<SqlServerError> for DatabaseError {
    fn from(error: SqlServerError) -> Self {
        let kind = error.kind();
        let row_failure = error.row_failure();
        let is_refusal = error.is_refusal();
        let error = Self::new(error.class(), error).with_kind(kind);
        error.with_row_failure(row_failure).with_refusal(is_refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_number() {
        let server_error = |number| SqlServerError::Server {
            doing: "reading",
            number,
            message: String::new(),
            hint: hint(number),
        };
        for number in [
            1205, 1222, 4060, 40613, 40197, 40501, 10928, 10936, 596, 3906, 954,
        ] {
            assert_eq!(server_error(number).class(), ErrorClass::Retry, "{number}");
        }
        for number in [18456, 40615, 650, 1934, 334, 208, 229] {
            assert_eq!(server_error(number).class(), ErrorClass::Fatal, "{number}");
        }
        assert!(server_error(18456).is_login_failure() && !server_error(229).is_login_failure());
    }
}
