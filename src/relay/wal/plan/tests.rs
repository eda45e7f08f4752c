//! Enumerates the situations, takes their steps on a model of the slots, and interrupts after each write.

use super::super::findings::{SlotUse, samples};
use super::super::situation::{Answers, History, Record};
use super::super::survey::Survey;
use super::*;
use crate::model::Lsn;
use crate::model::finding::Finding;
use crate::relay::gaps::wal::{State, Stored, WalStore};
use crate::source::postgres::{FirstStartFacts, SlotFacts, SlotHolder, SlotOwner, SnapshotMode};

const EARLY: Slot = Slot::At(Lsn::new(10));
const LATE: Slot = Slot::At(Lsn::new(20));
/// The position of a slot that is created now.
const END: Slot = Slot::At(Lsn::new(30));
const STATES: [Slot; 6] = [
    Slot::Missing,
    Slot::Foreign,
    Slot::Lost,
    Slot::Creating,
    EARLY,
    LATE,
];
/// More than any plan needs.
const MAX_STEPS: usize = 40;

/// Returns every combination of the slots, their readers, the record, the history and the settings.
fn situations() -> impl Iterator<Item = Situation> {
    let readers = [Reader::None, Reader::Outboxd];
    let positions = [None, Some(Lsn::new(5)), Some(Lsn::new(20))];
    let count = 6 * 6 * 5 * 2 * 3 * (1 << 11);

    (0..count).filter_map(move |mut number: usize| {
        let mut choose = |options: usize| {
            let choice = number % options;
            number /= options;
            choice
        };
        let slots = Slots {
            configured: STATES[choose(6)],
            holding: STATES[choose(6)],
            recovery: [Slot::Missing, Slot::Lost, Slot::Creating, EARLY, LATE][choose(5)],
            conversion_copy: Slot::Missing,
        };
        let (reader, position) = (readers[choose(2)], positions[choose(3)]);

        let mut flag = || choose(2) == 1;
        let situation = Situation {
            slots,
            reader,
            has_claim: true,
            has_publication: flag(),
            checklist: if flag() { Fitness::Met } else { Fitness::Unmet },
            is_store_unavailable: flag(),
            record: Record {
                was_in_use: flag(),
                has_position: position.is_some(),
                has_unfinished_start: flag(),
                is_from_dump: flag(),
                ..Record::default()
            },
            history: History {
                position,
                was_held: flag(),
                may_be_same_system: flag(),
                has_read_statistics: flag(),
                ..History::default()
            },
            answers: Answers {
                predecessor: Predecessor::None,
                ..Answers::default()
            },
            snapshots_when_needed: flag(),
            drops_slot_on_stop: flag(),
            ..Situation::default()
        };
        is_distinct(&situation).then_some(situation)
    })
}

/// Leaves out the situations that cannot occur, and those with a fact that only a lost slot depends on.
fn is_distinct(situation: &Situation) -> bool {
    let Situation {
        record, history, ..
    } = situation;
    let slot = situation.slots.configured;
    let is_about_reader = situation.reader != Reader::None || history.has_read_statistics;
    let is_about_loss = record.was_in_use
        || record.is_from_dump
        || history.may_be_same_system
        || situation.snapshots_when_needed
        || situation.drops_slot_on_stop;
    (!is_about_reader || slot.has_position()) && (!is_about_loss || slot.is_gone())
}

/// A server on which steps are taken.
#[derive(Debug, Clone, Copy)]
struct Model {
    now: Situation,
    /// The end of the stored gap, if there is one.
    gap_until: Slot,
}

impl Model {
    const fn new(now: Situation) -> Self {
        Self {
            now,
            gap_until: Slot::Missing,
        }
    }

    const fn slot(&mut self, role: Role) -> &mut Slot {
        let slots = &mut self.now.slots;
        match role {
            Role::Configured => &mut slots.configured,
            Role::Holding => &mut slots.holding,
            Role::Recovery => &mut slots.recovery,
            Role::ConversionCopy => &mut slots.conversion_copy,
        }
    }

