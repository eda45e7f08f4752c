//! Decides whether the outbox tables still contain every row that was written in a gap.
//!
//! An audit sees only the rows that exist. The [witnesses](super::witnesses) show that a table keeps its
//! rows. A new or idle outbox has none, so it counts as kept unless something shows a deletion.

use std::collections::HashMap;

use super::sample::find_tails;
use super::witnesses::find_missing_witness;
use crate::config::PostgresSettings;
use crate::model::{Operations, RelationId, Xid};
use crate::relay::audit::AuditLimits;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::replay::{Replay, StoredEvents};
use crate::source::postgres::{Database, Observation, TableActivity, written_before};
use crate::source::table::{OutboxFacts, RowCondition, RowSelection};

/// What the server's statistics and the catalog suggest about the outbox tables since a gap began.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Changes {
    /// The number of new rows below which some were deleted. It is 0 without any sign of a deletion.
    expected_rows: u64,
    /// Whether rows have been deleted, or were before the statistics were reset.
    may_have_deleted: bool,
    has_new_files: bool,
    /// Whether older rows may have a transaction id from that period.
    pub(super) may_have_rewritten: bool,
    /// The operations that are not known to have occurred in new outboxes.
    unseen: Operations,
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
        });
        let start = comparable.cloned().unwrap_or_default();

        // After a reset, whatever the application did before is assumed to have continued.
        let had_updates = comparable.is_none() && before.is_some_and(|before| before.updated > 0);
        let had_deletions = comparable.is_none() && before.is_some_and(|before| before.deleted > 0);
        // An application may have begun to delete its rows at once. The count of inserts lags, and includes
        // those that were rolled back, so it shows that only if most are gone.
        let has_deletions = before.is_some() && now.deleted > start.deleted;
        let inserted = now.inserted - start.inserted;

        Self {
            expected_rows: if has_deletions {
                inserted.div_ceil(2)
            } else {
                0
            },
            may_have_deleted: had_deletions || now.deleted > start.deleted,
            has_new_files,
            may_have_rewritten: has_new_files || had_updates || now.updated > start.updated,
            unseen: Operations::INSERTS,
        }
    }

    /// Returns the changes to tables that did not exist as outboxes when the gap began. `others` are
    /// the statistics of the other outboxes at that time.
    fn since_creation(others: Option<&TableActivity>, now: &TableActivity) -> Self {
        // After a reset, the new tables are assumed to have been used like the others.
        let is_complete = others.is_none_or(|others| others.since == now.since);
        let expected_rows = if !is_complete && others.is_some_and(|others| others.deleted > 0) {
            u64::MAX
        } else if now.is_rewritten || now.deleted > 0 {
            now.inserted
        } else {
            0
        };

        Self {
            expected_rows,
            may_have_deleted: expected_rows > 0,
            has_new_files: now.is_rewritten,
            may_have_rewritten: now.is_rewritten || now.updated > 0,
            unseen: Operations {
                updates: is_complete && now.updated == 0,
                deletes: is_complete && now.deleted == 0,
            },
        }
    }
}

/// What the search for deleted rows has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Retention {
    /// None of the gap's tables has ever had a row.
    Unused,
    /// Nothing suggests that a row is gone.
    Kept,
    /// The gap may contain events that have no row, for this reason.
    Doubtful(String),
}

impl Retention {
    pub(super) fn into_doubt(self) -> Option<String> {
        match self {
            Self::Doubtful(reason) => Some(reason),
            Self::Unused | Self::Kept => None,
        }
    }
}

/// Judges the gap's tables among these outboxes, which `rows` reads.
pub(super) async fn judge_retention(
    config: &PostgresSettings,
    gap: &Gap,
    (database, outboxes, rows): (&Database, &[OutboxFacts], &mut Replay),
    now: &Observation,
    limits: Option<AuditLimits>,
) -> Result<Retention, Failure> {
    let mut tables = Vec::from_iter(
        outboxes
            .iter()
            .filter(|outbox| gap.covers(&outbox.table.name)),
    );
    if let Some(reason) = find_events_without_table(config, gap, tables.len()) {
        return Ok(Retention::Doubtful(reason.to_owned()));
    }
    // The statistics that showed a deletion may since have been reset.
    if let Some(result) = &gap.result
        && gap.is_paid()
        && !gap.is_unverified()
    {
        return Ok(Retention::Doubtful(result.summary.clone()));
    }

    // A table also looks unused if it has replaced another, or after a vacuum and a failover.
    let had_rows = gap.since.activity.iter().any(|before| before.inserted > 0);
    let may_look_unused = Changes::of_gap(gap, &now.activity).has_new_files
        || had_rows && gap.since.witnesses.is_empty();
    if gap.has_only_new_tables || !may_look_unused {
        let ids = Vec::from_iter(tables.iter().map(|outbox| outbox.table.id));
        let unused = database.unused_tables(&ids).await?;
        tables.retain(|OutboxFacts { table, .. }| {
            !unused.contains(&table.id) || !gap.since.witnesses.of(&table.name).is_empty()
        });
        if tables.is_empty() {
            return Ok(Retention::Unused);
        }
    }

    let doubt = find_doubt(config, gap, (database, &tables, rows), now, limits);
    Ok(doubt.await?.map_or(Retention::Kept, Retention::Doubtful))
}

