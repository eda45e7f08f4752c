//! Resolves the gaps that the WAL loop detects (rule R8).
//!
//! A gap closes only if an audit proves every event in it, or if an operator dismisses it.
//!
//! - `audit` audits one gap, and `retention` decides whether its rows can all still be there.
//! - `resolver` audits the open gaps in the background. `schedule` decides when, `sample` which
//!   rows fit the limits, and `outcome` what follows.
//! - This file has the operations for `outboxd gaps`, `audit`, `status` and `check`.

mod audit;
mod outcome;
mod resolver;
mod retention;
mod sample;
mod schedule;

pub(crate) use audit::{GapAudit, Progress};
pub(super) use resolver::start;

use super::error::Failure;
use super::log::gaps::{Dismissal, Gap, Stored, decode};
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, GapView, advice, sql};
use crate::source::postgres::{Database, StreamFacts, publication_ownership_sql};

/// The gaps that are stored for a connector.
pub(crate) struct GapList {
    pub(crate) open: Vec<Gap>,
    /// The period without an observed bypass that was left to a manual audit.
    pub(crate) unverified: Option<Gap>,
    /// The latest gaps that an operator closed: the id, the Unix time and the reason.
    pub(crate) dismissed: Vec<(u64, u64, String)>,
    /// Whether the role can store gaps. If not, a running process may know of others.
    pub(crate) is_stored: bool,
}

impl GapList {
    pub(crate) async fn read(config: &PostgresSettings) -> Result<Self, Failure> {
        let database = Database::connect(&config.source).await?;
        let publication = database.observe(&config.source, &[]).await?.publication;
        let (comment, may_alter) = publication.map(|it| (it.comment, it.may_alter)).unzip();
        Ok(Self::parse(config, comment.flatten().as_deref(), may_alter))
    }

    pub(crate) fn from_facts(config: &PostgresSettings, stream: &StreamFacts) -> Self {
        let publication = stream.publication.as_ref();
        let comment = publication.and_then(|it| it.comment.as_deref());
        Self::parse(config, comment, publication.map(|it| it.may_alter))
    }

    /// `may_alter` is `None` if the publication does not exist.
    fn parse(config: &PostgresSettings, comment: Option<&str>, may_alter: Option<bool>) -> Self {
        let mut gaps = Stored::parse(comment, &config.source.slot).gaps;
        gaps.open.retain(|gap| !gap.is_tentative);
        let dismissed = gaps.dismissed.into_iter();
        Self {
            open: gaps.open,
            unverified: gaps.unverified.filter(|it| !it.has_expired()),
            dismissed: dismissed.map(|it| (it.id, it.time, it.reason)).collect(),
            is_stored: may_alter != Some(false),
        }
    }

    pub(crate) fn views(&self, config: &PostgresSettings) -> Vec<GapView> {
        self.open.iter().map(|gap| gap.view(config, true)).collect()
    }

    pub(crate) fn unverified_view(&self, config: &PostgresSettings) -> Option<GapView> {
        Some(self.unverified.as_ref()?.view(config, true))
    }

    /// Returns the findings for `outboxd check`.
    pub(crate) fn findings(&self, config: &PostgresSettings) -> Vec<Finding> {
        let open = self.views(config).into_iter().map(|gap| {
            let next_step =
                "delivery continues, and the gap stays open until it is proven or closed";
            Finding::warning(gap.description, advice(next_step)).with_cause(Cause::GapOpen)
        });
        let unverified = self.unverified_view(config).map(|period| {
            let next_step = "delivery continues, and this warning expires after a day";
            Finding::warning(period.description, advice(next_step)).with_cause(Cause::GapUnverified)
        });
        let source = &config.source;
        let unstored = (!self.is_stored).then(|| {
            let message = format!(
                "Gaps are not stored, because role {} does not own publication {}. A restart forgets an open gap, \
                 other replicas do not see it, and a slot that is moved while outboxd is stopped may go unnoticed.",
                source.user, source.publication
            );
            Finding::warning(message, sql(publication_ownership_sql(source)))
        });
        open.chain(unverified).chain(unstored).collect()
    }
}

/// Returns the gap that a `--gap` argument names or contains, and whether it is stored.
pub(crate) async fn find_gap(
    config: &PostgresSettings,
    argument: &str,
) -> Result<(Gap, bool), Failure> {
    if let Some(gap) = decode(argument) {
        return Ok((gap, false));
    }
    let list = GapList::read(config).await?;
    let mut gaps = list.open.into_iter().chain(list.unverified);
    let gap = gaps.find(|gap| gap.id.to_string() == argument);
    Ok((gap.ok_or_else(|| not_open(argument))?, true))
}

/// Closes a gap whose events have been proven or sent. Returns `false` if the gap has been extended
/// since it was read, and therefore stays open.
pub(crate) async fn close_gap(config: &PostgresSettings, gap: &Gap) -> Result<bool, Failure> {
    let database = Database::connect(&config.source).await?;
    let close = |stored: &mut Stored| {
        let is_other = |open: &Gap| open.id != gap.id || open.until_xid != gap.until_xid;
        stored.gaps.open.retain(is_other);
        stored.gaps.unverified.take_if(|period| !is_other(period));
    };
    let stored = Stored::update(&database, &config.source, close).await?;
    let mut remaining = stored.gaps.open.iter().chain(&stored.gaps.unverified);
    Ok(remaining.all(|open| open.id != gap.id))
}

/// Closes a gap without proof, and records the reason.
pub(crate) async fn dismiss_gap(
    config: &PostgresSettings,
    id: u64,
    reason: &str,
) -> Result<(), Failure> {
    let database = Database::connect(&config.source).await?;
    let dismissal = Dismissal {
        id,
        time: clock::unix_time().as_secs(),
        reason: reason.to_owned(),
    };
    let mut was_open = false;
    let dismiss = |stored: &mut Stored| was_open |= stored.gaps.dismiss(dismissal.clone());
    Stored::update(&database, &config.source, dismiss).await?;
    match was_open {
        true => Ok(()),
        false => Err(not_open(&id.to_string())),
    }
}

fn not_open(id: &str) -> Failure {
    let message =
        format!("gap {id} is not open, or is not stored; `outboxd gaps list` shows the open gaps");
    Failure::Unusable(message)
}
