//! Measures how fast a WAL backlog is delivered to a RabbitMQ queue.

mod broker;
mod publisher;
mod relay;

pub use self::publisher::publish;

use self::broker::{Broker, Destination};
use self::relay::Relay;
use crate::backlog::{Backlog, BacklogShape, keyed};
use crate::comparison::{ComparedDrain, Comparison};
use crate::contender::Contender;
use crate::progress::Drain;
use crate::report::Report;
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
pub const COMPARISON: Comparison = Comparison {
    subject: "for RabbitMQ",
    server_heading: "Walsender CPU",
    shapes: &SHAPES,
    contenders: &CONTENDERS,
    label,
};

fn label(contender: Contender) -> &'static str {
    match contender {
        Contender::Producer => "bare publisher",
        Contender::DebeziumTuned => "Debezium Server, tuned",
        _ => contender.name(),
    }
}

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
async fn run(broker: &Broker, backlog: &Backlog<'_>, contender: Contender) -> ComparedDrain {
    let destination = broker.create_destination().await;
    let result = match contender {
        Contender::Producer => run_publisher(&destination, backlog).await,
        _ => run_relay(&destination, backlog, contender).await,
    };
    let messages = destination.remove().await;
    assert_eq!(messages, result.events, "the queue's length after {result}");
    result
}

async fn run_publisher(destination: &Destination<'_>, backlog: &Backlog<'_>) -> ComparedDrain {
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
    let broker_cpu = broker.cpu_seconds() - broker_cpu;
    ComparedDrain::of_baseline(shape, label(Contender::Producer), &timing)
        .with_cpu_of_others(Some(broker_cpu), None)
}

async fn run_relay(
    destination: &Destination<'_>,
    backlog: &Backlog<'_>,
    contender: Contender,
) -> ComparedDrain {
    let (testbed, events) = (backlog.testbed(), backlog.shape.events);
    let slot = &destination.name;
    backlog.copy_slot(slot).await;
    let relay = Relay::new(contender, backlog, destination);
    let broker_cpu = destination.broker.cpu_seconds();
    let mut process = relay.start();
    let is_reading = async || testbed.walsender(slot).await.is_some();
    let count = async || destination.count().await;
    let drain = Drain::watch(&mut process, events, is_reading, count).await;
    let drain = drain.unwrap_or_else(|problem| panic!("{problem}:\n{}", relay.log()));
    let broker_cpu = destination.broker.cpu_seconds() - broker_cpu;
    let walsender_cpu = testbed.walsender(slot).await.and_then(machine::cpu_seconds);
    process.stop();
    testbed.drop_slot(slot).await;
    let result = drain.result(backlog.shape, label(contender));
    result.with_cpu_of_others(Some(broker_cpu), walsender_cpu)
}
