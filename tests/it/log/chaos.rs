//! Nothing is lost and nothing comes out of order, whatever breaks (rules R1 to R4): a seeded
//! schedule of faults under a seeded workload, judged by three oracles.
//!
//! `make chaos SEED=n MINUTES=m` runs it for longer; `BROKERS=3` changes leaders instead, and
//! `BREAK=confirm-on-enqueue` makes outboxd break the rule that the bench is there for. `GAPS=1` also
//! takes events from the stream, which outboxd has to say, with what sends them; `GAPS=only` does
//! that once in each kind, and nothing else.

mod keeper;
mod outcome;
mod sampler;
mod schedule;
mod world;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use self::outcome::{Outcome, Sent};
use self::sampler::Sampler;
use self::schedule::{Fault, GAPS, Lane};
use self::world::{Effect, World};
use crate::support::second_slot::SecondSlot;
use crate::support::workload::{self, Workload};
use crate::support::{PATIENCE, topic};

/// Fewer faults than this that really took effect say nothing.
const ENOUGH_FAULTS: usize = 10;
const WRITERS: u64 = 4;

/// What is asked for.
#[derive(Debug, Clone)]
struct Bench {
    seed: u64,
    minutes: f64,
    brokers: usize,
    gaps: Gaps,
    /// A failpoint that makes outboxd break a rule.
    breaking: Option<String>,
}

/// Whether events are taken from the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gaps {
    Never,
    AmongOtherFaults,
    /// Nothing else happens, and each kind of it once, however long it takes.
    Alone,
}

impl Bench {
    /// As the environment says (`dev/chaos`), with these where it says nothing.
    fn from_environment(seed: u64, minutes: f64) -> Self {
        let variable = |name: &str| {
            let value = std::env::var(format!("OUTBOXD_CHAOS_{name}")).ok();
            value.filter(|value| !value.is_empty())
        };
        let number = |name: &str| {
            variable(name).map(|text| {
                text.parse::<f64>()
                    .unwrap_or_else(|_| panic!("{name} is a number"))
            })
        };
        Self {
            seed: variable("SEED").map_or(seed, |text| text.parse().expect("SEED is a number")),
            minutes: number("MINUTES").unwrap_or(minutes),
            brokers: match number("BROKERS") {
                Some(3.0) => 3,
                None | Some(1.0) => 1,
                Some(other) => panic!("BROKERS is 1 or 3, not {other}"),
            },
            gaps: match variable("GAPS").as_deref() {
                None => Gaps::Never,
                Some("1") => Gaps::AmongOtherFaults,
                Some("only") => Gaps::Alone,
                Some(other) => panic!("GAPS is 1 or only, not {other}"),
            },
            breaking: variable("BREAK"),
        }
    }

    async fn run(&self) -> Outcome {
        println!("again: {self}");
        let mut random = fastrand::Rng::with_seed(self.seed);
        let (world, mut database) = World::start(self.brokers, self.breaking.as_deref()).await;
        let world = Arc::new(world);
        let second = SecondSlot::create(&database).await;
        let writers = match self.gaps {
            // What is taken from the stream is sent again with all that came since.
            Gaps::Alone => 1,
            _ => WRITERS,
        };
        let load = Workload::start_rough(&database, writers, random.u64(..)).await;
        let sampler = Sampler::start(&database, &world.topic, world::PARTITIONS);

        let begun = Instant::now();
        let schedule = Arc::new(Schedule {
            until: match self.gaps {
                Gaps::Alone => begun + PATIENCE,
                _ => begun + Duration::from_secs_f64(60.0 * self.minutes),
            },
            required: self.required_faults(),
            effective: AtomicUsize::new(0),
        });
        let lanes = self.lanes(&mut random).into_iter();
        let lanes =
            lanes.map(|lane| tokio::spawn(suffer(Arc::clone(&world), lane, Arc::clone(&schedule))));
        let lanes: Vec<_> = lanes.collect();
        let mut faults = Vec::new();
        for lane in lanes {
            faults.extend(lane.await.expect("the lane works"));
        }
        world.mend();
        let lasted = begun.elapsed();

        database.reconnect().await;
        let transactions = load.transactions();
        let written = load.end(&database).await;
        database.all_confirmed().await;
        let caught_up = begun.elapsed() - lasted;
        if self.gaps != Gaps::Never {
            world.do_as_told().await.expect("missing events are sent");
        }
        let records = topic::read_all(&database.services.kafka, &world.topic);
        let mut samples = sampler.end().await;
        let log = second.read(&database).await;
        let (events, events_by_the_log) = (written.len(), log.events().count());
        let sent = Sent::of(records);
        let (written, log) = (
            sent.without_replayed(written),
            sent.log_without_replayed(log),
        );
        let world = Arc::into_inner(world).expect("the lanes have ended");
        let moved = world.moved.into_inner().expect("no panic");
        samples.retain(|sample| !moved.contains(&sample.confirmed));
        let whole_log = world.keeper.log();
        let (exit_code, endings) = world.keeper.end().await;
        Outcome {
            bench: self.clone(),
            faults,
            by_numbers: workload::judge(&written, &sent.streamed),
            by_the_log: log.judge(&sent.streamed),
            too_early: sampler::confirmed_too_early(&samples, &log, &sent.streamed),
            samples: samples.len(),
            events,
            events_by_the_log,
            replayed: sent.replayed.len(),
            transactions,
            lasted,
            caught_up,
            endings,
            exit_code,
            log: whole_log,
        }
    }

