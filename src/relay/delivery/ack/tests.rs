//! Example-based tests for each guarantee, and a property test against a naive reference model.

use super::*;
use proptest::prelude::*;

const LIMITS: Limits = Limits {
    events: 4,
    bytes: 100,
};

fn transaction(window: &mut AckWindow, events: usize, end: u64) -> Vec<Sequence> {
    window.begin().unwrap();
    let sequences = (0..events).map(|_| window.enqueue(1).unwrap()).collect();
    window.commit(Lsn::new(end)).unwrap();
    sequences
}

fn confirmed(window: &AckWindow) -> u64 {
    window.confirmed().lsn().offset()
}

#[test]
fn position_is_not_confirmed_past_a_gap() {
    let mut window = AckWindow::new(LIMITS);
    let slow = transaction(&mut window, 1, 10);
    let fast = transaction(&mut window, 2, 20);
    fast.iter()
        .for_each(|sequence| window.acknowledge(*sequence).unwrap());
    assert_eq!((confirmed(&window), window.in_flight()), (0, 3));
    assert_eq!(window.oldest_unacknowledged(), Some(slow[0]));
    window.acknowledge(slow[0]).unwrap();
    assert_eq!(
        (
            confirmed(&window),
            window.in_flight(),
            window.in_flight_bytes()
        ),
        (20, 0, 0)
    );
}

#[test]
fn open_transaction_is_not_confirmed() {
    let mut window = AckWindow::new(LIMITS);
    window.begin().unwrap();
    let sequence = window.enqueue(1).unwrap();
    assert_eq!(window.open_events(), 1);
    window.acknowledge(sequence).unwrap();
    window.idle_position(Lsn::new(50));
    assert_eq!(confirmed(&window), 0);
    window.commit(Lsn::new(10)).unwrap();
    assert_eq!((confirmed(&window), window.open_events()), (10, 0));
}

#[test]
fn empty_transactions_after_an_event_use_no_memory() {
    let mut window = AckWindow::new(LIMITS);
    let pending = transaction(&mut window, 1, 10);
    (11..10_000).for_each(|end| drop(transaction(&mut window, 0, end)));
    assert_eq!((confirmed(&window), window.commits.len()), (0, 1));
    window.acknowledge(pending[0]).unwrap();
    assert_eq!(confirmed(&window), 9_999);
}

#[test]
fn keepalive_is_ignored_while_events_are_in_flight() {
    let mut window = AckWindow::new(LIMITS);
    window.idle_position(Lsn::new(5));
    assert_eq!(confirmed(&window), 5);
    let pending = transaction(&mut window, 1, 10);
    window.idle_position(Lsn::new(90));
    assert_eq!(confirmed(&window), 5);
    window.acknowledge(pending[0]).unwrap();
    window.idle_position(Lsn::new(7));
    assert_eq!(confirmed(&window), 10);
}

#[test]
fn failure_stops_the_position_from_advancing() {
    let mut window = AckWindow::new(LIMITS);
    let before = transaction(&mut window, 1, 10);
    let failing = transaction(&mut window, 1, 20);
    let after = transaction(&mut window, 1, 30);
    window.fail(failing[0]);
    for sequence in [before[0], failing[0], after[0]] {
        window.acknowledge(sequence).unwrap();
    }
    drop(transaction(&mut window, 0, 40));
    window.idle_position(Lsn::new(50));
    assert_eq!(confirmed(&window), 10);
}

#[test]
fn withdrawn_event_does_not_block_confirmation() {
    let mut window = AckWindow::new(LIMITS);
    window.begin().unwrap();
    let first = window.enqueue(1).unwrap();
    window.enqueue(1).unwrap();
    window.withdraw_last();
    assert_eq!((window.in_flight(), window.in_flight_bytes()), (1, 1));
    window.commit(Lsn::new(10)).unwrap();
    window.acknowledge(first).unwrap();
    assert_eq!(confirmed(&window), 10);
}

#[test]
fn invalid_acknowledgement_stops_all_confirmation() {
    for report in [0, 2, 3] {
        let mut window = AckWindow::new(LIMITS);
        let sequences = transaction(&mut window, 3, 10);
        window.acknowledge(sequences[0]).unwrap();
        window.acknowledge(sequences[2]).unwrap();
        assert_eq!(
            window.acknowledge(Sequence(report)),
            Err(AckError(Sequence(report)))
        );
        assert!(!window.acknowledgements().any(|is_trusted| is_trusted));
        window.acknowledge(sequences[1]).unwrap();
        drop(transaction(&mut window, 0, 20));
        assert_eq!(confirmed(&window), 0);
    }
}

