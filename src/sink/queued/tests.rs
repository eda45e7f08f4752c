//! Tests of the queued producer on a paused clock, against a broker whose faults follow a seed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fastrand::Rng;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::*;
use crate::model::{Cause, Header, Problem, UnsentReason};
use crate::sink::Credentials;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_MESSAGE_BYTES: usize = 100;
const EVENTS: u64 = 120;
const SEEDS: Range<u64> = 0..200;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Event {
    number: u64,
    destination: String,
    key: Option<Vec<u8>>,
    route: String,
    size: usize,
    is_invalid: bool,
}

impl Event {
    fn new(number: u64, destination: u8, key: Option<u8>) -> Self {
        Self {
            number,
            destination: destination.to_string(),
            key: key.map(|key| vec![key]),
            route: format!("{key:?}"),
            size: 10,
            is_invalid: false,
        }
    }

    fn is_poison(&self) -> bool {
        self.is_invalid || self.size > MAX_MESSAGE_BYTES
    }

    /// Enqueues a record whose timestamp is the number, whose header names the route, and whose
    /// partition marks it as invalid.
    fn enqueue(&self, producer: &mut dyn SinkProducer) -> Result<(), SinkError> {
        let record = Record {
            topic: &self.destination,
            partition: self.is_invalid.then_some(0),
            timestamp: Some(self.number as i64),
            key: self.key.as_deref(),
            value: Some(&vec![0; self.size]),
            headers: &[Header {
                name: &self.route,
                value: None,
            }],
            ..Record::EMPTY
        };
        producer.enqueue(Sequence(self.number), &record)
    }
}

impl EncodedMessage for Event {
    fn ordering_key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    fn route(&self) -> &str {
        &self.route
    }

    fn size(&self) -> usize {
        self.size
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    AttachFails,
    SendFails,
    SendHangs,
    /// The batch is refused for now, but later ones on the link are accepted.
    Busy,
    /// Only this message is refused for now.
    Nack,
    /// The message is stored, but the response may be about another one.
    Ambiguous,
    LostBeforeStoring,
    LostAfterStoring,
    DetachedAfterStoring,
}

struct Broker {
    rng: Rng,
    /// The probability of each fault in each request.
    fault_rate: f64,
    max_batch_messages: usize,
    rejects_mixed_keys: bool,
    refuses_login: bool,
    /// The limit that a new link announces.
    max_message_bytes: usize,
    /// The number of connections, starting with the current one, that attach links but store nothing.
    stuck_connections: usize,
    /// The number of times that the queues were created again, which outdates their links.
    generation: usize,
    paused_until: Instant,
    /// The time from the end of the pause to the first response.
    catch_up: Duration,
    missing_destination: Option<String>,
    /// A key whose messages get this error.
    refused_key: Option<(u8, ErrorKind)>,
    /// Whether a full queue refuses every message, while another one stores it.
    has_full_neighbour: bool,
    stored: Vec<Event>,
    /// The number of messages in each round.
    rounds: Vec<usize>,
    faults: BTreeSet<Fault>,
}

impl Broker {
    fn reliable() -> Self {
        Self {
            rng: Rng::with_seed(0),
            fault_rate: 0.0,
            max_batch_messages: 1,
            rejects_mixed_keys: false,
            refuses_login: false,
            max_message_bytes: MAX_MESSAGE_BYTES,
            stuck_connections: 0,
            generation: 0,
            paused_until: Instant::now(),
            catch_up: Duration::ZERO,
            missing_destination: None,
            refused_key: None,
            has_full_neighbour: false,
            stored: Vec::new(),
            rounds: Vec::new(),
            faults: BTreeSet::new(),
        }
    }

    fn draws(&mut self, fault: Fault) -> bool {
        let is_drawn = self.rng.f64() < self.fault_rate;
        self.faults.extend(is_drawn.then_some(fault));
        is_drawn
    }

