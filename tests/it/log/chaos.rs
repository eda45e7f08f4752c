//! Chaos tests: no fault causes lost or reordered events (rules R1 to R4).
//!
//! A seeded fault schedule runs against a seeded workload, and three oracles check the result.
//!
//! `make chaos SEED=n MINUTES=m` starts a longer run. `BROKERS=3` injects leader changes instead,
//! and spreads the partitions over several clients.
//! `BREAK=confirm-on-enqueue` makes outboxd violate the rule under test. `GAPS=1` also removes
//! events from the stream, which outboxd must report along with a command that replays them.
//! `GAPS=only` injects one gap of each kind and no other faults. `EXACTLY_ONCE=1` runs two replicas
//! that use transactions, adds takeovers and coordinator faults, and tolerates no duplicate.
//! `BATCHES=1` adds unrelated WAL, so that backlogs are read in batches.

mod outcome;
mod sampler;
mod schedule;
mod testbed;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use self::outcome::{Deliveries, Outcome};
use self::sampler::Sampler;
use self::schedule::{Fault, GAP_KINDS};
use self::testbed::Testbed;
use crate::support::chaos::brokers::Brokers;
use crate::support::chaos::connections::{Disruption, Endpoint};
use crate::support::chaos::lanes::{Faults, alternate, run_each_kind, run_lanes};
use crate::support::chaos::supervisor::Supervisor;
use crate::support::chaos::{is_exactly_once, setting};
use crate::support::database::try_connect;
use crate::support::second_slot::SecondSlot;
use crate::support::seed;
use crate::support::topic::isolation;
use crate::support::workload::{self, Workload};

/// A run is inconclusive if fewer faults than this took effect.
const MIN_EFFECTIVE_FAULTS: usize = 10;
const WRITERS: u64 = 4;

/// The parameters of a chaos run.
#[derive(Debug, Clone)]
struct ChaosRun {
    seed: u64,
    /// The minimum duration. A run without one lasts until each kind of fault has taken effect.
    minutes: Option<f64>,
    brokers: usize,
    gaps: GapMode,
    is_exactly_once: bool,
    has_batches: bool,
    /// A failpoint that makes outboxd violate a rule.
    failpoint: Option<String>,
}

/// Controls whether events are removed from the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GapMode {
    Never,
    Mixed,
    /// One gap of each kind and no other faults, regardless of the configured duration.
    Only,
}

impl ChaosRun {
    /// Reads the variables set by `dev/checks/chaos`.
    fn from_environment() -> Self {
        Self {
            seed: seed(),
            minutes: setting("MINUTES"),
            brokers: Brokers::configured_count(),
            gaps: match setting::<String>("GAPS").as_deref() {
                None => GapMode::Never,
                Some("1") => GapMode::Mixed,
                Some("only") => GapMode::Only,
                Some(other) => panic!("GAPS must be 1 or only, not {other}"),
            },
            is_exactly_once: is_exactly_once(),
            has_batches: setting::<u8>("BATCHES").is_some_and(|value| value != 0),
            failpoint: setting("BREAK"),
        }
    }

    async fn run(&self) -> Outcome {
        self.run_with(|random| self.lanes(random)).await
    }

    /// Runs the faults that `plan` generates.
    async fn run_with(
        &self,
        plan: impl FnOnce(&mut fastrand::Rng) -> Vec<Faults<Fault>>,
    ) -> Outcome {
        println!("to reproduce: {self}");
        let mut random = fastrand::Rng::with_seed(self.seed);
        let (testbed, mut database) = Testbed::start(self).await;
        let testbed = Arc::new(testbed);
        let second_slot = SecondSlot::create(&database).await;
        let writers = match self.gaps {
            // Replaying a gap also resends all later events, so keep the load low.
            GapMode::Only => 1,
            _ => WRITERS,
        };
        let load = Workload::start_mixed(&database, writers, random.u64(..)).await;
        let mut unrelated_writer = JoinSet::new();
        if self.has_batches {
            unrelated_writer.spawn(skip_wal(database.services.pg_port));
        }
        let sampler = Sampler::start(
            &database,
            &testbed.topic,
            testbed::PARTITIONS,
            testbed.leader_lookup.clone(),
        );

        let started = Instant::now();
        let lanes = plan(&mut random);
        let faults = match self.minutes.filter(|_| self.gaps != GapMode::Only) {
            Some(minutes) => {
                let planned = Duration::from_secs_f64(60.0 * minutes);
                run_lanes(&testbed, lanes, planned, self.required_faults()).await
            }
            None => run_each_kind(&testbed, lanes).await,
        };
        testbed.clear_faults();
        drop(unrelated_writer);
        let duration = started.elapsed();

        database.reconnect().await;
        let transactions = load.committed_transactions();
        let written = load.finish(&database).await;
        database.wait_until_confirmed().await;
        let catch_up_time = started.elapsed() - duration;
        if self.gaps != GapMode::Never {
            testbed
                .run_suggested_replays()
                .await
                .expect("missing events should be replayed");
        }
        let records = isolation::read_committed(&database.services.kafka, &testbed.topic);
        let mut samples = sampler.stop().await;
        let log = second_slot.read(&database).await;
        let (events, wal_events) = (written.len(), log.events().count());
        let sent = Deliveries::from_records(records);
        let (written, log) = (
            sent.without_replayed(written),
            sent.log_without_replayed(log),
        );
        let full_log: Vec<String> = testbed.replicas().map(Supervisor::log).collect();
        let testbed = Arc::into_inner(testbed).expect("all lanes should have finished");
        let moved = testbed.moved_lsns.into_inner().expect("mutex poisoned");
        samples.retain(|sample| !moved.contains(&sample.confirmed));
        let (mut exit_code, mut exit_counts) = testbed.supervisor.stop().await;
        if let Some(second) = testbed.second_replica {
            let (code, counts) = second.stop().await;
            exit_code = exit_code.max(code);
            for (status, count) in counts {
                *exit_counts.entry(status).or_default() += count;
            }
        }
        Outcome {
            chaos_run: self.clone(),
            faults,
            sequence_verdict: workload::verify_delivery(&written, &sent.streamed),
            wal_verdict: log.verify(&sent.streamed),
            premature_samples: sampler::count_premature_confirmations(
                &samples,
                &log,
                &sent.streamed,
            ),
            samples: samples.len(),
            events,
            wal_events,
            replayed: sent.replayed.len(),
            transactions,
            duration,
            catch_up_time,
            exit_counts,
            exit_code,
            log: full_log.join("--- log of the second replica\n"),
        }
    }

