//! Observes a connector's situation for `run` and for every command. It changes nothing.

use std::fmt::Display;

use super::conversion::{decode_external_slot, external_slot_finding};
use super::findings::conversion::check_unfinished_conversion;
use super::findings::{self, AwaitedTable, Checklist, SlotUse};
use super::former_publication::FormerPublication;
use super::former_slots::FormerSlots;
use super::plan::{Outcome, Refusal, Step, Trial};
use super::situation::{Answers, Fitness, History, Reader, Record, Situation, Slot, Slots};
use super::slot_guard::{belongs_to_another, check_slot_owner, find_slot_owner};
use super::unread_slot::{
    OlderRowsVerdict, find_readable_start, is_slot_unread, unreadable_changes_finding,
};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::relay::delivery::exactly_once::Guarantee;
use crate::relay::gaps::wal::{State, Stored, WalStore};
use crate::source::postgres::{
    Decoding, Facts, FirstStartFacts, SlotOwner, SlotSession, SnapshotMode, SourceError,
};

/// A [`Situation`], with the details that its steps and its findings need.
pub(crate) struct Survey {
    pub(crate) situation: Situation,
    pub(crate) store: WalStore,
    pub(crate) facts: Facts,
    pub(crate) related: FirstStartFacts,
    pub(crate) state: State,
    /// The state, as far as it is [about](State::about) this database.
    pub(crate) stored: Stored,
    pub(crate) owner: SlotOwner,
    pub(crate) awaited: Option<AwaitedTable>,
    pub(crate) checklist: Checklist,
    slot_use: SlotUse,

    pub(super) former_slots: FormerSlots,
    pub(super) former_publication: Option<FormerPublication>,
    /// What the trials of the slot have found.
    of_trials: Vec<Finding>,
    pub(crate) older_rows_finding: Option<Finding>,
    /// The questions that failed trials have left open.
    pub(crate) unknown: Vec<Finding>,
}

impl Survey {
    /// Completes the facts for a command.
    pub(crate) async fn for_command(
        database: &dyn SlotSession,
        store: &WalStore,
        facts: Facts,
    ) -> Result<Self, SourceError> {
        let state = Box::pin(store.read(database)).await?;
        Box::pin(Self::read(database, store, facts, state, SlotUse::Unknown)).await
    }

    /// Completes the facts with a state that was read after them.
    pub(super) async fn read(
        database: &dyn SlotSession,
        store: &WalStore,
        facts: Facts,
        state: State,
        slot_use: SlotUse,
    ) -> Result<Self, SourceError> {
        let related = database.first_start_facts(&store.config().source).await?;
        let owner = find_slot_owner(database, store).await?;
        Ok(Self::new(store, facts, related, state, owner, slot_use))
    }

    pub(super) fn new(
        store: &WalStore,
        facts: Facts,
        related: FirstStartFacts,
        state: State,
        owner: SlotOwner,
        slot_use: SlotUse,
    ) -> Self {
        let config = store.config();
        let (source, stream) = (&config.source, &facts.stream);
        let slot = stream.slot.as_ref();
        let mut stored = state.about(stream);
        // A start that has begun to replace a lost slot goes on, even if the marker has since moved from
        // the topic into the database. `setup --resume` would refuse to take its place.
        let is_replacing =
            slot.is_none() && related.holding_slot.is_some() && stored.has_unfinished_start();
        stored.is_marked &= !is_replacing || source.snapshot == SnapshotMode::WhenNeeded;

        let awaited = AwaitedTable::find(&facts, &related, config);
        let checklist = Checklist::isolated(&facts, &stored, &related, config);

        let situation = Situation {
            slots: Slots {
                configured: Slot::of(slot),
                holding: Slot::of(related.holding_slot.as_ref()),
                recovery: Slot::of(related.recovery_slot.as_ref()),
                conversion_copy: Slot::of(related.conversion_copy.as_ref()),
            },
            needs_conversion: slot.is_some_and(|slot| slot.needs_conversion()),
            is_copied_slot: related.original_slot.is_some(),
            reader: match slot.and_then(|slot| slot.holder.as_ref()) {
                None => Reader::None,
                Some(holder) if holder.is_outboxd() => Reader::Outboxd,
                Some(_) => Reader::OtherClient,
            },
            belongs_to_another: belongs_to_another(&owner, config),
            has_claim: false,
            has_publication: stream.publication.is_some(),
            checklist: checklist.fitness(),
            awaits_table: awaited.is_some(),
            is_store_unavailable: state.is_unavailable(),
            lacks_store: !state.is_writable() && !state.is_unavailable(),
            record: Record {
                was_in_use: slot_use.expects_slot(&stored, source),
                was_seen_in_use: slot_use == SlotUse::InThisProcess,
                is_marked: stored.is_marked,
                has_position: stored.has_position(),
                has_unfinished_start: stored.has_unfinished_start(),
                is_retired: stored.is_retired(),
                is_holding_provisional: store.has_named_topic() && !stored.has_unfinished_start(),
                is_from_dump: findings::is_copied_database(stream, &stored),
            },
            history: History {
                position: stored.position(),
                was_held: stored.is_held(),
                repair: stored.repair_state(config),
                ..History::default()
            },
            answers: Answers::default(),
            takes_snapshot: source.snapshot != SnapshotMode::NoData,
            snapshots_when_needed: source.snapshot == SnapshotMode::WhenNeeded,
            may_narrow_snapshot: findings::may_narrow_snapshot(stream, config),
            drops_slot_on_stop: source.drop_on_stop,
            is_exactly_once: Guarantee::for_wal(config).is_some(),
        };

        let mut survey = Self {
            situation,
            store: store.clone(),
            facts,
            related,
            state,
            stored,
            owner,
            awaited,
            checklist,
            slot_use,
            former_slots: FormerSlots::default(),
            former_publication: None,
            of_trials: Vec::new(),
            older_rows_finding: None,
            unknown: Vec::new(),
        };
        if survey.is_certain_first_start() && !config.guesses.is_empty() {
            survey.situation.checklist = Fitness::Unmet;
        }
        survey
    }

