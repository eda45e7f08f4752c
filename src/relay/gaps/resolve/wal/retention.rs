//! Decides whether the outbox tables still contain every row that was written in a gap.
//!
//! An audit sees only the rows that exist. The server's statistics show whether others have been
//! deleted, and whether old rows look new because they were updated.

use std::collections::HashMap;

use super::sample::find_tails;
use crate::config::PostgresSettings;
use crate::model::{Operations, Xid};
use crate::relay::audit::AuditLimits;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::replay::{Replay, StoredEvents};
use crate::source::postgres::{Database, TableActivity, written_before};
use crate::source::table::{OutboxFacts, RowCondition, RowSelection};

/// What has happened to the outbox tables since a gap began.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Changes {
    /// The number of rows that must have a new transaction id if none of the new rows was deleted.
    /// It includes inserts that were rolled back, and is `None` if the statistics cannot tell.
    written: Option<u64>,
    may_have_deleted: bool,
    /// Whether older rows may have a transaction id from that period.
    pub(super) may_have_rewritten: bool,
    /// The operations that the statistics rule out.
    ruled_out: Operations,
}

impl Changes {
    pub(super) fn of_gap(gap: &Gap, now: &TableActivity) -> Self {
        let before = gap.since.activity.as_ref();
        if gap.has_only_new_tables {
            Self::since_creation(before, now)
        } else {
            Self::between(before, now)
        }
    }

    fn between(before: Option<&TableActivity>, now: &TableActivity) -> Self {
        let has_new_files = before.is_some_and(|before| before.files != now.files);
        let comparable = before.filter(|before| {
            before.since == now.since
                && before.inserted <= now.inserted
                && before.updated <= now.updated
                && before.deleted <= now.deleted
        });
        // After a reset, whatever the application did before is assumed to have continued.
        let has_grown = |count: fn(&TableActivity) -> u64| match comparable {
            Some(before) => count(now) > count(before),
            None => count(now) + before.map_or(0, count) > 0,
        };
        let written = |activity: &TableActivity| activity.inserted + activity.updated;
        let has_lost_count = comparable.is_none() && before.is_some_and(|it| it.deleted > 0);

        // A recreated table counts from zero, so its predecessor's rows would offset deleted ones.
        let baseline = comparable.filter(|_| !has_new_files || now.deleted == 0);
        Self {
            written: (!has_lost_count).then(|| written(now) - baseline.map_or(0, written)),
            may_have_deleted: has_new_files || has_grown(|activity| activity.deleted),
            may_have_rewritten: has_new_files || has_grown(|activity| activity.updated),
            ruled_out: comparable.filter(|_| !has_new_files).map_or(
                Operations::INSERTS,
                |before| Operations {
                    updates: now.updated == before.updated,
                    deletes: now.deleted == before.deleted,
                },
            ),
        }
    }

    /// Returns the changes to tables that did not exist as outboxes when the gap began. `others` are
    /// the statistics of the other outboxes at that time.
    fn since_creation(others: Option<&TableActivity>, now: &TableActivity) -> Self {
        // After a reset, the new tables are assumed to have been used like the others.
        let is_complete = others.is_none_or(|others| others.since == now.since);
        let has_lost_count = others.is_some_and(|it| it.since != now.since && it.deleted > 0);
        Self {
            written: (!has_lost_count).then_some(now.inserted),
            may_have_deleted: now.is_rewritten || now.deleted > 0 || has_lost_count,
            may_have_rewritten: now.is_rewritten || now.updated > 0,
            ruled_out: Operations {
                updates: is_complete && now.updated == 0,
                deletes: is_complete && now.deleted == 0,
            },
        }
    }
}

