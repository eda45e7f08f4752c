//! The life of a connector that reads the WAL, as a pure function from a situation to the next step.
//!
//! ```text
//! survey ─▶ Situation ─▶ next_step ─▶ Step ─▶ run: takes it
//!                                          └▶ commands: run the trials, pass over the changes, and report
//! ```
//!
//! A connector begins without slots. Its [first start](Outcome::FirstStart) keeps a position in the holding
//! slot, sends the existing rows, and then creates the configured slot, which it [streams](Outcome::Stream).
//! If that slot is lost, it [holds](Move::Hold) a new position in the recovery slot, stores the gap, and
//! [sends its rows](Outcome::Repair). Unless the loss was clearly an accident, it
//! [refuses](Refusal::LostSlot) to go on until an operator [resumes](Situation::resumption). A slot that
//! Debezium has created may first need a [conversion](Situation::conversion_step), and one that nobody
//! has read still [gets its snapshot](Situation::owes_snapshot).
//!
//! A step can be interrupted after any write. The slots and the store then show how far it has come, so
//! the next plan continues. No write drops the only copy of a position, unless a gap covers it.

use super::situation::{Fitness, OlderRows, Predecessor, Reader, Situation, Slot, Slots};
use crate::relay::gaps::ledger::DebtState;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Answers a question, and changes nothing.
    Try(Trial),
    /// Waits for the store. Reading the slot first would destroy the evidence of a loss.
    AwaitStore,
    /// Copies the slot of a former `slot.name`, with its state.
    ContinuePredecessor,
    /// Moves the state of a former `publication.name` to the configured one.
    ContinuePublication,
    /// Lets gap detection see the server, and learns the slot's history from it.
    ReviewHistory,
    /// Decides about the rows from before a slot, or a missing one, that has no reader on record. It changes
    /// nothing, but reads the topics, so only some commands take it.
    JudgeOlderRows,
    /// Stores the gap that ends at the recovery slot's position.
    StoreLoss,
    Move(Move),
    End(Outcome),
}

/// The last step of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Refuse(Refusal),
    /// Secures a position, although only the store can tell whether this is a first start.
    HoldUntilStoreAnswers,
    AwaitTable,
    FirstStart,
    /// Sends the rows that a lost slot may have had, before the stream resumes from the recovery slot.
    Repair,
    StandBy,
    Stream,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trial {
    Predecessor,
    /// Decodes a copy of a slot that somebody has copied by hand.
    CopiedSlot,
    FormerPublication,
    /// Looks for the traces of a reader.
    FirstRead,
    /// Decodes a copy of a slot that has had no reader.
    UnreadChanges,
    /// Compares the ages of the slot and its marker.
    SlotAge,
    /// Looks for rows in the outboxes whose snapshot Debezium's options would change.
    Narrowing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    OtherConnector,
    UnfinishedConversion,
    Unconverted,
    /// The slot has events that the publication cannot yield.
    SlotPrecedesPublication,
    FormerPublication,
    LostPredecessor,
    LostSlot,
    /// A slot is foreign, still being created, or read by another client.
    SlotUnavailable,
    Checklist,
    /// Debezium's options would change the snapshot that is due.
    NarrowedSnapshot,
    /// Nothing tells whether the rows from before the slot have been sent.
    UndecidedRows,
}

/// A change of the slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Move {
    /// Keeps a loss from growing while it waits for a person.
    Hold,
    /// Takes over a position that a start has held before it could tell the loss from a first start.
    HoldingToRecovery,
    /// Passes the held position to the snapshot that `snapshot.mode=when_needed` takes.
    RecoveryToHolding,
    ResumeFromRecovery,
    ResumeAtEnd,
    DropRecovery,
    /// The stored position remains as evidence, and a recovery slot may need the place.
    DropLostCopy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Configured,
    Holding,
    Recovery,
    ConversionCopy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Write {
    Create(Role),
    Copy {
        from: Role,
        to: Role,
    },
    /// Applies `slot.failover`, which a copy does not inherit.
    Failover(Role),
    Drop(Role),
}

/// The next step of `setup --convert-slot`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conversion {
    Unneeded,
    InUse,
    /// Tries and copies the slot, and then replaces it.
    Begin,
    /// Tries the copy, and then replaces a slot that was read or recreated in the meantime.
    Rewind,
    /// Creates the slot from the copy.
    Replace,
    /// Drops the copy.
    Finish,
}

