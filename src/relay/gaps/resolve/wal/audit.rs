//! Audits the rows of one gap in the WAL.

use std::time::Duration;

use tokio::time::sleep;

use super::retention::{Changes, Retention, judge_retention};
use super::sample::restrict_to_limits;
use crate::config::PostgresSettings;
use crate::model::{Lsn, RelationId, Xid, scale_interval};
use crate::relay::audit::{Assumptions, AuditLimits, MissingEvent, exclude_skipped, id_column};
use crate::relay::error::Failure;
use crate::relay::event::ids::IdHash;
use crate::relay::gaps::ledger::{Gap, GapScope, Skipped};
use crate::relay::gaps::resolve::audit::GapAudit;
use crate::relay::gaps::resolve::resolver::AuditPermit;
use crate::relay::gaps::wal::{Gaps, WalStore, may_be_restored};
use crate::relay::offsets::{self, DebeziumOffset, OffsetLookup};
use crate::relay::replay::{Replay, Selection, StoredEvents};
use crate::source::postgres::{
    Database, Observation, matching_or_written_since, not_written_by, written_before,
};
use crate::source::table::{OutboxFacts, RowCondition, RowSelection, StoredRow};

/// The time for which a command waits for an audit that the user has not asked for.
pub(super) const BRIEF_AUDIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The time that an idle session takes to report its statistics (`PGSTAT_IDLE_INTERVAL`).
const STATISTICS_DELAY: Duration = Duration::from_secs(11);

/// Who runs an audit.
pub(super) enum Auditor<'g> {
    /// `outboxd audit`, which has no limits.
    Command,
    /// A command that only looks ahead. It closes nothing, so it does not wait for the statistics.
    Forecast(&'g Gaps),
    /// The process that reads the slot.
    Stream(&'g Gaps, AuditPermit),
}

impl<'g> Auditor<'g> {
    /// Returns the stream of an audit that stays within its [`AuditLimits`].
    const fn stream(&self) -> Option<&'g Gaps> {
        match self {
            Self::Command => None,
            Self::Forecast(gaps) | Self::Stream(gaps, _) => Some(*gaps),
        }
    }

    /// Gives the sessions time to report their changes so far. The topics have been read by then, so other
    /// connectors may begin their audits.
    async fn wait_for_statistics(self) {
        match self {
            Self::Command => {}
            Self::Forecast(_) => return,
            Self::Stream(_, permit) => drop(permit),
        }
        sleep(scale_interval(STATISTICS_DELAY)).await;
    }
}

/// Audits a gap at once, within the limits of an automatic audit. Returns `None` if those audits are
/// disabled, or if the destination cannot be read back.
pub(super) async fn audit_within_limits(
    config: &PostgresSettings,
    gap: &Gap,
) -> Result<Option<GapAudit>, Failure> {
    if config.gap_audit.max_bytes == 0 || config.sink.records().is_err() {
        return Ok(None);
    }

    let no_stream = Gaps::detached(&WalStore::for_command(config));
    let mut ignore = drop::<MissingEvent>;
    let audit = Box::pin(GapAudit::of_wal(
        config,
        gap,
        Auditor::Forecast(&no_stream),
        &mut ignore,
    ));
    audit.await.map(Some)
}

