//! `outboxd setup --resume`: sends the rows that a lost slot may have had, and replaces it.

use std::sync::Arc;

use crate::driver::setup::admit;
use crate::driver::{CommandError, Output};
use crate::model::{ErrorChain, quantity};
use crate::relay::Failure;
use crate::relay::wal::findings::check_recovery_slot_left;
use crate::relay::wal::{
    Move, ResumeRefusal, SlotResumption, Survey, apply_move, keep_failover, record_resumption,
};
use crate::source::postgres::{
    Database, NetworkServer, SourceError, SourceOptions, slot_creation_sql, state_removal_sql,
};

/// Returns whether the database was built from a dump, and has yet to get its first slot.
pub(super) async fn is_new_copy(database: &Database, survey: &Survey) -> Result<bool, SourceError> {
    if !survey.situation.may_be_new_copy() {
        return Ok(false);
    }
    let now = database.observe(&survey.config().source, &[]).await?;
    Ok(survey.stored.is_from_other_catalog(&now))
}

pub(super) struct Resume<'r> {
    /// To apply anything, the session must have claimed the slot.
    pub(super) database: &'r Database,
    /// The session's login.
    pub(super) options: &'r SourceOptions,
    pub(super) survey: &'r Survey,
    /// See [`is_new_copy`].
    pub(super) is_copy: bool,
    pub(super) should_apply: bool,
    pub(super) output: &'r dyn Output,
}

impl Resume<'_> {
    pub(super) async fn run(&self) -> Result<(), CommandError> {
        let Self { survey, output, .. } = *self;
        let conflicts = survey
            .owner_finding()
            .into_iter()
            .chain(survey.conversion_finding());
        admit(conflicts, output).map_err(CommandError::Preflight)?;

        let moves = survey.situation.resumption();
        let mut moves = moves.map_err(|refusal| describe_refusal(refusal, survey))?;
        if !matches!(
            moves.first(),
            Some(Move::ResumeFromRecovery | Move::ResumeAtEnd)
        ) {
            return self.keep_slot(moves).await;
        }

        let is_held = Box::pin(self.send_rows()).await.map_err(|error| {
            CommandError::Failed(format!(
                "could not send the rows of the lost slot: {}. Any held position is kept, so run this command again \
                 once this is fixed. {}",
                ErrorChain(&error),
                self.describe_alternative()
            ))
        })?;
        if !self.should_apply {
            output.line(&"Nothing was changed. Add --apply to replace the slot.");
            return Ok(());
        }
        if is_held {
            moves = &[Move::ResumeFromRecovery];
        }
        self.replace_slot(moves).await
    }

    /// Says how many rows are due, and sends them if it should. Returns whether a position is now held.
    async fn send_rows(&self) -> Result<bool, Failure> {
        let resumption = SlotResumption::find(self.database, Arc::new(NetworkServer), self.survey);
        let Some(resumption) = resumption.await? else {
            self.output.line(
                &"No rows are sent, because nothing shows that the slot was lost in this database.",
            );
            return Ok(false);
        };

        if self.should_apply {
            resumption.hold(self.options).await?;
        }
        let (count, is_all) = resumption.count().await?;
        let rows = quantity(count, "row", "rows");
        let verb = if self.should_apply {
            "Sending"
        } else {
            "Would send"
        };
        let period = if is_all {
            "That is all that the outbox has kept, because the time of the loss is unknown. Events whose rows \
             were deleted before the held position cannot be sent"
        } else {
            "Some may have been delivered already"
        };
        self.output.line(&format_args!(
            "{verb} {rows} before any later event. {period}."
        ));

        if self.should_apply {
            Box::pin(resumption.send()).await?;
            self.output.line(&format_args!("done: {rows}"));
        } else {
            self.output.line(&self.describe_alternative());
        }
        Ok(self.should_apply)
    }

    fn describe_alternative(&self) -> String {
        let source = &self.survey.config().source;
        let mut sql = slot_creation_sql(source);
        if self.survey.facts.stream.slot.is_some() {
            sql = format!("SELECT pg_drop_replication_slot('{}'); {sql}", source.slot);
        }
        format!(
            "To resume without the rows, and leave them to the gap's audit, set outboxd.on.lost.slot=wait, and run: {sql}"
        )
    }

    /// Completes an interrupted run, which has replaced the slot already.
    async fn keep_slot(&self, moves: &[Move]) -> Result<(), CommandError> {
        let Self { survey, output, .. } = *self;
        if self.should_apply {
            self.apply(moves).await?;
        }

        let slot = survey.facts.stream.slot.as_ref();
        let recovery = survey.related.recovery_slot.as_ref();
        let left = check_recovery_slot_left(slot, recovery, survey.config());
        admit(left, output).map_err(CommandError::Preflight)?;
        output.line(&format_args!(
            "already exists: replication slot {}",
            self.options.slot
        ));
        Ok(())
    }

    async fn replace_slot(&self, moves: &[Move]) -> Result<(), CommandError> {
        let Self {
            database,
            options,
            survey,
            output,
            ..
        } = *self;
        // A dump's state must not reach the store, from which `adopt_copy` could not remove it.
        if !self.is_copy {
            let warning = record_resumption(database, survey).await;
            admit(warning, output).map_err(CommandError::Preflight)?;
        }
        self.apply(moves).await?;

        let start = if moves.contains(&Move::ResumeFromRecovery) {
            "the held position"
        } else {
            "the end of the WAL, because no position was held"
        };
        output.line(&format_args!(
            "done: replication slot {}, at {start}",
            options.slot
        ));

        let is_new = self.is_copy
            && adopt_copy(database, options, survey)
                .await
                .map_err(CommandError::failed)?;
        output.line(&if is_new {
            "    The outbox has never had a row in this database, so the state that the dump has copied was removed.\n    \
             If this database replaces the original, events that were waiting there are not sent."
        } else {
            "    A running connector resumes within 30 s, and then checks the gap. Start one that has exited."
        });
        Ok(())
    }

    async fn apply(&self, moves: &[Move]) -> Result<(), CommandError> {
        let options = keep_failover(self.options, &self.survey.facts.stream);
        for change in moves {
            apply_move(self.database, &options, *change).await.map_err(|error| {
                CommandError::Failed(format!(
                    "could not replace replication slot {}; any held position is kept, so run this command again \
                     once this is fixed: {error}",
                    self.options.slot
                ))
            })?;
        }
        Ok(())
    }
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
