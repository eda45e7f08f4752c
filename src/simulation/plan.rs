//! What a seed decides in advance: the options, the workload and the faults.
//!
//! Each seed uses only some kinds of fault. With all of them at once, the frequent ones would keep a
//! run from ever reaching the states in which the others do harm.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::broker::SIZE_LIMIT;
use super::fault::{Fault, Kind};
use super::options::{Listing, Options, Sink, Source, TABLE_COUNT};
use super::oracle::{EventForm, INVALID_ROUTE};
use super::scenario::{NewEvent, deletion, harmless_faults, key_change, simulate};
use super::world::Outcome;
use crate::source::poll::{Instances, OnRefusal};

pub(super) const ROUTES: [&str; 2] = ["claims", "policies"];

#[derive(Debug, Clone)]
enum Action {
    /// A transaction, and the time for which it stays open.
    Write(Vec<NewEvent>, Duration),
    Inject(Fault),
    /// The creation of the second table, and an incident during its backfill.
    AddOutbox(Option<Fault>),
}

pub(super) struct Plan {
    seed: u64,
    pub(super) options: Options,
    pub(super) faults: BTreeSet<Fault>,
    rates: BTreeMap<Fault, f32>,
    /// The actions, each with its time in milliseconds.
    actions: Vec<(u64, Action)>,
}

fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.usize(..values.len())]
}

fn choose_options(rng: &mut Rng, seed: u64) -> Options {
    use {Instances::*, Sink::*, Source::*};
    let (source, sinks): (_, &[_]) = match rng.u8(..10) {
        0..4 => (Wal, &[Kafka, Kafka, ExactlyOnce, ExactlyOnce, Queued]),
        4..6 => (Changes, &[Kafka, Queued]),
        6..8 => (
            Table(Single),
            &[Kafka, ExactlyOnce, ExactlyOnce, ExactlyOnce, Queued],
        ),
        _ => (Table(pick(rng, &[Keys, Keys, Any])), &[Kafka, Queued]),
    };
    let (sink, replicas) = (pick(rng, sinks), rng.usize(1..=2));
    let has_dead_letters = rng.u8(..3) == 0;
    let has_snapshot = !matches!(source, Table(_)) && rng.bool();
    let has_uuids = rng.u8(..4) > 0;
    let has_router = source != Wal || seed % 5 != 3;
    Options {
        source,
        sink,
        has_router,
        has_exchanges: seed % 2 == 1,
        has_offsets_topic: source == Changes && sink == Kafka && !seed.is_multiple_of(3),
        has_empty_publication: false,
        owns_publication: true,
        has_snapshot,
        accepts_gaps: source == Changes && has_snapshot && rng.bool(),
        has_slot: source != Wal || rng.bool(),
        publishes_all_tables: rng.u8(..4) == 0 && has_router,
        is_busy: seed % 11 < 5,
        tables: rng.usize(1..=2),
        listing: pick(rng, &[Listing::Both, Listing::Both, Listing::First]),
        deletes_rows: (sink != Queued || source != Wal) && rng.u8(..3) == 0 && has_router,
        has_uuid_key: has_uuids && rng.bool(),
        replicas,
        has_dead_letters,
        exits_on_fatal: rng.u8(..4) == 0,
        on_refusal: pick(rng, &[OnRefusal::Hold, OnRefusal::Hold, OnRefusal::Skip]),
        max_attempts: rng.i32(1..=3),
        max_events: pick(rng, &[1, 3, 8, 64, 64]),
        max_bytes: pick(rng, &[600, 2000, 1 << 20]),
        has_default_window: !seed.is_multiple_of(3),
        has_uuids,
        partitions: rng.u8(1..=4),
        max_clients: if sink == Kafka && seed % 7 < 4 { 4 } else { 1 },
        batch_size: pick(rng, &[1, 3, 16]),
        client_queue: pick(rng, &[2, 1000, 1000]),
        reveals_size_limit: rng.bool(),
        topic_lookups: pick(rng, &[0, 2, 12]),
        broker_latency: pick(rng, &[3, 10, 25]),
        commit_interval: Duration::from_millis(if seed.is_multiple_of(4) { 400 } else { 0 }),
    }
}

/// Gives half of the WAL's connectors a store besides the publication's comment.
fn choose_store(rng: &mut Rng, options: Options) -> Options {
    if options.source != Source::Wal || rng.bool() {
        return options;
    }

    let has_offsets_topic = options.sink != Sink::Queued && rng.u8(..8) > 0;
    Options {
        has_offsets_topic,
        has_empty_publication: !has_offsets_topic,
        owns_publication: rng.u8(..4) == 0,
        tables: if options.publishes_all_tables {
            options.tables
        } else {
            TABLE_COUNT
        },
        ..options
    }
}

