//! The gaps of a change log, whose ledger is stored beside its position.
//!
//! Rows do not show the transaction that wrote them, so a gap's rows are selected by their creation
//! time, and the older ones are checked before it closes. Whether any row has been deleted is known
//! only if the server keeps a record of that.
//!
//! After a known loss, or for an outbox that was not being read, a row without a record is missing.
//! After an incident that may have lost nothing, it is missing only if its time is in the period in
//! every time zone, and is otherwise of unknown age. A gap also stays unknown if the table lists or
//! the routing have changed since it opened.

use std::collections::HashSet;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::sleep;

use super::audit::{AuditAttempt, GapAudit};
use super::list::GapList;
use super::resolver::{AuditPermit, AuditedLog};
use crate::clock;
use crate::config::Settings;
use crate::model::{ExponentialBackoff, TableName, scale_interval};
use crate::relay::audit::{
    Assumptions, AuditLimits, MissingEvent, Omission, TIME_ZONE_MS, exclude_skipped,
};
use crate::relay::changes::{ChangeConfig, LedgerAccess};
use crate::relay::error::Failure;
use crate::relay::gaps::changes::ChangeLedger;
use crate::relay::gaps::ledger::{AuditResult, Gap, GapScope, Skipped, replace_gap, routing_hash};
use crate::relay::replay::{Replay, SelectedRows, Selection, StoredEvents};
use crate::source::changes::{ChangeSource, Deletions, EarlierRows, StoredTables};
use crate::source::table::RowCondition;

/// The interval at which the ledger is checked for open gaps.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The bounds of the pause between the audits of two tentative gaps. It doubles, because some tools
/// give a reason for one all the time.
const MIN_PAUSE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(3600);

pub(super) async fn list(config: &dyn ChangeConfig) -> Result<GapList, Failure> {
    let ledger = LedgerAccess::open(config).await?.read().await?;
    Ok(GapList::new(&ledger, routing(config), None))
}

pub(super) async fn audit(
    config: &dyn ChangeConfig,
    gap: &Gap,
    on_missing: &mut dyn FnMut(MissingEvent),
) -> Result<AuditAttempt, Failure> {
    let ledger = LedgerAccess::open(config).await?.read().await?;
    let result = audit_rows(config, gap, &ledger.skipped, None, on_missing);
    Ok(AuditAttempt::Done(Box::new(Box::pin(result).await?)))
}

fn routing(config: &dyn ChangeConfig) -> u32 {
    routing_hash(config.settings(), config.change_source().origin().tables)
}

/// Audits the rows of a gap's period, and doubts the result if an older row has no record. That row can
/// be backdated, but it is not sent, because it can also be one that `snapshot.mode=no_data` left out.
async fn audit_rows(
    config: &dyn ChangeConfig,
    gap: &Gap,
    skipped: &[Skipped],
    limits: Option<AuditLimits>,
    on_missing: &mut dyn FnMut(MissingEvent),
) -> Result<GapAudit, Failure> {
    let start = gap.since.time;
    let mut reported = HashSet::new();
    let report = &mut |event: MissingEvent| {
        reported.insert((event.table.clone(), event.id.clone()));
        on_missing(event);
    };
    let mut result = Box::pin(audit_since(start, config, gap, skipped, limits, report)).await?;
    if start.is_none() || result.doubt.is_some() || result.omission().is_some() {
        return Ok(result);
    }

    // Counts would not do, because the reported events may be sent meanwhile.
    let mut has_older_loss = false;
    let compare = &mut |event: MissingEvent| {
        has_older_loss |= !reported.contains(&(event.table, event.id));
    };
    let whole = Box::pin(audit_since(None, config, gap, skipped, limits, compare)).await?;
    let has_older_unknown = whole.audit.counts.unknown_rows() > result.audit.counts.unknown_rows();
    if has_older_loss || has_older_unknown || whole.omission().is_some() {
        let reason = "rows with an earlier creation time are not known to be delivered; if the application can \
                      backdate that time, check them with `outboxd audit FILE --all`";
        result.doubt = Some(reason.to_owned());
    }
    Ok(result)
}

