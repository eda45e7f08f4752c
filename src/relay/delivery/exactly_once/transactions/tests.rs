//! Tests of the state machine against a model of a transactional producer.

use proptest::prelude::*;

use super::*;
use crate::model::Cause;

const MAX_RECORD_BYTES: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    Record(u64),
    /// The number of records that had been accepted.
    Position(u64),
}

#[derive(Default)]
struct Model {
    accepted: u64,
    captured: u64,
    is_outdated: bool,
    open: Vec<Entry>,
    unreported: VecDeque<Sequence>,
    reports: Vec<DeliveryReport>,
    is_committing: bool,
    has_commit_result: bool,
    is_full: bool,
    has_failed: bool,
    committed: Vec<Vec<Entry>>,
}

impl Model {
    fn add(&mut self, sequence: Sequence, entry: Entry) -> Result<(), SinkError> {
        assert!(
            !self.is_committing,
            "the client refuses records during a commit"
        );
        if self.is_full {
            return Err(SinkError::Full);
        }
        self.open.push(entry);
        self.unreported.push_back(sequence);
        Ok(())
    }
}

impl TransactionClient for Model {
    fn enqueue(&mut self, sequence: Sequence, _: &Record<'_>) -> Result<(), SinkError> {
        self.add(sequence, Entry::Record(sequence.0))
    }

    fn is_position_outdated(&self) -> bool {
        self.is_outdated
    }

    fn capture_position(&mut self) -> Result<usize, SinkError> {
        self.is_outdated = false;
        self.captured = self.accepted;
        Ok(0)
    }

    fn enqueue_position(&mut self) -> Result<(), SinkError> {
        assert!(
            self.unreported.is_empty() && !self.has_failed,
            "a late commit could store the position without its records"
        );
        self.add(POSITION, Entry::Position(self.captured))
    }

    fn repeat_position(&mut self) -> Result<(), SinkError> {
        assert!(!self.is_committing && !self.committed.is_empty());
        // This report must count neither for a record nor for the new position.
        self.reports
            .push(DeliveryReport::delivered(REPEATED_POSITION));
        Ok(())
    }

    fn reject(&mut self, sequence: Sequence, failure: DeliveryFailure) {
        self.has_failed = true;
        let outcome = Err(failure);
        self.reports.push(DeliveryReport { sequence, outcome });
    }

    fn has_failed(&self) -> bool {
        self.has_failed
    }

    fn start_commit(&mut self) {
        assert!(self.unreported.is_empty() && !self.has_failed && !self.is_committing);
        self.is_committing = true;
    }

    fn poll_commit(&mut self) -> bool {
        let has_result = std::mem::take(&mut self.has_commit_result);
        self.is_committing &= !has_result;
        has_result
    }
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Send(Kind),
    /// Delivers the unreported record with this index, modulo their number.
    Deliver(usize),
    Reject(usize),
    FinishCommit,
    SetFull(bool),
    OutdatePosition,
    Hurry,
    Advance,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Large,
    Suspect,
    NewTopic,
}

struct Harness {
    machine: Transactions,
    model: Model,
    acknowledged: Vec<u64>,
    failed: Vec<u64>,
    trials: Vec<u64>,
}

impl Harness {
    fn new() -> Self {
        Self::with(Duration::from_secs(3600), Duration::ZERO)
    }

    fn with(timeout: Duration, commit_interval: Duration) -> Self {
        let limit = SizeLimit::new(timeout);
        let topics = ["known".to_owned()].into_iter().collect();
        Self {
            machine: Transactions::new(topics, MAX_RECORD_BYTES, limit, commit_interval),
            model: Model::default(),
            acknowledged: Vec::new(),
            failed: Vec::new(),
            trials: Vec::new(),
        }
    }

    fn send(&mut self, kind: Kind) -> bool {
        let number = self.model.accepted;
        let new_topic = format!("topic-{number}");
        let value = vec![
            0;
            if kind == Kind::Large {
                MAX_RECORD_BYTES
            } else {
                1
            }
        ];
        let record = Record {
            topic: if kind == Kind::NewTopic {
                &new_topic
            } else {
                "known"
            },
            value: Some(&value),
            ..Record::EMPTY
        };
        let (model, is_suspect) = (&mut self.model, kind == Kind::Suspect);
        let outcome = self
            .machine
            .enqueue(model, Sequence(number), &record, is_suspect);
        if outcome.is_ok() {
            self.model.accepted += 1;
            self.trials
                .extend(matches!(kind, Kind::Suspect | Kind::NewTopic).then_some(number));
        }
        outcome.is_ok()
    }

