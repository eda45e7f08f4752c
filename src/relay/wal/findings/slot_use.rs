//! Helpers for findings that depend on whether the slot exists or has ever existed.

use std::fmt;

use crate::model::{Fix, sql};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{SourceOptions, StreamFacts};

/// Builds a SQL fix that lets future events reach the stream.
///
/// If the slot exists, appends a hint about recovering the events that were already missed.
/// Otherwise the first start sends or skips those events, as configured.
pub(super) fn sql_with_recovery_hint(
    statements: impl fmt::Display,
    stream: &StreamFacts,
    hint: &str,
) -> Fix {
    sql(match stream.slot {
        Some(_) => format!("{statements}  -- {hint}"),
        None => statements.to_string(),
    })
}

/// Evidence, other than the publication's comment, that the slot has been used. A missing slot
/// implies lost events only if it was in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotUse {
    /// No such evidence exists.
    Unknown,
    /// This process has streamed from the slot.
    InThisProcess,
}

impl SlotUse {
    /// Returns whether the slot should exist, so that its absence is a loss instead of a first start.
    pub(crate) fn expects_slot(self, stored: &Stored, source: &SourceOptions) -> bool {
        self == Self::InThisProcess || stored.is_marked && !source.drop_on_stop
    }
}
