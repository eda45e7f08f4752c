//! A gap, in the form in which it is stored.
//!
//! The WAL locates a gap by positions and transaction IDs. A change log has only a time, and leaves
//! those fields empty.

use std::mem::take;
use std::ops::RangeInclusive;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::signatures::MIXED_ROUTING;
use super::witnesses::Witnesses;
use crate::clock;
use crate::config::Settings;
use crate::model::{GapPeriod, GapState, GapView, Lsn, TableName, Timestamp, Xid, format_millis};
use crate::relay::recovery_command;
use crate::source::postgres::TableActivity;

/// The number of tables beyond which a gap covers all of them.
const MAX_LISTED_TABLES: usize = 20;
/// The time for which an unverified period is reported.
const UNVERIFIED_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

/// A point in time before which every event is accounted for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GapBoundary {
    /// The end of the WAL at that time, or 0 if unknown.
    pub(crate) lsn: u64,
    /// The oldest transaction that can have committed since.
    pub(crate) xid: Option<u32>,
    /// A WAL position before which neither `xid` nor a later transaction committed.
    pub(crate) xid_lsn: u64,
    /// The first transaction that began afterwards.
    pub(crate) next_xid: Option<u32>,
    /// The server's clock, in Unix milliseconds.
    pub(crate) time: Option<i64>,
    pub(crate) activity: Option<TableActivity>,
    /// Releases up to 0.1.6 store none.
    #[serde(skip_serializing_if = "Witnesses::is_empty")]
    pub(crate) witnesses: Witnesses,
}

impl GapBoundary {
    /// Returns the mark for a time in a change log. Without one, it precedes every event.
    pub(crate) fn from_time(time: Option<Timestamp>) -> Self {
        Self {
            time: time.map(|time| time.unix_micros() / 1000),
            ..Self::default()
        }
    }

    /// Returns what remains of the mark if positions and transaction IDs may have been reused.
    pub(crate) fn without_position(&self) -> Self {
        Self {
            time: self.time,
            activity: self.activity.clone(),
            witnesses: self.witnesses.clone(),
            ..Self::default()
        }
    }

    /// Returns a mark that follows neither of the two.
    fn earlier(self, other: Self) -> Self {
        let mut marks = [self, other];
        marks.sort_by_key(|mark| (mark.time, mark.lsn));
        let [first, second] = marks;

        // Positions and transaction IDs count only if they agree with the times.
        let has_earlier_xid = second
            .xid
            .map_or(first.xid.is_none(), |xid| first.may_precede(xid));
        if first.lsn <= second.lsn && has_earlier_xid {
            first
        } else {
            first.without_position()
        }
    }

    /// Returns whether this transaction can have committed after the mark.
    pub(crate) fn may_precede(&self, xid: u32) -> bool {
        self.xid.is_none_or(|first| Xid(xid).follows(Xid(first)))
    }

    /// Returns whether a row with this `xmin`, which can be of any age, may be newer than the mark.
    pub(crate) fn may_precede_row(&self, xmin: u32, next: Xid) -> bool {
        self.xid
            .is_none_or(|first| Xid(xmin).is_since(Xid(first), next))
    }
}

