//! The result of reading a connector's stores.

use std::fmt;

use crate::model::finding::Finding;
use crate::model::{Cause, PublicationName, advice};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{SourceOptions, StreamFacts};

/// The store to which a connector writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    /// The comment of the configured publication, which the role owns or has yet to create.
    Publication(PublicationName),
    /// The comment of an empty publication that the role owns.
    StatePublication(PublicationName),
    Topic(String),
    Nowhere,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Publication(name) | Self::StatePublication(name) => {
                write!(formatter, "the comment on publication {name}")
            }
            Self::Topic(name) => write!(formatter, "topic {name}"),
            Self::Nowhere => formatter.write_str("a publication's comment"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Access {
    Writable,
    NoStore,
    /// The brokers refuse the topic for this reason. The connector runs as if it had no store.
    Denied(String),
    /// The topic cannot be read at the moment.
    Unavailable(String),
}

#[derive(Debug, Clone)]
pub(crate) struct State {
    /// What the readable stores say. It may be incomplete unless the state [is known](Self::is_known).
    pub(crate) stored: Stored,
    pub(crate) place: Place,
    pub(crate) access: Access,
    pub(super) is_marked_in_database: bool,
    /// Whether the stored position is from this database system.
    pub(super) is_same_system: bool,
}

impl State {
    #[cfg(test)]
    pub(crate) fn in_comment(stored: Stored, source: &SourceOptions) -> Self {
        Self {
            is_marked_in_database: stored.is_marked,
            is_same_system: true,
            stored,
            place: Place::Publication(source.publication.clone()),
            access: Access::Writable,
        }
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.access == Access::Writable
    }

    pub(crate) const fn is_known(&self) -> bool {
        matches!(self.access, Access::Writable | Access::NoStore)
    }

    pub(crate) const fn is_unavailable(&self) -> bool {
        matches!(self.access, Access::Unavailable(_))
    }

    /// Returns the reason that the store could not be read.
    pub(crate) fn failure(&self) -> Option<&str> {
        match &self.access {
            Access::Writable | Access::NoStore => None,
            Access::Denied(reason) | Access::Unavailable(reason) => Some(reason),
        }
    }

    /// Returns the state as far as it applies to the database with these facts. One that lacks the
    /// publication is new.
    pub(crate) fn about(&self, stream: &StreamFacts) -> Stored {
        if stream.publication.is_none() {
            return Stored::default();
        }

        // The topic outlives a database that is rebuilt, so its marker holds back a new slot only for the
        // very tables that were streamed. For others, its checkpoint opens a gap.
        let mut stored = self.stored.clone();
        let has_same_tables = stored.gaps.known_tables().is_some_and(|known| {
            let mut tables = stream.tables.iter();
            tables.any(|outbox| known.contains_id(outbox.table.id))
        });
        stored.is_marked &= stream.slot.is_some()
            || self.is_marked_in_database
            || self.is_same_system && has_same_tables;
        stored
    }

    /// Says why gaps are not stored, or cannot be listed.
    pub(crate) fn finding(&self, source: &SourceOptions) -> Option<Finding> {
        let reason = match &self.access {
            Access::Writable => return None,
            Access::NoStore => format!(
                "role {} does not own publication {}, and the settings name no offsets topic",
                source.user, source.publication
            ),
            Access::Denied(reason) => reason.clone(),
            Access::Unavailable(reason) => {
                let finding = Finding::unknown(
                    format!(
                        "Cannot tell whether a gap is open, because {} is unavailable: {reason}.",
                        self.place
                    ),
                    advice("check the connection to the brokers"),
                );
                return Some(finding.with_cause(Cause::BrokerUnavailable));
            }
        };

        let message = format!(
            "Gaps are not stored, because {reason}. A restart forgets an open gap, and other replicas do not see it. \
             If the slot is dropped or moved, or an outbox is listed, while outboxd is stopped, events may be lost \
             unnoticed."
        );
        let fix = "to give the role an empty publication that stores them, run \
                   `outboxd setup FILE --apply --as postgres://ADMIN@HOST:PORT`";
        Some(Finding::warning(message, advice(fix)))
    }

    /// Returns the reason to wait before the slot is read or created. Either would destroy the evidence
    /// of a loss, which is the difference between the slot and its stored position.
    pub(crate) fn wait(&self) -> Option<Finding> {
        let Access::Unavailable(reason) = &self.access else {
            return None;
        };
        let finding = Finding::wait(
            format!("The connector's state in the offsets topic is unavailable: {reason}."),
            advice("check the connection to the brokers"),
        );
        Some(finding.with_cause(Cause::BrokerUnavailable))
    }
}
