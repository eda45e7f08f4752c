//! The contract of the real logs and brokers, on the simulated ones.
//!
//! The polled table passes its contract in tests/it/poll/contract/memory.rs.

#[path = "../../../tests/it/sinks/contract/cases.rs"]
mod cases;

use std::rc::Rc;
use std::time::Duration;

use super::stores::{WITH_EMPTY_PUBLICATION, WITH_TOPIC};
use super::{check, event};
use crate::simulation::broker::SIZE_LIMIT;
use crate::simulation::fault::Fault;
use crate::simulation::options::{DEAD_LETTER_TOPIC, Options, Sink, Source};
use crate::simulation::scenario::{NewEvent, Scenario};
use cases::{Needs, Received, Subject};

impl Subject for Rc<Scenario> {
    const MISSING_HINT: &str = "; create the";

    fn destination(&self) -> String {
        event("").route.to_owned()
    }

    fn dead_letter_destination(&self) -> String {
        DEAD_LETTER_TOPIC.to_owned()
    }

    async fn create_destination(&self) {
        self.create_topic(&self.destination());
    }

    async fn create_limited_destination(&self) -> usize {
        self.create_destination().await;
        SIZE_LIMIT
    }

    async fn set_available(&self, is_available: bool) {
        self.set_broker_down(!is_available);
    }

    fn read(&self, destination: &str) -> Vec<Received> {
        let broker = self.broker.lock();
        let records = (broker.stored.iter()).filter(|(_, it)| it.topic == destination);
        let received = records.map(|(_, record)| Received {
            id: record.id.clone(),
            key: String::from_utf8_lossy(&record.key).into(),
        });
        received.collect()
    }

    async fn write(&self, events: &[(String, usize)]) -> Vec<String> {
        let first = self.world.oracle().event_count();
        let to_event = |(key, size): &(String, usize)| NewEvent {
            size: *size,
            ..event(key)
        };
        self.commit(&Vec::from_iter(events.iter().map(to_event)))
            .await;
        tokio::time::sleep(Duration::from_millis(5)).await;
        let (oracle, numbers) = (self.world.oracle(), first..first + events.len());
        numbers
            .map(|number| oracle.row(number).id.clone())
            .collect()
    }

    async fn wait_until_confirmed(&self) {
        let is_confirmed = async || self.is_confirmed().await;
        self.eventually("nothing is pending", is_confirmed).await;
    }

    async fn is_confirmed(&self) -> bool {
        self.database.pending().is_empty()
    }

    async fn start(&mut self) {
        Scenario::start(self, 0);
    }

    async fn stop(&mut self) {
        Scenario::stop(self).await;
    }

    async fn readiness(&self) -> Result<(), String> {
        let readiness = self.replicas[0]
            .readiness()
            .ok_or("no process is running")?;
        readiness.map_err(|problem| problem.detail)
    }

    async fn eventually(&self, expected: &str, condition: impl AsyncFn() -> bool) {
        let condition = || futures_util::FutureExt::now_or_never(condition()).unwrap();
        self.wait_until(expected, condition).await;
    }
}

macro_rules! contract_test {
    ($peers:expr, $case:ident, $needs:ident) => {
        #[test]
        fn $case() {
            for peers in $peers {
                let options = Options {
                    has_dead_letters: Needs::$needs != Needs::Nothing,
                    ..peers
                };
                check(options, Fault::ALL, async |run| {
                    run.remove_topic(&run.destination());
                    cases::$case(run).await;
                });
            }
        }
    };
}

const PEERS: [Options; 7] = [
    WITH_TOPIC,
    WITH_EMPTY_PUBLICATION,
    Options::new(Source::Wal, Sink::Kafka),
    Options::new(Source::Wal, Sink::ExactlyOnce),
    Options::new(Source::Wal, Sink::Queued),
    Options::new(Source::Changes, Sink::Kafka),
    Options {
        has_offsets_topic: true,
        has_snapshot: true,
        ..Options::new(Source::Changes, Sink::Kafka)
    },
];

cases::for_each_case!(contract_test, PEERS);