    /// Performs a write, and asserts that the server would accept it and that it loses no event.
    fn write(&mut self, write: Write) {
        let before = *self;
        let (role, new) = match write {
            Write::Create(role) => (role, END),
            Write::Copy { from, to } => {
                assert!(self.slot(from).has_position(), "{write:?} in {before:#?}");
                (to, *self.slot(from))
            }
            Write::Drop(role) => (role, Slot::Missing),
            Write::Failover(_) => return,
        };
        let old = std::mem::replace(self.slot(role), new);
        assert!(!old.exists() || !new.exists(), "{write:?} in {before:#?}");
        assert_ne!(old, Slot::Foreign, "{write:?} in {before:#?}");
        let is_read = role == Role::Configured && self.now.reader != Reader::None;
        assert!(!is_read, "{write:?} in {before:#?}");

        // Either another slot has all of its events, or a gap reaches up to the position of one.
        let slots = self.now.slots;
        let is_accounted_for = [slots.configured, slots.holding, slots.recovery]
            .into_iter()
            .any(|kept| kept.covers(old) || kept.covers(self.gap_until));
        assert!(
            !old.has_position() || is_accounted_for,
            "{write:?} in {before:#?}"
        );
    }

    /// Follows the plan, and returns its outcome unless that needs more than `writes` writes.
    fn run(&mut self, mut writes: usize) -> Option<Outcome> {
        let mut taken = Vec::new();
        for _ in 0..MAX_STEPS {
            let step = self.now.next_step(&taken);
            taken.push(step);
            match step {
                Step::End(outcome) => return Some(outcome),
                Step::AwaitStore => return Some(Outcome::HoldUntilStoreAnswers),
                Step::StoreLoss => {
                    self.gap_until = self.now.slots.recovery;
                    self.now.history.was_held = true;
                }
                Step::Move(change) => {
                    for write in change.writes() {
                        writes = writes.checked_sub(1)?;
                        self.write(*write);
                    }
                    taken.clear();
                }
                _ => {}
            }
        }
        panic!("the plan does not end: {self:#?}");
    }
}

#[test]
fn no_interruption_loses_a_position_without_a_gap() {
    let mut interruptions = 0;
    for situation in situations() {
        for writes in 0.. {
            let mut model = Model::new(situation);
            if model.run(writes).is_some() {
                break;
            }
            interruptions += 1;
            model.run(usize::MAX);
        }
    }
    assert!(interruptions > 0);
}

#[test]
fn lost_slot_is_never_replaced_without_an_operator() {
    for situation in situations().filter(Situation::awaits_resumption) {
        let mut model = Model::new(situation);
        let outcome = model.run(usize::MAX);

        assert_eq!(
            outcome,
            Some(Outcome::Refuse(Refusal::LostSlot)),
            "{situation:#?}"
        );
        assert_eq!(model.now.slots.configured, situation.slots.configured);
    }
}

#[test]
fn slot_is_replaced_unasked_only_after_its_rows_are_sent() {
    let mut repairs = 0;
    for mut situation in situations().filter(Situation::awaits_resumption) {
        let slots = situation.slots;
        situation.history.repair = Some(DebtState::Pending);
        let mut model = Model::new(situation);
        let is_repaired = model.run(usize::MAX) == Some(Outcome::Repair);
        assert_eq!(model.now.slots.configured, slots.configured);

        if is_repaired {
            let held = model.now.slots.recovery;
            assert_eq!(situation.history.position.map(Slot::At), Some(held));
            repairs += 1;
            situation.history.repair = Some(DebtState::Sent);
            let mut model = Model::new(situation);
            model.gap_until = held;
            model.run(usize::MAX);
            assert_eq!(model.now.slots.configured, held);
        }
    }
    assert!(repairs > 0);
}

#[test]
fn second_recovery_slot_needs_a_promotion_and_no_teardown() {
    let was_held =
        |it: &Situation| it.slots == Slots::default() && it.is_slot_lost() && it.history.was_held;
    let mut holds = 0;
    for mut situation in situations().filter(was_held) {
        assert!(!situation.is_hold_due());

        situation.history.was_promoted = true;
        holds += usize::from(situation.is_hold_due());

        situation.record.is_retired = true;
        assert!(!situation.is_hold_due());
    }
    assert!(holds > 0);
}

