//! Gathers the evidence about each table, and has its selection, mark, order and clocks judged.

use std::collections::HashSet;

use super::evidence::{Queries, WorkerEvidence};
use super::sample::{SCANNED_BYTES, find_kind_columns};
use super::verdict::{Reason, WorkerVerdict};
use super::{
    TableHistory, WorkerHistory, find_worker_records, mark, order, schedule, selection, zones,
};
use crate::clock;
use crate::config::{OnRefusal, PollConfig};
use crate::model::finding::Finding;
use crate::model::{Cause, MappingOptions, RelationId};
use crate::relay::sampler::{Extent, RowSampler, SampledRow};
use crate::relay::{BacklogReport, Failure, PolledOutboxes, StoredEvents};
use crate::router::{Expression, MessageOptions};
use crate::source::poll::{DeadRow, DeadSelection, Rehearsal, TableMapping, is_claimed_status};

/// The number of dead rows whose keys are compared with those of pending rows.
const MAX_DEAD_ROWS: usize = 1000;

/// Compares what a connector would do with what the worker has done. `findings` and `backlogs` are
/// those of `outboxd check`. The differences between messages are part of the history only.
///
/// # Errors
/// Fails if the tables cannot be read, unless the verdict already has a reason against the takeover.
pub(crate) async fn examine_takeover(
    config: PollConfig<'_>,
    mut findings: Vec<Finding>,
    backlogs: &[(RelationId, BacklogReport)],
) -> Result<(WorkerHistory, WorkerVerdict), Failure> {
    // The rows decide whether these findings matter.
    findings.retain(|finding| finding.cause != Some(Cause::DefaultMark));
    for (_, backlog) in backlogs {
        findings.retain(|finding| !backlog.stranded_findings.contains(finding));
    }

    let mut verdict = WorkerVerdict::default();
    for finding in &findings {
        verdict.add_finding(finding);
    }

    let mut history = WorkerHistory::default();
    let examination = async {
        history = Box::pin(find_worker_records(&StoredEvents::Polled(config))).await?;
        Box::pin(examine_tables(
            config,
            &history.tables,
            backlogs,
            &mut verdict,
        ))
        .await
    };
    let result: Result<(), Failure> = examination.await;
    match result {
        Ok(()) => {}
        Err(error) if verdict.blockers.is_empty() && verdict.doubts.is_empty() => {
            return Err(error);
        }
        Err(error) => verdict.not_compared.push(format!(
            "anything else, because the rows cannot be read: {error}"
        )),
    }
    Ok((history, verdict))
}

struct RehearsedTable {
    table: TableMapping,
    rehearsal: Rehearsal,
    /// The dead rows, if they hold back their keys.
    dead: Vec<DeadRow>,
}

async fn rehearse_tables(
    config: PollConfig<'_>,
    backlogs: &[(RelationId, BacklogReport)],
) -> Result<Vec<RehearsedTable>, Failure> {
    let PolledOutboxes {
        session, tables, ..
    } = PolledOutboxes::open(config).await?;

    let mut rehearsed = Vec::new();
    for table in tables {
        let has_dead_rows = backlogs
            .iter()
            .any(|(id, report)| *id == table.relation().id && report.backlog.dead > 0);
        let mut dead = Vec::new();
        if has_dead_rows && config.polling.on_refusal == OnRefusal::Hold {
            dead = session
                .dead_rows(&table, &DeadSelection::All, MAX_DEAD_ROWS)
                .await?;
        }

        let rehearsal = session.rehearse(&table).await?;
        rehearsed.push(RehearsedTable {
            table,
            rehearsal,
            dead,
        });
    }
    Ok(rehearsed)
}