impl GapAudit {
    /// Audits a gap after [`wait_for_writers`].
    pub(super) async fn of_wal(
        config: &PostgresSettings,
        gap: &Gap,
        auditor: Auditor<'_>,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, Failure> {
        let stream = auditor.stream();
        let limits = stream.map(|_| AuditLimits::new(config));
        let source = &config.source;
        let database = Database::connect(source).await?;
        let mut outboxes = database.stream_facts(source).await?.tables;
        let is_only_outbox = outboxes.len() == 1;
        if gap.has_only_new_tables {
            outboxes.retain(|outbox| gap.covers(&outbox.table.name));
        }
        let events = StoredEvents::Wal(config);
        let now = database.observe(source, &ids(&outboxes)).await?;
        let has_all_rows =
            gap.has_only_new_tables && gap.since.xid.is_none() && gap.since.time.is_none();
        // Transaction ids mean nothing in another cluster.
        let mut gap = gap.clone();
        if gap.system != now.reads.system {
            (gap.since.xid, gap.snapshot_xid, gap.scope) = (None, None, None);
        }
        let store = stream.map_or_else(
            || WalStore::for_command(config),
            |gaps| gaps.store().clone(),
        );
        // A command may have stored a skip since the topic was last read.
        let state = store.refresh(&database).await?;
        if let Some(unavailable) = state.wait() {
            return Err(unavailable.into());
        }
        let mut skipped = state.stored.gaps.ledger.skipped;
        skipped.push(Skipped {
            event: gap.skipped.clone(),
            ..Skipped::default()
        });
        let mut rows = open_rows(config, &skipped, stream.is_none()).await?;
        let changes = Changes::of_gap(&gap, &now.activity);
        let (mut may_be_older, retention, range) = match &gap.scope {
            Some(scope) => {
                let range = (scope.first_xid, Some(scope.last_xid.wrapping_add(1)));
                let retention = scope
                    .doubt
                    .clone()
                    .map_or(Retention::Kept, Retention::Doubtful);
                (scope.may_be_older, retention, Some(range))
            }
            None => {
                let tables = (&database, outboxes.as_slice(), &mut rows);
                let retention = judge_retention(config, &gap, tables, &now, limits).await?;
                // An update moves a row of the gap beyond the gap's last transaction. Statistics that
                // count no insert would not show that.
                let has_end = !changes.may_have_rewritten && now.activity.inserted > 0;
                let range = gap
                    .since
                    .xid
                    .map(|first| (first, has_end.then_some(gap.until_xid)));
                let may_be_older = match range {
                    Some(_) => changes.may_have_rewritten,
                    None => !has_all_rows,
                };
                (may_be_older, retention, range)
            }
        };
        let is_used = retention != Retention::Unused;
        let doubt = retention.into_doubt();

        // Any other reason says more. Without one, a new outbox is no cause for a page.
        let blind_spot = if is_used && gap.has_only_new_tables && !database.counts_rows().await? {
            Some("track_counts is off, so nothing shows whether rows have been deleted".to_owned())
        } else {
            find_unseen_predecessor(&gap)
        };
        let is_doubt_unfounded = doubt.is_none() && blind_spot.is_some() && gap.is_paid();
        let doubt = doubt.or(blind_spot).or_else(|| find_restart(&gap, &now));

        restrict(&mut rows, range, &gap);
        omit_filtered(&mut rows, &gap, config);
        if gap.is_paid() {
            // The broker has acknowledged every row that still existed.
            rows.tables.clear();
        }
        may_be_older |= if is_only_outbox {
            !gap.recreated.is_empty() && !rows.tables.is_empty()
        } else {
            !omit_restored(&database, &mut rows, &gap).await?
        };
        let unread_skip = exclude_skipped(&mut rows, &skipped, limits).await?;
        let omitted_rows = match stream.zip(limits) {
            Some((stream, limits)) => {
                let end = stream.estimate_end(&gap);
                restrict_to_limits(database, &mut rows, &gap, end, may_be_older, limits).await?
            }
            None => {
                drop(database);
                None
            }
        };
        let omitted_rows = omitted_rows.or(unread_skip);

        let assumptions = assume(config, &gap, &skipped, may_be_older, stream);
        let mut result = Self {
            doubt,
            is_doubt_unfounded,
            may_lack_rows: is_used,
            scope: gap.scope.clone(),
            omitted_rows,
            ..Self::compare(&events, rows, &assumptions, on_missing).await?
        };
        // A stored scope has the verdict of the audit that made it.
        let mut is_disturbed = false;
        if result.doubt.is_none() && gap.scope.is_none() && omitted_rows.is_none() {
            auditor.wait_for_statistics().await;
            result.doubt = Box::pin(recheck(config, &gap, &outboxes, &now, limits)).await?;
            is_disturbed = result.doubt.is_some();
        }
        match (&gap.scope, range) {
            // A scope would hide the other rows from later audits.
            _ if omitted_rows.is_some() || is_disturbed => {}
            (Some(scope), _) if result.audit.row_count < scope.rows => {
                let reason = "some of its rows have been deleted or updated since it was first audited, and only an \
                              audit with --all finds the updated ones";
                result.doubt.get_or_insert_with(|| reason.to_owned());
            }
            (None, Some(range)) if stream.is_some() && !result.missing.is_empty() => {
                result.scope = result
                    .narrow(config, (&gap, &skipped), range, may_be_older)
                    .await?;
            }
            _ => {}
        }
        if result.missing.is_empty()
            && (!result.is_complete() || result.may_lack_rows)
            && was_read_by_debezium(config, &gap).await
        {
            (result.doubt, result.omitted_rows) = (None, None);
            result.audit.assume_delivered();
            result.may_lack_rows = false;
        }
        Ok(result)
    }