    fn required_faults(&self) -> usize {
        match self.gaps {
            Gaps::Alone => GAPS,
            _ => ENOUGH_FAULTS,
        }
    }

    /// What goes on at the same time.
    fn lanes(&self, random: &mut fastrand::Rng) -> Vec<Faults> {
        let relay = Lane::of_the_relay(random.fork(), self.brokers);
        let mut services = |gaps| Lane::of_the_services(random.fork(), self.brokers, gaps);
        match self.gaps {
            Gaps::Never => vec![Box::new(relay), Box::new(services(false))],
            Gaps::AmongOtherFaults => vec![Box::new(relay), Box::new(services(true))],
            Gaps::Alone => vec![Box::new(Lane::of_gaps(random.fork()))],
        }
    }
}

/// One after the other, each after a rest.
type Faults = Box<dyn Iterator<Item = (Duration, Fault)> + Send>;

/// The command that does the same again.
impl std::fmt::Display for Bench {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "make chaos SEED={} MINUTES={}", self.seed, self.minutes)?;
        if self.brokers > 1 {
            write!(f, " BROKERS={}", self.brokers)?;
        }
        match self.gaps {
            Gaps::Never => {}
            Gaps::AmongOtherFaults => write!(f, " GAPS=1")?,
            Gaps::Alone => write!(f, " GAPS=only")?,
        }
        match &self.breaking {
            Some(failpoint) => write!(f, " BREAK={failpoint}"),
            None => Ok(()),
        }
    }
}

/// Decides when the lanes end.
struct Schedule {
    until: Instant,
    required: usize,
    /// Faults that took effect, in all lanes.
    effective: AtomicUsize,
}

impl Schedule {
    /// A slow machine fits fewer faults into the time, so it continues until enough took effect.
    fn is_over(&self) -> bool {
        let has_enough = self.effective.load(Ordering::Relaxed) >= self.required;
        Instant::now() >= self.until + if has_enough { Duration::ZERO } else { PATIENCE }
    }
}

/// One fault after the other until the schedule is over.
async fn suffer(world: Arc<World>, lane: Faults, schedule: Arc<Schedule>) -> Vec<(String, Effect)> {
    let mut suffered = Vec::new();
    for (rest, fault) in lane {
        tokio::time::sleep(rest).await;
        if schedule.is_over() {
            break;
        }
        let effect = world.suffer(fault).await;
        println!("{fault:?}: {effect:?}");
        let effective = usize::from(effect.is_ok());
        schedule.effective.fetch_add(effective, Ordering::Relaxed);
        suffered.push((fault.kind(), effect));
    }
    suffered
}

/// Nothing may be wrong in the end.
async fn passes(bench: Bench) -> Outcome {
    let enough = bench.required_faults();
    let outcome = bench.run().await;
    outcome.print();
    let wrong = outcome.wrong();
    if !wrong.is_empty() {
        println!("--- what outboxd said\n{}", outcome.log);
    }
    assert_eq!(wrong, [""; 0], "again: {bench}");
    assert_eq!(outcome.exit_code, 0, "{}", outcome.log);
    let effective = outcome.effective();
    assert!(effective >= enough, "only {effective} faults took effect");
    outcome
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seeded_schedule_of_faults_loses_nothing_and_keeps_the_order() {
    passes(Bench::from_environment(1, 0.5)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_taken_from_the_stream_is_said_to_be_missing() {
    let outcome = passes(Bench {
        seed: 1,
        minutes: 0.5,
        brokers: 1,
        gaps: Gaps::Alone,
        breaking: None,
    })
    .await;
    assert!(outcome.replayed > 0, "no event was missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outboxd_that_confirms_what_it_has_only_enqueued_is_found_out() {
    let bench = Bench {
        seed: 1,
        minutes: 0.2,
        brokers: 1,
        gaps: Gaps::Never,
        breaking: Some("confirm-on-enqueue".to_owned()),
    };
    let outcome = bench.run().await;
    outcome.print();
    println!("found: {:?}", outcome.wrong());
    assert!(outcome.too_early > 0, "the sampler does not notice");
}