#[test]
fn resent_transaction_waits_for_events_enqueued_before_disconnect() {
    let mut window = AckWindow::new(LIMITS);
    let first = transaction(&mut window, 1, 10);
    window.begin().unwrap();
    let interrupted = window.enqueue(1).unwrap();
    window.abandon_open_transaction();
    drop(transaction(&mut window, 0, 10));
    drop(transaction(&mut window, 0, 20));
    window.acknowledge(first[0]).unwrap();
    assert_eq!(confirmed(&window), 10);
    window.acknowledge(interrupted).unwrap();
    assert_eq!(confirmed(&window), 20);
}

#[test]
fn wal_divergence_resets_confirmed_position() {
    let mut window = AckWindow::new(LIMITS);
    window.idle_position(Lsn::new(100));
    let old = transaction(&mut window, 1, 110);
    window.forget_positions();
    assert_eq!(window.confirmed(), Confirmed::default());
    let new = transaction(&mut window, 1, 60);
    window.acknowledge(new[0]).unwrap();
    assert_eq!(confirmed(&window), 0);
    window.acknowledge(old[0]).unwrap();
    assert_eq!(confirmed(&window), 60);
}

#[test]
fn limits_apply_except_to_a_single_oversized_event() {
    let mut window = AckWindow::<Lsn>::new(LIMITS);
    assert!(window.has_room(1_000));
    window.begin().unwrap();
    let large = window.enqueue(99).unwrap();
    assert!(window.has_room(1) && !window.has_room(2) && !window.has_room(usize::MAX));
    window.acknowledge(large).unwrap();
    (0..4).for_each(|_| assert!(window.enqueue(1).is_ok()));
    assert!(!window.has_room(0));
}

#[test]
fn protocol_violations_are_rejected() {
    let mut window = AckWindow::new(LIMITS);
    assert_eq!(
        window.enqueue(1),
        Err(ProtocolViolation::EventOutsideTransaction)
    );
    assert_eq!(
        window.commit(Lsn::new(1)),
        Err(ProtocolViolation::CommitWithoutBegin)
    );
    window.begin().unwrap();
    assert_eq!(window.begin(), Err(ProtocolViolation::NestedBegin));
}

/// An operation on the window. Indexes select among the sequence numbers assigned so far, and
/// distances are relative to the end of the WAL.
#[derive(Debug, Clone)]
enum WindowOp {
    Begin,
    Enqueue(usize),
    Commit { advance_by: u64, rewind_by: u64 },
    Acknowledge(prop::sample::Index),
    AcknowledgeOldest,
    Fail(prop::sample::Index),
    AcknowledgeUnknown(u64),
    Keepalive { advance_by: u64 },
    Abandon,
    ForgetPositions,
}

fn step() -> impl Strategy<Value = WindowOp> {
    prop_oneof![
        12 => Just(WindowOp::Begin),
        12 => (0..50usize).prop_map(WindowOp::Enqueue),
        12 => (1..10u64).prop_map(|advance_by| WindowOp::Commit { advance_by, rewind_by: 0 }),
        // After a reconnect, the server resends transactions.
        3 => (0..50u64).prop_map(|rewind_by| WindowOp::Commit { advance_by: 0, rewind_by }),
        15 => any::<prop::sample::Index>().prop_map(WindowOp::Acknowledge),
        15 => Just(WindowOp::AcknowledgeOldest),
        5 => (0..10u64).prop_map(|advance_by| WindowOp::Keepalive { advance_by }),
        1 => any::<prop::sample::Index>().prop_map(WindowOp::Fail),
        1 => (0..3u64).prop_map(WindowOp::AcknowledgeUnknown),
        2 => Just(WindowOp::Abandon),
        1 => Just(WindowOp::ForgetPositions),
    ]
}

/// A reference model that keeps the full history and recomputes its result at every step.
#[derive(Default)]
struct Model {
    /// Size and state of each event, by number.
    events: Vec<(usize, bool)>,
    /// The end position of each transaction and the number of events enqueued before it.
    commits: Vec<(u64, usize)>,
    failed_from: Option<usize>,
    is_open: bool,
    confirmed: u64,
}