#[test]
fn loss_stops_growing_unless_somebody_may_be_saving_the_disk() {
    let is_plain_loss = |it: &Situation| {
        it.is_slot_lost() && !it.slots.holding.exists() && !it.slots.recovery.exists()
    };
    for situation in situations().filter(is_plain_loss) {
        let mut model = Model::new(situation);
        model.run(usize::MAX);

        let is_own_database = situation.slots.configured == Slot::Lost
            || situation.history.may_be_same_system && !situation.record.is_from_dump;
        let is_wanted = situation.has_publication
            && !situation.drops_slot_on_stop
            && !situation.history.was_held;
        let expected = if is_own_database && is_wanted {
            END
        } else {
            Slot::Missing
        };
        assert_eq!(
            (model.now.slots.recovery, model.gap_until),
            (expected, expected),
            "{situation:#?}"
        );
    }
}

#[test]
fn resuming_can_be_interrupted_and_repeated() {
    for situation in situations() {
        let Ok(moves) = situation.resumption() else {
            assert!(!situation.slots.configured.has_position());
            continue;
        };
        let writes = Vec::from_iter(moves.iter().flat_map(|change| change.writes()));

        for count in 0..=writes.len() {
            let mut model = Model::new(situation);
            writes[..count]
                .iter()
                .for_each(|write| model.write(**write));
            // A refusal leaves the rest to `run`.
            if let Ok(rest) = model.now.resumption() {
                let rest = rest.iter().flat_map(|change| change.writes());
                rest.for_each(|write| model.write(*write));
                assert!(model.now.slots.configured.has_position(), "{situation:#?}");
            }
        }
    }
}

#[test]
fn resuming_never_cancels_a_first_snapshot() {
    let is_first_start = |it: &Situation| {
        let has_trace = it.record.was_in_use || it.record.has_position;
        !it.slots.configured.exists()
            && !it.slots.recovery.exists()
            && (!has_trace || it.slots.holding.exists())
    };
    for situation in situations().filter(is_first_start) {
        assert!(situation.resumption().is_err(), "{situation:#?}");
    }
}

#[test]
fn no_slot_changes_beside_a_conflict_or_without_the_claim() {
    type Conflict = (fn(&mut Situation), Option<Refusal>);
    let conflicts: [Conflict; 6] = [
        (|it| it.has_claim = false, None),
        (
            |it| it.belongs_to_another = true,
            Some(Refusal::OtherConnector),
        ),
        (
            |it| it.slots.conversion_copy = EARLY,
            Some(Refusal::UnfinishedConversion),
        ),
        (|it| it.needs_conversion = true, Some(Refusal::Unconverted)),
        (
            |it| it.answers.copy_omits_events = true,
            Some(Refusal::SlotPrecedesPublication),
        ),
        (
            |it| it.answers.needs_former_publication = true,
            Some(Refusal::FormerPublication),
        ),
    ];

    for situation in situations()
        .step_by(7)
        .filter(|it| !it.is_store_unavailable)
    {
        for (change, refusal) in conflicts {
            let mut model = Model::new(situation);
            change(&mut model.now);
            let outcome = model.run(0);

            assert!(outcome.is_some(), "{model:#?}");
            assert!(refusal.is_none() || outcome == refusal.map(Outcome::Refuse));
        }
    }
}

#[test]
fn unavailable_store_permits_neither_a_stream_nor_a_first_start() {
    for situation in situations().filter(|it| it.is_store_unavailable) {
        let outcome = Model::new(situation).run(usize::MAX);
        assert!(
            matches!(
                outcome,
                Some(Outcome::HoldUntilStoreAnswers | Outcome::Refuse(_))
            ),
            "{situation:#?}"
        );
    }
}

