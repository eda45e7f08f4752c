//! Tells a replica from another connector that uses the same slot or table (rule R17).
//!
//! A connector with another name and other tables or destinations is not ready, and does not take
//! over. A lesser or unknown difference is a warning.

use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, ConnectorIdentity, advice};

/// A slot or tables whose events only one connector can have.
pub(super) struct Resource<'r> {
    /// Its description, such as "replication slot claims".
    pub(super) name: String,
    /// The advice that gives this connector its own.
    pub(super) separation: &'r str,
}

impl Resource<'_> {
    /// Judges the other user of the resource. Returns an error for another connector, a warning for
    /// any lesser or unknown difference, and `None` for a replica.
    pub(super) fn judge(
        &self,
        own: &ConnectorIdentity,
        other: Option<&ConnectorIdentity>,
        location: &str,
    ) -> Option<Finding> {
        let Self { name, separation } = self;
        let Some(other) = other else {
            return Some(Finding::warning(
                format!(
                    "An unidentified instance of outboxd ({location}) uses {name}. It is unknown whether that \
                     is a replica of this connector."
                ),
                advice(format!("unless it is a replica, {separation}")),
            ));
        };
        if own.is_replica_of(other) {
            return None;
        }
        let difference = own.compare(other);
        let subject =
            (other.name()).map_or("A connector".to_owned(), |it| format!("Connector {it}"));
        let fact = format!(
            "{subject} ({location}) uses {name}, and differs from this one in its {difference}"
        );
        let finding = if difference.is_another_connector() {
            Finding::error(
                format!("{fact}. Each would take events that the other needs."),
                advice(format!(
                    "{separation}; or, if it replaces the other connector, stop that one and then restart this process"
                )),
            )
        } else {
            Finding::warning(
                format!(
                    "{fact}. They are treated as replicas, so each event is sent or discarded by only one of them."
                ),
                advice(format!(
                    "unless one is meant to replace the other, stop the wrong one, and resend the events that it has \
                     consumed with `outboxd replay`, which needs their rows; to run both, {separation}"
                )),
            )
        };
        Some(finding.with_cause(Cause::SourceInUse))
    }
}

/// Makes `run` wait instead of exiting. A restarted process would have forgotten the other connector,
/// and could take its place while that one restarts.
pub(super) fn to_wait(refusal: Finding) -> Finding {
    Finding {
        severity: Severity::Wait,
        ..refusal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_name_with_other_events_is_refused() {
        use Severity::{Error, Warning};
        let identity = |[name, tables, rows, destination]: [&str; 4]| {
            ConnectorIdentity::new(name, tables, rows, destination)
        };
        let resource = Resource {
            name: String::new(),
            separation: "",
        };
        for (other, expected) in [
            (Some(["a", "a", "a", "a"]), None),
            (None, Some(Warning)),
            (Some(["b", "a", "a", "a"]), Some(Warning)),
            (Some(["a", "b", "b", "b"]), Some(Warning)),
            (Some(["b", "b", "a", "a"]), Some(Error)),
            (Some(["b", "a", "b", "a"]), Some(Error)),
            (Some(["b", "a", "a", "b"]), Some(Error)),
        ] {
            let finding = resource.judge(&identity(["a"; 4]), other.map(identity).as_ref(), "");
            assert_eq!(finding.map(|it| it.severity), expected, "{other:?}");
        }
    }
}