    pub(crate) fn config(&self) -> &PostgresSettings {
        self.store.config()
    }

    /// Follows the plan as `run` would, but passes over each step that changes something.
    pub(crate) async fn rehearse(&mut self, database: &dyn SlotSession) -> Outcome {
        let mut taken = Vec::new();
        loop {
            let step = self.situation.next_step(&taken);
            match step {
                Step::End(outcome) => return outcome,
                Step::Try(trial) => self.try_or_note(database, trial).await,
                _ => {}
            }
            taken.push(step);
        }
    }

    /// Runs a trial, and notes the question that remains if it fails.
    pub(crate) async fn try_or_note(&mut self, database: &dyn SlotSession, trial: Trial) {
        let question = match trial {
            Trial::Predecessor => "the connector has used another slot",
            Trial::CopiedSlot => "the publication has the slot's events",
            Trial::FormerPublication => "the slot was read with another publication",
            Trial::FirstRead | Trial::UnreadChanges => "the slot has every row of the outbox",
            Trial::SlotAge => "the slot was recreated",
            Trial::Narrowing => "Debezium's options would change the snapshot",
        };
        if let Err(error) = Box::pin(self.try_out(database, trial)).await {
            self.note_unknown(question, error);
        }
    }

    pub(in crate::relay) fn note_unknown(&mut self, question: &str, error: impl Display) {
        self.unknown.push(findings::cannot_tell(question, error));
    }

    pub(in crate::relay) fn set_older_rows(&mut self, verdict: OlderRowsVerdict) {
        self.situation.answers.older_rows = verdict.rows;
        self.situation.record.was_in_use |= verdict.shows_lost_slot;
        self.situation.history.may_be_same_system |= verdict.shows_lost_slot;
        self.older_rows_finding = verdict.finding;
    }

    /// Runs a trial, and adds its answer to the situation.
    pub(super) async fn try_out(
        &mut self,
        database: &dyn SlotSession,
        trial: Trial,
    ) -> Result<(), SourceError> {
        let (store, stream, stored) = (&self.store, &self.facts.stream, &self.stored);
        let config = store.config();
        let source = &config.source;
        let answers = &mut self.situation.answers;

        match trial {
            Trial::Predecessor => {
                self.former_slots = FormerSlots::find_for_start(database, store, stream).await?;
                answers.predecessor = self.former_slots.judge_predecessor(stream, stored);
                answers.has_former_slot = self.former_slots.has_own();
            }
            Trial::FormerPublication => {
                let former = FormerPublication::find(database, store, stream, stored).await?;
                answers.has_former_publication = former.is_some();
                answers.needs_former_publication = former.iter().any(FormerPublication::is_needed);
                self.former_publication = former;
            }
            Trial::CopiedSlot => {
                let original = self.related.original_slot.as_deref();
                let decoding = decode_external_slot(database, stream, source).await?;
                answers.copy_omits_events = decoding != Decoding::Complete;
                let finding = external_slot_finding(decoding, original, source);
                self.of_trials.extend(finding);
            }
            Trial::FirstRead => {
                let can_store = self.state.is_writable();
                answers.is_unread =
                    is_slot_unread(database, source, stream, stored, &self.owner, can_store)
                        .await?;
            }
            Trial::UnreadChanges => {
                let start = find_readable_start(database, source, stream, stored).await?;
                answers.has_unreadable_changes = start.is_some();
                let finding = start.map(|start| unreadable_changes_finding(source, start));
                self.of_trials.extend(finding);
            }
            Trial::SlotAge => {
                if database.is_slot_younger(source).await? {
                    let warning = findings::younger_slot_warning(stream, config);
                    self.of_trials.extend(warning);
                }
            }
            Trial::Narrowing => {
                let refusal = findings::check_narrowing(database, stream, config).await?;
                answers.is_snapshot_narrowed = refusal.is_some();
                self.of_trials.extend(refusal);
            }
        }
        Ok(())
    }

