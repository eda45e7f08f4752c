//! Maps errors to runbooks.

use crate::model::ErrorChain;
use crate::ops::Runbook;
use crate::relay::error::{RelayError, RunError};
use crate::sink::{DeliveryFailure, SinkError};
use crate::source::postgres::SourceError;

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
            Self::Event(_) | Self::Rows { .. } | Self::Unreadable { .. } | Self::Updated { .. } => {
                "poison-event"
            }
            Self::Source(SourceError::Io { .. } | SourceError::NoServer(_))
            | Self::Silent { .. }
            | Self::ServerGoing => "failover",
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
