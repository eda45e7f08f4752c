//! `outboxd setup --apply --resume`: replaces a lost slot, at the held position if there is one.

use crate::driver::setup::admit;
use crate::driver::{CommandError, Output};
use crate::relay::wal::findings::check_recovery_slot_left;
use crate::relay::wal::{Move, ResumeRefusal, Survey, apply_move};
use crate::source::postgres::{Database, SourceError, SourceOptions, state_removal_sql};

/// Resumes a connector. The session must have claimed the slot, and `options` must be its login.
pub(super) async fn resume(
    database: &Database,
    options: &SourceOptions,
    survey: &Survey,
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

    let is_new = survey.situation.is_new_copy()
        && forget_original(database, options, survey)
            .await
            .map_err(CommandError::failed)?;
    output.line(&match is_new {
        true => "    The outbox has never had a row in this database, so the copied state and its gaps were removed.\n    \
                 If this database replaces the original, events that were waiting there are not sent.",
        false => "    A running connector resumes within 30 s, and then audits the gap. Start one that has exited.",
    });
    Ok(())
}

/// Removes the state that a dump has copied, if there is no row to audit. The slot must exist, so that it
/// has any later row. Returns whether the state is gone.
async fn forget_original(
    database: &Database,
    options: &SourceOptions,
    survey: &Survey,
) -> Result<bool, SourceError> {
    let outboxes = survey.facts.stream.tables.iter();
    let tables = Vec::from_iter(outboxes.map(|outbox| outbox.table.id));
    let slots = std::slice::from_ref(&options.slot);

    let mut publications = database.commented_publications().await?;
    publications.retain(|publication| publication.has_state_of(slots));
    let may_remove = publications.iter().all(|publication| publication.is_owned);
    if !may_remove || database.unused_tables(&tables).await?.len() < tables.len() {
        return Ok(false);
    }

    for publication in publications {
        let options = options.with_publication(&publication.name);
        let statement = state_removal_sql(&options, slots, false);
        database.remove_state(&options, &statement).await?;
    }
    Ok(true)
}

fn describe_refusal(refusal: ResumeRefusal, survey: &Survey) -> CommandError {
    let source = &survey.config().source;
    let name = &source.slot;
    let reason = match (survey.state.wait(), refusal) {
        (Some(unavailable), _) => unavailable.to_string(),
        (None, ResumeRefusal::NoPublication) => {
            format!("publication {} does not exist", source.publication)
        }
        (None, ResumeRefusal::NotLost) => format!("{name} is not a lost slot of this database"),
        (None, ResumeRefusal::LeftToRun) => {
            format!("the next start of outboxd creates replication slot {name} itself")
        }
    };
    CommandError::Preflight(format!(
        "nothing was changed: {reason}; `outboxd check FILE` shows the next step"
    ))
}