    /// Returns the smallest range of transactions that contains the unresolved rows.
    async fn narrow(
        &self,
        config: &PostgresSettings,
        (gap, skipped): (&Gap, &[Skipped]),
        range: (u32, Option<u32>),
        may_be_older: bool,
    ) -> Result<Option<GapScope>, Failure> {
        let mut rows = open_rows(config, skipped, false).await?;
        restrict(&mut rows, Some(range), gap);
        if !gap.recreated.is_empty() {
            omit_restored(&Database::connect(&config.source).await?, &mut rows, gap).await?;
        }
        exclude_skipped(&mut rows, skipped, Some(AuditLimits::new(config))).await?;

        let (unresolved, start) = (self.audit.unresolved_ids(), range.0);
        // Transaction ids wrap around, so they are compared by their distance from the start.
        let mut bounds: Option<(u32, u32)> = None;
        let mut on_row = |row: &StoredRow| {
            let id = IdHash::new(row.get(0)?.unwrap_or_default().as_bytes());
            let xid = row.get(1)?.and_then(|xid| xid.parse::<u32>().ok());
            if let Some(xid) = xid.filter(|_| unresolved.contains(id)) {
                let distance = xid.wrapping_sub(start);
                let (first, last) = bounds.unwrap_or((distance, distance));
                bounds = Some((first.min(distance), last.max(distance)));
            }
            Ok(())
        };
        for table in &rows.tables {
            let columns = [&*id_column(&mut rows.translator, table)?, "xmin"];
            let visit = rows
                .reader
                .visit(&table.table, &columns, &table.selection, &mut on_row);
            visit.await?;
        }
        let Some((first, last)) = bounds else {
            return Ok(None);
        };
        let (first_xid, last_xid) = (start.wrapping_add(first), start.wrapping_add(last));
        restrict(
            &mut rows,
            Some((first_xid, Some(last_xid.wrapping_add(1)))),
            gap,
        );
        let mut count = 0;
        for table in &rows.tables {
            count += rows.reader.count(&table.table, &table.selection).await?;
        }
        let counts = &self.audit.counts;
        Ok(Some(GapScope {
            first_xid,
            last_xid,
            // A row that has disappeared since the audit must still count.
            rows: count.max(counts.missing + counts.unknown_rows()),
            missing: (counts.unknown_rows() == 0).then(|| self.audit.unresolved_checksum()),
            may_be_older,
            doubt: self.doubt.clone(),
        }))
    }
}

/// Returns the doubt that the statistics raise now, but did not raise in the `earlier` observation.
async fn recheck(
    config: &PostgresSettings,
    gap: &Gap,
    outboxes: &[OutboxFacts],
    earlier: &Observation,
    limits: Option<AuditLimits>,
) -> Result<Option<String>, Failure> {
    let database = Database::connect(&config.source).await?;
    let now = database.observe(&config.source, &ids(outboxes)).await?;
    let before = Changes::of_gap(gap, &earlier.activity);
    let after = Changes::of_gap(gap, &now.activity);

    // An updated row has left the range of transactions that was compared. A paid debt has no range.
    if after.may_have_rewritten && !before.may_have_rewritten && !gap.is_paid() {
        return Ok(Some("rows were updated during the audit".to_owned()));
    }
    if now.activity.deleted == earlier.activity.deleted {
        return Ok(None);
    }

    let mut rows = open_rows(config, &[], false).await?;
    let tables = (&database, outboxes, &mut rows);
    let retention = judge_retention(config, gap, tables, &now, limits).await?;
    Ok(retention.into_doubt())
}

