//! Tells `check`, `status` and `gaps list` which gaps the next start will open. It stores nothing.
//!
//! A slot that was advanced after a kill looks like any kill. As in `run`, an audit decides such cases.

use serde::Serialize;
use tokio::time::timeout;

use super::audit::{BRIEF_AUDIT_TIMEOUT, audit_within_limits, was_read_by_debezium};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorChain, GapPeriod, GapState, advice};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{Gap, routing_hash};
use crate::relay::gaps::resolve::outcome::GapOutcome;
use crate::relay::gaps::wal::{Abandonment, Gaps, SnapshotExtent, Stored};
use crate::relay::wal::Survey;
use crate::relay::wal::findings::exclusions;
use crate::source::postgres::{Database, StreamFacts};

const NEXT_STEP: &str = "keep the outbox's rows, and start outboxd unless it is running; once it \
                         delivers, it audits the period and prints the command that sends any missing events";

#[derive(Debug, Default)]
pub(crate) struct GapForecast {
    pub(crate) expected: Vec<ExpectedGap>,
}

/// A period that the next start will audit. It has no id yet.
#[derive(Debug, Serialize)]
pub(crate) struct ExpectedGap {
    /// `Missing` or `Unknown` for a gap. A period with an ordinary cause is `Unverified` if no audit can
    /// decide it, and `Checking` if the audit has failed.
    state: GapState,
    missing: u64,
    description: String,
    #[serde(flatten)]
    period: GapPeriod,
    /// Whether events bypass the stream at this moment.
    #[serde(skip)]
    is_ongoing: bool,
}

impl GapForecast {
    /// The survey must have been [rehearsed](Survey::rehearse).
    pub(crate) async fn of_wal(database: &Database, survey: &Survey) -> Result<Self, Failure> {
        let (store, stream, stored) = (&survey.store, &survey.facts.stream, &survey.stored);
        let config = store.config();
        let detection = Gaps::detached(store);
        detection.set_facts(stream, stored, exclusions(stream, stored, config));
        let gaps = Box::pin(detection.rehearse_start(database)).await?;

        let bypass = find_bypass(stream, stored, config, &detection);
        let mut expected = Vec::from_iter(bypass.map(ExpectedGap::ongoing));
        if let Some(gap) = find_abandoned_snapshot(database, survey).await? {
            expected.push(ExpectedGap::new(
                &gap,
                GapState::Unknown,
                "its rows may be missing",
            ));
        }
        if survey
            .inherited_state()
            .is_some_and(|former| !former.gaps.open.is_empty() || !gaps.is_empty())
        {
            expected.push(ExpectedGap::undetermined(
                "it will first take over the state of the former slot or publication",
            ));
        } else {
            for gap in gaps {
                expected.extend(Box::pin(ExpectedGap::examine(config, gap)).await);
            }
        }

        Ok(Self { expected })
    }
}

/// Returns the gap of an unfinished snapshot that the next start will not take again.
async fn find_abandoned_snapshot(
    database: &Database,
    survey: &Survey,
) -> Result<Option<Gap>, Failure> {
    let Some(note) = &survey.stored.gaps.first_start else {
        return Ok(None);
    };
    let source = &survey.config().source;
    let situation = survey.situation;

    let (extent, reason) = if situation.slots.configured.exists() && !situation.owes_snapshot() {
        (SnapshotExtent::None, Abandonment::SlotCreated)
    } else {
        let awaited_since = database.read_wait_marker(source).await?;
        let extent = SnapshotExtent::select(source.snapshot, awaited_since);
        (extent, Abandonment::ModeChanged)
    };
    Ok((note.unfinished_snapshot() > extent).then(|| reason.to_gap()))
}

/// Returns why events bypass the slot now, unless a gap says so. A start is refused meanwhile, and
/// judges the period only once it has ended.
fn find_bypass(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    gaps: &Gaps,
) -> Option<String> {
    // Another plug-in needs no publication.
    let slot = stream
        .slot
        .as_ref()
        .filter(|slot| !slot.needs_conversion())?;
    let name = &config.source.publication;
    let state = match &stream.publication {
        None => "does not exist",
        Some(publication) if !publication.inserts => "does not publish inserts",
        Some(_) => {
            let mut excluded = exclusions(stream, stored, config).into_iter();
            // A running relay publishes a new outbox within seconds, and sends its rows.
            let lasting = excluded.find(|exclusion| {
                !(exclusion.is_publishable && slot.active || gaps.has_ongoing_gap(&exclusion.table))
            });
            return lasting.map(|exclusion| exclusion.problem);
        }
    };
    Some(format!(
        "Publication {name} {state}; `outboxd check FILE` prints the fix"
    ))
}

