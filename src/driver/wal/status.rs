//! Status of a PostgreSQL replication slot.

mod expiry;
mod text;
mod unsent_rows;

use serde::Serialize;
use serde_json::json;

use crate::config::PostgresSettings;
use crate::driver::status::{
    GapStatus, PendingEvents, Remark, SourceBacklog, Summary, UpgradeCheck, causes_of,
};
use crate::driver::{CommandError, Output};
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, OldestEvent, Operations, SlotView};
use crate::relay::wal::findings::check_omitted_operations;
use crate::relay::wal::{Outcome, Survey, check_standby_lag};
use crate::relay::{
    ExpectedGap, GapForecast, GapList, WalStore, inspect_server, review_missing_slot,
    review_older_rows,
};
use crate::source::advisory::Advisory;
use crate::source::postgres::findings::diagnose_login;
use crate::source::postgres::{Database, Pending, ServerFacts, SlotFacts, SlotHolder, SourceError};
use expiry::SlotExpiry;

pub(super) async fn summarize(
    config: &PostgresSettings,
    output: &dyn Output,
) -> Result<Summary, CommandError> {
    let describe_error = |error| CommandError::failed(diagnose_login(&error, &config.source));
    let status = Box::pin(fetch_status(config, output))
        .await
        .map_err(describe_error)?;
    let has_position = status.exists
        || status.backlog.is_in_snapshot
        || status.causes.contains(&Cause::TableAwaited);
    let is_healthy = status.problems.is_empty() && has_position && status.gaps.open.is_empty();
    let upgrade = UpgradeCheck {
        text: status.format_upgrade(&config.source),
        is_safe: status.ready_for_upgrade,
    };
    Ok(Summary {
        details: status.to_details(),
        json: json!(status),
        pending: status.pending,
        causes: status.causes,
        blockers: Vec::new(),
        backlog: status.backlog,
        is_healthy,
        upgrade: Some(upgrade),
    })
}

/// Returns the state of the configured slot, or of the slot that retains WAL in its place.
pub(super) async fn inspect_slot(config: &PostgresSettings) -> Result<Option<SlotView>, Finding> {
    let source = &config.source;
    let slot = async {
        let database = Database::connect(source).await?;
        let configured = database.slot_facts(&source.slot).await?;
        if configured.as_ref().is_some_and(|slot| !slot.is_lost()) {
            return Ok(configured);
        }

        let recovery = database.slot_facts(&source.slot.recovery()).await?;
        let holding = database.slot_facts(&source.slot.holding()).await?;
        Ok::<_, SourceError>(recovery.or(configured).or(holding))
    };
    let slot = slot.await.map_err(|error| diagnose_login(&error, source))?;
    Ok(slot.as_ref().map(SlotFacts::view))
}

async fn fetch_status(
    config: &PostgresSettings,
    output: &dyn Output,
) -> Result<SlotStatus, SourceError> {
    let source = &config.source;
    let database = Database::connect(source).await?;
    let facts = inspect_server(source, &database, |it| output.notice(&it)).await?;
    let mut survey = Survey::for_command(&database, &WalStore::for_command(config), facts).await?;
    let outcome = survey.rehearse(&database).await;
    review_older_rows(&mut survey).await;
    if outcome == Outcome::FirstStart {
        review_missing_slot(&mut survey, source).await;
    }
    let facts = &survey.facts;

    let mut unchecked = survey.unknown.clone();
    let standby_finding = check_standby_lag(&database, &source.slot).await;
    let standby_finding = standby_finding
        .or_unknown("the standbys", &mut unchecked)?
        .flatten();

    let unknown = |reason| (Pending::Unknown(reason), OldestEvent::Unknown);
    let (pending, oldest) = match &standby_finding {
        // Peeking into the slot would also block on the standbys.
        Some(_) => unknown("the server is waiting for its standbys".to_owned()),
        None => match database.slot_backlog(&facts.stream, source).await {
            Ok(backlog) => (backlog.count, backlog.oldest),
            Err(error) => unknown(error.to_string()),
        },
    };

    let expected = match Box::pin(GapForecast::of_wal(&database, &survey)).await {
        Ok(forecast) => forecast.expected,
        Err(error) => vec![ExpectedGap::undetermined(&error.to_string())],
    };
    let mut is_claimed = false;
    if facts.stream.slot.is_none() || survey.situation.owes_snapshot() {
        let claimant = database.slot_claimant(&source.slot).await;
        let claimant = claimant.or_unknown("for a running snapshot", &mut unchecked)?;
        is_claimed = claimant.flatten().is_some();
    }
    let has_bypass = expected.iter().any(ExpectedGap::is_ongoing);
    let mut problems = collect_problems(&survey, outcome, is_claimed, has_bypass);
    problems.extend(standby_finding);

    let mut status = SlotStatus::new(&survey, problems, pending, oldest);
    status.add_expected_gaps(expected);

    status.add_first_start(&survey, is_claimed);
    let is_running = is_claimed || status.active;
    status.backlog.unsent_rows = unsent_rows::count(&database, &survey, is_running).await;

    let omitted = check_omitted_operations(&facts.stream, source);
    status
        .causes
        .extend(omitted.iter().filter_map(|finding| finding.cause));
    let warnings = omitted.iter().chain(&unchecked);
    status.warnings = warnings.map(Remark::from).collect();
    Ok(status)
}

