//! Maps errors to the causes under which they are reported.

use std::error::Error;

use crate::model::{Cause, ErrorChain, Problem};
use crate::ops::{Runbook, open_files};
use crate::relay::error::{EventError, EventRejection, Failure, RunFailure};
use crate::source::DatabaseErrorKind;
use crate::source::postgres::SourceError;

impl Failure {
    pub(in crate::relay) fn cause(&self) -> Cause {
        match self {
            Self::Database(error) => of_database(error.kind(), error.specific()),
            Self::Unfit(error) => error.cause(),
            Self::Snapshot { why, .. } => Self::cause(why),
            Self::Sink(error) => error.cause(),
            Self::Unsendable(failure) => failure.cause(),
            Self::Event(error) => of_event(error),
            Self::Rows { .. }
            | Self::Unreadable { .. }
            | Self::Updated { .. }
            | Self::Uncommitted(_) => Cause::EventRejected,
            Self::Table(_) => Cause::TableUnusable,
            Self::ContextHeaders(_) | Self::Heartbeat(_) => Cause::InvalidConfiguration,
            Self::Silent { .. } | Self::ServerGoing | Self::StreamEnded => {
                Cause::DatabaseUnavailable
            }
            Self::SlotTaken => Cause::SourceInUse,
            Self::Reports(_) => Cause::ProducerFailed,
            Self::Runtime(error) if open_files::is_exhaustion(error) => Cause::OpenFilesExhausted,
            Self::NotYet(_)
            | Self::Unusable(_)
            | Self::Stream(_)
            | Self::Skip(_)
            | Self::Runtime(_)
            | Self::Overdue => Cause::Other,
        }
    }

    /// Describes the error with its sources.
    pub(in crate::relay) fn to_problem(&self) -> Problem {
        let problem = Problem::new(self.cause(), ErrorChain(self).to_string());
        match self {
            Self::Event(error) if error.at.is_skippable() => {
                problem.with_blocker(error.to_blocker())
            }
            _ => problem,
        }
    }
}

impl RunFailure {
    /// Describes the error with its sources.
    pub(crate) fn to_problem(&self) -> Problem {
        let (Self::Preflight(error) | Self::Stopped(error)) = self;
        Problem::new(error.cause(), ErrorChain(self).to_string())
    }

    /// Formats the error with its sources and a reference to its runbook.
    pub(crate) fn with_runbook(&self) -> String {
        Runbook::refer(self.to_problem()).detail
    }
}

pub(crate) fn of_database(kind: DatabaseErrorKind, error: &(dyn Error + 'static)) -> Cause {
    match (kind, error.downcast_ref()) {
        (DatabaseErrorKind::Login, _) => Cause::AuthenticationFailed,
        (DatabaseErrorKind::Unavailable, _) => Cause::DatabaseUnavailable,
        (DatabaseErrorKind::Throttled, _) => Cause::DatabaseThrottling,
        (_, Some(SourceError::PublicationIsYoung { .. } | SourceError::RowFilter { .. })) => {
            Cause::TableNotCaptured
        }
        _ => Cause::Other,
    }
}

pub(crate) fn of_event(error: &EventError) -> Cause {
    match &error.why {
        EventRejection::Schema(_) => Cause::SchemaRejected,
        EventRejection::Record(failure)
        | EventRejection::DeadLetter {
            letter: failure, ..
        } => failure.cause(),
        EventRejection::Event(_)
        | EventRejection::Selector(_)
        | EventRejection::Transform(_)
        | EventRejection::Predating(_)
        | EventRejection::MissingPayload(_) => Cause::EventRejected,
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::ConnectionRefused;

    use super::*;
    use crate::source::cosmos::CosmosError;
    use crate::source::sqlserver::SqlServerError;

    #[test]
    fn every_unreachable_database_has_the_same_cause() {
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
            assert_eq!(error.cause(), Cause::DatabaseUnavailable, "{error}");
        }
    }
}
