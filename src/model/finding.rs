//! The result of a check and its suggested fix.

use std::fmt;

use super::{Cause, ErrorClass};

/// The result of checking one of a connector's prerequisites.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The severity of the finding.
    pub(crate) severity: Severity,
    /// The description of the finding.
    pub what: String,
    /// The suggested fix; `None` if nothing needs fixing.
    pub(crate) mend: Option<Fix>,
    /// Whether the stream also reports the problem at the position where it arose, so that earlier
    /// events can still be delivered.
    pub(crate) at_its_place: bool,
    /// The cause to report if the finding stops a connector. It selects the runbook.
    pub(crate) cause: Option<Cause>,
    /// Whether the finding only says that something could not be examined, which a failure of the
    /// database or the broker would explain.
    pub(crate) may_be_consequence: bool,
    /// Whether it is a [hazard](Finding::hazard).
    pub(crate) is_hazard: bool,
    /// What the finding is about, if a command acts on that.
    pub(crate) subject: Option<FindingSubject>,
}

/// The findings that a command picks out from the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FindingSubject {
    /// A polled table's columns, indexes or engine. MySQL's setup script includes the fix.
    TableDefinition,
    /// The server does not limit a slot's WAL. `run` logs that at every start, and so only briefly.
    UnlimitedWal,
    /// The connector would handle deletes differently from the Debezium that it is about to replace.
    /// `run` only warns, but `check` fails.
    ChangedDeletes,
    /// The slot exists, and contradicts `slot.failover=true`. `run` only warns, but `check` fails.
    SlotWithoutFailover,
    /// No broker answers. `init` adds the steps that need none.
    UnreachableBroker,
    /// The first start will create or extend the publication. Left out if the role may not do that.
    PublicationAtFirstStart,
}

/// The severity of a finding, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The check passed.
    Ok,
    /// The check could not tell. This is never shown as healthy, but neither stops a connector nor
    /// changes an exit code.
    Unknown,
    /// The connector works, but may behave unexpectedly.
    Warning,
    /// The connector cannot run yet, but outboxd does not need to be restarted: `run` waits.
    Wait,
    /// `run` refuses to start, or would lose events or harm the database if it started.
    Error,
}

/// The suggested fix for a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fix {
    /// SQL statements to be run by a user with sufficient privileges.
    Sql(String),
    /// A setting to change, or another action to take.
    Do(String),
}

impl Finding {
    pub(crate) fn ok(message: impl Into<String>) -> Self {
        Self {
            severity: Severity::Ok,
            what: message.into(),
            mend: None,
            at_its_place: false,
            cause: None,
            may_be_consequence: false,
            is_hazard: false,
            subject: None,
        }
    }

    /// Creates a finding for a question that a check cannot answer, and that does not affect
    /// delivery. `fix` says how to find the answer.
    pub(crate) fn unknown(message: impl Into<String>, fix: Fix) -> Self {
        Self::with_fix(Severity::Unknown, message, fix)
    }

    #[cfg(test)]
    pub(crate) fn is_unknown(&self) -> bool {
        self.severity == Severity::Unknown
    }

    pub(crate) fn warning(message: impl Into<String>, fix: Fix) -> Self {
        Self::with_fix(Severity::Warning, message, fix)
    }

    /// Creates a warning that the configuration may select, mark or delete the wrong rows. With it,
    /// `adopt` does not call the replacement of a worker safe.
    pub(crate) fn hazard(message: impl Into<String>, fix: Fix) -> Self {
        Self {
            is_hazard: true,
            ..Self::warning(message, fix)
        }
    }

    pub(crate) fn wait(message: impl Into<String>, fix: Fix) -> Self {
        Self::with_fix(Severity::Wait, message, fix)
    }

    pub(crate) fn error(message: impl Into<String>, fix: Fix) -> Self {
        Self::with_fix(Severity::Error, message, fix)
    }

    /// Creates a finding for a failure. Depending on the error class, `run` either retries or
    /// exits.
    pub(crate) fn failure(class: ErrorClass, message: impl Into<String>, fix: Fix) -> Self {
        match class.is_transient() {
            true => Self::wait(message, fix),
            false => Self::error(message, fix),
        }
    }

    pub(crate) fn with_fix(severity: Severity, message: impl Into<String>, fix: Fix) -> Self {
        Self {
            severity,
            what: message.into(),
            mend: Some(fix),
            at_its_place: false,
            cause: None,
            may_be_consequence: false,
            is_hazard: false,
            subject: None,
        }
    }

    /// Attaches a cause, unless the finding already has one.
    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self {
            cause: self.cause.or(Some(cause)),
            ..self
        }
    }

    pub(crate) fn about(self, subject: FindingSubject) -> Self {
        Self {
            subject: Some(subject),
            ..self
        }
    }

    pub(crate) fn is_about(&self, subject: FindingSubject) -> bool {
        self.subject == Some(subject)
    }

    /// Returns whether `run` would refuse to start, or would wait.
    pub(crate) fn is_failure(&self) -> bool {
        self.severity >= Severity::Wait
    }

    /// Makes `check` omit the finding if it reports a failure; see [`Finding::may_be_consequence`].
    pub(crate) fn omit_after_failure(self) -> Self {
        Self {
            may_be_consequence: true,
            ..self
        }
    }

    /// Marks the finding as one that the stream reports itself; see [`Finding::at_its_place`].
    pub(crate) fn defer_to_stream(self) -> Self {
        Self {
            at_its_place: true,
            ..self
        }
    }
}

/// The single-line form for logs and errors. `check` uses a different format.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what.trim_end_matches(['.', ':']))?;
        match &self.mend {
            None => Ok(()),
            Some(Fix::Sql(sql)) => write!(f, "; to fix it: {}", to_single_line(sql)),
            Some(Fix::Do(action)) => write!(f, "; {action}"),
        }
    }
}

/// Joins SQL statements into one line, converting line comments to block comments.
fn to_single_line(sql: &str) -> String {
    let lines = sql.lines().map(|line| match line.split_once("--") {
        Some((code, comment)) => format!("{code}/* {} */", comment.trim()),
        None => line.to_owned(),
    });
    lines.collect::<Vec<_>>().join(" ")
}

pub(crate) fn sql(statements: impl Into<String>) -> Fix {
    Fix::Sql(statements.into())
}

pub(crate) fn advice(action: impl Into<String>) -> Fix {
    Fix::Do(action.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_line_sql_remains_executable() {
        let finding = Finding::error("Bad.", sql("-- first\nSELECT 1;  -- that\nSELECT 2;"));
        assert_eq!(
            finding.to_string(),
            "Bad; to fix it: /* first */ SELECT 1;  /* that */ SELECT 2;"
        );
    }
}