fn can_occur(fault: Fault, options: Options) -> bool {
    match fault {
        Fault::LostKafkaPosition | Fault::StaleKafkaPosition => options.sink == Sink::ExactlyOnce,
        Fault::RowUpdate | Fault::RowReset | Fault::RefusedWrite | Fault::FailingExpression => {
            options.is_polled()
        }
        Fault::StalePosition | Fault::LostPosition => !options.is_polled(),
        Fault::StuckProducer | Fault::NewCredentials | Fault::AddedPartition => {
            options.sink != Sink::Queued
        }
        Fault::RefusedConnection | Fault::StuckClient | Fault::FailedClient => {
            options.max_clients > 1
        }
        Fault::StoreOutage => options.has_offsets_topic,
        Fault::NewOwner => options.has_second_store(),
        Fault::MissingBinding => options.sink == Sink::Queued && options.has_exchanges,
        Fault::Failover | Fault::Restore | Fault::NewSlotName | Fault::LostSlot => {
            options.source == Source::Wal
        }
        Fault::NewTableList => options.source == Source::Wal || options.tables > 1,
        // Without a running instance, the skip of a snapshot's row needs a real server.
        Fault::OversizedEvent | Fault::UnroutableEvent => {
            options.has_dead_letters || !options.has_snapshot || !options.exits_on_fatal
        }
        _ => fault.kind() != Kind::Consequence,
    }
}

fn choose_faults(rng: &mut Rng, options: Options) -> BTreeSet<Fault> {
    let (is_exactly_once, mut groups) =
        (options.sink == Sink::ExactlyOnce, harmless_faults(options));
    // Without transactions, duplicates can be judged only until a fault explains them.
    let (candidates, share) = match !is_exactly_once && rng.u8(..4) == 0 {
        true => (groups.swap_remove(rng.usize(..groups.len())), 0.7),
        false => (Fault::ALL.to_vec(), pick(rng, &[0.15, 0.3, 0.5])),
    };
    let is_chosen = |fault: &Fault| {
        // Exactly-once delivery has code of its own for these.
        let is_favoured = is_exactly_once
            && matches!(
                fault,
                Fault::DelayedRequest | Fault::Failover | Fault::RowReset
            );
        let probability = match fault {
            _ if is_favoured => 0.6,
            // A new slot ends whatever the old one was in the middle of.
            Fault::NewSlotName | Fault::LostSlot => share / 4.0,
            // These take long to have an effect.
            Fault::StuckProducer | Fault::StuckClient | Fault::NewCredentials => share / 4.0,
            _ => share,
        };
        can_occur(*fault, options) && rng.f32() < probability
    };
    candidates.into_iter().filter(is_chosen).collect()
}

/// Returns the transactions. Like an application that locks its aggregates, it never has two open
/// transactions with the same key.
fn choose_workload(
    rng: &mut Rng,
    options: Options,
    faults: &BTreeSet<Fault>,
) -> Vec<(u64, Action)> {
    let has_second_table = options.tables > 1 || options.source == Source::Wal && rng.bool();
    let has_key_with_two_topics = rng.u8(..3) == 0;
    let deletes_at_once = !options.is_polled() && rng.u8(..4) == 0;

    let (mut time, mut locked_until) = (0, vec![0; rng.usize(2..=8)]);
    let mut actions = Vec::new();
    for _ in 0..rng.usize(6..=20) {
        let max_pause = pick(rng, &[5, 30, 300, 1500]);
        time += rng.u64(1..=max_pause);
        let keys = Vec::from_iter((0..locked_until.len()).filter(|key| locked_until[*key] < time));
        let is_late = faults.contains(&Fault::LateCommit) && rng.u8(..4) == 0;
        let duration = if is_late {
            pick(rng, &[10, 300, 3000])
        } else {
            0
        };
        let count = pick(rng, &[1, 1, 1, 2, 3, 5, 10]).min(if is_late { 2 } else { usize::MAX });
        let mut events = Vec::new();
        for _ in (0..count).filter(|_| !keys.is_empty()) {
            let key = pick(rng, &keys);
            locked_until[key] = time + duration;
            events.push(NewEvent {
                route: if has_key_with_two_topics && key < 2 {
                    pick(rng, &ROUTES)
                } else {
                    ROUTES[key % 3 / 2]
                },
                table: if has_second_table { key % 2 } else { 0 },
                is_deleted: deletes_at_once,
                form: EventForm::Row,
                key: format!("k{key}"),
                size: pick(rng, &[0, 20, 20, 300]),
            });
        }
        if is_late && !events.is_empty() {
            // A row that is missed is overtaken by the next one with its key.
            actions.push((time + duration + 1, events.clone(), 0));
            locked_until
                .iter_mut()
                .filter(|it| **it == time + duration)
                .for_each(|it| *it += 1);
        }
        actions.extend((!events.is_empty()).then_some((time, events, duration)));
    }
    // `outboxd skip` takes one event, so a transaction has at most one that is poison.
    let mut victims = Vec::from_iter(0..actions.len());
    rng.shuffle(&mut victims);
    let poisons = [
        Fault::OversizedEvent,
        Fault::UnroutableEvent,
        Fault::OversizedEvent,
    ];
    for (fault, victim) in poisons[..rng.usize(2..=3)].iter().zip(victims) {
        let events = &mut actions[victim].1;
        let event = rng.choice(events.iter_mut()).unwrap();
        // Like a snapshot's, the skip of a backfill's row needs a running instance or a real server.
        let is_unskippable = options.source == Source::Wal
            && event.table == 1
            && options.exits_on_fatal
            && !options.has_dead_letters;
        match fault {
            _ if !faults.contains(fault) || is_unskippable => {}
            Fault::OversizedEvent => event.size = SIZE_LIMIT + 200,
            _ => event.route = INVALID_ROUTE,
        }
    }
    if !options.has_router {
        for (_, events, _) in &mut actions {
            let inserts = std::mem::take(events).into_iter();
            events.extend(inserts.flat_map(|event| choose_change(rng, event)));
        }
    }

    let to_action =
        |(time, events, duration)| (time, Action::Write(events, Duration::from_millis(duration)));
    actions.into_iter().map(to_action).collect()
}

