//! The identity of an outbox.

use std::fmt;

use super::TableName;

/// The outbox that an event was written to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outbox {
    Table(TableName),
    /// Logical decoding messages (`pg_logical_emit_message`).
    Messages {
        /// The message prefix, which identifies the intended consumer.
        prefix: String,
    },
}

impl Outbox {
    /// Returns the table's qualified name, or the messages' prefix.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Table(table) => table.to_string(),
            Self::Messages { prefix } => prefix.clone(),
        }
    }
}

/// The form used in messages: `table public.outbox` or `messages with the prefix 'outbox'`.
impl fmt::Display for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table(table) => write!(f, "table {table}"),
            Self::Messages { prefix } => {
                write!(f, "messages with the prefix '{}'", prefix.escape_debug())
            }
        }
    }
}