async fn find_doubt(
    config: &PostgresSettings,
    gap: &Gap,
    (database, tables, rows): (&Database, &[&OutboxFacts], &mut Replay),
    now: &Observation,
    limits: Option<AuditLimits>,
) -> Result<Option<String>, Failure> {
    let changes = Changes::of_gap(gap, &now.activity);
    let names = tables.iter().map(|outbox| &outbox.table.name);
    let wanted = StoredEvents::Wal(config).wanted_operations(names);
    if let Some(operations) = wanted.without(changes.unseen).describe_others() {
        return Ok(Some(format!(
            "the period may contain {operations}, which an audit can neither verify nor recover"
        )));
    }

    if config.capture.cleanup_after.is_none()
        && let Some(reason) = find_empty_table(database, tables).await?
    {
        return Ok(Some(reason));
    }

    // A repair has read the whole tables already. Rows that an automatic audit overlooks only add doubt.
    let tails = match limits.filter(|_| gap.repair.is_none()) {
        Some(limits) => find_tails(database, &Vec::from_iter(&rows.tables), gap, limits).await?,
        None => HashMap::new(),
    };
    if changes.expected_rows > 0
        && count_new_rows(gap, rows, tails.clone(), now.next_xid).await? < changes.expected_rows
    {
        let reason =
            "rows have been deleted since the gap began, and they may have been written in it";
        return Ok(Some(reason.to_owned()));
    }

    if gap.has_only_new_tables {
        return Ok(None);
    }
    if changes.has_new_files {
        // Its new rows can have the witnesses' IDs.
        let reason = "an outbox has been added, truncated or rewritten since the gap began";
        return Ok(Some(reason.to_owned()));
    }

    let mut names = tables.iter().map(|outbox| &outbox.table.name);
    if let Some(name) = names.find(|name| gap.since.witnesses.of(name).is_empty())
        && (changes.may_have_deleted || !database.counts_rows().await?)
    {
        return Ok(Some(format!(
            "no earlier row of {name} is on record as delivered, so nothing shows that the table keeps its rows"
        )));
    }
    let ids = Vec::from_iter(tables.iter().map(|outbox| outbox.table.id));
    find_missing_witness(gap, &ids, rows, tails).await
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

/// Returns a reason if one of these tables, which have had rows, is empty.
async fn find_empty_table(
    database: &Database,
    tables: &[&OutboxFacts],
) -> Result<Option<String>, Failure> {
    for OutboxFacts { table, .. } in tables {
        if !database.has_rows(table).await? {
            let name = &table.name;
            return Ok(Some(format!("{name} keeps no rows, so it proves nothing")));
        }
    }
    Ok(None)
}

/// Counts the rows that were written between the gap's start and `next_xid`.
async fn count_new_rows(
    gap: &Gap,
    rows: &Replay,
    mut tails: HashMap<RelationId, RowCondition>,
    next_xid: Xid,
) -> Result<u64, Failure> {
    let first = gap.since.xid.filter(|_| !gap.has_only_new_tables);
    let mut total = 0;
    for table in &rows.tables {
        if gap.has_only_new_tables && !gap.covers(table.table.name()) {
            continue;
        }

        let mut selection = RowSelection::default();
        let conditions = &mut selection.conditions;
        conditions.extend(first.map(Xid).map(RowCondition::SinceTransaction));
        conditions.push(written_before(next_xid));
        conditions.extend(tails.remove(&table.table.relation.id));
        total += rows.reader.count(&table.table, &selection).await?;
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::model::{NameFilter, TableName, UnroutedTables};
    use crate::relay::wal::findings::samples;

    #[test]
    fn statistics_suggest_deletions_and_rewrites() {
        let activity = |[inserted, updated, deleted]: [u64; 3], files, since| TableActivity {
            inserted,
            updated,
            deleted,
            files,
            is_rewritten: false,
            since,
        };
        let before = activity([10, 0, 5], 1, 1);
        for (now, expected) in [
            (activity([14, 0, 5], 1, 1), (0, false, false)),
            (activity([14, 1, 6], 1, 1), (2, true, true)),
            // The table was truncated, rewritten or recreated.
            (activity([14, 0, 5], 2, 1), (0, false, true)),
            // The server crashed or failed over.
            (activity([14, 0, 0], 1, 2), (0, true, false)),
            (activity([14, 0, 3], 1, 2), (7, true, false)),
        ] {
            let changes = Changes::between(Some(&before), &now);
            let result = (
                changes.expected_rows,
                changes.may_have_deleted,
                changes.may_have_rewritten,
            );
            assert_eq!(result, expected, "{now:?}");
        }
    }

    #[test]
    fn only_a_new_outbox_can_be_cleared_of_updates_and_deletes() {
        let activity = |[updated, deleted]: [u64; 2], files, since| TableActivity {
            updated,
            deleted,
            files,
            since,
            ..TableActivity::default()
        };
        let possible = |changes: Changes| Operations::ALL.without(changes.unseen).describe_others();
        let both = Operations::ALL.describe_others();

        let before = activity([0, 0], 1, 1);
        for (now, expected) in [
            (activity([0, 0], 1, 1), None),
            (activity([1, 0], 1, 1), Some("updates")),
            (activity([0, 1], 1, 1), Some("deletes")),
            (activity([0, 0], 1, 2), both),
        ] {
            assert_eq!(possible(Changes::between(Some(&before), &now)), both);
            assert_eq!(
                possible(Changes::since_creation(Some(&before), &now)),
                expected
            );
        }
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