/// Returns a reason if the gap may contain events that have no row. `rows` reads all outbox tables,
/// and `changes` covers the transactions before `next_xid`.
pub(super) async fn find_doubt(
    config: &PostgresSettings,
    gap: &Gap,
    (database, outboxes, rows): (&Database, &[OutboxFacts], &Replay),
    changes: &Changes,
    next_xid: Xid,
    limits: Option<AuditLimits>,
) -> Result<Option<String>, Failure> {
    let tables: Vec<_> = outboxes
        .iter()
        .filter(|it| gap.covers(&it.table.name))
        .collect();
    if let Some(reason) = find_events_without_table(config, gap, tables.len()) {
        return Ok(Some(reason.to_owned()));
    }
    // The statistics that showed a deletion may since have been reset.
    if let Some(result) = &gap.result
        && gap.is_paid()
    {
        return Ok(Some(result.summary.clone()));
    }

    let wanted =
        StoredEvents::Wal(config).wanted_operations(tables.iter().map(|outbox| &outbox.table.name));
    if let Some(operations) = wanted.without(changes.ruled_out).describe_others() {
        return Ok(Some(format!(
            "the period may contain {operations}, which an audit can neither verify nor recover"
        )));
    }

    if config.capture.cleanup_after.is_none()
        && let Some(reason) = find_empty_table(database, &tables).await?
    {
        return Ok(Some(reason));
    }
    find_deletions(gap, (database, rows), changes, next_xid, limits).await
}

/// Returns a reason if the gap may contain events from outside the tables that still exist.
fn find_events_without_table(
    config: &PostgresSettings,
    gap: &Gap,
    table_count: usize,
) -> Option<&'static str> {
    let source = &config.source;

    // A routine incident, such as a kill, is no sign that messages exist, or that any were lost.
    let may_have_messages =
        config.expects_messages() || source.messages.is_some() && !gap.is_tentative;
    if may_have_messages && gap.moved_to.is_some() {
        return Some("logical decoding messages have no rows to compare");
    }

    let needs_table = !source.has_messages_only() && gap.backfill.is_none();
    let is_table_gone = table_count < gap.tables.len().max(usize::from(needs_table));
    is_table_gone.then_some("its outbox table no longer exists under that name")
}

/// Returns a reason if one of these tables is empty although it has had rows.
async fn find_empty_table(
    database: &Database,
    tables: &[&OutboxFacts],
) -> Result<Option<String>, Failure> {
    let ids: Vec<_> = tables.iter().map(|outbox| outbox.table.id).collect();
    let unused = database.unused_tables(&ids).await?;
    for OutboxFacts { table, .. } in tables {
        if !unused.contains(&table.id) && !database.has_rows(table).await? {
            let name = &table.name;
            return Ok(Some(format!("{name} keeps no rows, so it proves nothing")));
        }
    }
    Ok(None)
}