    /// Returns the response to a batch, or `None` if it is lost.
    fn receive(&mut self, batch: &[&Event]) -> Option<Result<(), ErrorKind>> {
        let has_mixed_keys = batch.iter().any(|event| event.key != batch[0].key);
        let refusal = self
            .refused_key
            .filter(|it| batch[0].key == Some(vec![it.0]) && batch[0].destination == "0");
        if let Some((_, kind)) = refusal {
            return Some(Err(kind));
        } else if self.stuck_connections > 0 || self.draws(Fault::LostBeforeStoring) {
            return None;
        } else if self.draws(Fault::Nack) {
            return Some(Err(ErrorKind::Full));
        } else if self.draws(Fault::Busy) {
            return Some(Err(ErrorKind::Service));
        } else if batch.iter().any(|event| event.size > MAX_MESSAGE_BYTES) {
            return Some(Err(ErrorKind::MessageTooLarge));
        } else if batch.iter().any(|it| it.is_invalid) || self.rejects_mixed_keys && has_mixed_keys
        {
            return Some(Err(ErrorKind::InvalidMessage));
        }
        self.stored.extend(batch.iter().copied().cloned());
        if self.has_full_neighbour {
            return Some(Err(ErrorKind::Full));
        }
        if self.max_batch_messages == 1 && self.draws(Fault::Ambiguous) {
            return Some(Err(ErrorKind::Ambiguous));
        }
        match self.draws(Fault::DetachedAfterStoring) {
            true => Some(Err(ErrorKind::Closed)),
            false => (!self.draws(Fault::LostAfterStoring)).then_some(Ok(())),
        }
    }
}

#[derive(Clone)]
struct Scripted(Arc<Mutex<Broker>>);

impl Scripted {
    fn new(broker: Broker) -> Self {
        Self(Arc::new(Mutex::new(broker)))
    }

    fn open(&self) -> (Box<dyn SinkProducer>, Arc<Reports>) {
        let reports = Arc::<Reports>::default();
        let producer = QueuedProducer::on_runtime(self.clone(), reports.clone(), Handle::current());
        (Box::new(producer), reports)
    }

    async fn delay(&self) {
        let millis = self.0.lock().rng.u64(0..20);
        sleep(Duration::from_millis(millis)).await;
    }

    fn draws(&self, fault: Fault) -> bool {
        self.0.lock().draws(fault)
    }

    fn stored_numbers(&self) -> Vec<u64> {
        self.0.lock().stored.iter().map(|it| it.number).collect()
    }
}

#[derive(Default)]
struct Link {
    generation: usize,
    is_broken: bool,
    /// Whether a request is in progress, or was cancelled.
    is_busy: bool,
    in_flight: usize,
}

fn error(kind: ErrorKind) -> TransportError {
    let error = TransportError::new(kind, format!("{kind:?}"));
    match kind {
        ErrorKind::Full | ErrorKind::Unroutable | ErrorKind::Configuration => {
            error.for_one_message()
        }
        _ => error,
    }
}

impl Transport for Scripted {
    type Message = Event;
    type Link = Link;
    type Receipt = Option<Result<(), ErrorKind>>;

    const NAME: &'static str = "The broker";
    const HAS_SHARED_QUEUES: bool = true;
    const SIZE_HINT: &'static str = "";

    fn encode(&self, record: &Record<'_>) -> Result<Event, DeliveryFailure> {
        Ok(Event {
            number: record.timestamp.unwrap() as u64,
            destination: record.topic.to_owned(),
            key: record.key.map(<[u8]>::to_vec),
            route: record.headers[0].name.to_owned(),
            size: record.value.unwrap().len(),
            is_invalid: record.partition.is_some(),
        })
    }

    fn timeout(&self) -> Duration {
        TIMEOUT
    }

    async fn attach(&self, destination: &str) -> Result<(Link, DestinationLimits), TransportError> {
        self.delay().await;
        let mut broker = self.0.lock();
        if broker.missing_destination.as_deref() == Some(destination) {
            return Err(TransportError::missing("it does not exist"));
        } else if broker.draws(Fault::AttachFails) {
            return Err(error(ErrorKind::Unreachable));
        }
        let limits = DestinationLimits {
            max_message_bytes: broker.max_message_bytes,
            max_batch_messages: broker.max_batch_messages,
            max_batch_bytes: 3 * MAX_MESSAGE_BYTES,
            framing_bytes: 1,
        };
        let link = Link {
            generation: broker.generation,
            ..Link::default()
        };
        Ok((link, limits))
    }

    async fn send(
        &self,
        link: &mut Link,
        batch: &[&Event],
    ) -> Result<Self::Receipt, TransportError> {
        assert!(!link.is_broken && !link.is_busy, "the link was reused");
        if link.generation != self.0.lock().generation {
            return Err(TransportError::missing("it was deleted"));
        }
        link.is_busy = true;
        self.delay().await;
        if self.draws(Fault::SendHangs) {
            std::future::pending::<()>().await;
        }
        link.is_busy = false;
        link.in_flight += 1;
        link.is_broken = self.draws(Fault::SendFails);
        match link.is_broken {
            true => Err(error(ErrorKind::Closed)),
            false => Ok(self.0.lock().receive(batch)),
        }
    }