    fn take_unreported(&mut self, index: usize) -> Option<Sequence> {
        let unreported = &mut self.model.unreported;
        unreported.remove(index.checked_rem(unreported.len())?)
    }

    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            match *step {
                Step::Send(kind) => drop(self.send(kind)),
                Step::Deliver(index) => {
                    let report = self.take_unreported(index).map(DeliveryReport::delivered);
                    self.model.reports.extend(report);
                }
                Step::Reject(index) => {
                    if let Some(sequence) = self.take_unreported(index) {
                        let failure = DeliveryFailure::unrelated_to_events(
                            "",
                            String::new(),
                            ErrorClass::Poison,
                            Cause::Other,
                        );
                        self.model.reject(sequence, failure);
                    }
                }
                Step::FinishCommit if self.model.is_committing && !self.model.has_commit_result => {
                    self.model.has_commit_result = true;
                    self.model
                        .committed
                        .push(std::mem::take(&mut self.model.open));
                }
                Step::FinishCommit => {}
                Step::SetFull(is_full) => self.model.is_full = is_full,
                Step::OutdatePosition => self.model.is_outdated = true,
                Step::Hurry => self.machine.hurry(),
                Step::Advance => {
                    let mut reports = std::mem::take(&mut self.model.reports);
                    self.machine.advance(&mut self.model, &mut reports);
                    for report in reports {
                        match report.outcome {
                            Ok(()) => self.acknowledged.push(report.sequence.0),
                            Err(_) => self.failed.push(report.sequence.0),
                        }
                    }
                }
            }
        }
    }

    fn settle(&mut self) {
        self.model.is_full = false;
        for _ in 0..self.model.accepted + 20 {
            self.run(&[
                Step::Deliver(0),
                Step::FinishCommit,
                Step::Hurry,
                Step::Advance,
            ]);
        }
    }

    /// Checks that each commit has the next records and exactly their position. Returns their count.
    fn check_commits(&self) -> u64 {
        let mut next = 0;
        for entries in &self.model.committed {
            let count = entries.len() as u64 - 1;
            let records = (next..next + count).map(Entry::Record);
            let expected: Vec<_> = records.chain([Entry::Position(next + count)]).collect();
            assert_eq!(*entries, expected);
            let has_trial = self
                .trials
                .iter()
                .any(|it| (next..next + count).contains(it));
            assert!(count == 1 || !has_trial, "{entries:?}");
            next += count;
        }
        next
    }
}

fn steps(has_rejections: bool) -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        30 => Just(Step::Send(Kind::Plain)),
        3 => Just(Step::Send(Kind::Large)),
        3 => Just(Step::Send(Kind::Suspect)),
        3 => Just(Step::Send(Kind::NewTopic)),
        60 => (0..9_usize).prop_map(Step::Deliver),
        1 => (0..9_usize).prop_map(move |it| if has_rejections { Step::Reject(it) } else { Step::Advance }),
        20 => Just(Step::FinishCommit),
        1 => Just(Step::SetFull(true)),
        9 => Just(Step::SetFull(false)),
        5 => Just(Step::OutdatePosition),
        5 => Just(Step::Hurry),
        40 => Just(Step::Advance),
    ];
    prop::collection::vec(step, 0..300)
}

/// Returns a timeout and a commit interval. The short timeout allows only a few records.
fn timings() -> impl Strategy<Value = (Duration, Duration)> {
    let (short, long) = (Duration::from_millis(20), Duration::from_secs(3600));
    prop::sample::select(vec![
        (long, Duration::ZERO),
        (short, Duration::ZERO),
        (long, long),
    ])
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: prop::test_runner::RngSeed::Fixed(48),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn only_committed_records_are_acknowledged(steps in steps(true), (timeout, interval) in timings()) {
        let mut harness = Harness::with(timeout, interval);
        for step in steps {
            harness.run(&[step]);
            let committed = harness.check_commits();
            let count = harness.acknowledged.len() as u64;
            prop_assert!(count <= committed);
            prop_assert!(harness.acknowledged.iter().copied().eq(0..count));
            prop_assert!(harness.failed.iter().all(|it| (committed..POSITION.0).contains(it)));
        }
    }

    #[test]
    fn every_accepted_record_is_committed_in_the_end(steps in steps(false), (timeout, interval) in timings()) {
        let mut harness = Harness::with(timeout, interval);
        harness.run(&steps);
        harness.settle();
        prop_assert_eq!(harness.check_commits(), harness.model.accepted);
        prop_assert_eq!(harness.acknowledged.len() as u64, harness.model.accepted);
        prop_assert!(!harness.model.is_outdated && !harness.machine.is_active());
    }
}

#[test]
fn records_that_arrive_during_a_commit_share_the_next_transaction() {
    let mut harness = Harness::new();
    harness.run(&[Step::Send(Kind::Plain), Step::Advance]);
    assert!((0..3).all(|_| harness.send(Kind::Plain)));
    // The client has to see this one before any later record, so that it can reject it.
    assert!(!harness.send(Kind::Large));
    harness.settle();
    let sizes: Vec<_> = harness
        .model
        .committed
        .iter()
        .map(|it| it.len() - 1)
        .collect();
    assert_eq!(sizes, [1, 3]);
}

#[test]
fn position_waits_for_its_records_and_its_rejection_blames_none() {
    for kind in [Kind::Plain, Kind::NewTopic] {
        let mut harness = Harness::new();
        harness.run(&[Step::Send(kind), Step::Advance, Step::Advance]);
        assert_eq!(harness.model.open, [Entry::Record(0)]);
        harness.run(&[
            Step::Deliver(0),
            Step::Advance,
            Step::Reject(0),
            Step::Advance,
        ]);
        assert!(harness.model.has_failed && harness.machine.has_delivered_all());
        assert!(harness.failed.is_empty() && harness.acknowledged.is_empty());
    }
}

#[test]
fn only_rejected_records_are_suspects() {
    let mut harness = Harness::new();
    harness.run(&[Step::Send(Kind::Plain); 6]);
    harness.run(&[
        Step::Advance,
        Step::Reject(4),
        Step::Reject(2),
        Step::Advance,
    ]);
    assert_eq!(harness.machine.rejected(), Some(2..=4));
    assert!(!harness.machine.has_delivered_all());
}