/// Status of a replication slot.
///
/// Scripts depend on the JSON form: keys may be added but never renamed. LSNs use PostgreSQL's text
/// format, and unknown values are null.
#[derive(Debug, Serialize)]
struct SlotStatus {
    slot: String,
    exists: bool,
    /// The slot that holds the position of an unfinished first start, if there is one.
    holding_slot: Option<HoldingSlotStatus>,
    /// The slot that holds a new position after the loss of this one, if there is one.
    recovery_slot: Option<RecoverySlotStatus>,
    active: bool,
    active_pid: Option<i32>,
    application: Option<String>,
    role: Option<String>,
    client: Option<String>,
    inactive_since: Option<String>,
    /// The deadline for reading the slot, if it is inactive and the server has a timeout.
    slot_expiry: Option<SlotExpiry>,
    wal_status: Option<String>,
    invalidation_reason: Option<String>,
    confirmed_lsn: Option<String>,
    restart_lsn: Option<String>,
    current_lsn: Option<String>,
    /// WAL written since the last confirmed position.
    confirmed_lag_bytes: Option<u64>,
    /// WAL not yet sent to the consumer.
    unread_bytes: Option<u64>,
    /// WAL that the server retains for the slot.
    retained_wal_bytes: Option<u64>,
    /// WAL that can still be written before the slot may be invalidated; null if there is no limit.
    safe_wal_bytes: Option<i64>,
    /// The limit as displayed by the server; -1 means unlimited.
    max_slot_wal_keep_size: Option<String>,
    ready_for_upgrade: bool,
    /// `server_version_num`.
    server_version: i32,
    /// Problems with the slot.
    problems: Vec<Remark>,
    /// What could not be checked. It does not affect the exit code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<Remark>,
    #[serde(flatten)]
    gaps: GapStatus,
    /// The periods that the next start will audit. Unless routine, they are also in `problems`.
    expected_gaps: Vec<ExpectedGap>,
    #[serde(skip)]
    pending: PendingEvents,
    #[serde(skip)]
    is_store_unavailable: bool,
    #[serde(skip)]
    upgrade_note: Option<String>,
    #[serde(skip)]
    wanted_operations: Operations,
    #[serde(skip)]
    causes: Vec<Cause>,
    #[serde(skip)]
    backlog: SourceBacklog,
}

#[derive(Debug, Serialize)]
struct HoldingSlotStatus {
    slot: String,
    retained_wal_bytes: Option<u64>,
    /// What the first start is waiting for, if it has no outbox yet.
    awaited_table: Option<String>,
}

#[derive(Debug, Serialize)]
struct RecoverySlotStatus {
    slot: String,
    retained_wal_bytes: Option<u64>,
}

impl SlotStatus {
    fn new(survey: &Survey, problems: Vec<Finding>, pending: Pending, oldest: OldestEvent) -> Self {
        let Survey { facts, state, .. } = survey;
        let config = survey.config();
        let recovery_slot = survey.related.recovery_slot.as_ref();
        let empty_slot = SlotFacts::default();
        let slot = facts.stream.slot.as_ref();
        let exists = slot.is_some();
        let slot = slot.unwrap_or(&empty_slot);
        let holder = slot.holder.as_ref();
        let nothing_pending = pending == Pending::Rows(0);
        let pending = match pending {
            Pending::Rows(rows) => PendingEvents::new(Some(rows), false),
            Pending::AtLeast(rows) => PendingEvents::new(Some(rows), true),
            Pending::Unknown(reason) => PendingEvents::unknown(reason),
        };
        let is_slot_lost = survey.situation.awaits_resumption();
        let gap_list = GapList::from_state(config, state).with_lost_slot(is_slot_lost);
        let gaps = GapStatus::new(&gap_list, config);
        let mut causes = causes_of(&problems);
        causes.extend(gap_list.causes(config));
        causes.extend(
            (slot.wal_status.as_deref() == Some("unreserved")).then_some(Cause::LogRetention),
        );
        let ServerFacts { version, .. } = facts.server;
        Self {
            slot: config.source.slot.to_string(),
            exists,
            holding_slot: None,
            recovery_slot: recovery_slot.map(|recovery| RecoverySlotStatus {
                slot: config.source.slot.recovery().to_string(),
                retained_wal_bytes: recovery.retained_bytes(),
            }),
            active: slot.active,
            active_pid: holder.map(|holder| holder.pid),
            application: holder.and_then(|holder| holder.application.clone()),
            role: holder.and_then(|holder| holder.role.clone()),
            client: holder.and_then(|holder| holder.client.clone()),
            inactive_since: slot.inactive_since.clone(),
            slot_expiry: SlotExpiry::find(survey),
            wal_status: slot.wal_status.clone(),
            invalidation_reason: slot.invalidation_reason.clone(),
            confirmed_lsn: slot.confirmed_flush_lsn.map(|lsn| lsn.to_string()),
            restart_lsn: slot.restart_lsn.map(|lsn| lsn.to_string()),
            current_lsn: slot.server_lsn.map(|lsn| lsn.to_string()),
            confirmed_lag_bytes: slot.confirmed_lag_bytes(),
            unread_bytes: unread_bytes(slot, holder),
            retained_wal_bytes: slot.retained_bytes(),
            safe_wal_bytes: slot.safe_wal_size,
            max_slot_wal_keep_size: facts
                .server
                .setting("max_slot_wal_keep_size")
                .map(str::to_owned),
            pending,
            ready_for_upgrade: exists
                && problems.is_empty()
                && gaps.open.is_empty()
                && !slot.active
                && !survey.situation.owes_snapshot()
                && nothing_pending,
            server_version: version,
            problems: problems.into_iter().map(Remark::Finding).collect(),
            gaps,
            warnings: Vec::new(),
            expected_gaps: Vec::new(),
            causes,
            is_store_unavailable: state.is_unavailable(),
            wanted_operations: config.source.wanted_operations(&facts.stream.tables),
            upgrade_note: state.stored.upgrade_note(&config.source.slot),
            backlog: SourceBacklog {
                oldest,
                has_reader: Some(slot.active),
                is_in_snapshot: false,
                unsent_rows: None,
            },
        }
    }

