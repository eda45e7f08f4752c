//! `setup --apply --convert-slot`: replaces a slot with a pgoutput slot of the same name and position.
//!
//! A slot can be neither renamed nor given another plug-in, so it is copied, dropped and copied back.
//! The copy lasts until the final slot exists and is no further ahead, and no connector starts while
//! it does. The two slots show how far it has come, so another run finishes an interrupted one.

use crate::config::PostgresSettings;
use crate::driver::setup::admit;
use crate::driver::{CommandError, Output};
use crate::model::SlotName;
use crate::relay::WalStore;
use crate::relay::wal::findings::conversion::{
    CONVERT_COMMAND, unconverted_finding, unconverted_slot, unusable_copy_finding,
};
use crate::relay::wal::{Conversion, Convertibility, Move, Slot, Survey, apply_move};
use crate::source::postgres::{
    Database, SourceError, SourceOptions, create_conversion_copy, replace_with_conversion_copy,
};

/// One conversion, on a session that has claimed the slot.
pub(super) struct SlotConversion<'a> {
    pub(super) database: &'a Database,
    /// The connector's options, with the session's login.
    pub(super) options: &'a SourceOptions,
    pub(super) survey: &'a Survey,
    pub(super) output: &'a dyn Output,
}

impl SlotConversion<'_> {
    fn config(&self) -> &PostgresSettings {
        self.survey.config()
    }

    pub(super) async fn run(&self) -> Result<(), CommandError> {
        let Survey {
            situation,
            facts,
            related,
            ..
        } = self.survey;
        let source = &self.config().source;
        admit(self.survey.owner_finding(), self.output).map_err(CommandError::Preflight)?;

        if situation.slots.conversion_copy == Slot::Lost {
            admit(self.survey.conversion_finding(), self.output)
                .map_err(CommandError::Preflight)?;
            let drop_copy = apply_move(self.database, source, Move::DropLostCopy);
            drop_copy.await.map_err(interrupted)?;
            self.output.notice(&"warning: the server has invalidated the copy of an earlier conversion. If events were lost, `outboxd run FILE` opens a gap.");
        }

        let mut slots = facts.stream.slot.iter().chain(&related.conversion_copy);
        let needs_failover = source.failover || slots.any(|slot| slot.failover == Some(true));
        match situation.conversion_step() {
            Conversion::Unneeded => return self.report_nothing_to_convert(),
            Conversion::InUse => return Err(self.refuse_slot_in_use()),
            Conversion::Finish => return self.finish(needs_failover).await,
            Conversion::Begin => self.create_copy().await?,
            Conversion::Rewind => self.admit_rewind().await?,
            Conversion::Replace => {}
        }

        self.replace_slot(needs_failover)
            .await
            .map_err(interrupted)?;
        self.finish(needs_failover).await
    }

    fn refuse_slot_in_use(&self) -> CommandError {
        let slot = self.survey.facts.stream.slot.as_ref();
        let pid = slot.and_then(|slot| Some(slot.holder.as_ref()?.pid));
        CommandError::Preflight(format!(
            "replication slot {} is in use by server process {}; stop Debezium once `outboxd check FILE` \
             says so, and run this command again",
            self.config().source.slot,
            pid.unwrap_or_default()
        ))
    }

    fn report_nothing_to_convert(&self) -> Result<(), CommandError> {
        let name = &self.config().source.slot;
        if self.survey.facts.stream.slot.is_none() {
            return Err(CommandError::Preflight(format!(
                "replication slot {name} does not exist, so there is nothing to convert; check slot.name, and run `outboxd check FILE`"
            )));
        }

        let mut findings = self.survey.slot_findings();
        findings.retain(|finding| finding.mend.is_some());
        admit(findings, self.output).map_err(CommandError::Preflight)?;

        self.output.line(&format_args!(
            "already exists: replication slot {name} with pgoutput"
        ));
        Ok(())
    }

    /// Copies a slot that has everything that an earlier copy has.
    async fn create_copy(&self) -> Result<(), CommandError> {
        let name = &self.config().source.slot;
        self.drop_covered_copy().await?;

        match self.try_slot(name).await {
            Convertibility::Ready => {}
            obstacle => return Err(self.refuse(&obstacle)),
        }

        create_conversion_copy(self.database, name)
            .await
            .map_err(interrupted)
    }

    /// Checks that a slot that is ahead of the copy can return to it. Debezium may have delivered the
    /// events in between, or have created a new slot after them, so they are sent.
    async fn admit_rewind(&self) -> Result<(), CommandError> {
        let name = &self.config().source.slot;
        if self.config().transactions.is_some() {
            return Err(CommandError::Preflight(format!(
                "replication slot {name} was read or recreated during its conversion, so Debezium's offset may be past \
                 events that it never saw, and exactly-once delivery would skip them; switch that off in the settings \
                 until outboxd has caught up, and run this command again"
            )));
        }

        match self.try_slot(&name.conversion_copy()).await {
            // The copy was tried when it was made, and may have taken the last free slot.
            Convertibility::Ready
            | Convertibility::NoFreeSlot
            | Convertibility::InSnapshot
            | Convertibility::UnknownSnapshot(_) => {}
            Convertibility::Behind | Convertibility::Unpublished => {
                let finding =
                    unusable_copy_finding("the publication has been changed since", self.config());
                return Err(CommandError::Preflight(finding.to_string()));
            }
            obstacle => return Err(self.refuse(&obstacle)),
        }

        self.output.notice(&format_args!(
            "warning: replication slot {name} was read or recreated during its conversion. It returns to its \
             earlier position, so some events may be sent twice."
        ));
        Ok(())
    }

    async fn try_slot(&self, name: &SlotName) -> Convertibility {
        let mut options = self.options.clone();
        options.slot = name.clone();
        let (stream, stored) = (&self.survey.facts.stream, &self.survey.stored);
        Convertibility::find(self.database, &options, stream, stored, self.config()).await
    }

    fn refuse(&self, obstacle: &Convertibility) -> CommandError {
        let source = &self.config().source;
        let stream = &self.survey.facts.stream;
        let problem = match unconverted_slot(stream) {
            Some(slot) => unconverted_finding(slot, &source.slot).what,
            None => format!("Replication slot {} is ahead of its copy.", source.slot),
        };
        CommandError::Preflight(obstacle.explain(&problem, stream, source).to_string())
    }

    async fn replace_slot(&self, needs_failover: bool) -> Result<(), SourceError> {
        let source = &self.config().source;
        let mut copy = source.options.clone();
        copy.slot = source.slot.conversion_copy();

        // Should the copy be lost too, `run` must not take that for a first start.
        WalStore::for_command(self.config())
            .mark_slot(self.database)
            .await?;
        self.survey.store.record_copy(self.database, &copy).await?;

        // A copy does not inherit the flag, and is about to be the only record of it.
        if needs_failover {
            self.database.enable_failover(&copy).await?;
        }

        replace_with_conversion_copy(self.database, &source.slot).await
    }

    async fn finish(&self, needs_failover: bool) -> Result<(), CommandError> {
        let source = &self.config().source;
        let name = &source.slot;

        // The marker tells gap detection that the publication has every event of the slot.
        WalStore::for_command(self.config())
            .mark_slot(self.database)
            .await
            .map_err(interrupted)?;
        if needs_failover {
            self.database
                .enable_failover(source)
                .await
                .map_err(interrupted)?;
        }
        self.drop_covered_copy().await?;

        self.output
            .line(&format_args!("done: replication slot {name} with pgoutput"));
        self.output.line(&"    Start outboxd. To return to Debezium, first set plugin.name=pgoutput in its connector.");
        Ok(())
    }

    /// Drops the copy, provided that the slot has all of its transactions at this moment.
    async fn drop_covered_copy(&self) -> Result<(), CommandError> {
        let name = &self.config().source.slot;
        let copy_name = name.conversion_copy();
        let Some(copy) = self
            .database
            .slot_facts(&copy_name)
            .await
            .map_err(interrupted)?
        else {
            return Ok(());
        };

        let slot = self.database.slot_facts(name).await.map_err(interrupted)?;
        if !slot.is_some_and(|slot| !slot.is_lost() && copy.is_covered_by(&slot)) {
            let reason =
                format!("replication slot {name} no longer has all events of slot {copy_name}");
            return Err(interrupted(SourceError::NotYet(reason)));
        }
        self.database
            .drop_slot(&copy_name)
            .await
            .map_err(interrupted)
    }
}

pub(super) fn interrupted(error: SourceError) -> CommandError {
    CommandError::Failed(format!(
        "could not finish the conversion: {error}. Drop no slot; fix the cause, and run {CONVERT_COMMAND} again"
    ))
}
