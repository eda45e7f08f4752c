//! Chaos test for three instances that poll a table with a status column and send to Kafka.
//!
//! Seeded faults (`faults`) are injected into the instances and their servers (`testbed`), into the
//! table (`migrations`) and into PgBouncer (`pool`), while an application writes to the table
//! (`application`). The records in Kafka are then compared with the table (`verdict`).
//!
//! `make chaos SOURCE=poll SEED=n MINUTES=m` starts a longer run in each instance mode, which also
//! has the takeovers that last 30 s. With `BREAK=confirm-on-enqueue`, outboxd marks rows too early,
//! and the run must fail. `EXACTLY_ONCE=1` adds coordinator faults and tolerates no duplicate.

mod application;
mod faults;
mod migrations;
mod pool;
mod table;
mod testbed;
mod verdict;

use std::sync::Arc;
use std::time::{Duration, Instant};

use fastrand::Rng;

use self::application::Application;
use self::table::Shape;
use self::testbed::{Deployment, TAKEOVER_TIME, Testbed};
use self::verdict::Verdict;
use crate::support::chaos::brokers::{Brokers, CoordinatorFault};
use crate::support::chaos::lanes::{FaultTarget, InjectedFaults, run_each_kind, run_lanes};
use crate::support::chaos::{is_exactly_once, setting};
use crate::support::exactly_once;
use crate::support::seed;
use crate::support::topic::isolation;

/// A run is inconclusive if fewer faults than this took effect.
const MIN_EFFECTIVE_FAULTS: usize = 12;

/// The parameters of a chaos run.
struct ChaosRun {
    seed: u64,
    /// The minimum duration. A run that has one spends half of it on takeovers. Any other lasts
    /// until each kind of short fault has taken effect.
    minutes: Option<f64>,
    deployment: Deployment,
}

impl ChaosRun {
    /// Prints a summary of the run and returns its violations.
    async fn run(&self) -> Vec<String> {
        println!("to reproduce: {self}");
        let mut random = Rng::with_seed(self.seed);
        let (testbed, mut database) = Testbed::start(&self.deployment).await;
        let testbed = Arc::new(testbed);
        let application = Application::start(
            testbed.client_port(),
            &database.name,
            self.deployment.shape,
            random.fork(),
            self.seed.is_multiple_of(2),
            &testbed.bulk_gate,
        );

        let started = Instant::now();
        let (faults, mut violations) = self.inject_faults(&testbed, &mut random).await;
        let duration = started.elapsed();

        let transactions = application.finish().await;
        database.reconnect().await;
        table::wait_until_delivered(&database.client).await;
        let catch_up_time = started.elapsed() - duration;
        let mut testbed = Arc::into_inner(testbed).expect("all lanes should have finished");
        let exits = testbed.stop_instances().await;
        let rows = table::read_rows(&database.client).await;
        let records = isolation::read_committed(&database.services.kafka, &testbed.topic);
        let verdict = Verdict::new(&rows, &records);

        violations.extend(verdict.violations(self.deployment.mode != "any"));
        violations.extend(exits.violations);
        if self.deployment.is_exactly_once {
            violations.extend(exactly_once::find_fallback(&exits.logs));
            let duplicates = verdict.duplicates;
            violations.extend((duplicates > 0).then(|| format!("{duplicates} duplicates")));
        }
        let mut pool_summary = String::new();
        if let Some(pool) = testbed.pool.take() {
            let leaks = pool.finish().await;
            violations.extend(leaks.violation());
            pool_summary = format!(", {leaks}");
        }
        if !violations.is_empty() {
            println!("{}\n{}", exits.logs, verdict.examples());
        }
        faults.print();
        println!(
            "seed {}: {}, {} faults in {duration:.0?}, {} restarts, {transactions}, {verdict}{pool_summary}, \
             caught up in {catch_up_time:.1?}; to reproduce: {self}",
            self.seed,
            self.deployment.mode,
            faults.effective(),
            exits.restarts,
        );
        // The server must outlive its database.
        drop(database);
        violations
    }

