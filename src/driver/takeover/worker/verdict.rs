//! Whether a connector can replace a worker, and what that judgement rests on.

use crate::model::finding::{Finding, Severity};

/// The judgement of a takeover. It is safe only without blockers and doubts.
#[derive(Debug, Default)]
pub(crate) struct WorkerVerdict {
    /// The known differences from the worker, and what keeps `run` from starting.
    pub(crate) blockers: Vec<Reason>,
    /// What may differ, and could not be determined.
    pub(crate) doubts: Vec<Reason>,
    pub(crate) compared: Vec<String>,
    pub(crate) not_compared: Vec<String>,
    /// What needs attention before the switch, such as an index, but does not change the verdict.
    pub(crate) notes: Vec<String>,
}

/// A difference or a doubt. Unless it has lines, its text says what to do.
#[derive(Debug)]
pub(crate) struct Reason {
    pub(crate) text: String,
    /// The options and values that remove it.
    pub(crate) lines: Vec<(&'static str, String)>,
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        let lines = Vec::new();
        Self { text, lines }
    }
}

impl WorkerVerdict {
    pub(crate) fn block(&mut self, text: String) {
        self.blockers.push(text.into());
    }

    pub(crate) fn doubt(&mut self, text: String) {
        self.doubts.push(text.into());
    }

    /// Counts a finding of `outboxd check`.
    pub(super) fn add_finding(&mut self, finding: &Finding) {
        if finding.is_failure() {
            self.block(finding.to_string());
        } else if finding.is_hazard {
            self.doubt(finding.to_string());
        } else if finding.severity == Severity::Unknown {
            self.not_compared.push(finding.to_string());
        } else if finding.severity > Severity::Ok {
            self.notes.push(finding.to_string());
        }
    }
}
