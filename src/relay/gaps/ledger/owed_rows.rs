//! What an unfinished snapshot had to send, by which its next attempt notices that rows are gone.

use serde::{Deserialize, Serialize};

use super::{AuditResult, Backfill, DebtState, Gap, selection_hash};
use crate::config::Settings;
use crate::model::{TableSelection, short_digest};
use crate::source::table::RowCondition;

/// The rows of a snapshot's first attempt. Which of them it has sent is not recorded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OwedRows {
    /// See [`Self::hash_settings`]. Other settings select other rows.
    pub(crate) settings: u32,
    pub(crate) count: u64,
    /// For the WAL, a transaction that began after they were all written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_xid: Option<u32>,
    /// For a change log, a hash of the first one's ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_id: Option<u32>,
}

impl OwedRows {
    /// Returns a hash of the table lists and of the snapshot's own conditions.
    pub(crate) fn hash_settings(
        config: &Settings,
        tables: &TableSelection,
        conditions: &[RowCondition],
    ) -> u32 {
        let text = format!("{} {conditions:?}", selection_hash(config, tables));
        u32::from_be_bytes(short_digest(&text))
    }

    /// Returns the gap for rows that are gone. The snapshot sends all others, so no audit can add
    /// anything, and only an operator closes it.
    pub(crate) fn gap() -> Gap {
        let summary = "the remaining rows are sent, but the deleted ones may not have been";
        Gap {
            cause: "rows were deleted before an interrupted snapshot was complete".to_owned(),
            has_only_new_tables: true,
            backfill: Some(Backfill {
                xid: 0,
                state: DebtState::Sent,
            }),
            result: Some(AuditResult {
                summary: summary.to_owned(),
                has_nothing_to_send: true,
                ..AuditResult::default()
            }),
            ..Gap::default()
        }
    }
}
