//! Tests of the history across lost connections and replaced producers.

use super::*;
use crate::model::{Begin, Lsn, Timestamp, Xid};
use crate::relay::delivery::ack::{AckWindow, Limits};
use proptest::prelude::*;

const NO_ROWS: [u64; 0] = [];

fn system(timeline: u32, wal_end: u64) -> SystemIdentity {
    SystemIdentity {
        system_id: "7".to_owned(),
        timeline,
        wal_end: Lsn::new(wal_end),
    }
}

fn wal(offset: u64) -> Checkpoint {
    Checkpoint::Wal(Lsn::new(offset))
}

fn transaction(number: u64) -> Transaction {
    Begin {
        final_lsn: Lsn::new(number * 100),
        commit_time: Timestamp(1),
        xid: Xid(u32::try_from(number).unwrap()),
    }
    .into()
}

/// Reads a transaction of `rows` rows up to `until`, and returns which rows were new.
fn read(resume: &mut ResumeHistory, number: u64, rows: u64, until: u64) -> Vec<u64> {
    let mut new_rows = Vec::new();
    resume.begin(transaction(number));
    for row in 0..rows.min(until) {
        if !resume.is_handled() {
            new_rows.push(row);
        }
        resume.mark_handled();
    }
    if until > rows {
        resume.commit();
    } else {
        resume.on_disconnected();
    }
    new_rows
}

#[test]
fn resent_transaction_is_skipped_but_next_is_not() {
    let mut resume = ResumeHistory::new(100);
    resume.on_connected(system(1, 0));
    assert_eq!(read(&mut resume, 1, 2, 99), [0, 1]);
    resume.on_disconnected();
    assert_eq!(
        resume.on_connected(system(1, 500)),
        StreamContinuity::Continues
    );
    assert_eq!(read(&mut resume, 1, 2, 99), NO_ROWS);
    assert_eq!(read(&mut resume, 2, 1, 99), [0]);
}

#[test]
fn history_is_incomplete_once_a_restored_server_has_sent_an_earlier_transaction() {
    let mut resume = ResumeHistory::new(100);
    resume.restart_at(Lsn::ZERO);
    read(&mut resume, 2, 1, 99);
    read(&mut resume, 2, 1, 99);
    assert!(resume.is_complete_from(Lsn::ZERO));

    read(&mut resume, 1, 1, 99);
    assert!(!resume.is_complete_from(Lsn::ZERO));
}

#[test]
fn history_is_limited_to_its_capacity() {
    let mut resume = ResumeHistory::new(2);
    for number in 1..=3 {
        read(&mut resume, number, 1, 99);
    }
    let resent: Vec<_> = (1..=3).map(|n| read(&mut resume, n, 1, 99)).collect();
    assert_eq!(resent, [vec![0], vec![], vec![]]);

    let mut resume = ResumeHistory::new(0);
    read(&mut resume, 1, 1, 99);
    read(&mut resume, 2, 3, 2);
    assert!(!resume.has_interrupted());
    assert_eq!(read(&mut resume, 1, 1, 99), [0]);
    assert_eq!(read(&mut resume, 2, 3, 99), [0, 1, 2]);
}

#[test]
fn interrupted_transaction_resumes_after_handled_rows() {
    let mut resume = ResumeHistory::new(100);
    assert_eq!(read(&mut resume, 1, 5, 3), [0, 1, 2]);
    // Interrupt it again, first earlier and then later.
    assert_eq!(read(&mut resume, 1, 5, 1), NO_ROWS);
    assert_eq!(read(&mut resume, 1, 5, 4), [3]);
    assert_eq!(read(&mut resume, 1, 5, 99), [4]);
    assert_eq!(read(&mut resume, 1, 5, 99), NO_ROWS);
}

#[test]
fn interrupted_transaction_is_forgotten_if_server_skips_it() {
    let mut resume = ResumeHistory::new(100);
    read(&mut resume, 2, 5, 3);
    resume.on_received(wal(150));
    assert!(resume.has_interrupted());
    resume.on_received(wal(250));
    assert!(!resume.has_interrupted());
    read(&mut resume, 3, 5, 3);
    read(&mut resume, 4, 1, 99);
    resume.on_received(wal(450));
    assert!(!resume.has_interrupted());
}

#[test]
fn same_lsn_with_different_xid_or_time_is_new() {
    let mut resume = ResumeHistory::new(100);
    read(&mut resume, 1, 1, 99);
    for other in [
        Transaction {
            xid: Xid(9),
            ..transaction(1)
        },
        Transaction {
            commit_time: Timestamp(9),
            ..transaction(1)
        },
    ] {
        resume.begin(other);
        assert!(!resume.is_handled());
        resume.on_disconnected();
    }
}