    async fn settle(&self, link: &mut Link) -> Result<(), TransportError> {
        let count = std::mem::take(&mut link.in_flight);
        self.0.lock().rounds.push(count);
        Ok(())
    }

    async fn confirm(&self, link: &mut Link, receipt: Self::Receipt) -> Result<(), TransportError> {
        let paused_until = self.0.lock().paused_until;
        let catch_up = self.0.lock().catch_up;
        sleep_until(paused_until + catch_up).await;
        let Some(response) = receipt else {
            link.is_busy = true;
            return std::future::pending().await;
        };
        link.is_broken |= matches!(response, Err(ErrorKind::Closed | ErrorKind::Configuration));
        response.map_err(error)
    }

    fn is_broken(&self, link: &Link) -> bool {
        link.is_broken
    }

    fn pause_reason(&self) -> Option<String> {
        (Instant::now() < self.0.lock().paused_until).then(|| "memory alarm".to_owned())
    }

    async fn ping(&self, _: Option<&str>) -> Result<(), TransportError> {
        match self.0.lock().refuses_login {
            true => Err(error(ErrorKind::Configuration).with_cause(Cause::AuthenticationFailed)),
            false => Ok(()),
        }
    }

    fn with_new_credentials(&self) -> Option<Self> {
        Some(Self::new(Broker::reliable()))
    }

    async fn reset_connection(&self) {
        let mut broker = self.0.lock();
        broker.stuck_connections = broker.stuck_connections.saturating_sub(1);
    }

