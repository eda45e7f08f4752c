//! A query protects data, or it gives advice (rule R24).
//!
//! A query protects data if its answer decides what is sent, marked, confirmed or deleted, or
//! whether a loss is recorded. Its error is returned as usual, and stops whatever it protects.
//!
//! Any other query only feeds a finding, a metric or a short cut. Its result goes through
//! [`Advisory`], so that a server which refuses it cannot stop delivery. It must not run in a
//! transaction with other work, because its error can abort that transaction.
//!
//! Every source needs its session settings, the outboxes and their columns, the claims and the
//! search for other connectors, the zones of the times that are sent, and the events.
//! The other queries that protect data are:
//!
//! - WAL: the replication settings, the slot, the publication, row security, the stored state, the
//!   search for gaps, and the snapshot.
//! - Binlog: the server's binlog settings, files, identity and uptime, the position, the snapshot,
//!   and with `log_replica_updates=OFF` the replica status.
//! - Change tables: the capture instances, the newest commit and commit times, masks, encryption,
//!   row security, and the position.
//! - Polled tables: keys, row security, the check for migrations, the validation of the configured
//!   SQL, the keys of dead rows, marks, and a time zone that a column depends on. MySQL adds
//!   whether the server is writable, and SQL Server masks, encryption and the search for locked
//!   rows.
//! - Cosmos DB: the container's settings and ranges, the sample of events, and marks.

use std::fmt::Display;

use super::error::{DatabaseError, RowFailure};
use crate::model::advice;
use crate::model::finding::Finding;

/// The error of a query.
pub(crate) trait QueryError: Display {
    /// Returns whether the server has answered with an error, and the session is still usable.
    /// That includes a statement timeout, but not a lost connection, login or claim.
    fn is_refusal(&self) -> bool;

    /// Returns the failure if a row can have caused it. The server's text may then quote that row.
    fn to_row_failure(&self) -> Option<RowFailure>;

    /// Returns the error's text, without any value of a row.
    fn to_safe_text(&self) -> String {
        match self.to_row_failure() {
            Some(RowFailure::Refused(reason)) => reason,
            _ => self.to_string(),
        }
    }

    /// Returns the finding that `subject` is [`unchecked`], if this is a refusal.
    fn to_unknown(&self, subject: impl Display) -> Option<Finding>
    where
        Self: Sized,
    {
        self.is_refusal().then(|| unchecked(subject, self))
    }
}

/// Returns the finding for a query that has failed. The subject completes "Could not check", as in
/// "the indexes of table outbox".
pub(crate) fn unchecked(subject: impl Display, error: &impl QueryError) -> Finding {
    Finding::unknown(
        format!("Could not check {subject}: {}.", error.to_safe_text()),
        advice("delivery does not depend on this check; to restore it, correct that error"),
    )
}

impl QueryError for DatabaseError {
    fn is_refusal(&self) -> bool {
        self.is_refusal
    }

    fn to_row_failure(&self) -> Option<RowFailure> {
        self.row_failure().cloned()
    }
}

/// The result of a query that only gives advice.
pub(crate) trait Advisory<T, E>: Sized {
    /// Returns the answer. After a refusal, adds an [unknown finding](QueryError::to_unknown) and
    /// returns `None`. Any other error remains, so that the caller reconnects.
    fn or_unknown(self, subject: impl Display, findings: &mut Vec<Finding>)
    -> Result<Option<T>, E>;

    /// Like [`Self::or_unknown`], for a caller that has a safe substitute, and nothing to report.
    fn unless_refused(self) -> Result<Option<T>, E> {
        self.or_unknown("", &mut Vec::new())
    }

    /// Like [`Self::or_unknown`], and logs the finding. It is for a query that is not repeated.
    fn or_log(self, subject: impl Display) -> Result<Option<T>, E> {
        let mut unknown = Vec::new();
        let answer = self.or_unknown(subject, &mut unknown)?;
        for finding in unknown {
            tracing::info!("{finding}.");
        }
        Ok(answer)
    }
}

impl<T, E: QueryError> Advisory<T, E> for Result<T, E> {
    fn or_unknown(
        self,
        subject: impl Display,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<T>, E> {
        match self {
            Ok(answer) => Ok(Some(answer)),
            Err(error) => {
                findings.push(error.to_unknown(subject).ok_or(error)?);
                Ok(None)
            }
        }
    }
}

/// Returns the findings of a check that only gives advice, or an unknown finding after a refusal.
pub(crate) fn advise<E: QueryError>(
    subject: impl Display,
    result: Result<impl IntoIterator<Item = Finding>, E>,
) -> Result<Vec<Finding>, E> {
    let mut unknown = Vec::new();
    let findings = result.or_unknown(subject, &mut unknown)?;
    Ok(findings.map_or(unknown, Vec::from_iter))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ErrorClass;

    fn check(error: DatabaseError) -> Result<Vec<Finding>, DatabaseError> {
        advise("the indexes", Err::<Vec<Finding>, _>(error))
    }

    #[test]
    fn refusal_is_unknown_and_keeps_its_text() {
        for class in [ErrorClass::Fatal, ErrorClass::Retry] {
            let error = DatabaseError::new(class, "out of memory").with_refusal(true);
            let findings = check(error).unwrap();

            assert!(findings[0].is_unknown());
            assert_eq!(
                findings[0].what,
                "Could not check the indexes: out of memory."
            );
        }
    }

    #[test]
    fn lost_connection_remains_an_error() {
        assert!(check(DatabaseError::new(ErrorClass::Retry, "reset")).is_err());
    }

    #[test]
    fn finding_does_not_quote_a_row() {
        let failure = RowFailure::Refused("a value is invalid".to_owned());
        let error = DatabaseError::new(ErrorClass::Fatal, "'secret' is not JSON");
        let findings = check(error.with_refusal(true).with_row_failure(Some(failure))).unwrap();

        assert_eq!(
            findings[0].what,
            "Could not check the indexes: a value is invalid."
        );
    }
}