/// Returns the doubt that remains about a recreated outbox whose own rows have all been sent.
fn find_unseen_predecessor(gap: &Gap) -> Option<String> {
    let reason = "an outbox was recreated, and a table that had its name in between would have left no trace";
    let is_recreated = !gap.recreated.is_empty() && gap.backfill.is_some() && gap.is_paid();
    is_recreated.then(|| reason.to_owned())
}

/// Returns the doubt about a precaution whose transaction IDs a restored server may have reused.
fn find_restart(gap: &Gap, now: &Observation) -> Option<String> {
    let reason = "the server has restarted, and if its files were restored from a copy, only an audit \
                  with --all finds every missing event";
    let is_doubtful =
        gap.is_precaution() && gap.since.xid.is_some() && may_be_restored(&gap.since, now);
    is_doubtful.then(|| reason.to_owned())
}

fn ids<'o>(outboxes: impl IntoIterator<Item = &'o OutboxFacts>) -> Vec<RelationId> {
    outboxes.into_iter().map(|outbox| outbox.table.id).collect()
}

/// Waits until every transaction that wrote in the gap has had time to report. With `needs_stream`,
/// also waits until the slot has passed them. Returns a reason at once if one is still open.
pub(super) async fn wait_for_writers(
    config: &PostgresSettings,
    gap: &Gap,
    needs_stream: bool,
) -> Result<Option<String>, Failure> {
    // An earlier audit has waited already.
    if gap.scope.is_some() {
        return Ok(None);
    }

    let source = &config.source;
    let database = Database::connect(source).await?;
    let outboxes = database.stream_facts(source).await?.tables;
    let tables = ids(outboxes.iter().filter(|it| gap.covers(&it.table.name)));
    if let Some(writer) = database.open_writer(&tables, Xid(gap.until_xid)).await? {
        let reason = format!("transaction {writer} wrote to the outbox and has not ended");
        return Ok(Some(reason));
    }
    let slot = database.slot_facts(&source.slot).await?;
    let end = slot.and_then(|slot| slot.server_lsn);
    // An open session would block a smart shutdown.
    drop(database);
    sleep(scale_interval(STATISTICS_DELAY)).await;
    while needs_stream && !has_slot_passed(config, end).await? {
        sleep(scale_interval(STATISTICS_DELAY)).await;
    }
    Ok(None)
}

async fn has_slot_passed(
    config: &PostgresSettings,
    position: Option<Lsn>,
) -> Result<bool, Failure> {
    let database = Database::connect(&config.source).await?;
    let slot = database.slot_facts(&config.source.slot).await?;
    Ok(slot.is_some_and(|slot| slot.confirmed_flush_lsn >= position))
}

async fn open_rows(
    config: &PostgresSettings,
    skipped: &[Skipped],
    is_ordered: bool,
) -> Result<Replay, Failure> {
    let mut config = config.clone();
    if !is_ordered {
        // Without a configured order, choosing one can scan every table.
        config.source.snapshot_order = vec![RowSelection::WRITE_ORDER.to_owned()];
    }
    let mut rows = Replay::open(&StoredEvents::Wal(&config), &Selection::default()).await?;
    for table in &mut rows.tables {
        let transactions = skipped.iter().filter_map(|it| it.transaction);
        table
            .selection
            .conditions
            .extend(transactions.map(not_written_by));
        if !is_ordered {
            table.selection.order_by.clear();
        }
    }
    Ok(rows)
}