    /// Returns the state of another slot or publication that a start would first take over.
    pub(crate) fn inherited_state(&self) -> Option<&Stored> {
        let of_slot = self
            .former_slots
            .inherited_state(&self.facts.stream, &self.stored);
        of_slot.or(self
            .former_publication
            .as_ref()
            .map(|former| &former.stored))
    }

    /// Explains a refusal beside which nothing may be reported, because other fixes would give up events
    /// or alter another connector's publication.
    pub(crate) fn exclusive_finding(&self, outcome: Outcome) -> Option<Finding> {
        match outcome {
            Outcome::Refuse(Refusal::OtherConnector) => self.owner_finding(),
            Outcome::Refuse(Refusal::UnfinishedConversion) => self.conversion_finding(),
            Outcome::Refuse(Refusal::FormerPublication) => self.publication_finding(),
            _ => None,
        }
    }

    /// Describes how the slot's connector differs from this one.
    pub(crate) fn owner_finding(&self) -> Option<Finding> {
        check_slot_owner(&self.owner, self.config())
    }

    /// Describes a conversion that has begun.
    pub(crate) fn conversion_finding(&self) -> Option<Finding> {
        let unfinished = check_unfinished_conversion(&self.related, self.config());
        unfinished.filter(|_| self.situation.is_converting())
    }

    /// Explains why the slot has to be read with its former publication, if it has.
    pub(crate) fn publication_finding(&self) -> Option<Finding> {
        let former = self
            .former_publication
            .as_ref()
            .filter(|it| it.is_needed())?;
        Some(former.refusal(&self.facts.stream, &self.config().source))
    }

    /// Describes the configured slot, and the recovery slot.
    pub(crate) fn slot_findings(&self) -> Vec<Finding> {
        let (config, stream) = (self.config(), &self.facts.stream);
        if self.situation.is_repair_due() {
            return vec![findings::repair_finding(config)];
        }
        if self.missing_slot_finding().is_some() {
            return Vec::new();
        }

        let mut of_slot = findings::check_slot(stream, &self.stored, config, self.slot_use);
        findings::add_recovery_slot(
            &mut of_slot,
            stream.slot.as_ref(),
            self.related.recovery_slot.as_ref(),
            self.situation.was_held(),
            config,
        );
        of_slot
    }

    /// Explains why a missing slot may be a lost one, although nothing is stored. It is among the
    /// [findings of the trials](Self::trial_findings).
    pub(crate) fn missing_slot_finding(&self) -> Option<&Finding> {
        let is_missing = !self.situation.slots.configured.exists();
        self.older_rows_finding.as_ref().filter(|_| is_missing)
    }

    /// Describes the holding slot.
    pub(crate) fn holding_finding(&self) -> Option<Finding> {
        let holding = self.related.holding_slot.as_ref();
        let slot = self.facts.stream.slot.as_ref();
        let successor = slot.filter(|_| !self.situation.owes_snapshot());
        findings::check_holding_slot(holding, successor, self.config())
    }

    /// Describes what the trials have found.
    pub(crate) fn trial_findings(&self) -> Vec<Finding> {
        let source = &self.config().source;
        let mut findings = self
            .former_slots
            .findings(&self.facts.stream, &self.stored, source);
        findings.extend(self.of_trials.iter().cloned());
        findings.extend(self.older_rows_finding.clone());
        findings
    }

    /// Returns every finding that is not [exclusive](Self::exclusive_finding), in the order in which they
    /// should be fixed. `of_slot` is usually [`Self::slot_findings`].
    pub(crate) fn findings(&self, checklist: Checklist, of_slot: Vec<Finding>) -> Vec<Finding> {
        let mut findings = checklist.around(self.holding_finding().into_iter().chain(of_slot));
        findings.extend(self.trial_findings());
        if self.is_certain_first_start() {
            findings.extend(self.config().refuse_guesses());
        }
        findings
    }

    /// Returns whether outboxd is known to have sent events of this connector, or to have begun to.
    pub(super) fn has_run(&self) -> bool {
        // A position is no evidence, because the conversion of a slot stores one too.
        let mut states = self.inherited_state().into_iter().chain([&self.stored]);
        self.situation.reader == Reader::Outboxd
            || self.situation.record.was_seen_in_use
            || states.any(|stored| stored.has_checkpoint() || stored.has_unfinished_start())
    }

    /// Returns whether outboxd has left no trace, although it would have. Without a store, a stopped
    /// connector leaves none.
    pub(super) fn is_certain_first_start(&self) -> bool {
        let keeps_state = self.state.is_writable() && !self.situation.drops_slot_on_stop;
        !self.has_run() && (keeps_state || !self.situation.has_publication)
    }

    /// Returns a checklist in which one outbox's error remains an error beside usable outboxes.
    pub(crate) fn strict_checklist(&self) -> Checklist {
        Checklist::strict(&self.facts, &self.stored, &self.related, self.config())
    }
}