/// The reason for which `setup --resume` does not create the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResumeRefusal {
    NoPublication,
    NotLost,
    /// The slot's existence would cancel a snapshot that is due (rule R16).
    LeftToRun,
}

impl Move {
    /// Returns the writes, in an order that is safe to interrupt.
    pub(crate) const fn writes(self) -> &'static [Write] {
        use Role::{Configured, ConversionCopy, Holding, Recovery};
        use Write::{Copy, Create, Drop, Failover};
        match self {
            Self::Hold => &[Create(Recovery)],
            Self::HoldingToRecovery => &[
                Copy {
                    from: Holding,
                    to: Recovery,
                },
                Failover(Recovery),
                Drop(Holding),
            ],
            Self::RecoveryToHolding => &[
                Drop(Holding),
                Copy {
                    from: Recovery,
                    to: Holding,
                },
                Failover(Holding),
                Drop(Recovery),
            ],
            Self::ResumeFromRecovery => &[
                Drop(Configured),
                Copy {
                    from: Recovery,
                    to: Configured,
                },
                Failover(Configured),
                Drop(Recovery),
            ],
            Self::ResumeAtEnd => &[Drop(Configured), Create(Configured)],
            Self::DropRecovery => &[Failover(Configured), Drop(Recovery)],
            Self::DropLostCopy => &[Drop(ConversionCopy)],
        }
    }
}

const fn refuse(refusal: Refusal) -> Step {
    Step::End(Outcome::Refuse(refusal))
}

impl Situation {
    /// Returns the first step that is due and has not been `taken`. The order is that of precedence.
    pub(crate) fn next_step(&self, taken: &[Step]) -> Step {
        let Self {
            slots,
            record,
            answers,
            ..
        } = *self;
        let slot = slots.configured;
        let is_unrecorded =
            slot.has_position() && self.history.position.is_none() && !self.is_store_unavailable;

        // Nothing else is created or stored while the events may be somebody else's, or in another place.
        let conflicts = [
            (
                self.is_store_unavailable && !slot.is_gone(),
                Step::AwaitStore,
            ),
            (true, Step::Try(Trial::Predecessor)),
            (self.can_continue_predecessor(), Step::ContinuePredecessor),
            (self.belongs_to_another, refuse(Refusal::OtherConnector)),
            (self.is_converting(), refuse(Refusal::UnfinishedConversion)),
            (self.needs_conversion, refuse(Refusal::Unconverted)),
            (self.is_copied_slot, Step::Try(Trial::CopiedSlot)),
            (
                answers.copy_omits_events,
                refuse(Refusal::SlotPrecedesPublication),
            ),
            (
                slots.conversion_copy == Slot::Lost,
                Step::Move(Move::DropLostCopy),
            ),
            (slot.exists(), Step::Try(Trial::FormerPublication)),
            (
                answers.needs_former_publication,
                refuse(Refusal::FormerPublication),
            ),
            (
                answers.has_former_publication && self.reader == Reader::None,
                Step::ContinuePublication,
            ),
            (true, Step::ReviewHistory),
            (
                self.may_narrow_snapshot && self.is_first_start_due(),
                Step::Try(Trial::Narrowing),
            ),
        ];

        // Gap detection cannot judge a slot for which it has no position.
        let first_read = [
            (is_unrecorded, Step::Try(Trial::FirstRead)),
            (answers.is_unread, Step::Try(Trial::UnreadChanges)),
            (
                answers.has_unreadable_changes,
                refuse(Refusal::SlotPrecedesPublication),
            ),
            (is_unrecorded && record.is_marked, Step::Try(Trial::SlotAge)),
            (
                (self.may_hide_loss() || self.may_owe_older_rows()) && self.obstacle().is_none(),
                Step::JudgeOlderRows,
            ),
            (
                self.may_narrow_snapshot && self.owes_snapshot(),
                Step::Try(Trial::Narrowing),
            ),
        ];

        let due = |(is_due, step): (bool, Step)| is_due.then_some(step);
        let recovery = self.recovery_steps().iter().filter(|_| self.has_claim);
        let mut steps = (conflicts.into_iter().filter_map(due))
            .chain(recovery.copied())
            .chain(first_read.into_iter().filter_map(due));
        let next = steps.find(|step| !taken.contains(step));
        next.unwrap_or_else(|| Step::End(self.outcome()))
    }

