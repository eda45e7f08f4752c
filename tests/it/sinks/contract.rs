//! Contract tests that every broker passes with PostgreSQL's WAL, and every other log with Kafka.
//!
//! Each broker implements [`Fixture`], each log [`logs::Log`], and both invoke `contract_tests!`.
//! The simulated peers pass the same cases, in src/simulation/tests/contract.rs.

mod cases;
mod kafka;
mod logs;
mod rabbitmq;
mod service_bus;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use cases::{Needs, Received, Subject};
use logs::Log;

/// A broker without destinations, which is read with a client other than outboxd's.
trait Fixture: Sized {
    /// Part of the reason that readiness gives for a missing destination.
    const MISSING_HINT: &str;

    /// Starts the broker, and a database with an outbox. Unless `will_fail` is set, the broker can
    /// be shared with other tests.
    async fn start(will_fail: bool) -> (Self, TestDatabase);

    /// Selects this broker as the sink. Sending must not create a destination.
    fn configure(&self, setup: &mut Setup);

    async fn create(&self, destination: &str);

    /// Creates a destination with a size limit, and returns the limit in bytes.
    async fn create_limited(&self, destination: &str) -> usize;

    /// Closes all connections and refuses new ones, or accepts them again.
    async fn set_available(&self, is_available: bool);

    /// Returns what a destination has stored, including duplicates, in order for each key.
    fn read(&self, destination: &str) -> Vec<Received>;
}

/// The outboxd binary between a log and a broker.
struct Deployment<L, F> {
    log: L,
    broker: F,
    setup: Setup,
    /// The prefix of the destinations.
    name: String,
    outboxd: Option<Outboxd>,
}

impl<L: Log, F: Fixture> Deployment<L, F> {
    async fn new(needs: Needs) -> Self {
        let (broker, database) = F::start(needs == Needs::Outage).await;
        let name = database.name.clone();
        let (log, mut setup) = L::create(database, &format!("{name}.claim.events")).await;
        broker.configure(&mut setup);
        let mut deployment = Self {
            log,
            broker,
            setup,
            name,
            outboxd: None,
        };
        if needs != Needs::Nothing {
            let destination = deployment.dead_letter_destination();
            deployment.broker.create(&destination).await;
            deployment.setup.set("outboxd.poison.policy", "dead-letter");
            deployment.setup.set("outboxd.poison.topic", &destination);
        }
        deployment
    }
}

impl<L: Log, F: Fixture> Subject for Deployment<L, F> {
    const MISSING_HINT: &str = F::MISSING_HINT;

    fn destination(&self) -> String {
        format!("{}.claim.events", self.name)
    }

    fn dead_letter_destination(&self) -> String {
        format!("{}.dead", self.name)
    }

    async fn create_destination(&self) {
        self.broker.create(&self.destination()).await;
    }

    async fn create_limited_destination(&self) -> usize {
        self.broker.create_limited(&self.destination()).await
    }

    async fn set_available(&self, is_available: bool) {
        self.broker.set_available(is_available).await;
    }

    fn read(&self, destination: &str) -> Vec<Received> {
        self.broker.read(destination)
    }

    async fn write(&self, events: &[(String, usize)]) -> Vec<String> {
        self.log.write(events).await
    }

    async fn wait_until_confirmed(&self) {
        self.log.wait_until_confirmed().await;
    }

    async fn is_confirmed(&self) -> bool {
        self.log.is_confirmed().await
    }

    async fn start(&mut self) {
        self.outboxd = Some(self.setup.spawn());
    }

    async fn stop(&mut self) {
        let mut outboxd = self.outboxd.take().expect("a running connector");
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    async fn readiness(&self) -> Result<(), String> {
        let outboxd = self.outboxd.as_ref().expect("a running connector");
        let (code, body) = outboxd.get("/health/live").await;
        assert_eq!(code, 200, "{body}");
        match outboxd.get("/health/ready").await {
            (200, _) => Ok(()),
            (_, body) => Err(body),
        }
    }

    async fn eventually(&self, expected: &str, condition: impl AsyncFn() -> bool) {
        eventually(expected, async || condition().await.then_some(())).await;
    }
}

/// Declares each case as a test of this log and this broker.
macro_rules! contract_tests {
    ($log:ty, $fixture:ty) => {
        $crate::sinks::contract::cases::for_each_case!(
            $crate::sinks::contract::contract_tests,
            $log,
            $fixture
        );
    };
    ($log:ty, $fixture:ty, $case:ident, $needs:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $case() {
            use $crate::sinks::contract::{Deployment, Needs, cases};
            let deployment = Deployment::<$log, $fixture>::new(Needs::$needs).await;
            Box::pin(cases::$case(deployment)).await;
        }
    };
}
use contract_tests;
