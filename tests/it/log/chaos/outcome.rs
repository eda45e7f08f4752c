//! What became of the events of a run.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::world::Effect;
use super::{Bench, Gaps};
use crate::support::missing;
use crate::support::second_slot::Log;
use crate::support::topic::Record;
use crate::support::workload::Verdict;

/// What the topic holds, by how it came there.
pub struct Sent {
    pub streamed: Vec<Record>,
    /// The ids of what the stream never brought, and a replay did.
    pub replayed: HashSet<String>,
}

impl Sent {
    pub fn of(records: Vec<Record>) -> Self {
        let has_position = |record: &Record| record.header("__outboxd.position.lsn").is_some();
        let (streamed, others): (Vec<_>, Vec<_>) = records.into_iter().partition(has_position);
        let mut replayed: HashSet<String> = others.iter().map(Record::id).collect();
        for record in &streamed {
            replayed.remove(&record.id());
        }
        Self { streamed, replayed }
    }

    /// What the stream had to bring of these.
    pub fn without_replayed(&self, mut written: HashSet<String>) -> HashSet<String> {
        written.retain(|id| !self.replayed.contains(id));
        written
    }

    /// The same of the log.
    pub fn log_without_replayed(&self, mut log: Log) -> Log {
        for transaction in &mut log.transactions {
            transaction.events.retain(|id| !self.replayed.contains(id));
        }
        log
    }
}

pub struct Outcome {
    pub bench: Bench,
    pub faults: Vec<(String, Effect)>,
    pub by_numbers: Verdict,
    pub by_the_log: Verdict,
    /// Samples in which a position was confirmed too early.
    pub too_early: usize,
    pub samples: usize,
    pub events: usize,
    pub events_by_the_log: usize,
    /// Those that only came because somebody did as outboxd said.
    pub replayed: usize,
    pub transactions: usize,
    pub lasted: Duration,
    /// How long it took after the last fault until everything was confirmed.
    pub caught_up: Duration,
    pub endings: BTreeMap<String, usize>,
    pub exit_code: i32,
    /// What outboxd said.
    pub log: String,
}

impl Outcome {
    pub fn effective(&self) -> usize {
        self.faults
            .iter()
            .filter(|(_, effect)| effect.is_ok())
            .count()
    }

    /// What is wrong; duplicates are not.
    pub fn wrong(&self) -> Vec<String> {
        let mut wrong = Vec::new();
        for (oracle, verdict) in [("numbers", &self.by_numbers), ("log", &self.by_the_log)] {
            for (what, count) in [
                ("missing", verdict.missing),
                ("invented", verdict.invented),
                ("out of order", verdict.out_of_order),
            ] {
                if count > 0 {
                    wrong.push(format!("{count} events {what} (by the {oracle})"));
                }
            }
        }
        if self.too_early > 0 {
            wrong.push(format!("{} positions confirmed too early", self.too_early));
        }
        let said = missing::said(&self.log);
        if self.replayed > said.most {
            let unsaid = self.replayed - said.most;
            wrong.push(format!("{unsaid} events missing without a word"));
        }
        if said.exactly > self.replayed {
            let too_many = said.exactly - self.replayed;
            wrong.push(format!("{too_many} events said to be missing that came"));
        }
        if self.bench.gaps == Gaps::Never && self.log.contains("was left at") {
            wrong.push("the slot said to be moved, which nobody did".to_owned());
        }
        if self.events != self.events_by_the_log {
            wrong.push(format!(
                "{} events in the table, {} in the log",
                self.events, self.events_by_the_log
            ));
        }
        wrong
    }

    pub fn print(&self) {
        let mut kinds: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (kind, effect) in &self.faults {
            let counts = kinds.entry(kind).or_default();
            counts.0 += 1;
            counts.1 += usize::from(effect.is_ok());
        }
        println!("{:<40} {:>5} {:>7}", "fault", "tried", "effect");
        for (kind, (tried, effective)) in kinds {
            println!("{kind:<40} {tried:>5} {effective:>7}");
        }
        println!(
            "outboxd ended {:?}, and at last with {}",
            self.endings, self.exit_code
        );
        println!(
            "seed {}: {} faults in {:.0?}, {} events of {} transactions, missing {}, invented {}, out of order {}, confirmed too early {} of {} samples, duplicates {}, restarts {}, replayed {}, caught up in {:.1?}; again: {}",
            self.bench.seed,
            self.effective(),
            self.lasted,
            self.events,
            self.transactions,
            self.by_numbers.missing.max(self.by_the_log.missing),
            self.by_numbers.invented.max(self.by_the_log.invented),
            self.by_numbers
                .out_of_order
                .max(self.by_the_log.out_of_order),
            self.too_early,
            self.samples,
            self.by_numbers.duplicates,
            self.endings.values().sum::<usize>(),
            self.replayed,
            self.caught_up,
            self.bench
        );
    }
}