    fn add_expected_gaps(&mut self, expected: Vec<ExpectedGap>) {
        for gap in &expected {
            let finding = gap.finding();
            self.causes.extend(finding.cause);
            if !gap.is_routine() {
                self.problems.push(Remark::Finding(finding));
                self.ready_for_upgrade = false;
            }
        }
        self.expected_gaps = expected;
    }

    /// Adds the holding slot. It is a problem unless an instance has claimed the first start, or
    /// that only waits for a table.
    fn add_first_start(&mut self, survey: &Survey, is_claimed: bool) {
        if is_claimed {
            self.backlog.has_reader = Some(true);
        }
        let Some(holding_slot) = &survey.related.holding_slot else {
            return;
        };
        let awaited = survey.awaited.as_ref().filter(|_| !holding_slot.is_lost());

        if awaited.is_some() {
            self.causes.push(Cause::TableAwaited);
            // An instance that waits holds no claim.
            self.backlog.has_reader = None;
        } else if is_claimed && !holding_slot.is_lost() {
            self.backlog.is_in_snapshot = true;
        } else if let Some(finding) = survey.holding_finding() {
            self.causes.extend(finding.cause);
            self.problems.push(Remark::Finding(finding));
        }

        self.holding_slot = Some(HoldingSlotStatus {
            slot: survey.config().source.slot.holding().to_string(),
            retained_wal_bytes: holding_slot.retained_bytes(),
            awaited_table: awaited.map(|awaited| awaited.describe()),
        });
    }
}

/// Returns the slot's warnings, and the reasons for which `run` refuses. If the forecast `has_bypass`, it
/// already says what is wrong with the publication.
fn collect_problems(
    survey: &Survey,
    outcome: Outcome,
    is_claimed: bool,
    has_bypass: bool,
) -> Vec<Finding> {
    if let Some(refusal) = survey.exclusive_finding(outcome) {
        return vec![refusal];
    }

    let Survey {
        checklist, state, ..
    } = survey;
    let mut problems = survey.slot_findings();
    problems.retain(|finding| finding.severity > Severity::Ok);
    problems.extend(
        state
            .finding(&survey.config().source)
            .filter(|_| !state.is_known()),
    );

    // A stream or snapshot that has begun no longer depends on the server's limits or the role's privileges.
    let is_read = is_claimed || survey.facts.stream.slot.iter().any(|slot| slot.active);
    let of_server = checklist.of_server.iter().filter(|_| !is_read);
    let mut of_outboxes = checklist.of_outboxes.clone();
    of_outboxes.retain(|finding| !has_bypass || finding.cause != Some(Cause::TableNotCaptured));

    let others = of_server
        .cloned()
        .chain(of_outboxes)
        .chain(survey.trial_findings());
    problems.extend(others.filter(Finding::is_failure));
    problems
}

/// Returns the amount of WAL after the last LSN sent to the consumer or, if the slot is inactive,
/// after the confirmed LSN.
fn unread_bytes(slot: &SlotFacts, holder: Option<&SlotHolder>) -> Option<u64> {
    let read_lsn = holder
        .and_then(|holder| holder.sent_lsn)
        .or(slot.confirmed_flush_lsn)?;
    Some(slot.server_lsn?.bytes_since(read_lsn))
}