/// A period in which events may have been written without reaching the stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Gap {
    /// The server's clock when the gap was detected, in Unix seconds, made unique.
    pub(crate) id: u64,
    /// The cause and the WAL positions, as a clause.
    pub(crate) cause: String,
    /// The cause from before the gap was extended, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_cause: Option<String>,
    /// The affected tables. If empty, all outbox tables are affected.
    pub(crate) tables: Vec<String>,
    /// The cluster that the transaction ids belong to.
    pub(crate) system: String,
    pub(crate) since: GapBoundary,
    /// The first transaction that began after the gap.
    pub(crate) until_xid: u32,
    /// A time by which the gap had ended, in Unix milliseconds. Releases up to 0.1.4 store none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until_time: Option<i64>,
    /// The position from which the slot was moved. It is used only while the gap is tentative.
    pub(crate) moved_from: Option<u64>,
    /// The position to which the slot was moved, or at which it was found lost, if that is the cause.
    pub(crate) moved_to: Option<u64>,
    /// Whether the slot's statistics show that a client read it, which may have been Debezium.
    pub(crate) was_read: bool,
    /// Whether the cause looks ordinary, such as a crash. The period is audited once, and counts as
    /// a gap only if events are missing.
    pub(crate) is_tentative: bool,
    /// Whether every cause of a tentative gap is routine, such as a kill, so that it warns only with
    /// evidence. Releases up to 0.1.4 do not store this, so their periods always warn.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_routine: bool,
    /// An event that was skipped deliberately.
    pub(crate) skipped: Option<String>,
    /// Whether none of the tables had been streamed before, so that their whole statistics apply.
    pub(crate) has_only_new_tables: bool,
    /// For an abandoned snapshot, the oldest transaction that can have committed after its position. The
    /// rows of earlier ones are owed only if they match `outboxd.snapshot.filter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot_xid: Option<u32>,
    /// The tables that had the names of earlier outboxes, and may have been restored from a dump.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) recreated: Vec<String>,
    /// Whether cleanup also waits while the period is only a warning.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) holds_cleanup: bool,
    /// The problem and its fix, as long as the tables' events still bypass the stream.
    pub(crate) ongoing: Option<String>,
    /// Set if outboxd published the tables. Only those that had ever had a row are then listed.
    pub(crate) backfill: Option<Backfill>,
    /// Set if the rows of a lost slot are sent before any later event. 0.1.6 would take a `backfill` for
    /// one of whole tables. It drops this field instead, and leaves the gap to a person.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) repair: Option<DebtState>,
    /// Whether the log still has every event that is owed besides the backfill's rows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ends_with_backfill: bool,
    pub(crate) scope: Option<GapScope>,
    pub(crate) result: Option<AuditResult>,
    /// The number of automatic audits that have started since one last finished.
    pub(crate) attempts: u32,
    /// The [`routing_hash`](super::routing_hash) with which the events were sent, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) routing: Option<u32>,
    /// For an unverified period, the time until which it is reported, in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_at: Option<u64>,
    /// The end of that period's warning, in Unix seconds. Without it, the period warns until it expires,
    /// unless it is routine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warns_until: Option<u64>,
}

/// What a gap stands for. It is computed, because the stored fields must stay as they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapKind<'g> {
    /// A period with an ordinary cause, such as a crash. It is audited once.
    Unproven,
    /// A period in which events could bypass the stream. A person decides whether to send them.
    PassedOver,
    /// A bypass that continues because of this problem.
    Ongoing(&'g str),
    /// The rows of new outboxes or of a lost slot, which outboxd sends before any later event.
    Debt(DebtState),
}

/// The sending of the rows that were written before their tables were published or listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backfill {
    /// The transaction that published the tables.
    pub(crate) xid: u32,
    pub(crate) state: DebtState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DebtState {
    /// The rows must be sent before the stream is read any further.
    Pending,
    /// All rows were acknowledged. Rows that had been deleted may still be missing.
    Sent,
    /// Some rows could not be read or sent.
    Failed,
}

/// The rows that an audit left unresolved. Later audits of the gap read only these.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GapScope {
    pub(crate) first_xid: u32,
    pub(crate) last_xid: u32,
    /// The number of rows that these transactions wrote.
    pub(crate) rows: u64,
    /// The checksum of the unresolved rows, if all of them were missing.
    pub(crate) missing: Option<u64>,
    /// Whether some of the rows may predate the gap.
    pub(crate) may_be_older: bool,
    /// The reason that the tables may not contain all of the gap's events.
    pub(crate) doubt: Option<String>,
}