#[test]
fn other_system_or_shorter_wal_clears_the_history() {
    for other in [
        system(2, 100),
        system(1, 50),
        SystemIdentity {
            system_id: "8".to_owned(),
            ..system(1, 1000)
        },
    ] {
        let mut resume = ResumeHistory::new(100);
        resume.on_connected(system(1, 0));
        read(&mut resume, 1, 1, 99);
        resume.on_received(wal(100));
        assert!(resume.on_connected(other).break_reason().is_some());
        assert_eq!(read(&mut resume, 1, 1, 99), [0]);
    }
}

proptest! {
    /// Every row is handled exactly once, regardless of where the stream is interrupted and
    /// where it resumes.
    #[test]
    fn every_row_is_handled_once(
        sizes in proptest::collection::vec(0_u64..6, 1..12),
        interruptions in proptest::collection::vec((0_usize..40, 0_usize..12), 0..8),
    ) {
        let mut resume = ResumeHistory::new(100);
        let mut handled = vec![Vec::new(); sizes.len()];
        let attempts = interruptions.into_iter().chain([(usize::MAX, 0)]);
        let mut done = 0;
        for (mut budget, rewind_by) in attempts {
            // The server never rewinds past its confirmed position.
            let from = done - rewind_by.min(done);
            'stream: for number in from..sizes.len() {
                resume.begin(transaction(u64::try_from(number).unwrap() + 1));
                for row in 0..sizes[number] {
                    if budget == 0 {
                        break 'stream;
                    }
                    budget -= 1;
                    if !resume.is_handled() {
                        handled[number].push(row);
                    }
                    resume.mark_handled();
                }
                resume.commit();
                done = done.max(number + 1);
            }
            resume.on_disconnected();
        }
        for (number, size) in sizes.iter().enumerate() {
            prop_assert_eq!(&handled[number], &(0..*size).collect::<Vec<_>>());
        }
    }
}

/// Sends the first `rows` rows of a transaction, numbering their records from 0.
fn send_rows(resume: &mut ResumeHistory, number: u64, rows: u64) {
    resume.begin(transaction(number));
    for row in 0..rows {
        resume.on_enqueued(Sequence(row));
        resume.mark_handled();
    }
}

#[test]
fn rewind_resumes_at_the_first_unacknowledged_row() {
    for capacity in [0, 100] {
        let mut resume = ResumeHistory::new(capacity);
        send_rows(&mut resume, 1, 5);
        resume.commit();
        read(&mut resume, 2, 1, 99);
        resume.set_oldest_in_flight(Some(Sequence(3)));
        resume.rewind();
        assert_eq!(read(&mut resume, 1, 5, 99), [3, 4]);
        assert_eq!(read(&mut resume, 2, 1, 99), [0]);
    }
}

#[test]
fn rows_in_flight_at_a_failover_are_resent_if_their_producer_fails() {
    let mut resume = ResumeHistory::new(100);
    resume.on_connected(system(1, 0));
    send_rows(&mut resume, 1, 5);
    resume.commit();
    resume.set_oldest_in_flight(Some(Sequence(3)));

    assert!(resume.on_connected(system(2, 900)).break_reason().is_some());
    resume.rewind();
    assert_eq!(read(&mut resume, 1, 5, 99), [3, 4]);
}

#[test]
fn new_timeline_skips_only_a_transaction_with_the_same_commit_time() {
    let at = |commit_time| Transaction {
        commit_time,
        ..transaction(1)
    };
    let message = at(Transaction::NO_TIME);

    for (sent, received, is_skipped) in [
        (at(Timestamp(5)), at(Timestamp(5)), true),
        (at(Timestamp(5)), at(Timestamp(6)), false),
        (message, message, false),
    ] {
        for end in [ResumeHistory::commit, ResumeHistory::on_disconnected] {
            let mut resume = ResumeHistory::new(100);
            resume.on_connected(system(1, 0));
            resume.begin(sent);
            resume.mark_handled();
            end(&mut resume);

            resume.on_connected(system(2, 900));
            resume.begin(received);
            assert_eq!(resume.is_handled(), is_skipped, "{received:?}");
        }
    }
}

#[test]
fn row_is_a_first_read_once_after_each_rewind() {
    let mut resume = ResumeHistory::new(100);
    for _ in 0..2 {
        for is_first_read in [true, false] {
            resume.begin(transaction(1));
            assert_eq!(resume.is_first_read(), is_first_read);
            resume.mark_handled();
            resume.on_disconnected();
        }
        resume.rewind();
    }
}

/// A row, as the number of its transaction and its index.
type Row = (u64, u64);

