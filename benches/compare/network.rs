//! The links between the relays and the servers, which `dev/servers/with-network` creates.

use crate::BenchOptions;
use crate::machine;

/// A path from a relay to the server.
#[derive(Debug, Clone)]
pub struct Link {
    /// The round trip, as the results show it.
    pub name: String,
    /// The server's address.
    pub host: String,
    /// The process that delays the packets.
    forwarder: Option<u32>,
}

impl Link {
    pub fn loopback() -> Self {
        Self {
            name: "loopback".to_owned(),
            host: "127.0.0.1".to_owned(),
            forwarder: None,
        }
    }

    /// Returns the link to the other namespace that has this round trip.
    pub fn with_round_trip(milliseconds: u32) -> Self {
        let links = std::env::var("OUTBOXD_BENCH_LINKS").expect("OUTBOXD_BENCH_LINKS");
        let prefix = format!("{milliseconds},");
        let found = links.split(' ').find_map(|link| link.strip_prefix(&prefix));
        let found = found.unwrap_or_else(|| {
            panic!(
                "no link has a round trip of {milliseconds} ms; see dev/servers/with-network --help"
            )
        });
        let mut fields = found.split(',');
        Self {
            name: format!("{milliseconds} ms"),
            host: fields.next().expect("an address").to_owned(),
            forwarder: fields.next().map(|pid| pid.parse().expect("a process ID")),
        }
    }

    /// Returns a function that gives the CPU seconds that the forwarder has used since this call,
    /// if the link has one.
    pub fn watch_forwarder(&self) -> impl Fn() -> Option<f64> + use<> {
        let forwarder = self.forwarder;
        let cpu = move || Some(machine::cpu_seconds(forwarder?).expect("the forwarder is running"));
        let before = cpu();
        move || Some(cpu()? - before?)
    }
}

/// A network namespace for the server.
pub struct Network {
    pub namespace: String,
    /// The link without delay, for the benchmark's own sessions.
    pub direct: Link,
    /// The links to measure.
    pub links: Vec<Link>,
}

impl Network {
    /// Returns `None` if the benchmark is to use loopback, or has to.
    pub fn find(options: &BenchOptions) -> Option<Self> {
        if options.loopback {
            return None;
        }
        let Ok(namespace) = std::env::var("OUTBOXD_BENCH_NAMESPACE") else {
            println!("There is no network namespace, so everything is measured over loopback.");
            return None;
        };
        Some(Self {
            namespace,
            direct: Link::with_round_trip(0),
            links: options
                .round_trip
                .iter()
                .copied()
                .map(Link::with_round_trip)
                .collect(),
        })
    }
}
