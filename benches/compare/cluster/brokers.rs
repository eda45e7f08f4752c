//! A leader in the servers' network namespace, and a follower in that of the relays.
//!
//! A client stays on the listener through which it first connects, so the leader has one on each
//! link. The follower has none for the distant link, whose clients therefore see only one broker.
//! The leader cannot connect to the follower, so the follower must lead no partition.

use super::setup::{Layout, Setup};
use crate::destination::{Broker, Destination};
use crate::network::{Link, Network};
use crate::support::free_port;
use crate::support::services::DedicatedKafka;
use crate::testbed::EVENT_TYPES;

const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;
/// The round trips, in milliseconds.
const NEARBY: u32 = 2;
const DISTANT: u32 = 20;

const COMMON_PROPERTIES: [&str; 3] = [
    "listener.security.protocol.map=DIRECT:PLAINTEXT,NEARBY:PLAINTEXT,DISTANT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name=NEARBY",
    // A broker that waits for a core must not be fenced.
    "broker.session.timeout.ms=60000",
];

struct Listener {
    name: &'static str,
    link: Link,
    port: u16,
}

impl Listener {
    fn new(name: &'static str, link: Link) -> Self {
        let port = free_port();
        Self { name, link, port }
    }

    fn address(&self) -> String {
        format!("{}:{}", self.link.host, self.port)
    }
}

pub struct Brokers {
    leader: DedicatedKafka,
    follower: DedicatedKafka,
    direct: Listener,
    nearby: Listener,
    distant: Listener,
    follower_nearby: Listener,
}

impl Brokers {
    pub async fn start(network: &Network) -> Self {
        let controller = Listener::new("CONTROLLER", network.direct.clone());
        let direct = Listener::new("DIRECT", network.direct.clone());
        let nearby = Listener::new("NEARBY", Link::with_round_trip(NEARBY));
        let distant = Listener::new("DISTANT", Link::with_round_trip(DISTANT));
        let listeners = [&controller, &direct, &nearby, &distant];
        let leader = start_broker(
            LEADER,
            &controller,
            &listeners,
            ["--netns", &network.namespace],
        );

        let follower_direct = Listener::new("DIRECT", Link::loopback());
        let follower_nearby = Listener::new("NEARBY", Link::loopback());
        let listeners = [&follower_direct, &follower_nearby];
        let follower = start_broker(
            FOLLOWER,
            &controller,
            &listeners,
            ["--prop", "process.roles=broker"],
        );

        let brokers = Self {
            leader,
            follower,
            direct,
            nearby,
            distant,
            follower_nearby,
        };
        // The leader of these topics is the coordinator, which the relays must reach over the link.
        let replicated = brokers.destination(Setup::MAIN);
        for name in ["__consumer_offsets", "__transaction_state"] {
            replicated.create_internal_topic(name.to_owned()).await;
        }
        brokers
    }

    pub fn destination(&self, setup: Setup) -> Destination {
        let listener = match setup.layout {
            Layout::Replicated => &self.nearby,
            Layout::Distant => &self.distant,
        };
        let mut brokers = vec![Broker {
            id: LEADER,
            process_id: self.leader.process_id(),
            port: listener.port,
        }];
        if setup.layout == Layout::Replicated {
            brokers.push(Broker {
                id: FOLLOWER,
                process_id: self.follower.process_id(),
                port: self.follower_nearby.port,
            });
        }
        Destination {
            own_address: self.direct.address(),
            link: listener.link.clone(),
            brokers,
            partitions: setup.partitions / EVENT_TYPES.len() as i32,
        }
    }
}

/// Starts a broker, with one further option of `dev/servers/kafka`.
fn start_broker(
    id: i32,
    controller: &Listener,
    listeners: &[&Listener],
    option: [&str; 2],
) -> DedicatedKafka {
    let url = |listener: &&Listener| format!("{}://{}", listener.name, listener.address());
    let urls = listeners.iter().map(url).collect::<Vec<_>>().join(",");
    let own_properties = [
        format!("node.id={id}"),
        format!("controller.quorum.voters={LEADER}@{}", controller.address()),
        format!("listeners={urls}"),
        format!("advertised.listeners={urls}"),
    ];

    let mut arguments = vec!["--heap", "1g"];
    arguments.extend(option);
    for property in own_properties
        .iter()
        .map(String::as_str)
        .chain(COMMON_PROPERTIES)
    {
        arguments.extend(["--prop", property]);
    }
    DedicatedKafka::start_with(&arguments)
}