impl ExpectedGap {
    /// Returns `None` if the period is shown to have no missing event.
    async fn examine(config: &PostgresSettings, mut gap: Gap) -> Option<Self> {
        if was_read_by_debezium(config, &gap).await {
            gap.is_tentative = true;
        }

        if gap.is_precaution() {
            Self::audit(config, &gap).await
        } else {
            Some(Self::new(&gap, GapState::Unknown, "events may be missing"))
        }
    }

    async fn audit(config: &PostgresSettings, gap: &Gap) -> Option<Self> {
        let Ok(outcome) = timeout(BRIEF_AUDIT_TIMEOUT, audit_within_limits(config, gap)).await
        else {
            let seconds = BRIEF_AUDIT_TIMEOUT.as_secs();
            let reason = format!("the audit did not finish within {seconds} s");
            return Some(Self::new(gap, GapState::Checking, &reason));
        };
        let result = match outcome {
            Ok(Some(result)) => result,
            Ok(None) => {
                return Some(Self::new(
                    gap,
                    GapState::Unverified,
                    "they cannot be audited automatically",
                ));
            }
            Err(error) => {
                let reason = ErrorChain(&error).to_string();
                return Some(Self::new(gap, GapState::Checking, &reason));
            }
        };

        let is_rerouted = gap.is_rerouted(routing_hash(config, &config.source.tables));
        match GapOutcome::of_result(gap, &result, is_rerouted) {
            GapOutcome::Proven | GapOutcome::PublishedAtCreation(_) => None,
            GapOutcome::Unverified(result) => {
                Some(Self::new(gap, GapState::Unverified, &result.summary))
            }
            GapOutcome::Open(_) => {
                let detail = format!("no record exists for {}", result.summary());
                Some(Self {
                    missing: result.audit.counts.missing,
                    ..Self::new(gap, GapState::Missing, &detail)
                })
            }
        }
    }

    fn new(gap: &Gap, state: GapState, detail: &str) -> Self {
        let period = gap.period();
        let statement = match state {
            GapState::Missing | GapState::Unknown => {
                format!("The next start will open a gap ({})", gap.describe())
            }
            GapState::Checking => format!("Cannot tell whether the events {period} were delivered"),
            GapState::Unverified => {
                format!(
                    "Nothing suggests a loss, but the delivery of the events {period} is not proven"
                )
            }
        };
        Self {
            state,
            missing: 0,
            description: format!("{statement}: {detail}."),
            period,
            is_ongoing: false,
        }
    }

    fn ongoing(problem: String) -> Self {
        Self {
            state: GapState::Unknown,
            missing: 0,
            description: format!("Events may be missing, because they bypass the slot. {problem}."),
            period: GapPeriod::default(),
            is_ongoing: true,
        }
    }

    /// Returns the entry that stands for a forecast which could not be made.
    pub(crate) fn undetermined(reason: &str) -> Self {
        Self {
            state: GapState::Checking,
            missing: 0,
            description: format!("Cannot tell whether the next start will open a gap: {reason}."),
            period: GapPeriod::default(),
            is_ongoing: false,
        }
    }

    pub(crate) const fn is_ongoing(&self) -> bool {
        self.is_ongoing
    }

    pub(crate) const fn is_gap(&self) -> bool {
        matches!(self.state, GapState::Missing | GapState::Unknown)
    }

    /// Returns whether the period has an ordinary cause, and no sign of a loss.
    pub(crate) fn is_routine(&self) -> bool {
        self.state == GapState::Unverified
    }

    pub(crate) fn finding(&self) -> Finding {
        let message = &self.description;
        match self.state {
            _ if self.is_ongoing => {
                let step = "keep the outbox's rows";
                Finding::warning(message, advice(step)).with_cause(Cause::TableNotCaptured)
            }
            GapState::Missing | GapState::Unknown => {
                Finding::warning(message, advice(NEXT_STEP)).with_cause(Cause::GapOpen)
            }
            GapState::Checking => {
                Finding::unknown(message, advice(NEXT_STEP)).with_cause(Cause::GapUnverified)
            }
            GapState::Unverified => Finding::unknown(
                message,
                advice(
                    "no action is needed, unless somebody has moved the slot or unpublished the outbox",
                ),
            ),
        }
    }
}
