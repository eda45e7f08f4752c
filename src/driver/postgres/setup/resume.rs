//! `outboxd setup --apply --resume`: replaces a lost slot, at the held position if there is one.

use crate::config::PostgresSettings;
use crate::driver::setup::admit;
use crate::driver::{CommandError, Output};
use crate::model::finding::Severity;
use crate::relay::wal::findings::conversion::check_unfinished_conversion;
use crate::relay::wal::findings::{SlotUse, check_recovery_slot_left, check_slot};
use crate::relay::wal::{release_recovery_slot, replace_lost_slot};
use crate::relay::{StoredState, WalStore, check_slot_owner, find_slot_owner};
use crate::source::postgres::{
    Database, FirstStartFacts, SlotFacts, SnapshotMode, SourceError, SourceOptions, StreamFacts,
};

/// Resumes a connector. The session must have claimed the slot, and `options` must be its login.
pub(super) async fn resume(
    database: &Database,
    options: &SourceOptions,
    config: &PostgresSettings,
    output: &dyn Output,
) -> Result<(), CommandError> {
    let name = &options.slot;
    let failed = |error: SourceError| {
        CommandError::Failed(format!(
            "could not replace replication slot {name}; any held position is kept, so run this command again \
             once this is fixed: {error}"
        ))
    };

    let store = WalStore::for_setup(config);
    let stream = database.stream_facts(options).await.map_err(failed)?;
    let state = store.read(database).await.map_err(failed)?;
    let stored = state.about(&stream);
    let related = database.first_start_facts(options).await.map_err(failed)?;
    let owner = find_slot_owner(database, &store).await.map_err(failed)?;
    let mut conflicts = Vec::from_iter(check_slot_owner(&owner, config));
    conflicts.extend(check_unfinished_conversion(&related, &stored, config));
    admit(conflicts, output).map_err(CommandError::Preflight)?;

    let recovery = related.recovery_slot.as_ref();
    if let Some(slot) = stream.slot.as_ref().filter(|slot| slot.has_position()) {
        if let Some(warning) = check_recovery_slot_left(Some(slot), recovery, config) {
            output.notice(&format_args!("warning: {warning}"));
        } else if recovery.is_some() && !slot.active {
            // An earlier run was interrupted.
            let release = release_recovery_slot(database, options);
            release.await.map_err(failed)?;
        }
        output.line(&format_args!("already exists: replication slot {name}"));
        return Ok(());
    }

    if let Some(reason) = find_refusal(&stream, &stored, &related, config) {
        let reason = state
            .wait()
            .map_or(reason, |unavailable| unavailable.to_string());
        return Err(CommandError::Preflight(format!(
            "nothing was changed: {reason}; `outboxd check FILE` shows the next step"
        )));
    }
    let replace = replace_lost_slot(database, options, recovery);
    replace.await.map_err(failed)?;

    let start = if recovery.is_some_and(SlotFacts::has_position) {
        "the held position"
    } else {
        "the end of the WAL, because no position was held"
    };
    output.line(&format_args!("done: replication slot {name}, at {start}"));
    output.line(&"    A running connector resumes within 30 s, and then audits the gap. Start one that has exited.");
    Ok(())
}

/// Returns the reason why a slot without a position must not be replaced, if there is one.
fn find_refusal(
    stream: &StreamFacts,
    stored: &StoredState,
    related: &FirstStartFacts,
    config: &PostgresSettings,
) -> Option<String> {
    let source = &config.source;
    let name = &source.slot;
    if stream.publication.is_none() {
        return Some(format!("publication {} does not exist", source.publication));
    }
    if let Some(slot) = &stream.slot {
        let is_replaceable = slot.is_lost() && slot.is_in_this_database();
        return (!is_replaceable).then(|| format!("{name} is not a lost slot of this database"));
    }

    // The slot's existence would cancel a snapshot that is due (rule R16).
    let findings = check_slot(stream, stored, config, SlotUse::Unknown);
    let is_lost = related.recovery_slot.is_some()
        || stored.has_position()
        || findings
            .iter()
            .any(|finding| finding.severity == Severity::Error);
    let is_in_snapshot = related.holding_slot.is_some() && related.recovery_slot.is_none();
    let is_left_to_run = !is_lost || is_in_snapshot || source.snapshot == SnapshotMode::WhenNeeded;
    is_left_to_run
        .then(|| format!("the next start of outboxd creates replication slot {name} itself"))
}
