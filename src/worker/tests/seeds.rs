//! Random requests and faults for two replicas that share a topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use fastrand::Rng;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::peers::{Cluster, Fault, Peers};
use super::replica::Replica;
use super::view::{FILE, LOCKED_SERVER, config};
use crate::model::{HIDDEN_VALUE, SubmittedConfig, TargetState};
use crate::ops::{ConnectorChange, Refusal};
use crate::worker::records::Update;

const SEEDS: u64 = 20;
const STEPS: usize = 80;
/// Longer than any of the worker's intervals.
const RECOVERY_TIME: Duration = Duration::from_secs(75);
const LABELS: [&str; 2] = ["first", "second"];
const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const TARGETS: [TargetState; 3] = [
    TargetState::Started,
    TargetState::Paused,
    TargetState::Stopped,
];
const FAULTS: [Fault; 11] = [
    Fault::Unreadable,
    Fault::ReportedMissing,
    Fault::SlowRead,
    Fault::StaleRead,
    Fault::RefusedWrite,
    Fault::PartialWrite,
    Fault::LostAcknowledgement,
    Fault::LateWrite,
    Fault::ConnectWorker,
    Fault::UnknownGroup,
    Fault::SlowLogin,
];
/// The options in which a configuration can differ from the usual one.
const VARIANTS: [(&str, &str); 11] = [
    ("slot.name", "a"),
    ("slot.name", "b"),
    ("slot.name", "c"),
    ("slot.name", FILE),
    ("database.hostname", "other"),
    ("database.hostname", LOCKED_SERVER),
    ("connector.class", "com.example.SinkConnector"),
    ("outboxd.source.mode", "poll"),
    ("exactly.once.support", "required"),
    ("offsets.storage.topic", "own-offsets"),
    ("database.password", HIDDEN_VALUE),
];

/// An important state, which some seed must reach.
#[derive(Debug)]
enum Milestone {
    /// The topic has two connectors for one slot, and neither is stopped.
    StoredConflict,
    /// A connector cannot start because of the topic or the group.
    HeldConnector,
    /// More connectors run than the first shares of memory allow.
    FiveRuns,
    /// Compaction has removed a record that a replica had not read.
    MissedRecord,
    OvertakenRequest,
    RestartAfterFailure,
}

const MILESTONES: [Milestone; 6] = [
    Milestone::StoredConflict,
    Milestone::HeldConnector,
    Milestone::FiveRuns,
    Milestone::MissedRecord,
    Milestone::OvertakenRequest,
    Milestone::RestartAfterFailure,
];

struct Scenario {
    random: Rng,
    cluster: Arc<Mutex<Cluster>>,
    replicas: [Replica; 2],
}

