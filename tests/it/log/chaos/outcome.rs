//! The result of a chaos run.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::schedule::FROZEN_UNTIL_REPLACED;
use super::{ChaosRun, GapMode};
use crate::support::chaos::brokers::CoordinatorFault;
use crate::support::chaos::lanes::InjectedFaults;
use crate::support::second_slot::CommitLog;
use crate::support::topic::Record;
use crate::support::workload::Anomalies;
use crate::support::{exactly_once, missing_events};

/// The records in the topic, split by how they were delivered.
pub struct Deliveries {
    pub streamed: Vec<Record>,
    /// The IDs of events that were delivered only by a replay.
    pub replayed: HashSet<String>,
}

impl Deliveries {
    pub fn from_records(records: Vec<Record>) -> Self {
        let has_position = |record: &Record| record.header("__outboxd.position.lsn").is_some();
        let (streamed, others): (Vec<_>, Vec<_>) = records.into_iter().partition(has_position);
        let mut replayed: HashSet<String> = others.iter().map(Record::id).collect();
        for record in &streamed {
            replayed.remove(&record.id());
        }
        Self { streamed, replayed }
    }

    /// Removes the replayed IDs, leaving those that the stream must have delivered.
    pub fn without_replayed(&self, mut written: HashSet<String>) -> HashSet<String> {
        written.retain(|id| !self.replayed.contains(id));
        written
    }

    /// Removes the replayed IDs from the decoded WAL.
    pub fn log_without_replayed(&self, mut log: CommitLog) -> CommitLog {
        for transaction in &mut log.transactions {
            transaction.events.retain(|id| !self.replayed.contains(id));
        }
        log
    }
}

pub struct Outcome {
    pub chaos_run: ChaosRun,
    pub faults: InjectedFaults,
    pub sequence_verdict: Anomalies,
    pub wal_verdict: Anomalies,
    /// The number of samples in which an LSN was confirmed prematurely.
    pub premature_samples: usize,
    pub samples: usize,
    pub events: usize,
    pub wal_events: usize,
    /// The number of events delivered only by the replay commands that outboxd suggested.
    pub replayed: usize,
    pub transactions: usize,
    pub duration: Duration,
    /// The time from the last fault until all events were confirmed.
    pub catch_up_time: Duration,
    pub exit_counts: BTreeMap<String, usize>,
    pub exit_code: i32,
    /// The outboxd log.
    pub log: String,
}

impl Outcome {
    /// Returns the violations found. Duplicates are allowed unless delivery is exactly once.
    pub fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for (oracle, verdict) in [
            ("sequence", &self.sequence_verdict),
            ("WAL", &self.wal_verdict),
        ] {
            for (problem, count) in [
                ("missing", verdict.missing),
                ("unexpected", verdict.unexpected),
                ("out of order", verdict.out_of_order),
            ] {
                if count > 0 {
                    violations.push(format!("{count} events {problem} ({oracle} oracle)"));
                }
            }
        }
        if self.chaos_run.is_exactly_once {
            violations.extend(self.exactly_once_violations());
        }
        if self.chaos_run.has_several_clients() && self.spread_producers() == 0 {
            violations.push("no producer had several clients".to_owned());
        }
        if self.chaos_run.has_batches && self.rounds() == 0 {
            violations.push("no backlog was read in batches".to_owned());
        }
        if self.premature_samples > 0 {
            violations.push(format!(
                "{} LSNs confirmed prematurely",
                self.premature_samples
            ));
        }
        let reported = missing_events::parse_missing_counts(&self.log);
        if self.replayed > reported.max {
            let unreported = self.replayed - reported.max;
            violations.push(format!("{unreported} missing events were not reported"));
        }
        if reported.min > self.replayed {
            let overreported = reported.min - self.replayed;
            violations.push(format!(
                "{overreported} events were reported missing but were delivered"
            ));
        }
        // The kills can interrupt every attempt to audit a harmless gap.
        let mut results = self
            .log
            .lines()
            .filter(|line| !line.contains("audit gave up"));
        if self.chaos_run.gaps == GapMode::Never && results.any(missing_events::reports_loss) {
            violations.push("outboxd reported a loss that did not happen".to_owned());
        }
        if self.events != self.wal_events {
            violations.push(format!(
                "{} events in the table, {} in the WAL",
                self.events, self.wal_events
            ));
        }
        violations
    }

    /// Returns how often a producer has added clients.
    fn spread_producers(&self) -> usize {
        self.log.matches("partitions are now spread over").count()
    }

    fn rounds(&self) -> usize {
        self.log.matches("catching up in batches").count()
    }

    fn exactly_once_violations(&self) -> Vec<String> {
        let mut violations = Vec::from_iter(exactly_once::find_fallback(&self.log));
        if self.sequence_verdict.duplicates > 0 {
            violations.push(format!("{} duplicates", self.sequence_verdict.duplicates));
        }
        let required = [FROZEN_UNTIL_REPLACED, CoordinatorFault::RESTARTED].into_iter();
        let missing = required.filter(|kind| !self.faults.has_effective(kind));
        violations.extend(missing.map(|kind| format!("no '{kind}' fault took effect")));
        violations
    }

    pub fn print(&self) {
        self.faults.print();
        println!(
            "outboxd exits: {:?}; final exit code: {}",
            self.exit_counts, self.exit_code
        );
        println!(
            "seed {}: {} faults in {:.0?}, {} events in {} transactions, missing {}, unexpected {}, \
             out of order {}, confirmed prematurely in {} of {} samples, duplicates {}, restarts {}, \
             replayed {}, clients added {} times, {} rounds of batches, caught up in {:.1?}; to reproduce: {}",
            self.chaos_run.seed,
            self.faults.effective(),
            self.duration,
            self.events,
            self.transactions,
            self.sequence_verdict.missing.max(self.wal_verdict.missing),
            self.sequence_verdict
                .unexpected
                .max(self.wal_verdict.unexpected),
            self.sequence_verdict
                .out_of_order
                .max(self.wal_verdict.out_of_order),
            self.premature_samples,
            self.samples,
            self.sequence_verdict.duplicates,
            self.exit_counts.values().sum::<usize>(),
            self.replayed,
            self.spread_producers(),
            self.rounds(),
            self.catch_up_time,
            self.chaos_run
        );
    }
}