/// Returns the events of a change that takes the place of an insert.
fn choose_change(rng: &mut Rng, event: NewEvent) -> Vec<NewEvent> {
    let is_routable = event.route != INVALID_ROUTE;
    let valid = NewEvent {
        route: if is_routable { event.route } else { ROUTES[0] },
        size: 0,
        ..event.clone()
    };
    match rng.u8(..6) {
        0 => key_change(valid, event),
        1 if is_routable => key_change(event, valid),
        2 if is_routable => deletion(event),
        3 => vec![NewEvent {
            form: EventForm::Update,
            ..event
        }],
        _ => vec![event],
    }
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let options = choose_options(rng, seed);
        let options = choose_store(rng, options);
        let faults = choose_faults(rng, options);
        let mut actions = choose_workload(rng, options, &faults);
        let mut rates = BTreeMap::new();
        let writes = Vec::from_iter(actions.iter().map(|(time, _)| *time));
        for &fault in &faults {
            match fault.kind() {
                // One start takes dozens of messages to the database, and must be able to succeed.
                Kind::Request
                    if matches!(
                        fault,
                        Fault::LostQuery | Fault::LostResult | Fault::DelayedQuery
                    ) =>
                {
                    rates.insert(fault, pick(rng, &[0.003, 0.01, 0.03]));
                }
                Kind::Request => drop(rates.insert(fault, pick(rng, &[0.02, 0.05, 0.2]))),
                // Most incidents come just after a transaction, while its events are in flight.
                Kind::Incident => {
                    let max_count = match fault {
                        Fault::RowUpdate | Fault::RowReset | Fault::RefusedWrite => 8,
                        Fault::NewSlotName | Fault::StuckProducer | Fault::StuckClient => 1,
                        _ => 3,
                    };
                    for _ in 0..rng.usize(1..=max_count) {
                        let max_delay = pick(rng, &[10, 40, 40, 400, 3000]);
                        let time = pick(rng, &writes) + rng.u64(..max_delay);
                        actions.push((time, Action::Inject(fault)));
                    }
                }
                Kind::Workload | Kind::Consequence => {}
            }
        }
        if options.can_add_outbox() {
            let incidents = faults.iter().filter(|fault| fault.kind() == Kind::Incident);
            let incident = rng.choice(Vec::from_iter(incidents.copied()));
            let time = pick(rng, &writes) + rng.u64(..400);
            actions.push((time, Action::AddOutbox(incident)));
        }

        actions.sort_by_key(|(time, _)| *time);
        Self {
            seed,
            options,
            faults,
            rates,
            actions,
        }
    }

    pub(super) fn run(&self) -> Outcome {
        simulate(
            self.seed,
            (self.options, &BTreeSet::new()),
            async |scenario| {
                if self.options.sink != Sink::ExactlyOnce {
                    scenario
                        .world
                        .set_harmless_faults(harmless_faults(self.options));
                }
                scenario.world.set_rates(self.rates.clone());
                let starter = Rc::clone(&scenario);
                let start = move || (0..starter.replicas.len()).for_each(|it| starter.start(it));
                match self.actions.get(self.actions.len() / 3) {
                    // A first start needs rows that predate the connector.
                    Some(&(time, _)) if self.options.has_snapshot || !self.options.has_slot => {
                        drop(spawn_local(async move {
                            sleep(Duration::from_millis(time)).await;
                            start();
                        }))
                    }
                    _ => start(),
                }
                let operator = Rc::clone(&scenario);
                spawn_local(async move { operator.operate().await });
                let tasks = self.actions.iter().cloned().map(|(time, action)| {
                    let scenario = Rc::clone(&scenario);
                    spawn_local(async move {
                        sleep(Duration::from_millis(time)).await;
                        match action {
                            Action::Write(events, duration) => {
                                scenario.write(&events, duration).await
                            }
                            Action::AddOutbox(incident) => scenario.add_outbox(incident).await,
                            Action::Inject(fault) => scenario.inject(fault).await,
                        }
                    })
                });
                futures_util::future::join_all(tasks).await;
                scenario.finish().await;
            },
        )
    }
}