    /// Returns whether each partition is to have a Kafka client of its own.
    const fn has_several_clients(&self) -> bool {
        self.brokers > 1 && !self.is_exactly_once
    }

    fn required_faults(&self) -> usize {
        match self.gaps {
            GapMode::Only => GAP_KINDS,
            _ => MIN_EFFECTIVE_FAULTS,
        }
    }

    /// Returns the fault sequences that run concurrently.
    fn lanes(&self, random: &mut fastrand::Rng) -> Vec<Faults<Fault>> {
        let relay = schedule::relay_lane(random.fork(), self.brokers);
        let mut services = |gaps| schedule::service_lane(random.fork(), self.brokers, gaps);
        match self.gaps {
            GapMode::Never if self.is_exactly_once => {
                let services = services(false);
                vec![
                    alternate(schedule::transaction_lane(random.fork()), relay),
                    alternate(schedule::coordinator_lane(random.fork()), services),
                ]
            }
            GapMode::Never => vec![Box::new(relay), Box::new(services(false))],
            GapMode::Mixed => vec![Box::new(relay), Box::new(services(true))],
            GapMode::Only => vec![Box::new(schedule::gap_sequence(random.fork()))],
        }
    }
}

/// Moves the WAL on by 32 MB per second, with points at which decoding can start. The server may be away.
async fn skip_wal(port: u16) {
    let mut ticks = tokio::time::interval(Duration::from_millis(500));
    loop {
        ticks.tick().await;
        if let Ok(session) = try_connect(port, "postgres").await {
            let sql = "SELECT pg_switch_wal(), pg_log_standby_snapshot()";
            drop(session.batch_execute(sql).await);
        }
    }
}

/// Formats the command that reproduces the run.
impl std::fmt::Display for ChaosRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some(minutes) = self.minutes else {
            return write!(f, "make stress T=log::chaos SEED={}", self.seed);
        };
        write!(f, "make chaos SEED={} MINUTES={minutes}", self.seed)?;
        if self.brokers > 1 {
            write!(f, " BROKERS={}", self.brokers)?;
        }
        if self.is_exactly_once {
            write!(f, " EXACTLY_ONCE=1")?;
        }
        if self.has_batches {
            write!(f, " BATCHES=1")?;
        }
        match self.gaps {
            GapMode::Never => {}
            GapMode::Mixed => write!(f, " GAPS=1")?,
            GapMode::Only => write!(f, " GAPS=only")?,
        }
        match &self.failpoint {
            Some(failpoint) => write!(f, " BREAK={failpoint}"),
            None => Ok(()),
        }
    }
}

/// Runs the chaos test and asserts that it finds no violations.
async fn run_and_verify(chaos_run: ChaosRun) -> Outcome {
    let required = chaos_run.required_faults();
    let outcome = chaos_run.run().await;
    outcome.print();
    let violations = outcome.violations();
    if !violations.is_empty() {
        println!("--- outboxd log\n{}", outcome.log);
    }
    assert_eq!(violations, [""; 0], "to reproduce: {chaos_run}");
    assert_eq!(outcome.exit_code, 0, "{}", outcome.log);
    let effective = outcome.faults.effective();
    assert!(effective >= required, "only {effective} faults took effect");
    outcome
}

#[tokio::test(flavor = "multi_thread")]
async fn seeded_faults_do_not_lose_or_reorder_events() {
    run_and_verify(ChaosRun::from_environment()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_gaps_are_reported_as_missing_events() {
    let outcome = run_and_verify(ChaosRun {
        seed: 1,
        minutes: None,
        brokers: 1,
        gaps: GapMode::Only,
        is_exactly_once: false,
        has_batches: false,
        failpoint: None,
    })
    .await;
    assert!(outcome.replayed > 0, "the gaps caused no missing events");
}

#[tokio::test(flavor = "multi_thread")]
async fn sampler_detects_confirmation_before_acknowledgement() {
    let chaos_run = ChaosRun {
        seed: 1,
        minutes: None,
        brokers: 1,
        gaps: GapMode::Never,
        is_exactly_once: false,
        has_batches: false,
        failpoint: Some("confirm-on-enqueue".to_owned()),
    };
    // No record reaches the broker during the stall, and the sampler does not use the proxy.
    let duration = Duration::from_secs(4);
    let stall = Fault::Connections(Endpoint::Kafka, Disruption::Stall(duration));
    let lane: Faults<Fault> = Box::new(std::iter::repeat((Duration::from_secs(1), stall)));
    let outcome = chaos_run.run_with(|_| vec![lane]).await;
    outcome.print();
    println!("violations: {:?}", outcome.violations());
    assert!(
        outcome.premature_samples > 0,
        "the sampler did not detect a premature confirmation"
    );
}