/// A server, a relay and a broker that act in random order.
struct Simulation {
    random: fastrand::Rng,
    /// For each transaction, whether each of its rows produces a record.
    transactions: Vec<Vec<bool>>,
    resume: ResumeHistory,
    window: AckWindow,
    /// The next row to read; `None` as its index means that BEGIN is next.
    cursor: (u64, Option<u64>),
    /// The current producer's records, by sequence number.
    sent: Vec<Row>,
    unacknowledged: Vec<Sequence>,
    acknowledged: Vec<Row>,
    /// The rows that left a window, which must never be sent again.
    settled: Vec<Row>,
    /// Whether the history is large enough to prevent duplicates.
    is_exact: bool,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let transactions = (0..random.usize(1..8))
            .map(|_| {
                (0..random.usize(0..12))
                    .map(|_| random.u8(..4) > 0)
                    .collect()
            })
            .collect();
        let capacity = [0, 1, 100, 100][random.usize(..4)];
        Self {
            random,
            transactions,
            resume: ResumeHistory::new(capacity),
            window: Self::window(),
            cursor: (0, None),
            sent: Vec::new(),
            unacknowledged: Vec::new(),
            acknowledged: Vec::new(),
            settled: Vec::new(),
            is_exact: capacity == 100,
        }
    }

    fn window() -> AckWindow {
        let (events, bytes) = (usize::MAX, usize::MAX);
        AckWindow::new(Limits { events, bytes })
    }

    /// Returns the number of confirmed transactions.
    fn confirmed(&self) -> u64 {
        self.window.confirmed().lsn().offset() / 100
    }

    fn read(&mut self) {
        let (number, row) = self.cursor;
        let Some(rows) = self.transactions.get(number as usize) else {
            return;
        };
        let begin = transaction(number + 1);
        let Some(row) = row else {
            self.window.begin().unwrap();
            self.resume.begin(begin);
            self.cursor.1 = Some(0);
            return;
        };
        let Some(has_record) = rows.get(row as usize) else {
            self.window.commit(begin.commit.lsn().next()).unwrap();
            self.resume.commit();
            self.resume
                .on_received(Checkpoint::Wal(begin.commit.lsn().next()));
            self.cursor = (number + 1, None);
            return;
        };
        if *has_record && !self.resume.is_handled() {
            let is_duplicate = self.settled.contains(&(number, row));
            assert!(
                !(self.is_exact && is_duplicate),
                "row {row} of {number} was resent"
            );
            let sequence = self.window.enqueue(1).unwrap();
            self.resume.on_enqueued(sequence);
            self.sent.push((number, row));
            self.unacknowledged.push(sequence);
        }
        self.resume.mark_handled();
        self.cursor.1 = Some(row + 1);
    }

    fn acknowledge_any(&mut self) {
        if self.unacknowledged.is_empty() {
            return;
        }
        let index = self.random.usize(..self.unacknowledged.len());
        let sequence = self.unacknowledged.swap_remove(index);
        self.window.acknowledge(sequence).unwrap();
        self.acknowledged.push(self.sent[sequence.0 as usize]);
        self.resume
            .set_oldest_in_flight(self.window.oldest_unacknowledged());
        let settled = self.sent.len() - self.window.in_flight();
        self.settled.extend(&self.sent[..settled]);
    }

    /// Restarts the stream at or before the confirmed position.
    fn restart(&mut self, replaces_producer: bool) {
        let confirmed = self.confirmed();
        self.cursor = (self.random.u64(..=confirmed), None);
        if !replaces_producer || self.random.bool() {
            self.resume.on_disconnected();
            self.window.abandon_open_transaction();
        }
        if replaces_producer {
            self.resume.rewind();
            self.window = Self::window();
            self.sent.clear();
            self.unacknowledged.clear();
        }
    }

    fn assert_confirmed_rows_are_acknowledged(&self) {
        for (number, rows) in (0..self.confirmed()).zip(&self.transactions) {
            for (row, _) in (0..).zip(rows).filter(|(_, has_record)| **has_record) {
                let is_acknowledged = self.acknowledged.contains(&(number, row));
                assert!(is_acknowledged, "row {row} of {number} was lost");
            }
        }
    }
}

#[test]
fn no_row_is_lost_and_no_acknowledged_prefix_is_resent() {
    for seed in 0..3000 {
        println!("seed {seed}");
        let mut simulation = Simulation::new(seed);
        let mut step = 0;
        while simulation.confirmed() < simulation.transactions.len() as u64 {
            step += 1;
            assert!(step < 10_000, "delivery does not finish");
            match simulation.random.u8(..20) {
                0 if step < 300 => simulation.restart(false),
                1 if step < 300 => simulation.restart(true),
                ..8 => simulation.acknowledge_any(),
                _ => simulation.read(),
            }
            simulation.assert_confirmed_rows_are_acknowledged();
        }
    }
}
