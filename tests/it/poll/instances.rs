//! Chaos tests for three instances that poll a table with integer ids and send to Service Bus.
//!
//! Random instances are killed under a load of 500 events per second while broker and database
//! faults are injected. `make chaos SOURCE=poll TABLE=integer` performs at least twenty kills.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{Publishers, queue_setup};
use crate::support::chaos::setting;
use crate::support::eventually;
use crate::support::polled::{
    BackgroundLoad, PolledOutbox, assert_sequences_eq, delivered_sequences,
};
use crate::support::seed;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedPostgres, Services, scratch_dir};

const INSTANCES: usize = 3;

/// Minimum number of kills when a run duration is specified.
const MIN_TIMED_RUN_KILLS: usize = 20;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The named fault of the Service Bus mock, applied to upcoming messages.
    Messages(&'static str),
    /// The broker forcibly detaches all links.
    Detach,
    /// The current token expires and a new one is issued.
    TokenExpiry,
    /// The database server stops with this shutdown mode and restarts.
    ServerRestart(&'static str),
}

/// Every fault is injected at least once, and each is followed by a kill.
const FAULTS: [Fault; 7] = [
    Fault::Messages("drop-before-store"),
    Fault::Messages("drop-after-store"),
    Fault::Messages("server-busy"),
    Fault::Detach,
    Fault::TokenExpiry,
    Fault::ServerRestart("fast"),
    Fault::ServerRestart("immediate"),
];

impl Fault {
    /// Returns whether marks can be lost: a PostgreSQL crash may lose those of the last second.
    fn can_lose_marks(self) -> bool {
        matches!(self, Self::ServerRestart("immediate"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_mode_survives_kills_and_faults() {
    run_chaos("single").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_mode_survives_kills_and_faults() {
    run_chaos("keys").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_and_keys_modes_take_over_from_each_other() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut old = queue_setup(&polled, "single", &bus).spawn();
    for instances in ["keys", "single"] {
        old.wait_until_publishing().await;
        let new = queue_setup(&polled, instances, &bus).spawn();
        new.wait_for_cause("standby").await;
        for claim in 0..20 {
            polled
                .write_claim(&format!("CLM-{claim}"), "submitted")
                .await;
        }
        polled.wait_until_processed().await;
        assert_eq!(old.stop().await, 0);
        old = new;
    }
    assert_eq!(bus.accepted_count(), 40);
}

/// Asserts that no event is missing or out of order, and that only unmarked rows are duplicated.
async fn run_chaos(instances: &str) {
    let seed = seed();
    let minutes = setting::<f64>("MINUTES");
    let duration = Duration::from_secs_f64(60.0 * minutes.unwrap_or(0.0));
    let min_kills = minutes.map_or(1, |_| MIN_TIMED_RUN_KILLS);
    println!("to reproduce: make chaos SOURCE=poll TABLE=integer SEED={seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    let mut harness = ChaosHarness::start(instances).await;
    let load = BackgroundLoad::start(&harness.polled.database);
    let (started, mut kills) = (Instant::now(), 0);
    while kills < min_kills || started.elapsed() < duration {
        let mut round = FAULTS;
        random.shuffle(&mut round);
        for fault in round {
            let marked = harness.marked().await;
            harness.inject(fault, &mut random).await;
            harness.kill(random.usize(..INSTANCES));
            harness.wait_for_messages(fault).await;
            if !fault.can_lose_marks() {
                harness.assert_not_resent(&marked, fault);
            }
            kills += 1;
        }
    }
    let seconds = started.elapsed().as_secs();
    load.finish().await;
    harness.polled.wait_until_processed().await;
    harness.publishers.stop().await;
    let (written, received) = (harness.polled.count("true").await, harness.bus.accepted());
    assert_sequences_eq(
        &delivered_sequences(&received),
        &harness.polled.written_sequences().await,
    );
    let duplicates = received.len() - written;
    println!(
        "seed {seed}: {instances}, {kills} kills and as many faults in {seconds} s, {written} events, none missing, {duplicates} duplicates"
    );
    (0..INSTANCES).for_each(|index| harness.publishers.restart(index));
    let last = harness
        .polled
        .database
        .insert_event("k1", "{}")
        .await
        .to_string();
    harness.polled.wait_until_processed().await;
    let after = harness.bus.accepted().split_off(received.len());
    let after: Vec<&str> = after.iter().map(|message| message.id.as_str()).collect();
    assert_eq!(after, [last], "marked rows should not be resent");
    assert_eq!(harness.polled.count("attempts > 0").await, 0);
    harness.publishers.stop().await;
}

/// A snapshot of marked messages, which must not be resent.
struct MarkedSnapshot {
    ids: HashSet<String>,
    /// Number of messages received when the snapshot was taken.
    arrived: usize,
}

struct ChaosHarness {
    publishers: Publishers,
    bus: MockServiceBus,
    tokens: TokenIssuer,
    polled: PolledOutbox,
    /// Declared last so that the server outlives its databases.
    postgres: DedicatedPostgres,
}

impl ChaosHarness {
    async fn start(instances: &str) -> Self {
        let postgres = DedicatedPostgres::start();
        let polled = PolledOutbox::with_outbox(Services::shared().with_postgres(&postgres)).await;
        let tokens = TokenIssuer::new();
        let accepted = tokens.accepted.to_str().unwrap();
        let bus = MockServiceBus::start(&["--tls", "--queue", "claims", "--jwt", accepted]);
        let publishers = Publishers::start(INSTANCES, || {
            let mut setup = polled.instance_setup(instances);
            bus.configure_sink_with_token(&mut setup, &tokens.current);
            setup.set("outboxd.servicebus.entity", "claims");
            setup
        })
        .await;
        Self {
            publishers,
            bus,
            tokens,
            polled,
            postgres,
        }
    }

    /// Injects a fault and waits until it has taken effect.
    async fn inject(&mut self, fault: Fault, random: &mut fastrand::Rng) {
        match fault {
            Fault::Messages(fault) => {
                self.bus.inject_fault(fault, 1, random.usize(..3)).await;
                eventually("the fault is triggered", async || {
                    (self.bus.pending_fault_count().await == 0).then_some(())
                })
                .await;
            }
            Fault::Detach => self.bus.send_control("/detach", &json!({})).await,
            Fault::TokenExpiry => {
                self.tokens.rotate();
                let advance = json!({"advance": TokenIssuer::ROTATION_INTERVAL_SECS});
                self.bus.send_control("/clock", &advance).await;
            }
            Fault::ServerRestart(mode) => {
                tokio::task::block_in_place(|| {
                    self.postgres.stop(mode);
                    self.postgres.restart(&[]);
                });
                self.polled.database.reconnect().await;
            }
        }
    }

    /// Kills and restarts an instance.
    fn kill(&mut self, index: usize) {
        self.publishers.kill(index);
        self.publishers.restart(index);
    }

    /// Takes a snapshot of the rows marked as delivered.
    async fn marked(&self) -> MarkedSnapshot {
        let ids = self.polled.processed_ids().await.into_iter().collect();
        MarkedSnapshot {
            ids,
            // Count after reading the marks, because each message arrives before it is marked.
            arrived: self.bus.accepted_count(),
        }
    }

    /// Asserts that no marked message has been resent.
    fn assert_not_resent(&self, marked: &MarkedSnapshot, after: Fault) {
        let recent = self.bus.accepted().split_off(marked.arrived);
        let duplicates = recent
            .iter()
            .filter(|message| marked.ids.contains(&message.id));
        assert_eq!(
            duplicates.count(),
            0,
            "marked messages were resent after {after:?}"
        );
    }

    async fn wait_for_messages(&self, after: Fault) {
        let before = self.bus.accepted_count();
        eventually(&format!("messages arrive after {after:?}"), async || {
            (self.bus.accepted_count() > before).then_some(())
        })
        .await;
    }
}

/// A sequence of Service Bus access tokens.
struct TokenIssuer {
    /// File with the token that the instances use.
    current: PathBuf,
    /// File with the tokens that the mock accepts and their expiry times.
    accepted: PathBuf,
    number: u32,
}

impl TokenIssuer {
    /// Token lifetime in seconds on the mock's clock.
    const LIFETIME_SECS: u32 = 1000;
    const ROTATION_INTERVAL_SECS: u32 = Self::LIFETIME_SECS + 100;

    fn new() -> Self {
        let folder = scratch_dir("tokens");
        let mut tokens = Self {
            current: folder.join("held"),
            accepted: folder.join("accepted"),
            number: 0,
        };
        tokens.rotate();
        tokens
    }

    /// Issues the token to use after the mock's clock has advanced by [`Self::ROTATION_INTERVAL_SECS`].
    fn rotate(&mut self) {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let offset_secs = self.number * Self::ROTATION_INTERVAL_SECS + Self::LIFETIME_SECS;
        let expires_at = now.expect("after 1970").as_secs() + u64::from(offset_secs);
        let token = format!("token-{}", self.number);
        let all = std::fs::read_to_string(&self.accepted).unwrap_or_default();
        let all = format!("{all}{token} {expires_at}\n");
        std::fs::write(&self.accepted, all).expect("write the token");
        std::fs::write(&self.current, token).expect("write the token");
        self.number += 1;
    }
}