async fn audit_since(
    start: Option<i64>,
    config: &dyn ChangeConfig,
    gap: &Gap,
    skipped: &[Skipped],
    limits: Option<AuditLimits>,
    on_missing: &mut dyn FnMut(MissingEvent),
) -> Result<GapAudit, Failure> {
    let events = StoredEvents::Changes(config);
    let mut rows = Replay::open(&events, &Selection::default()).await?;
    rows.tables.retain(|rows| gap.covers(rows.table.name()));
    let tables = Vec::from_iter(rows.tables.iter().map(|rows| rows.table.name().clone()));

    // The broker has acknowledged every row that still existed.
    let are_rows_sent = gap.is_paid();
    if are_rows_sent {
        rows.tables.clear();
    }
    for table in &mut rows.tables {
        let condition = written_since(table, start);
        table.selection.conditions.extend(condition);
    }
    let unread_skip = exclude_skipped(&mut rows, skipped, limits).await?;

    let catalog = config.change_source().connect_to_tables().await?;
    let omitted_rows = match limits {
        Some(limits) => find_excess(&*catalog, &rows, limits).await?,
        None => None,
    };
    if omitted_rows.is_some() {
        rows.tables.clear();
    }

    let may_be_older = may_have_older_rows(gap, config.change_source().earlier_rows());
    let assumptions = Assumptions {
        new_since: may_be_older.then(|| gap.since.time.unwrap_or(i64::MAX)),
        skipped: skipped.to_vec(),
        may_omit_twins: true,
        tolerates_unreadable: true,
        // A row that was never captured must not pass for a pending one.
        waits_for_capture: true,
        limits,
        ..Assumptions::default()
    };
    let mut result = GapAudit::compare(&events, rows, &assumptions, on_missing).await?;
    result.omitted_rows = omitted_rows.or(unread_skip);
    result.scope = may_be_older.then(|| GapScope {
        may_be_older,
        ..GapScope::default()
    });

    // This comes last, so that it includes the rows that were deleted during the audit.
    let mut deletions = Vec::new();
    for table in tables {
        deletions.push((catalog.deletions(&table).await?, table));
    }
    let is_seen = |(deletions, _): &(Deletions, _)| *deletions == Deletions::Seen;
    result.is_doubt_unfounded = are_rows_sent && !deletions.iter().any(is_seen);
    result.doubt = find_doubt(gap, &deletions);

    // The outbox with the missing events may no longer be listed.
    if !gap.is_tentative && gap.is_rerouted(routing(config)) {
        let reason = "the table lists or the routing have changed since the gap opened";
        result.doubt.get_or_insert_with(|| reason.to_owned());
    }
    Ok(result)
}

/// Returns whether a row is missing only if its creation time places it in the gap. That holds for a
/// suspicion, also after it has found a loss, unless it names an unread outbox whose rows are all owed.
fn may_have_older_rows(gap: &Gap, earlier_rows: EarlierRows) -> bool {
    if let Some(scope) = &gap.scope {
        return scope.may_be_older;
    }

    let names_unread_outbox = !gap.is_routine && !gap.tables.is_empty();
    gap.is_precaution() && !(names_unread_outbox && earlier_rows != EarlierRows::LeftOut)
}

/// Returns the condition for the rows that can have been committed after a time, in Unix milliseconds.
/// Its margin covers any time zone that the column may have, and transactions of up to two hours.
fn written_since(rows: &SelectedRows, time: Option<i64>) -> Option<RowCondition> {
    rows.created_since(time? - TIME_ZONE_MS)
}

/// Returns the limit that the selected rows exceed, if any.
async fn find_excess(
    catalog: &dyn StoredTables,
    rows: &Replay,
    limits: AuditLimits,
) -> Result<Option<Omission>, Failure> {
    let mut bytes = 0;
    let mut count = 0;
    for SelectedRows {
        table, selection, ..
    } in &rows.tables
    {
        bytes += catalog.size(table.name()).await?;
        if bytes > limits.table_bytes {
            return Ok(Some(Omission::TableBytes));
        }
        count += rows.reader.count(table, selection).await?;
    }
    Ok((count > limits.rows as u64).then_some(Omission::Memory))
}

/// Returns a reason if the gap may contain events that have no row.
fn find_doubt(gap: &Gap, tables: &[(Deletions, TableName)]) -> Option<String> {
    if tables.len() < gap.tables.len().max(1) {
        return Some(
            "its outbox table no longer exists under that name, or the role cannot see it"
                .to_owned(),
        );
    }
    // The server forgets deletions when it restarts.
    if let Some(result) = gap.result.as_ref().filter(|_| gap.is_paid()) {
        return Some(result.summary.clone());
    }

    // A new outbox owes only the rows that it has, like those of a first start. A suspicion about one
    // names the table, and has no start.
    let is_new_outbox = gap.has_only_new_tables
        || gap.is_precaution() && !gap.tables.is_empty() && gap.since.time.is_none();

    tables.iter().find_map(|(deletions, table)| match deletions {
        Deletions::NoneSince(_) if is_new_outbox => None,
        Deletions::NoneSince(time) if gap.since.time >= Some(time.unix_micros() / 1000) => None,
        Deletions::NoneSince(_) => Some(format!(
            "the server's record of deletions from {table} does not reach back to the start of the gap"
        )),
        Deletions::Seen => Some(format!(
            "rows have been deleted from {table}, and they may have been written in the gap"
        )),
        Deletions::Unknown(reason) => Some(format!(
            "it is unknown whether rows have been deleted from {table}: {reason}"
        )),
    })
}

