//! Two replicas are killed under load, at random moments and at each step of a commit.
//!
//! `OUTBOXD_TEST_KILLS=200` starts a longer run.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::time::{Duration, Instant};

use fastrand::Rng;

use super::fixture::{Outbox, Source};
use crate::support::chaos::milliseconds;
use crate::support::exactly_once::{self, COMMIT_FAILPOINTS};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;
use crate::support::workload::{Anomalies, Workload};
use crate::support::{eventually, seed, size_from_env};

const WRITERS: u64 = 3;
const SIGABRT: i32 = 6;

/// How a process is going to die.
#[derive(Debug, Clone, Copy)]
enum Kill {
    /// By SIGKILL, this long after it has become the active instance.
    WhileActive(Duration),
    /// By SIGKILL, this long after the other replica's death. It may be fencing, reading the
    /// position or skipping events.
    DuringTakeover(Duration),
    /// At a failpoint, after passing it this many times.
    At(&'static str, u32),
}

impl Kill {
    /// Returns one kill of each kind. The first crashes with an event that the broker has
    /// acknowledged, so even a short run has a duplicate unless that is prevented.
    fn round(random: &mut Rng, source: Source, has_transactions: bool) -> Vec<Self> {
        let mut kills = vec![
            Self::WhileActive(milliseconds(random, 0..200)),
            Self::WhileActive(milliseconds(random, 200..1000)),
            Self::DuringTakeover(milliseconds(random, 0..400)),
            Self::At("after-enqueue", random.u32(..500)),
        ];
        if source == Source::Wal {
            kills.push(Self::At("before-confirmation", random.u32(..10)));
        }
        if has_transactions {
            kills.push(Self::At("after-fence", 0));
            kills.extend(COMMIT_FAILPOINTS.map(|name| Self::At(name, random.u32(..10))));
        }
        random.shuffle(&mut kills);
        kills.insert(0, Self::At("after-acknowledgement", random.u32(..500)));
        kills
    }

    fn label(self) -> &'static str {
        match self {
            Self::WhileActive(_) => "while active",
            Self::DuringTakeover(_) => "during a takeover",
            Self::At(failpoint, _) => failpoint,
        }
    }
}

/// A replica, whose processes each have one planned kill or none.
struct Replica {
    setup: Setup,
    process: Outboxd,
    kill: Option<Kill>,
    /// When to send SIGKILL, once that is known.
    deadline: Option<Instant>,
}

impl Replica {
    fn start(mut setup: Setup, kill: Option<Kill>) -> Self {
        Self {
            process: Self::spawn(&mut setup, kill),
            setup,
            kill,
            deadline: None,
        }
    }

    fn restart(&mut self, kill: Option<Kill>) {
        self.process = Self::spawn(&mut self.setup, kill);
        (self.kill, self.deadline) = (kill, None);
    }

    fn spawn(setup: &mut Setup, kill: Option<Kill>) -> Outboxd {
        setup.environment.clear();
        if let Some(Kill::At(failpoint, passes)) = kill {
            let action = format!("{failpoint}={passes}*off->return");
            setup.environment.push(("FAILPOINTS".to_owned(), action));
        }
        setup.spawn()
    }

    /// Kills the process if that is due. Returns the kill once the process is dead.
    async fn poll_death(&mut self, source: Source) -> Option<Kill> {
        if let Some(status) = self.process.exit_status() {
            let is_planned = matches!(self.kill, Some(Kill::At(..)));
            assert!(is_planned && status.signal() == Some(SIGABRT), "{status}");
            return self.kill;
        }
        let kill @ (Kill::WhileActive(delay) | Kill::DuringTakeover(delay)) = self.kill? else {
            return None;
        };
        if self.deadline.is_none() && source.is_read_by(&self.process).await {
            self.deadline = Some(Instant::now() + delay);
        }
        (self.deadline? <= Instant::now()).then(|| {
            self.process.kill();
            kill
        })
    }