/// The result of an audit that did not close the gap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AuditResult {
    pub(crate) missing: u64,
    /// What is missing and what is unknown.
    pub(crate) summary: String,
    /// Whether an audit of all rows has found none to send.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_nothing_to_send: bool,
    /// Whether a row's record was searched for and not found, even if that proves no loss.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_unmatched_rows: bool,
    /// Whether this has ended an open gap, of which only deleted rows could still be missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_repaired: bool,
}

impl Gap {
    pub(crate) fn kind(&self) -> GapKind<'_> {
        let backfill = self.backfill.map(|backfill| backfill.state);
        match (backfill.or(self.repair), &self.ongoing) {
            (Some(state), _) => GapKind::Debt(state),
            (None, Some(problem)) => GapKind::Ongoing(problem),
            (None, None) if self.is_tentative => GapKind::Unproven,
            (None, None) => GapKind::PassedOver,
        }
    }

    /// Returns whether no bypass was observed, so that only a proven loss is an error.
    pub(crate) fn is_precaution(&self) -> bool {
        self.kind() == GapKind::Unproven
    }

    /// Returns whether the period is only listed and logged, and raises no alert.
    pub(crate) fn is_quiet(&self) -> bool {
        let now = clock::unix_time().as_secs();
        self.is_tentative && self.warning_end().map_or(self.is_routine, |end| end <= now)
    }

    fn warning_end(&self) -> Option<u64> {
        let default = self.expires_at.filter(|_| !self.is_routine);
        self.warns_until.or(default)
    }

    pub(crate) fn is_less_serious_than(&self, other: &Self) -> bool {
        self.is_tentative && !other.is_tentative || self.is_quiet() && !other.is_quiet()
    }

    fn is_repaired(&self) -> bool {
        self.result.iter().any(|result| result.is_repaired)
    }

    /// Returns whether this is the unverified period, and not an open gap.
    pub(crate) const fn is_unverified(&self) -> bool {
        self.expires_at.is_some()
    }

    /// Returns whether the gap's events may have been sent with settings that have another hash.
    pub(crate) fn is_rerouted(&self, routing: u32) -> bool {
        self.routing.is_some_and(|old| old != routing)
    }

    /// Returns the reason that the gap cannot be audited yet, if it has one of its own.
    pub(crate) fn reason_to_wait(&self) -> Option<String> {
        match self.kind() {
            GapKind::Ongoing(problem) => Some(format!("it has not ended. {problem}")),
            GapKind::Debt(DebtState::Pending) => Some("its rows are being sent".to_owned()),
            _ => None,
        }
    }

    pub(crate) fn has_expired(&self) -> bool {
        let now = clock::unix_time().as_secs();
        self.expires_at.is_some_and(|time| time <= now)
    }

    /// Returns the unverified period that consists of an earlier one and this gap.
    pub(crate) fn to_unverified(&self, earlier: Option<Self>, result: &AuditResult) -> Self {
        let expiry = (clock::unix_time() + UNVERIFIED_LIFETIME).as_secs();
        let mut period = Self {
            is_tentative: true,
            expires_at: Some(expiry),
            warns_until: result.has_unmatched_rows.then_some(expiry),
            holds_cleanup: self.holds_cleanup || result.has_unmatched_rows,
            result: Some(result.clone()),
            ..self.clone()
        };
        period.end_now();

        match earlier {
            Some(earlier) if !earlier.has_expired() => earlier.join(period),
            _ => period,
        }
    }

    /// Joins two unverified periods. A quiet one neither ends nor prolongs the other's warning.
    pub(super) fn join(mut self, later: Self) -> Self {
        let mut results = self.result.iter().chain(&later.result);
        let has_nothing_to_send = results.all(|result| result.has_nothing_to_send);
        let would_hide_warning = later.is_repaired() && !self.is_repaired() && !self.is_quiet();
        let result = if later.is_less_serious_than(&self) || would_hide_warning {
            self.result.clone()
        } else {
            later.result.clone()
        };

        let warns_until = self.warning_end().max(later.warning_end());
        let expires_at = self.expires_at.max(later.expires_at);
        // The audit of a paid debt compares no rows.
        let backfill = later.backfill.and(self.backfill);
        self.absorb(later);

        Self {
            warns_until,
            expires_at,
            backfill,
            result: result.map(|result| AuditResult {
                has_nothing_to_send,
                ..result
            }),
            ..self
        }
    }

    pub(crate) fn period(&self) -> GapPeriod {
        // The gap for a damaged ledger has the id 1, which is no time.
        let detected = i64::try_from(self.id).ok().filter(|id| *id > 1);
        GapPeriod {
            since: self.since.time.and_then(format_millis),
            until: self.until_time.and_then(format_millis),
            detected: detected.and_then(|seconds| format_millis(seconds.checked_mul(1000)?)),
        }
    }

    /// Returns the cause, the positions and the times.
    pub(crate) fn describe(&self) -> String {
        format!("{}; {}", self.cause, self.period())
    }

    /// Makes the present the gap's end, by this machine's clock, unless it has one.
    pub(crate) fn end_now(&mut self) {
        let now = i64::try_from(clock::unix_time().as_millis()).ok();
        self.until_time = self.until_time.or(now);
    }

    /// Names the gap's events, without implying that a tentative gap is an incident.
    pub(crate) fn subject(&self) -> String {
        let period = match self.moved_to {
            _ if !self.is_tentative => &format!("of gap {}", self.id),
            Some(_) if self.is_routine => "around a kill, restart or failover",
            None if self.has_only_new_tables => "of a new outbox",
            _ => &format!("of period {} ({})", self.id, self.cause),
        };
        format!("the events {period}")
    }

    pub(crate) fn covers(&self, table: &TableName) -> bool {
        self.tables.is_empty() && self.backfill.is_none()
            || self.tables.contains(&table.to_string())
    }

    /// Returns whether the rows of its new outboxes have yet to be sent.
    pub(crate) fn awaits_backfill(&self) -> bool {
        self.backfill.is_some() && self.kind() == GapKind::Debt(DebtState::Pending)
    }

    /// Returns whether the broker has acknowledged every row of the gap that still existed.
    pub(crate) fn is_paid(&self) -> bool {
        self.kind() == GapKind::Debt(DebtState::Sent)
    }

    /// Returns whether this is the gap of a lost slot, which another one has replaced at this position.
    pub(crate) fn is_loss_before(&self, position: Lsn) -> bool {
        !self.is_tentative && self.moved_from.is_none() && self.moved_to == Some(position.offset())
    }

    /// Returns whether the gap is only the progress of a process that was killed, given that every
    /// transaction between these positions was delivered.
    pub(crate) fn is_explained_by(&self, delivered: &RangeInclusive<Lsn>) -> bool {
        let is_within = |lsn: Option<u64>| lsn.is_some_and(|it| delivered.contains(&Lsn::new(it)));
        self.is_tentative && is_within(self.moved_from) && is_within(self.moved_to)
    }

    /// Lists the affected tables, unless there are too many.
    pub(crate) fn set_tables(&mut self, mut tables: Vec<String>) {
        tables.sort();
        tables.dedup();
        if tables.len() > MAX_LISTED_TABLES {
            tables.clear();
        }
        self.tables = tables;
    }

    /// Adds a definite gap that was found at the same time.
    pub(crate) fn combine(&mut self, other: Self) {
        self.cause = match self.is_tentative {
            true => other.cause,
            false => format!("{}, and {}", self.cause, other.cause),
        };
        self.since = take(&mut self.since).earlier(other.since);
        self.moved_to = self.moved_to.filter(|_| !self.is_tentative);
        (self.is_tentative, self.is_routine, self.was_read) = (false, false, false);
    }

    /// Extends this gap to the end of a later one. It keeps its attempts, because each kill during
    /// an audit extends it. The result is as serious as the more serious of the two.
    pub(crate) fn absorb(&mut self, later: Self) {
        if !self.is_tentative {
            let first_cause = self.first_cause.get_or_insert_with(|| self.cause.clone());
            self.cause = format!("{first_cause}, and {}", later.cause);
        } else if self.is_less_serious_than(&later) {
            self.cause.clone_from(&later.cause);
        }
        self.is_tentative &= later.is_tentative;
        self.is_routine &= later.is_routine;

        self.until_xid = later.until_xid;
        self.until_time = later.until_time;
        self.since = take(&mut self.since).earlier(later.since);
        match self.tables.is_empty() || later.tables.is_empty() {
            true => self.tables.clear(),
            false => self.set_tables([self.tables.clone(), later.tables].concat()),
        }
        self.routing = match (self.routing, later.routing) {
            (Some(first), Some(second)) if first != second => Some(MIXED_ROUTING),
            (first, second) => first.or(second),
        };
        self.has_only_new_tables &= later.has_only_new_tables;
        self.snapshot_xid = None;
        self.repair = self.repair.and(later.repair);
        self.holds_cleanup |= later.holds_cleanup;
        self.recreated.extend(later.recreated);
        self.recreated.sort();
        self.recreated.dedup();
        self.skipped = later.skipped.or(self.skipped.take());
        self.moved_from = self.moved_from.min(later.moved_from);
        self.moved_to = self.moved_to.max(later.moved_to);
        (self.was_read, self.scope, self.result) = (false, None, None);
    }

    /// Returns the command that sends the missing events. Unless the gap is stored, the command
    /// contains all of it.
    pub(crate) fn command(&self, config: &Settings, is_stored: bool) -> String {
        self.audit_command(config, is_stored, " --send")
    }

    pub(crate) fn audit_command(&self, config: &Settings, is_stored: bool, flags: &str) -> String {
        let argument = match is_stored {
            true => self.id.to_string(),
            false => self.encode(),
        };
        recovery_command::command(config, "audit", &format!("--gap {argument}{flags}"))
    }

    /// Encodes a gap that is not stored as a command-line argument.
    fn encode(&self) -> String {
        let gap = Self {
            result: None,
            ..self.clone()
        };
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(&gap).unwrap_or_default())
    }

    /// Returns the gap that a command-line argument contains, if it is more than an id.
    pub(crate) fn decode(argument: &str) -> Option<Self> {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(argument).ok()?).ok()
    }

    pub(crate) fn view(&self, config: &Settings, routing: u32, is_stored: bool) -> GapView {
        let id = self.id;
        let period = self.period();

        if let GapKind::Ongoing(problem) = self.kind() {
            return GapView {
                id,
                state: GapState::Unknown,
                missing: 0,
                description: format!(
                    "Events may be missing in gap {id}, which has not ended ({period}). See `outboxd runbook gap`. {problem}"
                ),
                period,
            };
        }

        if let Some(result) = self.result.as_ref().filter(|result| result.is_repaired) {
            return GapView {
                id,
                state: GapState::Unverified,
                missing: 0,
                description: format!(
                    "Gap {id} is repaired ({}): {}. See `outboxd runbook gap`. This warning expires after a day",
                    self.describe(),
                    result.summary
                ),
                period,
            };
        }

        if let Some(result) = self.result.as_ref().filter(|_| self.is_tentative) {
            let (purpose, command) = match self.is_rerouted(routing) {
                // With the current settings, delivered events would be sent again.
                true => (
                    "The routing has changed since. To verify them, with the earlier settings in the file",
                    self.audit_command(config, is_stored, ""),
                ),
                false if result.has_nothing_to_send => (
                    "No row is known to be missing, and this entry expires after a day. For details",
                    self.audit_command(config, is_stored, ""),
                ),
                false => (
                    "To verify them and send any that are missing",
                    self.command(config, is_stored),
                ),
            };
            let assessment = if !self.is_quiet() || self.warning_end().is_some() {
                "No bypass was observed"
            } else if self.moved_to.is_some() {
                "No bypass was observed, so unless somebody has moved the slot, no action is needed"
            } else {
                "No bypass was observed, and no action is needed"
            };
            return GapView {
                id,
                state: GapState::Unverified,
                missing: 0,
                description: format!(
                    "{assessment}, but {} are unverified: {}. The period is {period}. See `outboxd runbook gap`. \
                     {purpose}, run: {command}",
                    self.subject(),
                    result.summary
                ),
                period,
            };
        }

        let progress = match (self.repair, &self.result) {
            (Some(DebtState::Pending), _) => Some("its rows are sent before any later event"),
            (Some(DebtState::Sent), None) => {
                Some("its rows have been sent, and outboxd has yet to check that none was deleted")
            }
            _ => None,
        };
        if let Some(progress) = progress {
            return GapView {
                id,
                state: GapState::Checking,
                missing: 0,
                description: format!(
                    "Gap {id} is being repaired ({}): {progress}. See `outboxd runbook slot-lost`.",
                    self.describe()
                ),
                period,
            };
        }

        let (state, statement) = self.assess();
        let result = self.result.as_ref();
        let (purpose, flags) = if result.is_some_and(|result| result.has_nothing_to_send) {
            ("No row is known to be missing. For the next steps", "")
        } else {
            ("To send the missing events", " --send")
        };
        GapView {
            id,
            state,
            missing: result.map_or(0, |result| result.missing),
            description: format!(
                "{statement}. See `outboxd runbook gap`. {purpose}, run: {}",
                self.audit_command(config, is_stored, flags)
            ),
            period,
        }
    }

    /// Returns the state of an open gap that has ended, and a statement of it.
    pub(crate) fn assess(&self) -> (GapState, String) {
        let id = self.id;
        let cause = self.describe();
        match &self.result {
            None => (
                GapState::Checking,
                format!("Gap {id} is open and has not been audited yet: {cause}"),
            ),
            Some(AuditResult {
                missing: 0,
                summary,
                ..
            }) => (
                GapState::Unknown,
                format!("Events may be missing in gap {id} ({cause}): {summary}"),
            ),
            Some(AuditResult { summary, .. }) => (
                GapState::Missing,
                format!("Events are missing in gap {id} ({cause}): {summary}"),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_gaps_begin_before_both_also_without_a_position() {
        let mark = |(lsn, time)| GapBoundary {
            lsn,
            xid: (lsn != 0).then_some(7),
            time: Some(time),
            ..GapBoundary::default()
        };
        let gap = |since| Gap {
            since: mark(since),
            ..Gap::default()
        };
        for (first, second, expected) in [
            ((400, 1), (500, 2), (400, 1)),
            ((0, 1), (500, 2), (0, 1)),
            ((500, 1), (0, 2), (0, 1)),
            ((500, 1), (300, 2), (0, 1)),
            ((0, 1), (0, 2), (0, 1)),
        ] {
            for join in [Gap::absorb, Gap::combine] {
                for (own, other) in [(first, second), (second, first)] {
                    let mut joined = gap(own);
                    join(&mut joined, gap(other));
                    assert_eq!(joined.since, mark(expected), "{own:?} {other:?}");
                }
            }
        }
    }

    #[test]
    fn period_has_the_times_that_were_stored() {
        let period = |json| {
            serde_json::from_str::<Gap>(json)
                .unwrap()
                .period()
                .to_string()
        };

        assert_eq!(
            period(
                r#"{"id":1772600767,"since":{"time":1772600707123},"until_time":1772600768000}"#
            ),
            "from 2026-03-04 05:05:07.123+00 to 2026-03-04 05:06:08.000+00"
        );
        assert_eq!(
            period(r#"{"id":1772600767,"since":{"time":1772600707123}}"#),
            "from 2026-03-04 05:05:07.123+00, detected at 2026-03-04 05:06:07.000+00"
        );
        assert_eq!(period(r#"{"id":1}"#), "from an unknown time");
    }

    #[test]
    fn row_without_a_record_pauses_cleanup() {
        for has_unmatched_rows in [false, true] {
            let result = AuditResult {
                has_unmatched_rows,
                ..AuditResult::default()
            };
            let period = Gap::default().to_unverified(None, &result);
            assert_eq!(period.holds_cleanup, has_unmatched_rows);
        }
    }

    #[test]
    fn gap_survives_encoding_as_an_argument() {
        let gap = Gap {
            cause: "it's; odd\n$$".to_owned(),
            ..Gap::default()
        };
        assert_eq!(Gap::decode(&gap.encode()), Some(gap));
        assert_eq!(Gap::decode("1766042345"), None);
    }

    #[test]
    fn unverified_period_is_extended_until_it_expires() {
        let gap = |id: u32| Gap {
            id: id.into(),
            until_xid: id,
            routing: Some(id),
            is_tentative: true,
            ..Gap::default()
        };
        let result = |has_nothing_to_send| AuditResult {
            has_nothing_to_send,
            ..AuditResult::default()
        };
        let first = gap(1).to_unverified(None, &result(false));
        let mut period = gap(2).to_unverified(Some(first), &result(true));
        assert_eq!(period.result, Some(result(false)));
        assert_eq!(
            (period.id, period.until_xid, period.routing),
            (1, 2, Some(0))
        );
        assert!(!period.has_expired());
        period.expires_at = Some(1);
        assert_eq!(gap(3).to_unverified(Some(period), &result(true)).id, 3);
    }

    fn suspicion(cause: &str) -> Gap {
        Gap {
            cause: cause.to_owned(),
            is_tentative: true,
            is_routine: cause == "kill",
            ..Gap::default()
        }
    }

    #[test]
    fn routine_period_neither_ends_nor_prolongs_a_warning() {
        let result = AuditResult::default();
        let add = |cause, earlier| suspicion(cause).to_unverified(earlier, &result);

        let kills = add("kill", Some(add("kill", None)));
        assert!(kills.is_quiet());

        let mut period = add("change", Some(kills));
        let end = period.warns_until.map(|end| end - 60);
        period.warns_until = end;
        period = add("kill", Some(period));
        assert!(!period.is_quiet());
        assert_eq!((period.cause.as_str(), period.warns_until), ("change", end));

        period.warns_until = Some(1);
        period = add("kill", Some(period));
        assert!(period.is_quiet() && !period.has_expired());
        assert!(!add("change", Some(period)).is_quiet());
    }

    #[test]
    fn period_of_an_earlier_release_keeps_its_warning() {
        let json = r#"{"is_tentative":true,"moved_from":1,"moved_to":2,"expires_at":99999999999}"#;
        let stored: Gap = serde_json::from_str(json).unwrap();
        assert!(!stored.is_quiet());

        let period = suspicion("kill").to_unverified(Some(stored), &AuditResult::default());
        assert_eq!(period.warns_until, Some(99_999_999_999));
    }

    #[test]
    fn period_that_began_as_a_backfill_has_later_rows_audited() {
        let backfill = Gap {
            backfill: Some(Backfill {
                xid: 0,
                state: DebtState::Sent,
            }),
            ..suspicion("new outbox")
        };

        assert!(backfill.join(suspicion("kill")).is_precaution());
    }

    #[test]
    fn unknown_boundary_excludes_no_event_from_a_gap() {
        assert!(GapBoundary::default().may_precede(7));

        for (moved_from, moved_to, expected) in [
            (Some(1), Some(2), true),
            (None, Some(2), false),
            (Some(1), None, false),
        ] {
            let gap = Gap {
                moved_from,
                moved_to,
                is_tentative: true,
                ..Gap::default()
            };
            assert_eq!(gap.is_explained_by(&(Lsn::new(0)..=Lsn::new(9))), expected);
        }
    }
}