impl Model {
    fn confirm(&mut self) {
        for (end, before) in &self.commits {
            let events = &self.events[..*before];
            let acknowledged = events.iter().all(|(_, acknowledged)| *acknowledged);
            if acknowledged && self.failed_from.is_none_or(|from| *before <= from) {
                self.confirmed = self.confirmed.max(*end);
            }
        }
    }

    fn is_idle(&self) -> bool {
        let acknowledged = self.events.iter().all(|(_, acknowledged)| *acknowledged);
        !self.is_open && acknowledged && self.failed_from.is_none()
    }

    fn fail(&mut self, number: usize) {
        self.failed_from = Some(self.failed_from.map_or(number, |from| from.min(number)));
    }

    fn acknowledge(&mut self, number: usize) -> bool {
        match self.events.get_mut(number) {
            Some((_, acknowledged)) if !*acknowledged => *acknowledged = true,
            _ => {
                self.fail(0);
                return false;
            }
        }
        true
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn confirmed_position_matches_reference_model(steps in prop::collection::vec(step(), 0..80)) {
        let mut window = AckWindow::new(LIMITS);
        let mut model = Model::default();
        let mut log_end = 0;
        for step in steps {
            let enqueued_count = model.events.len();
            match step {
                WindowOp::Begin => {
                    prop_assert_eq!(window.begin().is_ok(), !model.is_open);
                    model.is_open = true;
                }
                WindowOp::Enqueue(size) if window.has_room(size) => {
                    let number = window.enqueue(size).ok();
                    prop_assert_eq!(number, model.is_open.then_some(Sequence(enqueued_count as u64)));
                    if model.is_open {
                        model.events.push((size, false));
                    }
                }
                WindowOp::Enqueue(_) => {}
                WindowOp::Commit { advance_by, rewind_by } => {
                    log_end += advance_by;
                    let end = log_end.saturating_sub(rewind_by);
                    prop_assert_eq!(window.commit(Lsn::new(end)).is_ok(), model.is_open);
                    if std::mem::take(&mut model.is_open) {
                        model.commits.push((end, enqueued_count));
                    }
                }
                WindowOp::Acknowledge(index) if enqueued_count > 0 => {
                    // Skip events that are already acknowledged.
                    let number = index.index(enqueued_count);
                    if matches!(model.events[number], (_, false)) {
                        prop_assert!(window.acknowledge(Sequence(number as u64)).is_ok());
                        model.acknowledge(number);
                    }
                }
                WindowOp::Acknowledge(_) => {}
                WindowOp::AcknowledgeOldest => {
                    let pending = |event: &(usize, bool)| !event.1;
                    if let Some(number) = model.events.iter().position(pending) {
                        prop_assert!(window.acknowledge(Sequence(number as u64)).is_ok());
                        model.acknowledge(number);
                    }
                }
                WindowOp::AcknowledgeUnknown(rewind_by) => {
                    let number = (enqueued_count + 1).saturating_sub(rewind_by as usize);
                    let is_accepted = window.acknowledge(Sequence(number as u64)).is_ok();
                    prop_assert_eq!(is_accepted, model.acknowledge(number));
                }
                WindowOp::Fail(index) => {
                    let number = index.index(enqueued_count + 1);
                    window.fail(Sequence(number as u64));
                    model.fail(number);
                }
                WindowOp::Keepalive { advance_by } => {
                    log_end += advance_by;
                    window.idle_position(Lsn::new(log_end));
                    if model.is_idle() {
                        model.confirmed = model.confirmed.max(log_end);
                    }
                }
                WindowOp::Abandon => {
                    window.abandon_open_transaction();
                    model.is_open = false;
                }
                WindowOp::ForgetPositions => {
                    window.forget_positions();
                    model.commits.clear();
                    model.is_open = false;
                    model.confirmed = 0;
                    log_end /= 2;
                }
            }
            let before = model.confirmed;
            model.confirm();
            prop_assert!(before <= model.confirmed);
            prop_assert_eq!(confirmed(&window), model.confirmed);
            prop_assert_eq!(window.in_transaction(), model.is_open);

            let unacknowledged = model.events.iter().filter(|(_, acknowledged)| !acknowledged);
            prop_assert!(window.in_flight() >= unacknowledged.count());
            prop_assert!(window.in_flight() <= LIMITS.events);
            prop_assert!(window.in_flight_bytes() <= LIMITS.bytes);
            prop_assert!(window.commits.len() <= window.in_flight() + 1);
        }
    }
}
