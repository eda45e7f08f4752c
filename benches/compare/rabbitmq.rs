//! Measures how fast a WAL backlog is delivered to a RabbitMQ queue.

mod broker;
mod publisher;
mod relay;
mod results;

use std::time::{Duration, Instant};

pub use self::publisher::publish;
pub use self::results::{RabbitMqResult, write_tables};

use self::broker::{Broker, Destination};
use self::relay::Relay;
use crate::backlog::{Backlog, BacklogShape, keyed};
use crate::contender::Contender;
use crate::report::Report;
use crate::support::WAIT_TIMEOUT;
use crate::testbed::Testbed;
use crate::{BenchOptions, baseline, machine};

const SHAPES: [BacklogShape; 2] = [
    keyed("keys", "10,000 keys", 500_000, 10_000),
    keyed("hot-key", "One key", 10_000, 1),
];
const CONTENDERS: [Contender; 4] = [
    Contender::Producer,
    Contender::Outboxd,
    Contender::OtherBuild,
    Contender::DebeziumTuned,
];
const COUNT_INTERVAL: Duration = Duration::from_millis(20);

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let broker = Broker::start().await;
    let mut is_warm = false;
    for shape in SHAPES {
        if !options.includes_backlog(shape.name) {
            continue;
        }
        let backlog = Backlog::create(testbed, shape, options.share).await;
        if !std::mem::replace(&mut is_warm, true) {
            // The first contender would otherwise wait for the broker to load code and take memory.
            run(&broker, &backlog, Contender::Producer).await;
        }
        for _ in 0..options.runs {
            for contender in options.contenders(&CONTENDERS) {
                machine::wait_until_idle(0.3).await;
                let result = run(&broker, &backlog, contender).await;
                println!("{result}");
                report.rabbitmq.push(result);
                report.save(options);
            }
        }
        backlog.remove().await;
    }
    broker.stop().await;
}

/// Delivers the backlog to a new queue, and asserts that the queue has one message per event.
async fn run(broker: &Broker, backlog: &Backlog<'_>, contender: Contender) -> RabbitMqResult {
    let destination = broker.create_destination().await;
    let result = match contender {
        Contender::Producer => run_publisher(&destination, backlog).await,
        _ => run_relay(&destination, backlog, contender).await,
    };
    let messages = destination.remove().await;
    assert_eq!(messages, result.events, "the queue's length after {result}");
    result
}

async fn run_publisher(destination: &Destination<'_>, backlog: &Backlog<'_>) -> RabbitMqResult {
    let (broker, shape) = (destination.broker, backlog.shape);
    let arguments = [
        "publish".to_owned(),
        backlog.testbed().own_connection(&backlog.database),
        broker.url(),
        destination.name.clone(),
        shape.key_count.expect("a number of keys").to_string(),
    ];
    let broker_cpu = broker.cpu_seconds();
    let (timing, _) = baseline::run(&arguments).await;
    let per_million = |cpu: f64| cpu * 1e6 / shape.events as f64;
    RabbitMqResult {
        backlog: shape.name,
        contender: results::label(Contender::Producer),
        events: shape.events,
        per_second: shape.events as f64 / timing.seconds,
        second_half_per_second: None,
        cpu: per_million(timing.cpu_seconds),
        second_half_cpu: None,
        broker_cpu: per_million(broker.cpu_seconds() - broker_cpu),
        walsender_cpu: None,
        peak_megabytes: None,
    }
}

/// The state of a drain at one moment.
#[derive(Clone, Copy)]
struct Progress {
    at: Instant,
    messages: u64,
    /// The relay's CPU time since its start.
    cpu: f64,
}

async fn run_relay(
    destination: &Destination<'_>,
    backlog: &Backlog<'_>,
    contender: Contender,
) -> RabbitMqResult {
    let (testbed, events) = (backlog.testbed(), backlog.shape.events);
    let slot = &destination.name;
    backlog.copy_slot(slot).await;
    let relay = Relay::new(contender, backlog, destination);
    let broker_cpu = destination.broker.cpu_seconds();
    let mut process = relay.start();
    let (mut streaming, mut half) = (process.started, None);
    let mut last = Progress {
        at: process.started,
        messages: 0,
        cpu: 0.0,
    };
    while last.messages < events {
        let is_stuck = process.has_exited() || last.at.elapsed() > 5 * WAIT_TIMEOUT;
        let count = last.messages;
        assert!(!is_stuck, "{count} of {events} events:\n{}", relay.log());
        // The clock starts at the last moment at which the relay is known not to have had the slot.
        let asked = Instant::now();
        if count == 0 && testbed.walsender(slot).await.is_none() {
            streaming = asked;
        }
        tokio::time::sleep(COUNT_INTERVAL).await;
        let messages = destination.count().await;
        if messages > last.messages {
            let cpu = machine::cpu_seconds(process.pid()).expect("the relay is running");
            let at = Instant::now();
            last = Progress { at, messages, cpu };
        }
        if (events / 2..events).contains(&messages) {
            half.get_or_insert(last);
        }
    }
    let broker_cpu = destination.broker.cpu_seconds() - broker_cpu;
    let walsender_cpu = testbed.walsender(slot).await.and_then(machine::cpu_seconds);
    let peak_megabytes = machine::peak_megabytes(process.pid());
    process.stop();
    testbed.drop_slot(slot).await;

    let seconds_since = |from: Instant| (last.at - from).as_secs_f64();
    let per_million = |cpu: f64| cpu * 1e6 / events as f64;
    let remaining = |half: Progress| (events - half.messages) as f64;
    RabbitMqResult {
        backlog: backlog.shape.name,
        contender: results::label(contender),
        events,
        per_second: events as f64 / seconds_since(streaming),
        second_half_per_second: half.map(|half| remaining(half) / seconds_since(half.at)),
        cpu: per_million(last.cpu),
        second_half_cpu: half.map(|half| (last.cpu - half.cpu) * 1e6 / remaining(half)),
        broker_cpu: per_million(broker_cpu),
        walsender_cpu: walsender_cpu.map(per_million),
        peak_megabytes,
    }
}
