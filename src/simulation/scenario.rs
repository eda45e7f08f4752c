//! One run: a database, a broker and replicas, which a script writes to, disturbs and observes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Once};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep};

use super::broker::{Broker, SIZE_LIMIT};
use super::database::{self, Database};
use super::fault::Fault;
use super::options::{self, Options, Sink, Source};
use super::oracle::{EventForm, INVALID_ROUTE, Promises, Row, Violation, tombstone_id};
use super::replica::Replica;
use super::world::{CURRENT, Outcome, World};
use crate::config::PostgresSettings;
use crate::model::Cause;
use crate::source::poll::{Instances, OnRefusal};

/// The time in which an expected state must be reached. It allows for several retries of a failed
/// connector, which are 30 s apart.
const TIMEOUT: Duration = Duration::from_secs(180);

/// An event that the application writes.
#[derive(Debug, Clone)]
pub(super) struct NewEvent {
    pub(super) route: &'static str,
    pub(super) key: String,
    /// The size of the payload.
    pub(super) size: usize,
    pub(super) table: usize,
    /// Whether its transaction also deletes the row.
    pub(super) is_deleted: bool,
    pub(super) form: EventForm,
}

/// Returns a small event with this key, in the first table and for the topic `claims`.
pub(super) fn event(key: &str) -> NewEvent {
    NewEvent {
        route: "claims",
        key: key.to_owned(),
        size: 0,
        table: 0,
        is_deleted: false,
        form: EventForm::Row,
    }
}

/// Returns the events of a delete.
pub(super) fn deletion(old: NewEvent) -> Vec<NewEvent> {
    let old = NewEvent {
        is_deleted: true,
        form: EventForm::OldRow,
        ..old
    };
    let tombstone = NewEvent {
        form: EventForm::Tombstone,
        ..old.clone()
    };
    vec![old, tombstone]
}

/// Returns the events of an update that changes the primary key.
pub(super) fn key_change(old: NewEvent, new: NewEvent) -> Vec<NewEvent> {
    let mut events = deletion(old);
    events.push(NewEvent {
        form: EventForm::NewKey,
        ..new
    });
    events
}

pub(super) struct Scenario {
    pub(super) world: Arc<World>,
    pub(super) config: RefCell<PostgresSettings>,
    pub(super) database: Box<dyn Database>,
    pub(super) broker: Arc<Mutex<Broker>>,
    pub(super) replicas: Vec<Replica>,
    /// Whether `outboxd skip` is running.
    pub(super) is_skipping: Cell<bool>,
    pub(super) is_redeploying: Cell<bool>,
}

/// Runs a script until it ends or the oracle objects. The faults decide whether duplicates may occur.
pub(super) fn simulate(
    seed: u64,
    (options, faults): (Options, &BTreeSet<Fault>),
    script: impl AsyncFnOnce(Rc<Scenario>),
) -> Outcome {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        options::preload();
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            // Tokio would hide the panic of a background task.
            let world = CURRENT.try_with(|world| world.borrow().upgrade());
            (world.ok().flatten()).inspect(|it| it.fail(Violation::Panicked(info.to_string())));
            report(info);
        }));
    });
    fastrand::seed(seed);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        let world = World::new(options, promises(options, faults));
        let database = database::create(&world);
        let broker = Arc::<Mutex<Broker>>::default();
        broker.lock().offset_record = database.offset_record();
        let scenario = Rc::new(Scenario {
            database,
            broker,
            is_skipping: Cell::new(false),
            is_redeploying: Cell::new(false),
            replicas: (0..options.replicas).map(|_| Replica::default()).collect(),
            world: Arc::clone(&world),
            config: RefCell::new(options.settings()),
        });
        (world.has_failed.run_until_cancelled(script(scenario))).await;
        world.take_outcome()
    })
}

/// Returns the groups of faults that cause no duplicates even without transactions (rule R4),
/// unless they are combined with others.
pub(super) fn harmless_faults(options: Options) -> Vec<Vec<Fault>> {
    use Fault::*;
    let mut groups = vec![vec![Restart, Pause]];
    if options.sink == Sink::Kafka {
        let (lost, delayed) = (LostAcknowledgement, DelayedAcknowledgement);
        groups.push(vec![
            LostRequest,
            DelayedRequest,
            lost,
            delayed,
            BrokerOutage,
            Throttling,
            NewCredentials,
            RefusedConnection,
            AddedPartition,
        ]);
    }
    if options.source == Source::Wal && options.replicas == 1 {
        groups.push(vec![LostQuery, LostResult, DelayedQuery, Disconnect]);
    }
    if options.source == Source::Table(Instances::Single) {
        groups.push(vec![RefusedWrite, FailingExpression]);
    }
    if options.has_second_store() {
        groups.push(vec![StoreOutage, NewOwner, Restart]);
    }
    groups.iter_mut().for_each(|group| group.push(LateCommit));
    groups
}

fn promises(options: Options, faults: &BTreeSet<Fault>) -> Promises {
    let is_exactly_once = options.sink == Sink::ExactlyOnce;
    let has_all_faults = |group: &Vec<Fault>| faults.iter().all(|fault| group.contains(fault));
    let growth = if options.can_grow_window() { 4 } else { 1 };
    Promises {
        has_key_order: options.source != Source::Table(Instances::Any),
        has_one_queue: options.sink == Sink::Queued && options.has_exchanges,
        has_dead_letters: options.has_dead_letters,
        passes_refused: options.is_polled() && options.on_refusal == OnRefusal::Skip,
        has_no_duplicates: is_exactly_once || harmless_faults(options).iter().any(has_all_faults),
        keeps_unsent_rows: !options.is_polled(),
        // One transaction is read while another is committed.
        max_events: options.max_events * if is_exactly_once { 2 } else { growth },
        max_bytes: options.max_bytes,
    }
}

