//! `setup --apply --convert-slot`: replaces a slot with a pgoutput slot of the same name and position.
//!
//! A slot can be neither renamed nor given another plug-in, so it is copied, dropped and copied back.
//! The copy lasts until the final slot exists and is no further ahead, and no connector starts while
//! it does. The two slots show how far it has come, so another run finishes an interrupted one.

use crate::config::PostgresSettings;
use crate::driver::setup::admit;
use crate::driver::{CommandError, Output};
use crate::model::SlotName;
use crate::relay::wal::Convertibility;
use crate::relay::wal::findings::conversion::{
    CONVERT_COMMAND, check_unfinished_conversion, unconverted_finding, unusable_copy_finding,
};
use crate::relay::wal::findings::{SlotUse, check_slot};
use crate::relay::{StoredState, WalStore, check_slot_owner, find_slot_owner};
use crate::source::postgres::{
    Database, SlotFacts, SourceError, SourceOptions, StreamFacts, create_conversion_copy,
    replace_with_conversion_copy,
};

/// One conversion, on a session that has claimed the slot.
pub(super) struct SlotConversion<'a> {
    pub(super) database: &'a Database,
    /// The connector's options, with the session's login.
    pub(super) options: &'a SourceOptions,
    pub(super) config: &'a PostgresSettings,
    pub(super) output: &'a dyn Output,
}