/// Returns a reason if rows that were written since the gap began may have been deleted.
async fn find_deletions(
    gap: &Gap,
    (database, rows): (&Database, &Replay),
    changes: &Changes,
    next_xid: Xid,
    limits: Option<AuditLimits>,
) -> Result<Option<String>, Failure> {
    if !changes.may_have_deleted {
        return Ok(None);
    }
    let reason = "rows have been deleted since the gap began, and they may have been written in it";
    let since = match gap.since.xid {
        _ if gap.has_only_new_tables => None,
        Some(oldest) => Some(gap.since.next_xid.unwrap_or(oldest)),
        // Older rows would offset the deleted ones.
        None => return Ok(Some(reason.to_owned())),
    };
    let since = since.map(Xid).map(RowCondition::SinceTransaction);
    let selection = RowSelection {
        conditions: since
            .into_iter()
            .chain([written_before(next_xid)])
            .collect(),
        order_by: Vec::new(),
    };
    let mut remaining = 0;
    let tables = rows.tables.iter();
    let tables: Vec<_> = tables
        .filter(|it| !gap.has_only_new_tables || gap.covers(it.table.name()))
        .collect();
    // A count that is too low only adds doubt.
    let mut tails = match limits {
        Some(limits) => find_tails(database, &tables, gap, limits).await?,
        None => HashMap::new(),
    };
    for table in tables {
        let mut selection = selection.clone();
        selection
            .conditions
            .extend(tails.remove(&table.table.relation.id));
        remaining += rows.reader.count(&table.table, &selection).await?;
    }
    let is_accounted_for = changes.written.is_some_and(|written| remaining >= written);
    Ok((!is_accounted_for).then(|| reason.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::model::{NameFilter, TableName, UnroutedTables};
    use crate::relay::wal::findings::samples;

    #[test]
    fn changes_are_overestimated_when_statistics_are_not_comparable() {
        let activity = |[inserted, updated, deleted]: [u64; 3], files, since| TableActivity {
            inserted,
            updated,
            deleted,
            files,
            is_rewritten: false,
            since,
        };
        let before = activity([10, 0, 5], 1, 1);
        for (before, now, expected) in [
            (
                Some(&before),
                activity([14, 0, 5], 1, 1),
                (Some(4), false, false),
            ),
            (
                Some(&before),
                activity([14, 1, 6], 1, 1),
                (Some(5), true, true),
            ),
            // The table was truncated, rewritten or recreated.
            (
                Some(&before),
                activity([14, 0, 5], 2, 1),
                (Some(14), true, true),
            ),
            // The server crashed or failed over.
            (
                Some(&before),
                activity([14, 0, 0], 1, 2),
                (None, true, false),
            ),
            (
                Some(&before),
                activity([4, 0, 0], 1, 1),
                (None, true, false),
            ),
            (None, activity([14, 0, 0], 1, 1), (Some(14), false, false)),
        ] {
            let changes = Changes::between(before, &now);
            let result = (
                changes.written,
                changes.may_have_deleted,
                changes.may_have_rewritten,
            );
            assert_eq!(result, expected, "{now:?}");
        }
    }

    #[test]
    fn only_unbroken_statistics_rule_out_updates_and_deletes() {
        let activity = |[updated, deleted]: [u64; 2], files, since| TableActivity {
            updated,
            deleted,
            files,
            since,
            ..TableActivity::default()
        };
        let possible =
            |changes: Changes| Operations::ALL.without(changes.ruled_out).describe_others();
        let both = Operations::ALL.describe_others();

        let before = activity([0, 0], 1, 1);
        for (now, expected) in [
            (activity([0, 0], 1, 1), None),
            (activity([1, 0], 1, 1), Some("updates")),
            (activity([0, 1], 1, 1), Some("deletes")),
            (activity([0, 0], 1, 2), both),
        ] {
            assert_eq!(possible(Changes::between(Some(&before), &now)), expected);
            assert_eq!(
                possible(Changes::since_creation(Some(&before), &now)),
                expected
            );
        }

        let recreated = activity([0, 0], 2, 1);
        assert_eq!(possible(Changes::between(Some(&before), &recreated)), both);
        assert_eq!(possible(Changes::between(None, &before)), both);
    }

    #[test]
    fn rows_prove_nothing_about_messages_or_a_dropped_table() {
        let mut config = samples::config();
        let gap = Gap {
            moved_to: Some(1),
            ..Gap::default()
        };
        assert_eq!(find_events_without_table(&config, &gap, 1), None);
        assert!(find_events_without_table(&config, &gap, 0).is_some());

        config.source.messages = Some(NameFilter::All);
        assert!(find_events_without_table(&config, &gap, 1).is_some());
    }

    #[test]
    fn messages_beside_change_events_keep_only_a_definite_gap_open() {
        let mut config = samples::config();
        config.source.messages = Some(NameFilter::All);
        config.source.tables = config.source.tables.clone().with_unrouted(UnroutedTables {
            is_beside_router: false,
            publishes_via_root: false,
            operations: Arc::new(|_: &TableName| Ok(Operations::ALL)),
        });
        let stays_open = |config: &PostgresSettings, is_tentative| {
            let gap = Gap {
                moved_to: Some(1),
                is_tentative,
                ..Gap::default()
            };
            find_events_without_table(config, &gap, 1).is_some()
        };

        // A kill, a failover with the slot and an upgrade leave tentative gaps.
        assert!(!stays_open(&config, true));
        assert!(stays_open(&config, false));

        config.source.messages = None;
        assert!(!stays_open(&config, false));
    }
}