#[test]
fn predecessor_is_continued_only_if_no_position_of_its_own_is_held() {
    for (predecessor, holding, is_provisional, is_continued) in [
        (Predecessor::Usable, Slot::Missing, false, true),
        (Predecessor::Usable, LATE, true, true),
        (Predecessor::Usable, LATE, false, false),
        (Predecessor::Lost, Slot::Missing, false, false),
        (Predecessor::Unknown, Slot::Missing, false, false),
    ] {
        let mut situation = Situation::default();
        situation.answers.predecessor = predecessor;
        situation.slots.holding = holding;
        situation.record.is_holding_provisional = is_provisional;

        let step = situation.next_step(&[Step::Try(Trial::Predecessor)]);
        assert_eq!(
            step == Step::ContinuePredecessor,
            is_continued,
            "{situation:#?}"
        );
        assert!(situation.is_slot_left_to_run());
    }
}

#[test]
fn conversion_gives_up_its_copy_only_for_a_slot_that_has_its_events() {
    for configured in STATES {
        for conversion_copy in [EARLY, LATE] {
            for needs_conversion in [false, configured.has_position()] {
                let situation = Situation {
                    slots: Slots {
                        configured,
                        conversion_copy,
                        ..Slots::default()
                    },
                    needs_conversion,
                    ..Situation::default()
                };

                let step = situation.conversion_step();
                let drops_copy = matches!(step, Conversion::Begin | Conversion::Finish);
                assert_eq!(
                    drops_copy,
                    configured.covers(conversion_copy),
                    "{situation:#?}"
                );
            }
        }
    }
}

#[test]
fn ordinary_start_decodes_no_copy() {
    let mut situation = Situation::default();
    situation.slots.configured = LATE;
    situation.history.position = Some(Lsn::new(20));

    let expected = [
        Step::Try(Trial::Predecessor),
        Step::Try(Trial::FormerPublication),
        Step::ReviewHistory,
        Step::End(Outcome::Stream),
    ];
    for (count, step) in expected.iter().enumerate() {
        assert_eq!(situation.next_step(&expected[..count]), *step);
    }
}

fn slot_facts(slot: Slot) -> Option<SlotFacts> {
    let mut facts = samples::facts().stream.slot.unwrap();
    match slot {
        Slot::Missing => return None,
        Slot::Foreign => facts.database = Some("other".to_owned()),
        Slot::Lost => facts.wal_status = Some("lost".to_owned()),
        Slot::Creating => facts.confirmed_flush_lsn = None,
        Slot::At(position) => facts.confirmed_flush_lsn = Some(position),
    }
    Some(facts)
}

#[test]
fn findings_report_a_failure_exactly_if_the_plan_refuses() {
    let readers = [None, Some("outboxd"), Some("Debezium Streaming")];
    for snapshot in [SnapshotMode::Initial, SnapshotMode::WhenNeeded] {
        let mut config = samples::config();
        config.source.snapshot = snapshot;
        let store = WalStore::for_command(&config);

        for number in 0..6 * 6 * 3 * 3 * 2 * 2 {
            let mut facts = samples::facts();
            facts.stream.slot = slot_facts(STATES[number % 6]);
            let related = FirstStartFacts {
                holding_slot: slot_facts(STATES[number / 6 % 6]),
                recovery_slot: slot_facts([Slot::Missing, Slot::Lost, EARLY][number / 36 % 3]),
                ..FirstStartFacts::default()
            };
            if let Some(slot) = facts
                .stream
                .slot
                .as_mut()
                .filter(|slot| slot.has_position())
            {
                slot.holder = readers[number / 108 % 3].map(|application| SlotHolder {
                    pid: 7,
                    application: Some(application.to_owned()),
                    role: None,
                    client: None,
                    sent_lsn: None,
                });
            }
            let mut stored = Stored::default();
            stored.is_marked = number / 324 % 2 == 1;
            facts.role.as_mut().unwrap().replication = number / 648 == 1;

            let (state, owner) = (
                State::in_comment(stored, &config.source),
                SlotOwner::default(),
            );
            let survey = Survey::new(&store, facts, related, state, owner, SlotUse::Unknown);

            let findings = survey.findings(survey.checklist.clone(), survey.slot_findings());
            assert_eq!(
                findings.iter().any(Finding::is_failure),
                matches!(survey.situation.outcome(), Outcome::Refuse(_)),
                "{:#?} {findings:#?}",
                survey.situation
            );
        }
    }
}
