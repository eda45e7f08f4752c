//! Maps errors to runbooks.

use std::error::Error;

use crate::model::ErrorChain;
use crate::ops::Runbook;
use crate::relay::error::{EventError, EventRejection, Failure, RunFailure};
use crate::sink::{DeliveryFailure, SinkError};
use crate::source::DatabaseErrorKind;
use crate::source::postgres::SourceError;

impl Failure {
    fn runbook(&self) -> Option<&'static str> {
        match self {
            Self::Database(error) => database_runbook(error.kind(), error.specific()),
            Self::Unfit(error) => error.runbook(),
            Self::Snapshot { why, .. } => why.runbook(),
            Self::Sink(error) => sink_runbook(error),
            Self::Unsendable(failure) => Some(delivery_runbook(failure)),
            Self::Event(error) => Some(event_runbook(error)),
            Self::Rows { .. } | Self::Unreadable { .. } | Self::Updated { .. } => {
                Some("poison-event")
            }
            Self::Silent { .. } | Self::ServerGoing => Some("database-unavailable"),
            _ => None,
        }
    }

    /// Formats the error with its causes and a reference to its runbook.
    pub(in crate::relay) fn with_runbook(&self) -> String {
        append_runbook(ErrorChain(self).to_string(), self.runbook())
    }
}

impl RunFailure {
    /// Formats the error with its causes and a reference to its runbook.
    pub(crate) fn with_runbook(&self) -> String {
        let (Self::Preflight(error) | Self::Stopped(error)) = self;
        append_runbook(ErrorChain(self).to_string(), error.runbook())
    }
}

pub(crate) fn database_runbook(
    kind: DatabaseErrorKind,
    error: &(dyn Error + 'static),
) -> Option<&'static str> {
    match (kind, error.downcast_ref()) {
        (DatabaseErrorKind::Login, _) => Some("credentials"),
        (DatabaseErrorKind::Unavailable, _) => Some("database-unavailable"),
        (_, Some(SourceError::PublicationIsYoung { .. } | SourceError::RowFilter { .. })) => {
            Some("publish-again")
        }
        _ => None,
    }
}

pub(crate) fn sink_runbook(error: &SinkError) -> Option<&'static str> {
    match error {
        SinkError::Refused(failure) => Some(delivery_runbook(failure)),
        SinkError::Token(_) => Some("credentials"),
        _ => None,
    }
}

pub(crate) fn event_runbook(error: &EventError) -> &'static str {
    match error.why {
        EventRejection::Schema(_) => Runbook::SCHEMA_REGISTRY,
        _ => "poison-event",
    }
}

pub(crate) fn delivery_runbook(failure: &DeliveryFailure) -> &'static str {
    match failure.is_event_specific() {
        true => "poison-event",
        false => Runbook::select_for_reason(&failure.to_string()),
    }
}

pub(crate) fn append_runbook(message: String, runbook: Option<&str>) -> String {
    match runbook {
        Some(runbook) => Runbook::append_reference(&message, runbook),
        None => message,
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::ConnectionRefused;

    use super::*;
    use crate::source::cosmos::CosmosError;
    use crate::source::sqlserver::SqlServerError;

    #[test]
    fn every_unreachable_database_has_the_same_runbook() {
        let (server, doing) = ("db:1".to_owned(), "connecting");
        for error in [
            Failure::from(SourceError::Io {
                server: server.clone(),
                doing,
                source: ConnectionRefused.into(),
            }),
            Failure::from(SourceError::Server {
                doing,
                message: "the database system is starting up".to_owned(),
                code: "57P03".to_owned(),
                routine: String::new(),
                hint: String::new(),
            }),
            Failure::Silent { seconds: 60 },
            Failure::from(SqlServerError::Io {
                server: server.clone(),
                doing,
                source: ConnectionRefused.into(),
            }),
            Failure::from(CosmosError::Unreachable {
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