    fn outcome(&self) -> Outcome {
        if self.is_repair_due() {
            Outcome::Repair
        } else if self.awaits_resumption() {
            Outcome::Refuse(Refusal::LostSlot)
        } else if let Some(refusal) = self.obstacle() {
            Outcome::Refuse(refusal)
        } else if self.slots.configured.exists() {
            match self.reader {
                Reader::None if self.owes_snapshot() => Outcome::FirstStart,
                Reader::None => Outcome::Stream,
                Reader::Outboxd | Reader::OtherClient => Outcome::StandBy,
            }
        } else if self.is_store_unavailable {
            Outcome::HoldUntilStoreAnswers
        } else if self.awaits_table {
            Outcome::AwaitTable
        } else {
            Outcome::FirstStart
        }
    }

    /// Returns what prevents a start, apart from a lost slot.
    fn obstacle(&self) -> Option<Refusal> {
        let slot = self.slots.configured;
        let needed = if slot.exists() {
            slot
        } else {
            self.slots.holding
        };
        let is_unfit = match self.checklist {
            Fitness::Met => false,
            Fitness::MetUntilSchemaChange => !slot.has_position(),
            Fitness::Unmet => true,
        };

        if self.answers.predecessor == Predecessor::Lost {
            Some(Refusal::LostPredecessor)
        } else if matches!(needed, Slot::Foreign | Slot::Creating)
            || self.reader == Reader::OtherClient
        {
            Some(Refusal::SlotUnavailable)
        } else if self.answers.is_snapshot_narrowed {
            Some(Refusal::NarrowedSnapshot)
        } else if self.answers.older_rows == OlderRows::Undecided {
            Some(Refusal::UndecidedRows)
        } else {
            is_unfit.then_some(Refusal::Checklist)
        }
    }

    /// Returns whether the configured slot is known to come from a first start, once nothing prevents
    /// that. The [predecessor](Trial::Predecessor) must have been looked for.
    pub(crate) fn is_first_start_due(&self) -> bool {
        !self.slots.configured.exists()
            && self.answers.predecessor == Predecessor::None
            && !self.is_store_unavailable
            && !self.is_converting()
            && !self.awaits_resumption()
    }

    /// Returns whether the configured slot may be one that another tool has just created for the connector.
    pub(crate) fn may_owe_older_rows(&self) -> bool {
        let answers = self.answers;
        let has_past = self.record.was_seen_in_use
            || self.record.has_unfinished_start
            || self.slots.holding.exists()
            || self.is_copied_slot
            || answers.has_former_slot
            || answers.has_former_publication;
        self.takes_snapshot && answers.is_unread && !answers.has_unreadable_changes && !has_past
    }

    /// Returns whether a first start would leave out rows, although it cannot be told from a lost slot.
    pub(crate) fn may_hide_loss(&self) -> bool {
        self.lacks_store
            && self.is_first_start_due()
            && !self.takes_snapshot
            && !self.drops_slot_on_stop
            && self.has_publication
    }

    /// Returns whether the existing rows must be sent although the configured slot exists. Such a snapshot
    /// is marked as unfinished by a holding slot that is ahead, which needs no store.
    pub(crate) fn owes_snapshot(&self) -> bool {
        let is_unfinished = self.takes_snapshot
            && self.history.position.is_none()
            && self.slots.configured.is_earlier_than(self.slots.holding);
        is_unfinished || self.answers.older_rows == OlderRows::Owed
    }

    fn can_continue_predecessor(&self) -> bool {
        // A provisional position is later than the predecessor's. Any other one is this slot's own.
        self.answers.predecessor == Predecessor::Usable
            && !self.is_store_unavailable
            && (!self.slots.holding.exists() || self.record.is_holding_provisional)
    }

    /// Returns whether the events are in the copy of a conversion. If that is lost too and its position is
    /// on record, this is a lost slot like any other.
    pub(crate) fn is_converting(&self) -> bool {
        match self.slots.conversion_copy {
            Slot::Missing => false,
            Slot::Lost => !self.record.has_position,
            Slot::Foreign | Slot::Creating | Slot::At(_) => true,
        }
    }