/// Leaves out the restored rows of the gap's recreated tables. Returns `false` if such a table has
/// none, because its earlier rows may then have been copied in another way.
async fn omit_restored(database: &Database, rows: &mut Replay, gap: &Gap) -> Result<bool, Failure> {
    let mut is_separated = true;
    for table in &mut rows.tables {
        if gap.recreated.contains(&table.table.name().to_string()) {
            let restored = database.restored_rows(&table.table).await?;
            is_separated &= restored.is_some();
            table
                .selection
                .conditions
                .extend(restored.map(|it| it.others));
        }
    }
    Ok(is_separated)
}

/// Leaves out the rows that an abandoned snapshot would not have sent either.
fn omit_filtered(rows: &mut Replay, gap: &Gap, config: &PostgresSettings) {
    let (Some(xid), Some(filter)) = (gap.snapshot_xid, &config.capture.snapshot_filter) else {
        return;
    };
    for table in &mut rows.tables {
        let condition = matching_or_written_since(filter, Xid(xid));
        table.selection.conditions.push(condition);
    }
}

/// Restricts the rows to the gap's tables and to a half-open range of transactions.
fn restrict(rows: &mut Replay, range: Option<(u32, Option<u32>)>, gap: &Gap) {
    rows.tables.retain(|table| gap.covers(table.table.name()));
    let Some((first, end)) = range else {
        return;
    };
    for table in &mut rows.tables {
        let conditions = &mut table.selection.conditions;
        conditions.push(RowCondition::SinceTransaction(Xid(first)));
        conditions.extend(end.map(Xid).map(written_before));
    }
}

/// Returns what the gap and the stream imply about the gap's rows.
fn assume(
    config: &PostgresSettings,
    gap: &Gap,
    skipped: &[Skipped],
    may_be_older: bool,
    stream: Option<&Gaps>,
) -> Assumptions {
    let (streamed, is_complete) = stream.map(|gaps| gaps.streamed_during(gap)).unzip();
    let has_delivery_timestamps = config.router.timestamp_column.is_none();
    Assumptions {
        skipped: skipped.to_vec(),
        are_skips_unknown: false,
        // A backfill may leave rows out, so it must not close another gap.
        backfilled: Vec::new(),
        sent_after: gap.since.time.filter(|_| has_delivery_timestamps),
        new_since: may_be_older.then(|| gap.since.time.unwrap_or(i64::MAX)),
        streamed: streamed.unwrap_or_default(),
        // An updated row may no longer match the event that was streamed.
        is_rest_unsent: is_complete == Some(true) && !may_be_older,
        // An update or a migration changes the values too, which must not turn a precaution into a warning.
        may_reuse_keys: !(gap.is_tentative && (may_be_older || gap.is_routine)),
        unsent_checksum: gap.scope.as_ref().and_then(|scope| scope.missing),
        may_omit_twins: true,
        tolerates_unreadable: true,
        tolerates_outage: false,
        waits_for_capture: false,
        limits: stream.map(|_| AuditLimits::new(config)),
        seeks_only_losses: stream.is_some() && gap.is_tentative,
    }
}

/// Returns whether Debezium's stored offset accounts for the slot's move.
pub(super) async fn was_read_by_debezium(config: &PostgresSettings, gap: &Gap) -> bool {
    let Some(position) = gap.moved_to.filter(|_| gap.was_read && !gap.is_tentative) else {
        return false;
    };
    let offset = find_debezium_offset(config).await;
    offset.is_some_and(|offset| !offset.is_behind(Lsn::new(position)))
}

async fn find_debezium_offset(config: &PostgresSettings) -> Option<DebeziumOffset> {
    // outboxd's own offset also passes the events that nobody delivered.
    match offsets::find_debezium_offset(config).await {
        OffsetLookup::There(offset) => Some(offset),
        OffsetLookup::None | OffsetLookup::Unknown(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::wal::findings::samples;

    #[test]
    fn nothing_is_assumed_about_a_gap_with_an_unknown_start_and_stream() {
        let config = samples::config();
        let gap = Gap::default();
        assert!(!assume(&config, &gap, &[], false, None).is_rest_unsent);

        let assumptions = assume(&config, &gap, &[], true, None);
        assert_eq!(assumptions.new_since, Some(i64::MAX));
        assert_eq!(assumptions.sent_after, None);
    }
}
