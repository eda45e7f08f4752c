//! Checks that enough replication slots are free for the first start.

use super::server::raise_slot_limit;
use crate::model::finding::Finding;
use crate::source::postgres::{Facts, SnapshotMode, SourceOptions};

/// Checks for the extra slot that a first start needs. During a snapshot or the wait for a table, a
/// holding slot has the position, and the configured slot is then copied from it.
pub(super) fn findings(
    facts: &Facts,
    source: &SourceOptions,
    awaits_table: bool,
) -> Option<Finding> {
    let (server, stream) = (&facts.server, &facts.stream);
    let limit = server.number("max_replication_slots").unwrap_or_default();
    let has_snapshot = source.snapshot != SnapshotMode::NoData && !stream.tables.is_empty();
    let needs_two_slots = stream.slot.is_none() && (has_snapshot || awaits_table);
    // The server check reports the case where no slot is free.
    if !needs_two_slots || limit - server.slots != 1 {
        return None;
    }

    let step = if awaits_table {
        "the wait for the outbox table"
    } else {
        "the initial snapshot"
    };
    Some(Finding::wait(
        format!(
            "Only 1 of {limit} replication slots is free (max_replication_slots={limit}), but {step} \
             requires two."
        ),
        raise_slot_limit(limit),
    ))
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::finding::Severity;

    #[test]
    fn only_initial_snapshot_needs_second_slot() {
        let severity = |slots: i64, snapshot: SnapshotMode| {
            let mut facts = samples::facts();
            facts.stream.slot = None;
            facts.server.slots = slots;
            let mut source = samples::config().source;
            source.snapshot = snapshot;
            findings(&facts, &source, false).map(|finding| finding.severity)
        };
        assert_eq!(severity(9, SnapshotMode::Initial), Some(Severity::Wait));
        assert_eq!(severity(8, SnapshotMode::Initial), None);
        assert_eq!(severity(9, SnapshotMode::NoData), None);
        assert_eq!(
            findings(&samples::facts(), &samples::config().source, false),
            None
        );
    }
}