    async fn close(&self) {}
}

fn take_reports(reports: &Reports) -> Vec<crate::sink::DeliveryReport> {
    let mut buffer = Vec::new();
    reports.take(&mut buffer);
    buffer
}

/// Sends the events as the relay does: after a rejection, a new producer resends those that are
/// unacknowledged, without the rejected one.
async fn deliver(transport: &Scripted, events: &[Event], rng: &mut Rng) {
    let mut open: BTreeMap<u64, &Event> = events.iter().map(|it| (it.number, it)).collect();
    let deadline = Instant::now() + Duration::from_secs(24 * 3600);
    while !open.is_empty() {
        let (mut producer, reports) = transport.open();
        let mut unsent: Vec<&Event> = open.values().rev().copied().collect();
        while !open.is_empty() && producer.terminal_failure().is_none() {
            assert!(Instant::now() < deadline, "delivery has stalled");
            for _ in 0..rng.usize(0..40) {
                let Some(event) = unsent.pop() else { break };
                match event.enqueue(&mut *producer) {
                    Ok(()) => {}
                    Err(SinkError::Full) => unsent.push(event),
                    Err(_) => {
                        assert!(event.is_poison(), "{event:?} was refused");
                        open.remove(&event.number);
                    }
                }
            }
            sleep(Duration::from_millis(if unsent.is_empty() {
                5000
            } else {
                10
            }))
            .await;
            for report in take_reports(&reports) {
                let event = open.remove(&report.sequence.0).expect("one report each");
                let stored = &transport.0.lock().stored;
                assert_eq!(report.outcome.is_err(), event.is_poison(), "{event:?}");
                assert_eq!(report.outcome.is_ok(), stored.contains(event), "{event:?}");
                let overtakes = |it: &Event| it.number > event.number && is_same_key(it, event);
                assert!(
                    report.outcome.is_ok() || !stored.iter().any(overtakes),
                    "{event:?} was overtaken"
                );
            }
        }
        producer.close().await;
    }
}

fn is_same_key(first: &Event, second: &Event) -> bool {
    first.key.is_some() && first.key == second.key
}

/// Runs one seed, and returns what the broker stored and the faults that occurred.
async fn run(seed: u64) -> (Vec<u64>, BTreeSet<Fault>) {
    println!("seed {seed}");
    // The jitter of the backoff uses the thread's generator.
    fastrand::seed(seed);
    let mut rng = Rng::with_seed(seed);
    let transport = Scripted::new(Broker {
        rng: rng.fork(),
        fault_rate: rng.choice([0.0, 0.01, 0.05]).unwrap(),
        max_batch_messages: rng.choice([1, 4, 250]).unwrap(),
        rejects_mixed_keys: rng.bool(),
        ..Broker::reliable()
    });
    let keys = rng.u8(1..12);
    let events = (0..EVENTS).map(|number| Event {
        size: rng.usize(1..=MAX_MESSAGE_BYTES + 1),
        is_invalid: rng.u8(0..60) == 0,
        route: rng.u8(0..3).to_string(),
        ..Event::new(number, rng.u8(0..2), rng.u8(0..=keys).checked_sub(1))
    });
    let events: Vec<Event> = events.collect();
    deliver(&transport, &events, &mut rng).await;

    let stored = transport.stored_numbers();
    let mut arrived = BTreeSet::new();
    for event in stored.iter().map(|number| &events[*number as usize]) {
        let earlier = events.iter().take(event.number as usize);
        let mut earlier = earlier.filter(|it| is_same_key(it, event) && !it.is_poison());
        assert!(
            earlier.all(|it| arrived.contains(&it.number)),
            "{event:?} is early"
        );
        arrived.insert(event.number);
    }
    let valid = events.iter().filter(|it| !it.is_poison());
    assert!(valid.map(|it| it.number).eq(arrived), "an event is missing");
    let faults = transport.0.lock().faults.clone();
    if faults.is_empty() && !events.iter().any(Event::is_poison) {
        assert_eq!(stored.len(), events.len(), "duplicates without a fault");
    }
    (stored, faults)
}

#[tokio::test(start_paused = true)]
async fn random_faults_neither_lose_nor_reorder_events() {
    let mut faults = BTreeSet::new();
    for seed in SEEDS {
        faults.extend(run(seed).await.1);
    }
    assert_eq!(faults.len(), 9, "only {faults:?} occurred");
}

#[tokio::test(start_paused = true)]
async fn paused_broker_gets_no_further_copies() {
    let transport = Scripted::new(Broker {
        paused_until: Instant::now() + TIMEOUT * 7 / 2,
        ..Broker::reliable()
    });
    let (mut producer, reports) = transport.open();
    Event::new(0, 0, Some(0)).enqueue(&mut *producer).unwrap();
    sleep(TIMEOUT * 3).await;
    let (probe, now) = (producer.probe().unwrap(), Instant::now().into_std());
    let diagnosis = probe.diagnose_delay("0", now, TIMEOUT).await;
    assert_eq!(
        diagnosis,
        Some(Problem::new(Cause::BrokerThrottling, "memory alarm"))
    );
    assert!(take_reports(&reports).is_empty());
    sleep(TIMEOUT).await;
    assert_eq!(take_reports(&reports).len(), 1);
    assert_eq!(transport.stored_numbers(), [0]);
}

#[tokio::test(start_paused = true)]
async fn missing_destination_blocks_only_its_own_events() {
    let transport = Scripted::new(Broker {
        missing_destination: Some("0".to_owned()),
        ..Broker::reliable()
    });
    let (mut producer, _reports) = transport.open();
    let probe = producer.probe().unwrap();
    Event::new(0, 0, Some(0)).enqueue(&mut *producer).unwrap();
    Event::new(1, 1, Some(0)).enqueue(&mut *producer).unwrap();
    sleep(TIMEOUT).await;
    assert_eq!(transport.stored_numbers(), [1]);
    assert!(producer.is_topic_unavailable("0") && !producer.is_topic_unavailable("1"));
    let problem = probe.check_reachable(TIMEOUT).await.unwrap_err();
    assert_eq!(problem.cause, Cause::DestinationUnavailable);

    transport.0.lock().missing_destination = None;
    sleep(TIMEOUT).await;
    assert_eq!(transport.stored_numbers(), [1, 0]);
    assert!(!producer.is_topic_unavailable("0"));
    assert_eq!(probe.check_reachable(TIMEOUT).await, Ok(()));
}

/// Opens a producer whose broker refuses key 0, and enqueues an event for each of the keys.
fn refuse_first_key(
    kind: ErrorKind,
    keys: &[u8],
) -> (Scripted, Box<dyn SinkProducer>, Arc<Reports>) {
    let transport = Scripted::new(Broker {
        refused_key: Some((0, kind)),
        ..Broker::reliable()
    });
    let (mut producer, reports) = transport.open();
    for (number, key) in (0..).zip(keys) {
        Event::new(number, 0, Some(*key))
            .enqueue(&mut *producer)
            .unwrap();
    }
    (transport, producer, reports)
}

#[tokio::test(start_paused = true)]
async fn refused_message_holds_back_only_its_key() {
    for kind in [ErrorKind::Unroutable, ErrorKind::Full] {
        let (transport, mut producer, _reports) = refuse_first_key(kind, &[0, 0, 1]);
        sleep(TIMEOUT * 2).await;
        for number in 3..6 {
            Event::new(number, 0, Some(1))
                .enqueue(&mut *producer)
                .unwrap();
            sleep(Duration::from_millis(100)).await;
            assert_eq!(transport.stored_numbers(), Vec::from_iter(2..=number));
        }
        let (probe, now) = (producer.probe().unwrap(), Instant::now().into_std());
        let diagnosis = probe.diagnose_delay("0", now, TIMEOUT).await;
        assert_eq!(diagnosis, Some(error(kind).to_problem()));
        assert!(!producer.is_topic_unavailable("0"));

        transport.0.lock().refused_key = None;
        sleep(TIMEOUT).await;
        assert_eq!(transport.stored_numbers(), [2, 3, 4, 5, 0, 1]);
        assert_eq!(probe.diagnose_delay("0", now, TIMEOUT).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_unroutable_message_is_passed_on_other_destinations() {
    for (kind, passing) in [
        (ErrorKind::Unroutable, vec![1]),
        (ErrorKind::Full, Vec::new()),
    ] {
        let (transport, mut producer, _reports) = refuse_first_key(kind, &[0]);
        Event::new(1, 1, Some(0)).enqueue(&mut *producer).unwrap();
        sleep(TIMEOUT).await;
        assert_eq!(transport.stored_numbers(), passing);

        transport.0.lock().refused_key = None;
        sleep(TIMEOUT).await;
        assert_eq!(transport.stored_numbers().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn copies_during_a_refusal_do_not_grow_with_the_backlog() {
    const BACKLOG: u64 = 2000;
    for (routes, max_copies) in [(1, 30), (BACKLOG, 300)] {
        let transport = Scripted::new(Broker {
            has_full_neighbour: true,
            ..Broker::reliable()
        });
        let (mut producer, reports) = transport.open();
        for number in 0..BACKLOG {
            let event = Event {
                route: (number % routes).to_string(),
                ..Event::new(number, (number % routes % 4) as u8, None)
            };
            event.enqueue(&mut *producer).unwrap();
        }

        sleep(Duration::from_secs(60)).await;
        let stored = transport.stored_numbers();
        let copies = stored.len() - BTreeSet::from_iter(&stored).len();
        assert!(
            (1..=max_copies).contains(&copies),
            "{copies} copies on {routes} routes"
        );

        transport.0.lock().has_full_neighbour = false;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(take_reports(&reports).len() as u64, BACKLOG);
    }
}

#[tokio::test(start_paused = true)]
async fn messages_with_a_working_queue_pass_on_a_held_route() {
    let (transport, mut producer, _reports) = refuse_first_key(ErrorKind::Full, &[0]);
    sleep(TIMEOUT).await;
    for number in 1..=100 {
        let event = Event {
            route: Event::new(0, 0, Some(0)).route,
            ..Event::new(number, 0, None)
        };
        event.enqueue(&mut *producer).unwrap();
    }
    sleep(TIMEOUT).await;
    assert_eq!(transport.stored_numbers(), Vec::from_iter(1..=100));
}

#[tokio::test(start_paused = true)]
async fn message_that_breaks_its_link_is_retried_alone() {
    let keys = [0].into_iter().chain([1; 100]);
    let (transport, _producer, _reports) =
        refuse_first_key(ErrorKind::Configuration, &Vec::from_iter(keys));
    sleep(TIMEOUT).await;
    let broker = transport.0.lock();
    assert_eq!(broker.stored.len(), 100);
    assert!(broker.rounds[1..].iter().all(|count| *count == 1));
}

#[tokio::test(start_paused = true)]
async fn omitted_message_lets_its_key_continue() {
    let kind = ErrorKind::Omitted(UnsentReason::Unroutable);
    let (transport, producer, reports) = refuse_first_key(kind, &[0, 0, 1]);
    sleep(Duration::from_millis(200)).await;
    assert_eq!(take_reports(&reports).len(), 3);
    assert_eq!(transport.stored_numbers(), [2]);
    assert_eq!(producer.terminal_failure(), None);
}

#[tokio::test(start_paused = true)]
async fn messages_without_a_key_are_in_flight_together() {
    let transport = Scripted::new(Broker::reliable());
    let (mut producer, _reports) = transport.open();
    for number in 0..1200 {
        Event::new(number, 0, None).enqueue(&mut *producer).unwrap();
    }
    sleep(TIMEOUT).await;
    assert_eq!(transport.0.lock().rounds, [1200]);
}

#[tokio::test(start_paused = true)]
async fn request_has_the_full_timeout_after_a_pause() {
    let transport = Scripted::new(Broker {
        paused_until: Instant::now() + TIMEOUT * 9 / 10,
        catch_up: TIMEOUT / 2,
        ..Broker::reliable()
    });
    let (mut producer, reports) = transport.open();
    Event::new(0, 0, Some(0)).enqueue(&mut *producer).unwrap();
    sleep(TIMEOUT * 2).await;
    assert_eq!(take_reports(&reports).len(), 1);
    assert_eq!(transport.stored_numbers(), [0]);
}

#[tokio::test(start_paused = true)]
async fn refused_login_fails_every_check_of_an_idle_producer() {
    let transport = Scripted::new(Broker {
        refuses_login: true,
        ..Broker::reliable()
    });
    let (producer, _reports) = transport.open();
    let probe = producer.probe().unwrap();
    for _ in 0..2 {
        assert!(probe.check_reachable(TIMEOUT).await.is_err());
    }
    transport.0.lock().refuses_login = false;
    assert_eq!(probe.check_reachable(TIMEOUT).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn connection_that_never_confirms_is_replaced_with_backoff() {
    for (stuck_connections, timeouts) in [(1, 2), (2, 4), (3, 8)] {
        let transport = Scripted::new(Broker {
            stuck_connections,
            ..Broker::reliable()
        });
        let (mut producer, _reports) = transport.open();
        Event::new(0, 0, Some(0)).enqueue(&mut *producer).unwrap();

        sleep(TIMEOUT * timeouts - TIMEOUT / 2).await;
        assert!(transport.stored_numbers().is_empty());
        sleep(TIMEOUT).await;
        assert_eq!(transport.stored_numbers(), [0]);
    }
}

#[tokio::test(start_paused = true)]
async fn link_to_a_recreated_queue_is_replaced() {
    let transport = Scripted::new(Broker::reliable());
    let (mut producer, _reports) = transport.open();
    for number in 0..2 {
        Event::new(number, 0, Some(0))
            .enqueue(&mut *producer)
            .unwrap();
        sleep(TIMEOUT).await;
        transport.0.lock().generation += 1;
    }
    assert_eq!(transport.stored_numbers(), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn raised_size_limit_needs_no_new_producer() {
    let transport = Scripted::new(Broker {
        max_message_bytes: 20,
        ..Broker::reliable()
    });
    let (mut producer, _reports) = transport.open();
    Event::new(0, 0, Some(0)).enqueue(&mut *producer).unwrap();
    sleep(TIMEOUT).await;

    transport.0.lock().max_message_bytes = 30;
    let large = Event {
        size: 30,
        ..Event::new(1, 0, Some(0))
    };
    for is_accepted in [false, true] {
        assert_eq!(large.enqueue(&mut *producer).is_ok(), is_accepted);
        sleep(TIMEOUT).await;
    }
    assert_eq!(transport.stored_numbers(), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn login_with_untested_permissions_replaces_only_one_that_fails() {
    let transport = Scripted::new(Broker {
        missing_destination: Some("1".to_owned()),
        ..Broker::reliable()
    });
    let (mut producer, _reports) = transport.open();
    Event::new(0, 0, Some(0)).enqueue(&mut *producer).unwrap();
    Event::new(1, 1, Some(1)).enqueue(&mut *producer).unwrap();
    sleep(TIMEOUT).await;

    let probe = producer.probe().unwrap();
    let while_working = probe.check_credentials(Some("0"), TIMEOUT).await;
    assert_eq!(while_working, Credentials::Unchanged);
    let while_refused = probe.check_credentials(Some("1"), TIMEOUT).await;
    assert!(matches!(while_refused, Credentials::Proved { .. }));
}

#[tokio::test(start_paused = true)]
async fn refused_login_is_replaced_before_the_first_event() {
    let transport = Scripted::new(Broker {
        refuses_login: true,
        ..Broker::reliable()
    });
    let (producer, _reports) = transport.open();

    let probe = producer.probe().unwrap();
    let credentials = probe.check_credentials(None, TIMEOUT).await;
    assert!(matches!(credentials, Credentials::Proved { .. }));
}
