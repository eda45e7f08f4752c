//! Tells a first start from a lost slot, for a connector that has no store and takes no snapshot.
//!
//! Only the topics can show the difference. If they do not, a person has to decide.

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::audit::BRIEF_AUDIT_TIMEOUT;
use super::existing_rows::{audit_rows, connect_for_search};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, TableName, advice};
use crate::relay::error::Failure;
use crate::relay::gaps::resolve::audit::GapAudit;
use crate::relay::gaps::resolve::resolver::run_on_thread;
use crate::relay::recovery_command::command;
use crate::relay::wal::{OlderRowsVerdict, Survey};
use crate::source::advisory::Advisory;
use crate::source::postgres::{Database, SourceOptions};
use crate::source::table::OutboxFacts;

const CANNOT_TELL: &str = "and outboxd cannot tell whether this is a first start";

/// Adds a finding to a command's survey, unless a new slot is known to replace no lost one. `login` is the
/// command's own, because the connector's role may not exist yet.
pub(crate) async fn review_missing_slot(survey: &mut Survey, login: &SourceOptions) {
    if !survey.situation.may_hide_loss() {
        return;
    }

    let mut config = survey.config().clone();
    config.source.options = login.clone();
    let verdict = judge_missing_slot(survey, config).await;
    let config = survey.config();

    // Only `run` takes the slot for lost, because it also holds a position.
    survey.older_rows_finding = match verdict {
        Ok(verdict) => verdict.finding,
        Err(error) if error.cause() == Cause::BrokerUnavailable => Some(wait_for_topics(config)),
        Err(error) => Some(ask(config, &format!("{CANNOT_TELL}: {error}"))),
    };
}

pub(super) fn judge_missing_slot(
    survey: &Survey,
    config: PostgresSettings,
) -> BoxFuture<'static, Result<OlderRowsVerdict, Failure>> {
    let outboxes = survey.facts.stream.tables.clone();
    let names = match &survey.awaited {
        Some(awaited) => awaited.incomplete.clone(),
        None => Vec::from_iter(outboxes.iter().map(|outbox| outbox.table.name.clone())),
    };
    let is_held = survey.situation.slots.holding.exists();
    run_on_thread(move || async move { Box::pin(judge(&config, &outboxes, &names, is_held)).await })
}

/// `names` includes the tables that lack a column.
async fn judge(
    config: &PostgresSettings,
    outboxes: &[OutboxFacts],
    names: &[TableName],
    is_held: bool,
) -> Result<OlderRowsVerdict, Failure> {
    let database = connect_for_search(&config.source).await?;
    if database.are_unused(names).await? {
        return Ok(OlderRowsVerdict::default());
    }

    // A holding slot proves nothing, because it may be younger than the loss. A table that cannot be read may
    // have rows.
    let outboxes = Vec::from_iter(outboxes);
    if database.has_any_row(&outboxes).await.unless_refused()? == Some(false) {
        let evidence = format!("{CANNOT_TELL}, because the outbox's rows have been deleted");
        return Ok(lost_slot(config, &evidence));
    }

    let verdict = Box::pin(judge_by_topics(config, database));
    if is_held {
        return verdict.await;
    }
    // The caller holds a position before it waits any longer.
    let verdict = timeout(BRIEF_AUDIT_TIMEOUT, verdict).await;
    verdict.unwrap_or_else(|_| Err(wait_for_topics(config).into()))
}

async fn judge_by_topics(
    config: &PostgresSettings,
    database: Database,
) -> Result<OlderRowsVerdict, Failure> {
    // The audit's own warnings are for a person who is about to send rows.
    let audit = Box::pin(audit_rows(config, database)).with_subscriber(NoSubscriber::new());
    let result = match audit.await {
        Err(Failure::NotYet(reason)) => {
            tracing::debug!("The audit has failed: {reason}.");
            return Err(wait_for_topics(config).into());
        }
        Err(error) if error.class().is_transient() => return Err(error),
        result => result.ok().flatten(),
    };

    // Rows without a record prove nothing: those with one may be deleted or expired.
    let evidence = match &result {
        Some(result) if result.audit.counts.delivered > 0 => {
            "although the topics have events of the outbox"
        }
        Some(result) if result.audit.has_used_topic => {
            "although the outbox's topics have had records"
        }
        Some(result) if has_seen_every_topic(result) => return Ok(OlderRowsVerdict::default()),
        _ => CANNOT_TELL,
    };
    Ok(lost_slot(config, evidence))
}

fn lost_slot(config: &PostgresSettings, evidence: &str) -> OlderRowsVerdict {
    OlderRowsVerdict {
        finding: Some(ask(config, evidence)),
        shows_lost_slot: true,
        ..OlderRowsVerdict::default()
    }
}

/// The rows outside the sample of a large table may have other topics.
fn has_seen_every_topic(result: &GapAudit) -> bool {
    let audit = &result.audit;
    result.omission().is_none() && audit.read_failure.is_none() && !audit.topics.is_empty()
}

fn ask(config: &PostgresSettings, evidence: &str) -> Finding {
    let slot = &config.source.slot;
    let message = format!("Replication slot {slot} is missing, {evidence}.");
    let fix = advice(format!(
        "start outboxd, which holds a position and prints the next step; only at a first start, or after a \
         change of slot.name, run `{}` instead, which leaves the rows out",
        take_over(config)
    ));
    Finding::error(message, fix).with_cause(Cause::PositionLost)
}

fn wait_for_topics(config: &PostgresSettings) -> Finding {
    let message = format!(
        "Replication slot {} is missing. Only the topics can show whether this is a first start, and they \
         have not been read yet.",
        config.source.slot
    );
    let fix = advice(format!(
        "make sure that the brokers can be reached; only at a first start, and before outboxd holds a \
         position, `{}` answers in their place",
        take_over(config)
    ));
    Finding::wait(message, fix).with_cause(Cause::BrokerUnavailable)
}

/// The role does not own the publication, or it would have a store.
fn take_over(config: &PostgresSettings) -> String {
    let arguments = "--apply --take-over --as postgres://ADMIN@HOST:PORT";
    command(config, "setup", arguments)
}