    fn on_other_replica_death(&mut self) {
        if let Some(Kill::DuringTakeover(delay)) = self.kill {
            self.deadline.get_or_insert(Instant::now() + delay);
        }
    }
}

/// Carries out the kills, and restarts each process at once. Returns the count of each kind.
async fn run_kills(
    replicas: &mut [Replica; 2],
    mut remaining: impl Iterator<Item = Kill>,
    source: Source,
) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    while replicas.iter().any(|replica| replica.kill.is_some()) {
        let planned = replicas.each_ref().map(|replica| replica.kill);
        let (index, kill) = eventually(&format!("one of {planned:?} happens"), async || {
            for (index, replica) in replicas.iter_mut().enumerate() {
                if let Some(kill) = replica.poll_death(source).await {
                    return Some((index, kill));
                }
            }
            None
        })
        .await;
        *counts.entry(kill.label()).or_default() += 1;
        replicas[1 - index].on_other_replica_death();
        let next = remaining.next();
        // A process that is never killed must not keep the other from reaching its kill.
        if next.is_none() && replicas[1 - index].kill.is_some() {
            let last = &mut replicas[1 - index];
            let kill = eventually("the last kill happens", async || {
                last.poll_death(source).await
            })
            .await;
            *counts.entry(kill.label()).or_default() += 1;
            last.restart(None);
        }
        replicas[index].restart(next);
    }
    counts
}

/// Kills the replicas under load, and returns what a `read_committed` consumer then finds wrong.
async fn kill_under_load(source: Source, has_transactions: bool) -> Anomalies {
    let seed = seed();
    println!("OUTBOXD_TEST_SEED={seed} reproduces the kinds and times of the kills");
    let mut random = Rng::with_seed(seed);
    let mut round = || Kill::round(&mut random, source, has_transactions);
    let first_round = round();
    let default_count = if has_transactions || source == Source::Wal {
        first_round.len()
    } else {
        2
    };
    let mut kills = (first_round.into_iter())
        .chain(std::iter::repeat_with(round).flatten())
        .take(size_from_env("OUTBOXD_TEST_KILLS", default_count).max(2));

    let outbox = Outbox::create(source, Services::shared()).await;
    outbox.create_topic("load").await;
    let setups = [(); 2].map(|()| match has_transactions {
        true => outbox.setup(),
        false => outbox.at_least_once_setup(),
    });
    let load = Workload::start_throttled(&outbox.database, WRITERS).await;
    let started = Instant::now();
    let mut replicas = setups.map(|setup| Replica::start(setup, kills.next()));
    let counts = run_kills(&mut replicas, kills, source).await;
    let duration = started.elapsed();
    load.finish(&outbox.database).await;

    let (events, anomalies) = outbox.verify("load").await;
    let mode = if has_transactions {
        "exactly"
    } else {
        "at least"
    };
    println!(
        "{source:?}, {mode} once: {} kills in {duration:.0?} {counts:?}, {events} events, {anomalies:?}",
        counts.values().sum::<usize>(),
    );
    if has_transactions {
        let log = replicas.map(|replica| replica.setup.combined_log());
        let log = log.join("--- log of the other replica\n");
        if anomalies != Anomalies::default() {
            println!("{log}");
        }
        assert_eq!(exactly_once::find_fallback(&log), None);
    }
    anomalies
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_events_arrive_once_despite_kills() {
    let anomalies = kill_under_load(Source::Wal, true).await;
    assert_eq!(anomalies, Anomalies::default());
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_events_arrive_once_despite_kills() {
    let anomalies = kill_under_load(Source::Polling, true).await;
    assert_eq!(anomalies, Anomalies::default());
}

#[tokio::test(flavor = "multi_thread")]
async fn same_kills_cause_duplicates_without_the_option() {
    for source in [Source::Wal, Source::Polling] {
        let anomalies = kill_under_load(source, false).await;
        let only_duplicates = Anomalies {
            duplicates: anomalies.duplicates.max(1),
            ..Anomalies::default()
        };
        assert_eq!(anomalies, only_duplicates, "{source:?}");
    }
}
