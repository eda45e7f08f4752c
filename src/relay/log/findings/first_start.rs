//! Checks that enough replication slots are free for the initial snapshot.

use crate::model::finding::Finding;
use crate::model::sql;
use crate::source::postgres::{Facts, SnapshotMode, SourceOptions};

/// Checks for the extra slot that a first start needs. The snapshot uses a temporary slot, from
/// which the permanent slot is created.
pub(super) fn findings(facts: &Facts, source: &SourceOptions) -> Option<Finding> {
    let (server, stream) = (&facts.server, &facts.stream);
    let limit = server.number("max_replication_slots").unwrap_or_default();
    let needs_two_slots = stream.slot.is_none()
        && source.snapshot != SnapshotMode::NoData
        && !stream.tables.is_empty();
    // The server check reports the case where no slot is free.
    if !needs_two_slots || limit - server.slots != 1 {
        return None;
    }
    Some(Finding::wait(
        format!(
            "Only 1 of {limit} replication slots is free (max_replication_slots={limit}), but the initial \
             snapshot requires two while it runs."
        ),
        sql(format!(
            "SELECT pg_drop_replication_slot('name of an unused slot');\n\
             -- or, with a server restart:\n\
             ALTER SYSTEM SET max_replication_slots = {};\n\
             -- or set snapshot.mode=no_data, which needs one slot, and send the rows afterwards: outboxd replay",
            limit + 5
        )),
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
            findings(&facts, &source).map(|finding| finding.severity)
        };
        assert_eq!(severity(9, SnapshotMode::Initial), Some(Severity::Wait));
        assert_eq!(severity(8, SnapshotMode::Initial), None);
        assert_eq!(severity(9, SnapshotMode::NoData), None);
        assert_eq!(findings(&samples::facts(), &samples::config().source), None);
    }
}