    /// Injects the faults. Also returns the failed takeovers, and why the run is inconclusive.
    async fn inject_faults(
        &self,
        testbed: &Arc<Testbed>,
        random: &mut Rng,
    ) -> (InjectedFaults, Vec<String>) {
        let deployment = &self.deployment;
        let lanes = faults::short_lanes(random, deployment);
        let Some(minutes) = self.minutes else {
            return (run_each_kind(testbed, lanes).await, Vec::new());
        };
        let half = Duration::from_secs_f64(30.0 * minutes);
        let mut faults = run_lanes(testbed, lanes, half, MIN_EFFECTIVE_FAULTS).await;
        let mut violations = Vec::new();
        if faults.effective() < MIN_EFFECTIVE_FAULTS {
            violations.push(format!("only {} faults took effect", faults.effective()));
        }
        // An instance that is still recovering from a short fault may have nothing to take over.
        violations.extend(testbed.wait_for_backlog().await.err());
        let started = Instant::now();
        while started.elapsed() < half {
            for fault in faults::takeovers(random, deployment) {
                let lanes = faults::takeover_lanes(random, deployment);
                let (effect, others) = tokio::join!(
                    testbed.inject(fault),
                    run_lanes(testbed, lanes, TAKEOVER_TIME, 0)
                );
                println!("{fault:?}: {effect:?}");
                violations.extend(effect.clone().err());
                faults.push(fault.label(), effect);
                faults.append(others);
            }
        }
        let required = ["migration"]
            .into_iter()
            .chain(deployment.is_pooled.then_some("PgBouncer"))
            .chain(
                deployment
                    .is_exactly_once
                    .then_some(CoordinatorFault::RESTARTED),
            );
        let missing = required.filter(|kind| !faults.has_effective(kind));
        violations.extend(missing.map(|kind| format!("no {kind} fault took effect")));
        (faults, violations)
    }
}

/// Formats the command that reproduces the run.
impl std::fmt::Display for ChaosRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some(minutes) = self.minutes else {
            return write!(f, "make stress T=poll::chaos SEED={}", self.seed);
        };
        let Deployment {
            mode,
            shape,
            is_pooled,
            brokers,
            is_exactly_once,
            failpoint,
        } = &self.deployment;
        write!(
            f,
            "make chaos SOURCE=poll TABLE={} INSTANCES={mode} POOLER={} SEED={}",
            shape.name(),
            u8::from(*is_pooled),
            self.seed
        )?;
        if *brokers > 1 {
            write!(f, " BROKERS={brokers}")?;
        }
        if *is_exactly_once {
            write!(f, " EXACTLY_ONCE=1")?;
        }
        write!(f, " MINUTES={minutes}")?;
        match failpoint {
            Some(failpoint) => write!(f, " BREAK={failpoint}"),
            None => Ok(()),
        }
    }
}

/// The table, and whether it is pooled. Consecutive seeds and instance modes take these in turn.
const VARIANTS: [(Shape, bool); 4] = [
    (Shape::Sequence, true),
    (Shape::Uuid, false),
    (Shape::Uuid, true),
    (Shape::Sequence, false),
];

#[tokio::test(flavor = "multi_thread")]
async fn status_table_survives_late_commits_kills_and_faults() {
    let modes = setting("INSTANCES").unwrap_or_else(|| "keys".to_owned());
    let seed: u64 = seed();
    let variants = VARIANTS
        .into_iter()
        .cycle()
        .skip(seed as usize % VARIANTS.len());
    let mut violations = Vec::new();
    for (mode, (shape, is_pooled)) in modes.split(',').zip(variants) {
        let chaos_run = ChaosRun {
            seed,
            minutes: setting("MINUTES"),
            deployment: Deployment {
                mode: mode.to_owned(),
                shape: setting("TABLE").unwrap_or(shape),
                is_pooled: setting::<u8>("POOLER").map_or(is_pooled, |pooler| pooler != 0),
                brokers: Brokers::configured_count(),
                is_exactly_once: is_exactly_once(),
                failpoint: setting("BREAK"),
            },
        };
        let found = chaos_run.run().await.into_iter();
        violations.extend(found.map(|violation| format!("{mode}: {violation}")));
    }
    assert_eq!(violations, [""; 0]);
}
