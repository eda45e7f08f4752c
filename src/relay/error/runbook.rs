//! Maps errors to runbooks.

use crate::model::ErrorChain;
use crate::ops::Runbook;
use crate::relay::error::{EventRejection, RelayError, RunError};
use crate::sink::{DeliveryFailure, SinkError};
use crate::source::cosmos::CosmosError;
use crate::source::postgres::SourceError;
use crate::source::sqlserver::SqlServerError;

/// PostgreSQL has no free connection, is shutting down, has crashed, or is starting.
const UNAVAILABLE_SQLSTATES: [&str; 4] = ["53300", "57P01", "57P02", "57P03"];

impl RelayError {
    fn runbook(&self) -> Option<&'static str> {
        if self.is_auth_failure() {
            return Some("credentials");
        }
        Some(match self {
            Self::Unfit(error) => return error.runbook(),
            Self::Snapshot { why, .. } => return why.runbook(),
            Self::Sink(SinkError::Refused(failure)) | Self::Unsendable(failure) => {
                delivery_runbook(failure)
            }
            Self::Sink(SinkError::Token(_)) => "credentials",
            Self::Source(
                SourceError::PublicationIsYoung { .. } | SourceError::RowFilter { .. },
            ) => "publish-again",
            Self::Event(error) if matches!(error.why, EventRejection::Schema(_)) => {
                Runbook::SCHEMA_REGISTRY
            }
            Self::Event(_) | Self::Rows { .. } | Self::Unreadable { .. } | Self::Updated { .. } => {
                "poison-event"
            }
            Self::Source(SourceError::Io { .. } | SourceError::NoServer(_))
            | Self::Silent { .. }
            | Self::ServerGoing
            | Self::SqlServer(SqlServerError::Io { .. })
            | Self::Cosmos(CosmosError::Unreachable { .. } | CosmosError::Unavailable { .. }) => {
                "database-unavailable"
            }
            Self::Source(SourceError::Server { code, .. })
                if UNAVAILABLE_SQLSTATES.contains(&code.as_str()) =>
            {
                "database-unavailable"
            }
            _ => return None,
        })
    }

    /// Formats the error with its causes and a reference to its runbook.
    pub(in crate::relay) fn with_runbook(&self) -> String {
        append_runbook(ErrorChain(self).to_string(), self.runbook())
    }
}

impl RunError {
    /// Formats the error with its causes and a reference to its runbook.
    pub fn with_runbook(&self) -> String {
        let (Self::Preflight(error) | Self::Stopped(error)) = self;
        append_runbook(ErrorChain(self).to_string(), error.runbook())
    }
}

fn delivery_runbook(failure: &DeliveryFailure) -> &'static str {
    match failure.is_event_specific() {
        true => "poison-event",
        false => Runbook::select_for_reason(&failure.to_string()),
    }
}

fn append_runbook(message: String, runbook: Option<&str>) -> String {
    match runbook {
        Some(runbook) => Runbook::append_reference(&message, runbook),
        None => message,
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::ConnectionRefused;

    use super::*;

    #[test]
    fn every_unreachable_database_has_the_same_runbook() {
        let (server, doing) = ("db:1".to_owned(), "connecting");
        for error in [
            RelayError::Source(SourceError::Io {
                server: server.clone(),
                doing,
                source: ConnectionRefused.into(),
            }),
            RelayError::Source(SourceError::Server {
                doing,
                message: "the database system is starting up".to_owned(),
                code: "57P03".to_owned(),
                routine: String::new(),
                hint: String::new(),
            }),
            RelayError::Silent { seconds: 60 },
            RelayError::SqlServer(SqlServerError::Io {
                server: server.clone(),
                doing,
                source: ConnectionRefused.into(),
            }),
            RelayError::Cosmos(CosmosError::Unreachable {
                endpoint: server,
                why: "timed out".to_owned(),
            }),
        ] {
            let runbook = error.runbook();
            assert_eq!(runbook, Some("database-unavailable"), "{error}");
            assert!(Runbook::find(runbook).is_some());
        }
    }
}
