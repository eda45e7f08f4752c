//! `outboxd setup --apply --resume`: replaces a lost slot, at the held position if there is one.

use crate::driver::setup::admit;
use crate::driver::{CommandError, Output};
use crate::relay::wal::findings::check_recovery_slot_left;
use crate::relay::wal::{Move, ResumeRefusal, Survey, apply_move, record_resumption};
use crate::source::postgres::{Database, SourceError, SourceOptions, state_removal_sql};

/// Returns whether the database was built from a dump, and has yet to get its first slot.
pub(super) async fn is_new_copy(database: &Database, survey: &Survey) -> Result<bool, SourceError> {
    if !survey.situation.may_be_new_copy() {
        return Ok(false);
    }
    let now = database.observe(&survey.config().source, &[]).await?;
    Ok(survey.stored.is_from_other_catalog(&now))
}

/// Resumes a connector. The session must have claimed the slot, and `options` must be its login.
pub(super) async fn resume(
    database: &Database,
    options: &SourceOptions,
    survey: &Survey,
    is_copy: bool,
    output: &dyn Output,
) -> Result<(), CommandError> {
    let name = &options.slot;
    let conflicts = survey
        .owner_finding()
        .into_iter()
        .chain(survey.conversion_finding());
    admit(conflicts, output).map_err(CommandError::Preflight)?;

    let moves = survey.situation.resumption();
    let moves = moves.map_err(|refusal| describe_refusal(refusal, survey))?;
    // A dump's state must not reach the store, from which `adopt_copy` could not remove it.
    if !is_copy {
        let warning = record_resumption(database, survey, moves).await;
        admit(warning, output).map_err(CommandError::Preflight)?;
    }

    for change in moves {
        apply_move(database, options, *change).await.map_err(|error| {
            CommandError::Failed(format!(
                "could not replace replication slot {name}; any held position is kept, so run this command again \
                 once this is fixed: {error}"
            ))
        })?;
    }

    let start = match moves.first() {
        Some(Move::ResumeFromRecovery) => "the held position",
        Some(Move::ResumeAtEnd) => "the end of the WAL, because no position was held",
        _ => {
            let slot = survey.facts.stream.slot.as_ref();
            let recovery = survey.related.recovery_slot.as_ref();
            admit(
                check_recovery_slot_left(slot, recovery, survey.config()),
                output,
            )
            .map_err(CommandError::Preflight)?;
            output.line(&format_args!("already exists: replication slot {name}"));
            return Ok(());
        }
    };
    output.line(&format_args!("done: replication slot {name}, at {start}"));

    let is_new = is_copy
        && adopt_copy(database, options, survey)
            .await
            .map_err(CommandError::failed)?;
    output.line(&match is_new {
        true => "    The outbox has never had a row in this database, so the state that the dump has copied was removed.\n    \
                 If this database replaces the original, events that were waiting there are not sent.",
        false => "    A running connector resumes within 30 s, and then audits the gap. Start one that has exited.",
    });
    Ok(())
}

/// Makes this connector the slot's, and removes the copied state if it has no open gap and there is no row
/// to audit. The slot must exist, so that it has any later row. Returns whether that state is gone.
///
/// A relay that starts at this very moment stores a gap, which is merely unnecessary.
async fn adopt_copy(
    database: &Database,
    options: &SourceOptions,
    survey: &Survey,
) -> Result<bool, SourceError> {
    let outboxes = survey.facts.stream.tables.iter();
    let tables = Vec::from_iter(outboxes.map(|outbox| outbox.table.id));
    let is_unused = database.unused_tables(&tables).await?.len() == tables.len();

    if is_unused && survey.stored.gaps.open.is_empty() {
        let slots = std::slice::from_ref(&options.slot);
        for publication in database.commented_publications().await? {
            if publication.is_owned && publication.has_state_of(slots) {
                let options = options.with_publication(&publication.name);
                let statement = state_removal_sql(&options, slots, false);
                database.remove_state(&options, &statement).await?;
            }
        }
    }

    let store = &survey.store;
    store.record_owner(database, true).await?;
    store.mark_slot(database).await?;
    Ok(!store.read(database).await?.stored.has_position())
}

fn describe_refusal(refusal: ResumeRefusal, survey: &Survey) -> CommandError {
    let source = &survey.config().source;
    let name = &source.slot;
    let reason = match (survey.state.wait(), refusal) {
        (Some(unavailable), _) => unavailable.to_string(),
        (None, ResumeRefusal::NoPublication) => {
            format!("publication {} does not exist", source.publication)
        }
        (None, ResumeRefusal::NotLost) => {
            let reasons = survey
                .slot_findings()
                .into_iter()
                .map(|finding| finding.what);
            let reasons = Vec::from_iter(reasons).join(" ");
            format!(
                "{name} is not a lost slot of this database ({})",
                reasons.trim_end_matches('.')
            )
        }
        (None, ResumeRefusal::LeftToRun) => {
            format!("the next start of outboxd creates replication slot {name} itself")
        }
    };
    CommandError::Preflight(format!(
        "nothing was changed: {reason}; `outboxd check FILE` shows the next step"
    ))
}