impl SlotConversion<'_> {
    pub(super) async fn run(&self) -> Result<(), CommandError> {
        let Self {
            database, config, ..
        } = *self;
        let source = &config.source;
        let name = &source.slot;

        let store = WalStore::for_setup(config);
        let owner = find_slot_owner(database, &store)
            .await
            .map_err(interrupted)?;
        admit(check_slot_owner(&owner, config), self.output).map_err(CommandError::Preflight)?;

        let stream = database
            .facts_for_role(source)
            .await
            .map_err(interrupted)?
            .stream;
        let stored = store
            .read(database)
            .await
            .map_err(interrupted)?
            .about(&stream);
        let first_start = database
            .first_start_facts(source)
            .await
            .map_err(interrupted)?;

        let slot = stream.slot.as_ref();
        let mut copy = first_start.conversion_copy.as_ref();
        if copy.take_if(|copy| copy.is_lost()).is_some() {
            let refusal = check_unfinished_conversion(&first_start, &stored, config);
            admit(refusal, self.output).map_err(CommandError::Preflight)?;
            database
                .drop_slot(&name.conversion_copy())
                .await
                .map_err(interrupted)?;
            self.output.notice(&"warning: the server has invalidated the copy of an earlier conversion. If events were lost, `outboxd run FILE` opens a gap.");
        }
        if copy.is_none() && !slot.is_some_and(SlotFacts::needs_conversion) {
            return self.report_nothing_to_convert(&stream, &stored);
        }

        if let Some(holder) = slot.and_then(|slot| slot.holder.as_ref()) {
            return Err(CommandError::Preflight(format!(
                "replication slot {name} is in use by server process {}; stop Debezium once `outboxd check FILE` \
                 says so, and run this command again",
                holder.pid
            )));
        }

        let mut slots = slot.into_iter().chain(copy);
        let needs_failover = source.failover || slots.any(|slot| slot.failover == Some(true));
        match (slot, copy) {
            (Some(slot), Some(copy)) if !copy.is_covered_by(slot) => {
                self.admit_rewind(slot, &stream, &stored).await?
            }
            (Some(slot), _) if slot.needs_conversion() => {
                self.create_copy(slot, &stream, &stored).await?
            }
            (Some(_), _) => return self.finish(needs_failover).await,
            (None, _) => {}
        }

        self.replace_slot(&store, needs_failover)
            .await
            .map_err(interrupted)?;
        self.finish(needs_failover).await
    }

    fn report_nothing_to_convert(
        &self,
        stream: &StreamFacts,
        stored: &StoredState,
    ) -> Result<(), CommandError> {
        let name = &self.config.source.slot;
        if stream.slot.is_none() {
            return Err(CommandError::Preflight(format!(
                "replication slot {name} does not exist, so there is nothing to convert; check slot.name, and run `outboxd check FILE`"
            )));
        }

        let mut findings = check_slot(stream, stored, self.config, SlotUse::Unknown);
        findings.retain(|finding| finding.mend.is_some());
        admit(findings, self.output).map_err(CommandError::Preflight)?;

        self.output.line(&format_args!(
            "already exists: replication slot {name} with pgoutput"
        ));
        Ok(())
    }

    /// Copies a slot that has everything that an earlier copy has.
    async fn create_copy(
        &self,
        slot: &SlotFacts,
        stream: &StreamFacts,
        stored: &StoredState,
    ) -> Result<(), CommandError> {
        let name = &self.config.source.slot;
        self.drop_covered_copy().await?;

        match self.try_slot(name, stream, stored).await {
            Convertibility::Ready => {}
            obstacle => return Err(self.refuse(slot, stream, &obstacle)),
        }

        create_conversion_copy(self.database, name)
            .await
            .map_err(interrupted)
    }

    /// Checks that a slot that is ahead of the copy can return to it. Debezium may have delivered the
    /// events in between, or have created a new slot after them, so they are sent.
    async fn admit_rewind(
        &self,
        slot: &SlotFacts,
        stream: &StreamFacts,
        stored: &StoredState,
    ) -> Result<(), CommandError> {
        let name = &self.config.source.slot;
        if self.config.transactions.is_some() {
            return Err(CommandError::Preflight(format!(
                "replication slot {name} was read or recreated during its conversion, so Debezium's offset may be past \
                 events that it never saw, and exactly-once delivery would skip them; switch that off in the settings \
                 until outboxd has caught up, and run this command again"
            )));
        }

        match self.try_slot(&name.conversion_copy(), stream, stored).await {
            // The copy was tried when it was made, and may have taken the last free slot.
            Convertibility::Ready
            | Convertibility::NoFreeSlot
            | Convertibility::InSnapshot
            | Convertibility::UnknownSnapshot(_) => {}
            Convertibility::Behind | Convertibility::Unpublished => {
                let finding =
                    unusable_copy_finding("the publication has been changed since", self.config);
                return Err(CommandError::Preflight(finding.to_string()));
            }
            obstacle => return Err(self.refuse(slot, stream, &obstacle)),
        }

        self.output.notice(&format_args!(
            "warning: replication slot {name} was read or recreated during its conversion. It returns to its \
             earlier position, so some events may be sent twice."
        ));
        Ok(())
    }

    async fn try_slot(
        &self,
        name: &SlotName,
        stream: &StreamFacts,
        stored: &StoredState,
    ) -> Convertibility {
        let mut options = self.options.clone();
        options.slot = name.clone();
        Convertibility::find(self.database, &options, stream, stored, self.config).await
    }

    fn refuse(
        &self,
        slot: &SlotFacts,
        stream: &StreamFacts,
        obstacle: &Convertibility,
    ) -> CommandError {
        let source = &self.config.source;
        let problem = if slot.needs_conversion() {
            unconverted_finding(slot, &source.slot).what
        } else {
            format!("Replication slot {} is ahead of its copy.", source.slot)
        };
        CommandError::Preflight(obstacle.explain(&problem, stream, source).to_string())
    }

    async fn replace_slot(
        &self,
        store: &WalStore,
        needs_failover: bool,
    ) -> Result<(), SourceError> {
        let source = &self.config.source;
        let mut copy = source.options.clone();
        copy.slot = source.slot.conversion_copy();

        // Should the copy be lost too, `run` must not take that for a first start.
        WalStore::for_command(self.config)
            .mark_slot(self.database)
            .await?;
        store.record_copy(self.database, &copy).await?;

        // A copy does not inherit the flag, and is about to be the only record of it.
        if needs_failover {
            self.database.enable_failover(&copy).await?;
        }

        replace_with_conversion_copy(self.database, &source.slot).await
    }

    async fn finish(&self, needs_failover: bool) -> Result<(), CommandError> {
        let source = &self.config.source;
        let name = &source.slot;

        // The marker tells gap detection that the publication has every event of the slot.
        WalStore::for_command(self.config)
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
        let name = &self.config.source.slot;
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

fn interrupted(error: SourceError) -> CommandError {
    CommandError::Failed(format!(
        "could not finish the conversion: {error}. Drop no slot; fix the cause, and run {CONVERT_COMMAND} again"
    ))
}