impl Scenario {
    async fn run(seed: u64, cluster: &Arc<Mutex<Cluster>>) {
        let mut scenario = Self {
            random: Rng::with_seed(seed),
            cluster: Arc::clone(cluster),
            replicas: LABELS.map(|label| Replica::start(Peers::new(label, cluster))),
        };

        for _ in 0..STEPS {
            scenario.step().await;
            scenario.record_milestones();

            let pause = scenario.pick(&[0, 0, 10, 30, 300, 1_000, 3_000]);
            sleep(Duration::from_millis(pause)).await;
        }

        scenario.finish().await;
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.usize(..choices.len())]
    }

    async fn step(&mut self) {
        let index = self.random.usize(..LABELS.len());
        let name = self.pick(&NAMES);

        match self.random.u8(..24) {
            0..10 => self.send(index, name),
            10..12 => (0..LABELS.len()).for_each(|index| self.send(index, name)),
            12..14 => self.write_as_connect(),
            14..16 => {
                let fault = self.pick(&FAULTS);
                self.replicas[index].set_fault(Some(fault));
            }
            16..19 => self.replicas[index].set_fault(None),
            19 => self.replicas[index].fail(name),
            20 => self.replicas[index].peers.oracle.lock().confirm(name),
            21 => self.toggle_file(index),
            22 => self.compact(index),
            _ => self.restart(index).await,
        }
    }

    /// Returns one of the first variants, or the usual configuration.
    fn config(&mut self, name: &str, variants: usize) -> SubmittedConfig {
        let mut config = config(name, name);
        if self.random.bool() {
            let (key, text) = self.pick(&VARIANTS[..variants]);
            config.insert(key.to_owned(), text.to_owned());
        }
        config
    }

    fn send(&mut self, index: usize, name: &str) {
        let target = self.pick(&TARGETS);
        let mut config = self.config(name, VARIANTS.len());
        config.remove("name");

        let change = match self.random.u8(..12) {
            0..2 => ConnectorChange::Create(config, self.random.bool().then_some(target)),
            2..5 => ConnectorChange::Replace(config),
            5 => {
                let patch = [
                    ("topic.prefix".to_owned(), Some("patched".to_owned())),
                    ("offsets.storage.topic".to_owned(), None),
                ];
                ConnectorChange::Patch(patch.into())
            }
            6..9 => ConnectorChange::SetTarget(target),
            9..11 => ConnectorChange::Restart {
                only_failed: self.random.bool(),
            },
            _ => ConnectorChange::Delete,
        };

        let replica = &self.replicas[index];
        if replica.peers.oracle.lock().has_request(name) {
            return;
        }

        let answer = replica.send(name, change);
        let cluster = Arc::clone(&self.cluster);
        tokio::spawn(async move {
            if matches!(answer.await, Ok(Err(Refusal::Overtaken))) {
                cluster.lock().reach(Milestone::OvertakenRequest);
            }
        });
    }

    /// Writes a record that no replica has validated, and a transaction marker.
    fn write_as_connect(&mut self) {
        let name = self.pick(&["a", "b", "c", "d", FILE]);
        let update = match self.random.u8(..6) {
            // The last variant is the mask, which is never stored.
            0..3 => Update::Config(Some(self.config(name, VARIANTS.len() - 1))),
            3 => Update::Target(Some(self.pick(&TARGETS))),
            4 => Update::Config(None),
            _ => Update::Restart { only_failed: false },
        };

        let mut cluster = self.cluster.lock();
        cluster.append(&[update.encode(name)]);
        cluster.topic.end += 1;
    }

    /// Pauses or resumes the file's connector, which the HTTP API does without the worker.
    fn toggle_file(&self, index: usize) {
        let oracle = &mut *self.replicas[index].peers.oracle.lock();
        if let Some(run) = oracle.runs.get(FILE) {
            oracle.is_file_paused ^= true;
            run.status.request_pause(oracle.is_file_paused);
        }
    }

    fn compact(&self, index: usize) {
        let position = self.replicas[index].peers.oracle.lock().view.end;
        let mut cluster = self.cluster.lock();
        let unread = cluster.topic.read(position).records.len();

        cluster.topic.compact();
        if position > 0 && cluster.topic.read(position).records.len() < unread {
            cluster.reach(Milestone::MissedRecord);
        }
    }

    async fn restart(&mut self, index: usize) {
        let replica = &mut self.replicas[index];
        replica.stop().await;

        let fault = *replica.peers.fault.lock();
        *replica = Replica::start(Peers::new(LABELS[index], &self.cluster));
        replica.set_fault(fault);
    }

    fn record_milestones(&self) {
        let oracle = self.replicas[0].peers.oracle.lock();
        let expected = oracle.view.expected_runs().len();
        let mut failed = oracle
            .runs
            .iter()
            .filter(|(_, run)| run.failed_at.is_some());

        let mut cluster = self.cluster.lock();
        if oracle.view.candidates().count() > expected {
            cluster.reach(Milestone::StoredConflict);
        }
        if oracle.runs.len() < expected && !oracle.may_start {
            cluster.reach(Milestone::HeldConnector);
        }
        if oracle.runs.len() >= 5 {
            cluster.reach(Milestone::FiveRuns);
        }
        if failed.any(|(name, run)| oracle.is_restart_due(name, run)) {
            cluster.reach(Milestone::RestartAfterFailure);
        }
    }

    /// Ends the faults, after which both replicas must run exactly the stored connectors.
    async fn finish(mut self) {
        for replica in &self.replicas {
            replica.set_fault(None);
        }
        sleep(RECOVERY_TIME).await;

        let complete = self.cluster.lock().complete.clone();
        for replica in &mut self.replicas {
            replica.peers.judge(|oracle| {
                let is_current = |name: &&str| oracle.view.entry(name) == complete.entry(name);
                ensure!(oracle.may_start && NAMES.iter().all(is_current));
                ensure!(oracle.runs.keys().eq(complete.expected_runs().keys()));
                ensure!(!NAMES.iter().any(|name| oracle.has_request(name)));
                oracle.check_all_offsets_stored()
            });
            replica.stop().await;
        }
    }
}

/// `OUTBOXD_TEST_WORKER_SEEDS` runs more seeds. A seed always has the same history.
#[test]
fn replicas_keep_the_rules_under_random_requests_and_faults() {
    let seeds = std::env::var("OUTBOXD_TEST_WORKER_SEEDS");
    let mut reached = BTreeSet::new();

    for seed in 0..seeds.map_or(SEEDS, |count| count.parse().unwrap()) {
        let cluster = Cluster::new();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(Scenario::run(seed, &cluster));

        let mut cluster = cluster.lock();
        cluster.assert_no_violation(&format!("seed {seed}"));
        reached.append(&mut cluster.reached);
    }

    let faults = FAULTS.map(|fault| format!("{fault:?}"));
    let milestones = MILESTONES.map(|milestone| format!("{milestone:?}"));
    for state in faults.iter().chain(&milestones) {
        assert!(reached.contains(state), "no seed reaches {state}");
    }
}