async fn examine_tables(
    config: PollConfig<'_>,
    histories: &[TableHistory],
    backlogs: &[(RelationId, BacklogReport)],
    verdict: &mut WorkerVerdict,
) -> Result<(), Failure> {
    // This session ends first, because the reader's transaction may take a pool's only connection.
    let tables = Box::pin(rehearse_tables(config, backlogs)).await?;
    let (mut sampler, _) = RowSampler::open(&StoredEvents::Polled(config)).await?;

    for RehearsedTable {
        table,
        rehearsal,
        dead,
    } in &tables
    {
        let relation = table.relation();
        let history = histories
            .iter()
            .find(|history| history.relation.id == relation.id);
        let backlog = backlogs.iter().find(|(id, _)| *id == relation.id);
        let (Some(history), Some((_, backlog)), Some(_)) = (history, backlog, &rehearsal.ready)
        else {
            verdict.doubt(format!(
                "The pending rows of {} could not be examined. See `outboxd check FILE`.",
                table.name()
            ));
            continue;
        };

        let kind_columns = find_kind_columns(relation);
        let order_by = Vec::from_iter(table.order_columns().into_iter().map(str::to_owned));
        let mut queries = Queries {
            source: sampler.source(table.table(), SCANNED_BYTES),
            order_by: &order_by,
            verdict: &mut *verdict,
        };
        let mut evidence = WorkerEvidence {
            name: table.name(),
            rehearsal,
            created: table.created(),
            delivered: &history.delivered,
            now: clock::unix_millis(),
            ready: queries
                .read_pending(rehearsal.ready.as_ref(), &kind_columns)
                .await?,
            scheduled: queries
                .read_pending(rehearsal.scheduled.as_ref(), &kind_columns)
                .await?,
        };
        let postponed = schedule::read_postponed(&evidence, &mut queries).await?;
        evidence.ready.extend(postponed);
        judge_stranded_rows(&evidence, backlog, &mut queries).await?;
        queries
            .test_selection(&evidence, &table.event_columns().id)
            .await?;

        judge_dead_rows(&evidence, dead, verdict);
        judge_default_mark(&evidence, table, verdict);
        selection::judge(&evidence, verdict);
        selection::judge_kinds(&evidence, relation, &kind_columns, verdict);
        schedule::judge(&evidence, verdict);
        mark::judge(&evidence, verdict);
        let key = find_shared_key(config, table);
        order::judge(&evidence, key, verdict);
        // The key is not sent beside a routing key. Documents have no order across partitions.
        let can_be_constant =
            config.common.sink.capabilities().has_routing_key && !rehearsal.order.is_empty();
        order::judge_key(&evidence, key, can_be_constant, verdict);
        zones::judge(&evidence, verdict);
    }
    Ok(())
}

/// Returns the name of the key's column, unless there is no key or it is the event id in any spelling.
fn find_shared_key<'t>(config: PollConfig<'_>, table: &'t TableMapping) -> Option<&'t str> {
    let columns = table.event_columns();
    let expression = config
        .common
        .router
        .message()
        .expression(MessageOptions::KEY);
    let is_id = expression.and_then(Expression::as_column) == Some(columns.id.as_str());
    (table.has_shared_keys() && !is_id).then_some(columns.key.as_str())
}

/// Reports the rows that outboxd would never send, unless the worker is busy with all of them.
async fn judge_stranded_rows(
    evidence: &WorkerEvidence<'_>,
    backlog: &BacklogReport,
    queries: &mut Queries<'_>,
) -> Result<(), Failure> {
    let stranded = &backlog.stranded;
    let states = stranded.by_state.iter();
    let claimed = states.filter(|(state, _)| is_claimed_status(state));
    let mut is_harmless = claimed.map(|(_, count)| count).sum::<u64>() == stranded.count;

    if !is_harmless
        && !evidence.has_status()
        && let Some(condition) = &evidence.rehearsal.stranded
    {
        let (rows, extent) = queries.read("stranded", &[condition]).await?;
        let is_in_progress = |row: &SampledRow| {
            evidence.is_claimed(row) && !selection::is_left_behind(evidence, row)
        };
        is_harmless = extent == Extent::All && !rows.is_empty() && rows.iter().all(is_in_progress);
    }

    let verdict = &mut *queries.verdict;
    let reasons = backlog
        .stranded_findings
        .iter()
        .map(|finding| Reason::from(finding.to_string()));
    if !is_harmless {
        verdict.blockers.extend(reasons);
    } else if stranded.is_partial {
        verdict.doubts.extend(reasons);
    } else if stranded.count > 0 {
        verdict.notes.push(format!(
            "The worker has claimed {stranded} of {}. outboxd does not send such rows unless {} matches them, so \
             confirm with `outboxd status FILE` that none remain once the worker has stopped.",
            evidence.name,
            MappingOptions::PENDING
        ));
    }
    Ok(())
}

/// Reports an old failed row that would hold back pending rows with its key.
fn judge_dead_rows(evidence: &WorkerEvidence<'_>, dead: &[DeadRow], verdict: &mut WorkerVerdict) {
    let keys = evidence
        .pending()
        .filter_map(|row| row.record()?.key.as_deref());
    let keys: HashSet<&[u8]> = keys.collect();
    let is_holding = |row: &&DeadRow| {
        row.key
            .as_ref()
            .is_some_and(|key| keys.contains(key.as_bytes()))
    };

    if let Some(row) = dead.iter().find(is_holding) {
        verdict.blockers.push(Reason {
            text: format!(
                "Dead row {:?} of {} would hold back pending rows with its key. Discard it with `outboxd dead \
                 discard FILE`, or let later rows overtake rejected ones.",
                row.id, evidence.name
            ),
            lines: vec![("outboxd.poll.refused", "skip".to_owned())],
        });
    }
}

/// Reports defaults that look like a mark. A new pending row shows that the application overrides them.
fn judge_default_mark(
    evidence: &WorkerEvidence<'_>,
    table: &TableMapping,
    verdict: &mut WorkerVerdict,
) {
    if let Some(mut finding) = table.default_mark_warning() {
        finding.is_hazard = !evidence.has_new_pending_row();
        verdict.add_finding(&finding);
    }
}