/// The gaps of a connector that is running.
#[derive(Clone)]
pub(in crate::relay) struct ChangeLogGaps {
    settings: Settings,
    source: Arc<dyn ChangeSource>,
    ledger: ChangeLedger,
    /// The time before which no tentative gap is audited, and the pause after the next one.
    pacing: Arc<Mutex<(Instant, ExponentialBackoff)>>,
}

impl ChangeLogGaps {
    pub(in crate::relay) fn new(config: &dyn ChangeConfig, ledger: ChangeLedger) -> Self {
        let pauses = ExponentialBackoff::new(scale_interval(MIN_PAUSE), MAX_PAUSE);
        Self {
            settings: config.settings().clone(),
            source: config.change_source(),
            ledger,
            pacing: Arc::new(Mutex::new((clock::now(), pauses))),
        }
    }
}

impl ChangeConfig for ChangeLogGaps {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn change_source(&self) -> Arc<dyn ChangeSource> {
        Arc::clone(&self.source)
    }
}

impl AuditedLog for ChangeLogGaps {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn routing(&self) -> u32 {
        routing(self)
    }

    fn can_store(&self) -> bool {
        true
    }

    async fn open_gaps(&self) -> Vec<Gap> {
        loop {
            sleep(scale_interval(CHECK_INTERVAL)).await;
            let open = self.ledger.gaps().open;
            if self.ledger.is_reading() && !open.is_empty() {
                return open;
            }
        }
    }

    async fn wait_until_explained(&self, _: &Gap) {
        pending().await
    }

    async fn wait_until_auditable(&self, gap: &Gap) -> Result<Option<String>, Failure> {
        // The periods overlap, so the audit would report the same events a second time.
        let has_loss = |other: &Gap| other.result.iter().any(|result| result.missing > 0);
        let is_due =
            clock::now() >= self.pacing.lock().0 && !self.ledger.gaps().all().any(has_loss);
        Ok((gap.is_precaution() && !is_due).then(|| "another audit was recent".to_owned()))
    }

    async fn audit(&self, gap: &Gap, _permit: AuditPermit) -> Result<GapAudit, Failure> {
        if gap.is_precaution() {
            let (not_before, pauses) = &mut *self.pacing.lock();
            *not_before = clock::now() + pauses.next_delay();
        }

        let limits = AuditLimits::new(&self.settings);
        let skipped = self.ledger.gaps().skipped;
        audit_rows(self, gap, &skipped, Some(limits), &mut drop).await
    }

    async fn replace(&self, old: &Gap, new: Option<&Gap>) -> Result<bool, Failure> {
        let replace = self
            .ledger
            .update(|gaps| replace_gap(&mut gaps.open, old, new));
        replace.await
    }

    async fn add_unverified(&self, gap: &Gap, result: &AuditResult) -> Result<Gap, Failure> {
        let extend = self.ledger.update(|gaps| {
            let mut period = gap.to_unverified(gaps.unverified.take(), result);
            // A command that closes the earlier period must not close this one.
            period.id = gap.id;
            gaps.unverified.insert(period).clone()
        });
        extend.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Timestamp;
    use crate::relay::gaps::ledger::GapBoundary;

    #[test]
    fn only_a_record_of_deletions_that_covers_a_gap_proves_it() {
        let at = |seconds: i64| Timestamp::from_unix_micros(seconds * 1_000_000);
        let table = TableName {
            schema: "shop".to_owned(),
            name: "outbox".to_owned(),
        };
        let purge = Gap {
            since: GapBoundary::from_time(Some(at(100))),
            ..Gap::default()
        };
        let restore = Gap::default();
        let new_outbox = Gap {
            has_only_new_tables: true,
            ..Gap::default()
        };
        let precaution = Gap {
            is_tentative: true,
            ..purge.clone()
        };
        let unknown = Deletions::Unknown(String::new());

        for (gap, deletions, is_proven) in [
            (&purge, Deletions::NoneSince(at(100)), true),
            (&purge, Deletions::NoneSince(at(101)), false),
            (&purge, Deletions::Seen, false),
            (&purge, unknown.clone(), false),
            (&restore, Deletions::NoneSince(at(0)), false),
            (&new_outbox, Deletions::NoneSince(at(101)), true),
            (&new_outbox, Deletions::Seen, false),
            (&precaution, Deletions::NoneSince(at(100)), true),
            (&precaution, Deletions::NoneSince(at(101)), false),
            (&precaution, Deletions::Seen, false),
            (&precaution, unknown, false),
        ] {
            let doubt = find_doubt(gap, &[(deletions.clone(), table.clone())]);
            assert_eq!(doubt.is_none(), is_proven, "{gap:?} {deletions:?}");
        }
        assert!(find_doubt(&purge, &[]).is_some());
    }
}
