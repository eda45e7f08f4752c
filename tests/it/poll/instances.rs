//! Three instances, of which one or the other is killed again and again under 500 events a second, while the
//! broker and the database do what they do. `make chaos SOURCE=poll SEED=n MINUTES=m` kills at least twenty.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{Publishers, into_queue};
use crate::support::eventually;
use crate::support::polled::{Load, Polled, arrived, assert_same};
use crate::support::service_bus::ServiceBus;
use crate::support::services::{OwnPostgres, Services, scratch};

const INSTANCES: usize = 3;

/// So often an instance is killed at least where a run's length is said.
const MANY_KILLS: usize = 20;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// What the imitation calls so strikes the next messages.
    Messages(&'static str),
    /// All links are detached by force.
    Detach,
    /// The token in use ends, and there is another.
    TokenEnds,
    /// The database server ends so, and starts again.
    ServerRestart(&'static str),
}

/// Each at least once, and an instance is killed after each.
const FAULTS: [Fault; 7] = [
    Fault::Messages("drop-before-store"),
    Fault::Messages("drop-after-store"),
    Fault::Messages("server-busy"),
    Fault::Detach,
    Fault::TokenEnds,
    Fault::ServerRestart("fast"),
    Fault::ServerRestart("immediate"),
];

impl Fault {
    /// PostgreSQL may lose the marks of the last second if it crashes.
    fn forgets_marks(self) -> bool {
        matches!(self, Self::ServerRestart("immediate"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_publishes_whatever_ends() {
    passes("single").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_share_the_keys_whatever_ends() {
    passes("keys").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_two_ways_of_sharing_take_turns() {
    let polled = Polled::claims(Services::shared()).await;
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut old = into_queue(&polled, "single", &bus).spawn();
    for instances in ["keys", "single"] {
        old.says("Publishing").await;
        let mut new = into_queue(&polled, instances, &bus).spawn();
        new.says("this one takes over when it is gone").await;
        for claim in 0..20 {
            polled.claim(&format!("CLM-{claim}"), "submitted").await;
        }
        polled.all_marked().await;
        assert_eq!(old.stop().await, 0);
        old = new;
    }
    assert_eq!(bus.count(), 40);
}

/// Nothing is missing or out of order, and only what was not marked comes again.
async fn passes(instances: &str) {
    let variable = |name: &str| std::env::var(format!("OUTBOXD_CHAOS_{name}")).ok();
    let number = |name: &str| variable(name).and_then(|text| text.parse().ok());
    let seed = number("SEED").unwrap_or(1.0) as u64;
    let minutes = number("MINUTES");
    let lasts = Duration::from_secs_f64(60.0 * minutes.unwrap_or(0.0));
    let least = minutes.map_or(1, |_| MANY_KILLS);
    println!("again: make chaos SOURCE=poll SEED={seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    let mut world = World::start(instances).await;
    let load = Load::start(&world.polled.database);
    let (begun, mut kills) = (Instant::now(), 0);
    while kills < least || begun.elapsed() < lasts {
        let mut round = FAULTS;
        random.shuffle(&mut round);
        for fault in round {
            let marked = world.marked().await;
            world.suffer(fault, &mut random).await;
            world.kill(random.usize(..INSTANCES));
            world.messages_arrive(fault).await;
            if !fault.forgets_marks() {
                world.has_not_sent_again(&marked, fault);
            }
            kills += 1;
        }
    }
    let seconds = begun.elapsed().as_secs();
    load.end().await;
    world.polled.all_marked().await;
    world.publishers.stop().await;
    let (written, taken) = (world.polled.count("true").await, world.bus.taken());
    assert_same(&arrived(&taken), &world.polled.written().await);
    let again = taken.len() - written;
    println!(
        "seed {seed}: {instances}, {kills} kills and as many faults in {seconds} s, {written} events, none missing, {again} came again"
    );
    (0..INSTANCES).for_each(|index| world.publishers.start_again(index));
    let last = world.polled.database.event("k1", "{}").await.to_string();
    world.polled.all_marked().await;
    let after = world.bus.taken().split_off(taken.len());
    let after: Vec<&str> = after.iter().map(|message| message.id.as_str()).collect();
    assert_eq!(after, [last], "what is marked does not come again");
    assert_eq!(world.polled.count("attempts > 0").await, 0);
    world.publishers.stop().await;
}

/// Messages that are not to come again.
struct Marked {
    ids: HashSet<String>,
    /// How many messages had arrived by then.
    arrived: usize,
}

struct World {
    publishers: Publishers,
    bus: ServiceBus,
    tokens: Tokens,
    polled: Polled,
    /// Lives until the databases on it are gone.
    postgres: OwnPostgres,
}

impl World {
    async fn start(instances: &str) -> Self {
        let postgres = OwnPostgres::start();
        let polled = Polled::outbox(Services::shared().with_postgres(&postgres)).await;
        let tokens = Tokens::first();
        let accepted = tokens.accepted.to_str().unwrap();
        let bus = ServiceBus::start(&["--tls", "--queue", "claims", "--jwt", accepted]);
        let publishers = Publishers::start(INSTANCES, || {
            let mut setup = polled.instance(instances);
            bus.receives_by_token(&mut setup, &tokens.held);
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

    /// Returns when it has happened.
    async fn suffer(&mut self, fault: Fault, random: &mut fastrand::Rng) {
        match fault {
            Fault::Messages(fault) => {
                self.bus.fault(fault, 1, random.usize(..3)).await;
                eventually("the fault strikes", async || {
                    (self.bus.faults_left().await == 0).then_some(())
                })
                .await;
            }
            Fault::Detach => self.bus.order("/detach", &json!({})).await,
            Fault::TokenEnds => {
                self.tokens.next();
                let over = json!({"advance": Tokens::BETWEEN});
                self.bus.order("/clock", &over).await;
            }
            Fault::ServerRestart(how) => {
                tokio::task::block_in_place(|| {
                    self.postgres.stop(how);
                    self.postgres.start_again(&[]);
                });
                self.polled.database.reconnect().await;
            }
        }
    }

    /// An instance ends and starts again.
    fn kill(&mut self, index: usize) {
        self.publishers.kill(index);
        self.publishers.start_again(index);
    }

    /// What is marked as delivered now.
    async fn marked(&self) -> Marked {
        let ids = self.polled.marked().await.into_iter().collect();
        Marked {
            ids,
            // Only now: each of them had arrived before it was marked.
            arrived: self.bus.count(),
        }
    }

    /// Only what was not marked may come again.
    fn has_not_sent_again(&self, marked: &Marked, after: Fault) {
        let since = self.bus.taken().split_off(marked.arrived);
        let again = since.iter().filter(|it| marked.ids.contains(&it.id));
        assert_eq!(
            again.count(),
            0,
            "marked messages came again after {after:?}"
        );
    }

    async fn messages_arrive(&self, after: Fault) {
        let before = self.bus.count();
        eventually(&format!("messages arrive after {after:?}"), async || {
            (self.bus.count() > before).then_some(())
        })
        .await;
    }
}

/// Tokens for the service, one after the other.
struct Tokens {
    /// The one that instances use.
    held: PathBuf,
    /// Those that the service takes, each with its end.
    accepted: PathBuf,
    number: u32,
}

impl Tokens {
    /// So many seconds of the service's time.
    const LAST: u32 = 1000;
    const BETWEEN: u32 = Self::LAST + 100;

    fn first() -> Self {
        let folder = scratch("tokens");
        let mut tokens = Self {
            held: folder.join("held"),
            accepted: folder.join("accepted"),
            number: 0,
        };
        tokens.next();
        tokens
    }

    /// Another one, for when the service's time has moved on by [`Self::BETWEEN`].
    fn next(&mut self) {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let ahead = self.number * Self::BETWEEN + Self::LAST;
        let ends = now.expect("after 1970").as_secs() + u64::from(ahead);
        let token = format!("token-{}", self.number);
        let all = std::fs::read_to_string(&self.accepted).unwrap_or_default();
        let all = format!("{all}{token} {ends}\n");
        std::fs::write(&self.accepted, all).expect("write the token");
        std::fs::write(&self.held, token).expect("write the token");
        self.number += 1;
    }
}