impl Scenario {
    /// Starts a replica, which is restarted until it is [stopped](Self::stop).
    pub(super) fn start(self: &Rc<Self>, index: usize) {
        let scenario = Rc::clone(self);
        self.replicas[index].is_retired.set(false);
        self.replicas[index].is_scheduled.set(true);
        spawn_local(async move {
            scenario.replicas[index]
                .run(&scenario, ["a", "b"][index])
                .await
        });
    }

    /// Stops every replica with SIGTERM, and waits for their exits.
    pub(super) async fn stop(&self) {
        for replica in &self.replicas {
            replica.is_retired.set(true);
            replica.instance().inspect(|it| it.termination.cancel());
        }
        let is_down = || self.replicas.iter().all(|it| !it.is_scheduled.get());
        self.wait_until("the replicas have stopped", is_down).await;
    }

    /// Writes events in a transaction that stays open for this time.
    pub(super) async fn write(&self, events: &[NewEvent], duration: Duration) {
        let (world, first) = (&self.world, self.world.oracle().event_count());
        let mut rows = Vec::from_iter((first..).zip(events).map(|(number, event)| Row {
            number,
            id: match world.options.has_uuids {
                true => format!("00000000-0000-4000-8000-{number:012}"),
                false => format!("event-{number}"),
            },
            route: event.route.to_owned(),
            key: event.key.clone(),
            payload: format!("{number}{}", ".".repeat(event.size)),
            table: event.table,
            is_deleted: event.is_deleted,
            form: event.form,
        }));
        for index in 1..rows.len() {
            if rows[index].form == EventForm::Tombstone {
                rows[index].id = tombstone_id(&rows[index - 1].id);
                rows[index].payload.clear();
            }
        }
        for row in &rows {
            let is_poison = row.route == INVALID_ROUTE || row.payload.len() > SIZE_LIMIT;
            world.oracle().on_inserted(row.clone(), is_poison);
        }
        let transaction = self.database.begin(&rows);
        if !duration.is_zero() {
            sleep(duration).await;
        }
        if !self.database.commit(transaction) {
            return;
        }
        let keys = Vec::from_iter(rows.iter().map(|it| format!("{}:{}", it.number, it.key)));
        world.record("application", format_args!("commits {}", keys.join(" ")));
        rows.iter()
            .for_each(|row| world.oracle().on_committed(row.number));
        if world.oracle().event_count() > first + rows.len() {
            world.on_effect("application", Fault::LateCommit);
        }
        // A client that knows the limit rejects the event without the broker.
        if rows.iter().any(|row| row.payload.len() > SIZE_LIMIT) {
            world.on_cause(Fault::OversizedEvent);
        }
        if rows.iter().any(|row| row.route == INVALID_ROUTE) {
            world.on_effect("application", Fault::UnroutableEvent);
        }
    }

    /// Waits for a condition, and ends the run if that takes too long.
    pub(super) async fn wait_until(&self, expected: &str, condition: impl Fn() -> bool) {
        let started = Instant::now();
        while !condition() {
            if started.elapsed() > TIMEOUT {
                let pending = self.database.pending();
                let readiness = Vec::from_iter(self.replicas.iter().map(|it| {
                    (it.readiness()).map(|result| result.map_err(|problem| problem.detail))
                }));
                (self.world).record("state", format_args!("{pending:?} pending; {readiness:?}"));
                self.world.fail(Violation::Stalled(expected.to_owned()));
            }
            sleep((started.elapsed() / 4).clamp(Duration::from_millis(1), Duration::from_secs(1)))
                .await;
        }
    }

    /// Returns whether one replica is ready, and any other is ready or stands by.
    fn is_healthy(&self) -> bool {
        let states = Vec::from_iter(self.replicas.iter().map(Replica::readiness));
        // The standby of a change log reports only that it is waiting.
        let is_standby =
            |cause| cause == Cause::Standby || self.world.options.source == Source::Changes;
        states.iter().flatten().any(Result::is_ok)
            && states.iter().all(|state| match state {
                None => false,
                Some(state) => state.as_ref().err().is_none_or(|it| is_standby(it.cause)),
            })
    }

    /// Returns whether each key must end on its last change, which a late copy or a gap can prevent.
    fn promises_last_changes(&self) -> bool {
        use Fault::*;
        let exceptions = [DelayedRequest, Freeze, LostPosition, LostSlot, NewTableList];
        let has_had = |fault| self.world.has_had(fault);
        !self.world.options.has_router && !exceptions.into_iter().any(has_had)
    }

    /// Ends the faults of requests, and requires that everything is delivered, that the replicas
    /// become healthy, and that they stop.
    pub(super) async fn finish(&self) {
        self.world.set_rates(BTreeMap::new());
        self.world.record("world", "the faults end");
        let is_settled = || self.is_healthy() && self.database.is_drained();
        self.wait_until("nothing is pending and health is green", is_settled)
            .await;
        self.stop().await;
        let verdict = self.world.oracle().on_drained();
        self.world.judge(verdict);

        if self.promises_last_changes() {
            let verdict = self.world.oracle().on_compacted(&self.broker.lock().stored);
            self.world.judge(verdict);
        }

        let delivered = Vec::from_iter(self.broker.lock().stored.iter().map(|(event, _)| *event));
        let mut forgotten = self.database.forgotten_events().into_iter();
        if let Some(event) = forgotten.find(|event| !delivered.contains(event)) {
            self.world.fail(Violation::ForgottenGap(event));
        }
    }
}
