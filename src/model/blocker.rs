//! The event that others wait for.

use serde::{Deserialize, Serialize};

use super::{Outbox, shell_word};

/// An event that cannot be delivered now. The [`Problem`](super::Problem) that carries it has the cause
/// and the time. It is served over HTTP, so it has neither the key nor the payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Blocker {
    pub(crate) id: String,
    /// See [`Outbox::name`].
    pub(crate) table: String,
    /// The topic, queue or exchange, if the event has been routed.
    pub(crate) destination: Option<String>,
    /// What is wrong, and then each remedy other than a skip, on separate lines.
    pub(crate) reason: String,
}

impl Blocker {
    /// Creates a blocker from a message whose remedies follow semicolons.
    pub(crate) fn new(id: &str, outbox: &Outbox, destination: Option<&str>, message: &str) -> Self {
        Self {
            id: id.to_owned(),
            table: outbox.name(),
            destination: destination.map(str::to_owned),
            reason: message.replace("; ", "\n"),
        }
    }

    pub(crate) fn is_event(&self, id: &str, table: &str) -> bool {
        self.id == id && self.table == table
    }

    /// Returns the command that gives up the event, and releases those behind it.
    pub(crate) fn skip_command(&self) -> String {
        format!(
            "outboxd skip FILE --id={} --table={} --reason 'cannot be sent'",
            shell_word(&self.id),
            shell_word(&self.table)
        )
    }
}