    /// Returns the steps from the loss of the configured slot to the end of its recovery.
    fn recovery_steps(&self) -> &'static [Step] {
        let slots = self.slots;
        let slot = slots.configured;
        match (slot, slots.recovery) {
            (Slot::Foreign | Slot::Creating, _) => &[],

            (Slot::Missing | Slot::Lost, Slot::Missing) if slots.holding.has_position() => {
                let is_loss = self.is_position_lost() || self.was_held();
                if is_loss && !self.starts_again() && !self.record.has_unfinished_start {
                    &[Step::Move(Move::HoldingToRecovery)]
                } else {
                    &[]
                }
            }
            (Slot::Missing | Slot::Lost, Slot::Missing) if self.must_wait() && self.may_hold() => {
                &[Step::Move(Move::Hold)]
            }
            (Slot::Missing | Slot::Lost, Slot::At(_)) => {
                if self.starts_again() && self.obstacle().is_none() {
                    &[Step::StoreLoss, Step::Move(Move::RecoveryToHolding)]
                } else if self.repair() == Some(DebtState::Sent) {
                    &[Step::Move(Move::ResumeFromRecovery)]
                } else {
                    &[Step::StoreLoss]
                }
            }
            (Slot::Missing | Slot::Lost, _) => &[],

            // Creating the configured slot is the decision to resume, whoever does it. One that was
            // created by hand lacks the held events, so it returns to them.
            (Slot::At(_), Slot::Missing) => {
                let follows_loss =
                    self.history.position.is_some() && !self.record.has_unfinished_start;
                if follows_loss && self.can_return_to(slots.holding) {
                    &[Step::Move(Move::HoldingToRecovery)]
                } else {
                    &[]
                }
            }
            (Slot::At(_), _) if self.reader != Reader::None => &[],
            (Slot::At(_), _) if self.is_repair_due() => &[],
            (Slot::At(_), recovery) if self.can_return_to(recovery) => {
                &[Step::StoreLoss, Step::Move(Move::ResumeFromRecovery)]
            }
            (Slot::At(_), recovery) if recovery.is_earlier_than(slot) => &[],
            (Slot::At(_), _) => &[Step::Move(Move::DropRecovery)],
        }
    }

    /// Returns how far the repair has come that ends at the recovery slot's position.
    fn repair(&self) -> Option<DebtState> {
        let is_for_slot = self.history.position.map(Slot::At) == Some(self.slots.recovery);
        self.history.repair.filter(|_| is_for_slot)
    }

    /// Returns whether a lost slot's rows are to be sent now. A cluster manager may have created that slot
    /// again in the meantime.
    pub(crate) fn is_repair_due(&self) -> bool {
        let is_unread = self.slots.configured.is_gone()
            || self.reader == Reader::None && self.can_return_to(self.slots.recovery);
        self.repair() == Some(DebtState::Pending)
            && is_unread
            && !self.starts_again()
            && self.obstacle().is_none()
    }

    /// Returns whether the configured slot lacks events of this one, and has had no reader since. Going
    /// back would repeat all that one has sent, which an operator must decide.
    fn can_return_to(&self, earlier: Slot) -> bool {
        // Only the statistics show a reader that stores nothing, such as Debezium. If a crash has reset
        // them, its events are repeated, which is better than letting new events overtake the held ones.
        let known = self.history.position.map_or(Slot::Missing, Slot::At);
        earlier.is_earlier_than(self.slots.configured)
            && !self.history.has_read_statistics
            && !earlier.is_earlier_than(known)
    }

    /// Returns whether the settings replace a missing slot without an operator.
    fn starts_again(&self) -> bool {
        !self.slots.configured.exists() && self.snapshots_when_needed
    }

    /// Returns whether the configured slot was invalidated, or is missing although it was in use.
    pub(crate) fn is_slot_lost(&self) -> bool {
        match self.slots.configured {
            Slot::Lost => true,
            Slot::Missing => self.record.was_in_use && !self.starts_again(),
            Slot::Foreign | Slot::Creating | Slot::At(_) => false,
        }
    }

    fn is_position_lost(&self) -> bool {
        self.is_slot_lost() || self.answers.predecessor == Predecessor::Lost
    }

    /// Returns whether this database has had a recovery slot, from which the connector has not resumed.
    pub(crate) const fn was_held(&self) -> bool {
        self.history.was_held && !self.record.is_from_dump
    }

    /// Returns whether delivery waits for an operator. Without a store, the recovery slot is the only sign
    /// that this is no first start.
    pub(crate) fn awaits_resumption(&self) -> bool {
        let is_recovering = self.slots.recovery.exists() || self.was_held();
        self.is_slot_lost()
            || is_recovering && !self.slots.configured.exists() && !self.starts_again()
    }

    /// Returns whether a connector that is paused, and so takes no step, has to create a recovery slot.
    pub(crate) fn is_hold_due(&self) -> bool {
        let is_lost = self.is_slot_lost() || self.starts_again() && self.record.was_in_use;
        let is_held = self.slots.recovery.exists() || self.slots.holding.exists();
        is_lost && !is_held && !self.belongs_to_another && !self.is_converting() && self.may_hold()
    }

    /// Returns whether events would be lost before the slot can be replaced.
    fn must_wait(&self) -> bool {
        if self.starts_again() {
            // Exactly-once delivery tests the brokers before the snapshot takes its position.
            return self.obstacle().is_some() || self.is_exactly_once;
        }
        self.is_position_lost()
    }

    /// Returns whether a slot that nobody has asked for is justified, although it retains WAL.
    fn may_hold(&self) -> bool {
        let is_torn_down =
            !self.has_publication || self.drops_slot_on_stop || self.record.is_retired;
        // Whoever has dropped the first recovery slot may be saving the disk.
        if is_torn_down || self.history.was_held && !self.history.was_promoted {
            return false;
        }

        // An invalidated slot identifies the database by itself.
        let may_be_copy = self.record.is_from_dump && !self.record.was_seen_in_use;
        self.slots.configured == Slot::Lost || !may_be_copy && self.history.may_be_same_system
    }

    /// Returns whether any slot may have waiting events.
    pub(crate) fn may_have_waiting_events(&self) -> bool {
        let slots = self.slots;
        let all = [
            slots.configured,
            slots.holding,
            slots.recovery,
            slots.conversion_copy,
        ];
        all.into_iter().any(Slot::has_position)
            || matches!(
                self.answers.predecessor,
                Predecessor::Usable | Predecessor::Unknown
            )
    }

    /// Returns whether only `run` may create the missing slot, whatever rows the outboxes have. It has
    /// begun a first start, or must continue from a former slot.
    pub(crate) fn is_slot_left_to_run(&self) -> bool {
        self.record.has_unfinished_start
            || self.slots.holding.exists()
            || self.answers.predecessor != Predecessor::None
    }

    /// Returns the moves of `setup --resume`, which needs neither the role nor a usable outbox.
    pub(crate) fn resumption(&self) -> Result<&'static [Move], ResumeRefusal> {
        let slots = self.slots;
        let (slot, recovery) = (slots.configured, slots.recovery);
        match slot {
            // An earlier run was interrupted.
            Slot::At(_) if self.reader == Reader::None && slot.covers(recovery) => {
                return Ok(&[Move::DropRecovery]);
            }
            Slot::At(_) => return Ok(&[]),
            _ if !self.has_publication => return Err(ResumeRefusal::NoPublication),
            Slot::Foreign | Slot::Creating => return Err(ResumeRefusal::NotLost),
            Slot::Lost => {}
            Slot::Missing => {
                let is_lost = self.is_slot_lost() || recovery.exists() || self.record.has_position;
                let is_in_snapshot = slots.holding.exists() && !recovery.exists();
                if !is_lost || is_in_snapshot || self.starts_again() {
                    return Err(ResumeRefusal::LeftToRun);
                }
            }
        }

        Ok(match recovery {
            Slot::At(_) => &[Move::ResumeFromRecovery],
            Slot::Missing => &[Move::ResumeAtEnd],
            Slot::Foreign | Slot::Lost | Slot::Creating => &[Move::ResumeAtEnd, Move::DropRecovery],
        })
    }

    /// Returns whether the state describes other tables, and `setup --resume` would create the first slot.
    pub(crate) fn may_be_new_copy(&self) -> bool {
        self.record.is_from_dump && self.slots == Slots::default() && self.resumption().is_ok()
    }

    /// Returns the step of `setup --convert-slot`. The copy lasts until the final slot exists and is no
    /// further ahead, and no connector starts while it does.
    pub(crate) fn conversion_step(&self) -> Conversion {
        let (slot, copy) = (self.slots.configured, self.slots.conversion_copy);
        if slot == Slot::Foreign || copy.is_gone() && !self.needs_conversion {
            Conversion::Unneeded
        } else if self.reader != Reader::None {
            Conversion::InUse
        } else if !slot.exists() {
            Conversion::Replace
        } else if !copy.is_gone() && !slot.covers(copy) {
            Conversion::Rewind
        } else if self.needs_conversion {
            Conversion::Begin
        } else {
            Conversion::Finish
        }
    }
}

#[cfg(test)]
mod tests;
