//! No event is lost if the network drops, delays or repeats a transactional request.

use super::fixture::{Outbox, Source};
use crate::support::exactly_once::position_topic;
use crate::support::outboxd::Outboxd;
use crate::support::request_proxy::{Action, Request, RequestFault, RequestProxy};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, seed, size_from_env, topic};

const REQUESTS: [Request; 6] = [
    Request::Commit,
    Request::Abort,
    Request::InitProducer,
    Request::AddPartitions,
    Request::Events,
    Request::Position,
];
const ACTIONS: [Action; 4] = [
    Action::Delay,
    Action::DropRequest,
    Action::Repeat,
    Action::DropResponse,
];
/// Splits a transaction, so that the producer aborts the rest and is replaced.
const EARLY_COMMIT: RequestFault = RequestFault {
    request: Request::Commit,
    action: Action::Repeat,
    late_after: (1, Request::Events),
};

struct Testbed {
    _outboxd: Outboxd,
    proxy: RequestProxy,
    outbox: Outbox,
}

impl Testbed {
    async fn start(source: Source, kafka: &DedicatedKafka) -> Self {
        let outbox = Outbox::create(source, Services::shared().with_kafka(kafka)).await;
        topic::create(outbox.kafka(), &outbox.topic("claim"), 6).await;
        let proxy = RequestProxy::start(kafka, position_topic(&outbox.database)).await;
        let mut setup = outbox.setup();
        setup.set_kafka_address(&proxy.address());
        let testbed = Self {
            _outboxd: setup.spawn(),
            proxy,
            outbox,
        };
        testbed.deliver().await;
        testbed
    }

    async fn deliver(&self) {
        self.outbox.insert("claim", 60).await;
        self.outbox.wait_until_delivered().await;
    }

    /// Delivers events until the fault has taken effect.
    async fn suffer(&self, fault: RequestFault) {
        let proxy = &self.proxy;
        proxy.inject(fault);
        let needs_failure = matches!(fault.request, Request::Abort | Request::InitProducer);
        eventually(&format!("{fault:?} has taken effect"), async || {
            let is_idle = !proxy.is_armed(Request::Commit) && !proxy.has_kept_request();
            if needs_failure && is_idle && proxy.is_armed(fault.request) {
                proxy.inject(EARLY_COMMIT);
            }
            self.deliver().await;
            (!proxy.is_armed(fault.request) && !proxy.has_kept_request()).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_commit_after_the_position_loses_no_event() {
    let kafka = DedicatedKafka::borrow();
    let testbed = Testbed::start(Source::Wal, &kafka).await;
    let fault = RequestFault {
        request: Request::Commit,
        action: Action::Delay,
        late_after: (1, Request::Position),
    };
    for _ in 0..3 {
        testbed.suffer(fault).await;
    }
    testbed.outbox.assert_delivered_once("claim").await;

    // The previous position goes out with the events, and can be committed without them.
    testbed
        .suffer(RequestFault {
            late_after: (1, Request::RepeatedPosition),
            ..fault
        })
        .await;
    let (_, anomalies) = testbed.outbox.verify("claim").await;
    assert_eq!((anomalies.missing, anomalies.out_of_order), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn seeded_faults_lose_and_reorder_no_event() {
    let kafka = DedicatedKafka::borrow();
    // The broker's response does not depend on the source, so by default each gets half the kinds.
    let count = size_from_env("OUTBOXD_TEST_FAULTS", REQUESTS.len() * ACTIONS.len() / 2);
    let kinds = ACTIONS.map(|action| REQUESTS.map(|request| (request, action)));
    let mut kinds = kinds.as_flattened().iter().cycle();
    let mut random = fastrand::Rng::with_seed(seed());
    for source in [Source::Wal, Source::Polling] {
        let testbed = Testbed::start(source, &kafka).await;
        for &(request, action) in kinds.by_ref().take(count) {
            let moment = [Request::AddPartitions, Request::Events, Request::Position];
            let late_after = (random.usize(1..=3), moment[random.usize(..moment.len())]);
            let fault = RequestFault {
                request,
                action,
                late_after,
            };
            testbed.suffer(fault).await;
        }
        let (rows, anomalies) = testbed.outbox.verify("claim").await;
        println!("{source:?}: {count} faults, {rows} events, {anomalies:?}");
        assert_eq!((anomalies.missing, anomalies.out_of_order), (0, 0));
    }
}
