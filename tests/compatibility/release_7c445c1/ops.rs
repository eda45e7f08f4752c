//! `outboxd::ops` as released in 7c445c1. Never edit this file.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use clap::ValueEnum;
use outboxd::model::{CaptureView, ClientStatistics, ConfirmedLsn, ErrorClass, SlotView};
use outboxd::ops;
use outboxd::ops::{
    About, Answer, CaptureMetrics, Connector, EventFinder, EventQuery, FoundEvent, Handles,
    ListenError, LogFormat, Monitor, Names, QueueMetrics, Runbook, Server, Stages, TableMetrics,
    Wanted,
};
use serde::Serialize;

structure!(About {
    name: String,
    topic_prefix: String,
    source: String,
    target: String,
    slot: String,
    settings: BTreeMap<String, String>,
    names: Names,
    max_events: usize,
    max_bytes: usize,
    max_unacknowledged: Duration,
});
implements!(About: Clone + Debug + Send + Sync);
function!(About::named(name: &str) -> About);

fields!(Answer { ok: bool });
implements!(Answer: Debug + Serialize + Send + Sync);

implements!(CaptureMetrics: Send + Sync);
function!(CaptureMetrics::observed(this: &CaptureMetrics, view: Option<CaptureView>));

implements!(Connector: Clone + Send + Sync);
function!(Connector::wanted(this: &Connector) -> Wanted);
async_fn!(Connector::no_longer(this: &Connector, seen: Wanted));
function!(Connector::finds_events(this: &Connector, finder: Arc<EventFinder>));
function!(Connector::turned(this: &Connector));
local_async_fn!([T] Connector::alive_during(this: &Connector, work: impl Future<Output = T>) -> T);
async_fn!([T: Send] Connector::alive_during(this: &Connector, work: impl Future<Output = T> + Send + Sync) -> T);
function!(Connector::waiting(this: &Connector, why: &str));
function!(Connector::standing_by(this: &Connector, why: &str));
function!(Connector::streaming(this: &Connector, problem: Option<&str>));
function!(Connector::finishing(this: &Connector, why: &str));
function!(Connector::degraded(this: &Connector, why: &str));
function!(Connector::delivering(this: &Connector));
function!(Connector::failed(this: &Connector, why: &str));
function!(Connector::paused(this: &Connector));
function!(Connector::starting(this: &Connector));
function!(Connector::metrics(this: &Connector) -> &Handles);
function!(Connector::delivered(this: &Connector, topic: &str, events: u64));
function!(Connector::acknowledged(this: &Connector, latency: Duration));
function!(Connector::went_through(this: &Connector, stages: &Stages));
function!(Connector::transaction(this: &Connector, id: u32));
function!(Connector::progressed(this: &Connector, now: SystemTime, any_events: bool, confirmed: ConfirmedLsn));
function!(Connector::in_flight(this: &Connector, events: usize, bytes: usize, oldest: Option<Instant>));
function!(Connector::error(this: &Connector, class: ErrorClass, said: &str));
function!(Connector::client(this: &Connector, statistics: ClientStatistics));
function!(Connector::token(this: &Connector, purpose: &'static str, expiry: SystemTime));
function!(Connector::poisoned(this: &Connector));
function!(Connector::dead_letter(this: &Connector));
function!(Connector::snapshot(this: &Connector, runs: bool));
function!(Connector::slot(this: &Connector, view: Option<&SlotView>));
function!(Connector::slot_unanswered(this: &Connector, begun: Instant));
function!(Connector::queue(this: &Connector, table: &str) -> QueueMetrics);
function!(Connector::table(this: &Connector, table: &str) -> TableMetrics);
function!(Connector::capture(this: &Connector) -> CaptureMetrics);
function!(Connector::name(this: &Connector) -> &str);

same_type!(ops::ConnectorStatus, Connector);

same_type!(
    ops::EventFinder,
    dyn Fn(&'static EventQuery, &'static [String]) -> Result<Vec<FoundEvent>, String> + Send + Sync
);

enumeration!(EventQuery { Id(String), Aggregate(String), Latest });
implements!(EventQuery: Clone + Debug + Eq + Send + Sync);

structure!(FoundEvent {
    id: String,
    written: Option<String>,
    state: &'static str,
    topic: Option<String>,
    partition: Option<i32>,
    offset: Option<i64>,
    delivered: Option<f64>,
});
implements!(FoundEvent: Clone + Debug + Serialize + Send + Sync);

implements!(Handles: Send + Sync);

implements!(ListenError: std::error::Error + Send + Sync);

enumeration!(LogFormat { Auto, Text, Json });
implements!(LogFormat: Copy + Debug + Default + Eq + ValueEnum + Send + Sync);

implements!(Monitor: Clone + Send + Sync);
function!(Monitor::new(client: &str) -> Monitor);
function!(Monitor::connector(this: &Monitor, about: About) -> Connector);
function!(Monitor::metrics(this: &Monitor) -> String);
function!(Monitor::live(this: &Monitor) -> Answer);
function!(Monitor::ready(this: &Monitor) -> Answer);
function!(Monitor::ready_or_standby(this: &Monitor) -> Answer);
function!(Monitor::report(this: &Monitor) -> _);
function!(Monitor::overview(this: &Monitor) -> _);
async_fn!(Monitor::upkeep(this: Monitor));

same_type!(ops::Names, BTreeMap<&'static str, String>);

implements!(QueueMetrics: Send + Sync);
function!(QueueMetrics::waits(this: &QueueMetrics, pending: u64, dead: u64, oldest: f64, is_ours: bool));
function!(QueueMetrics::is_not_counted(this: &QueueMetrics));
function!(QueueMetrics::read(this: &QueueMetrics, took: Duration));
function!(QueueMetrics::marked(this: &QueueMetrics, took: Duration, by_others: u64));
function!(QueueMetrics::deleted(this: &QueueMetrics, rows: u64));
function!(QueueMetrics::does_not_clean_up(this: &QueueMetrics));
function!(QueueMetrics::cleaned_up(this: &QueueMetrics, now: SystemTime));

implements!(Runbook: Copy + Debug + Eq + Send + Sync);
function!(Runbook::find(name: Option<&str>) -> Option<Runbook>);
iterator_fn!(Runbook::names() -> impl Iterator<Item = &'static str>);
function!(Runbook::text(this: &Runbook, names: &Names) -> String);
function!(Runbook::pointed_at(said: &str, name: &str) -> String);
constant!(Runbook::TABLE_LOCKED: &str);
function!(Runbook::for_trouble(reason: &str) -> &'static str);

implements!(Server: Send + Sync);
async_fn!(Server::listen(host: &str, port: u16, verbs: bool) -> Result<Server, ListenError>);
function!(Server::address(this: &Server) -> std::io::Result<SocketAddr>);
async_fn!(Server::serve(this: Server, monitor: Monitor));

structure!(Stages {
    commit_to_decoded: Duration,
    decoded_to_enqueued: Duration,
    enqueued_to_acknowledged: Duration,
});
implements!(Stages: Copy + Debug + Eq + Send + Sync);

implements!(TableMetrics: Send + Sync);
function!(TableMetrics::has(this: &TableMetrics, rows: u64, oldest: Option<f64>));
function!(TableMetrics::deleted(this: &TableMetrics, rows: u64));
function!(TableMetrics::cleaned_up(this: &TableMetrics, now: SystemTime));

fields!(Wanted { paused: bool });
implements!(Wanted: Copy + Debug + Default + Eq + Send + Sync);

function!(ops::init(format: LogFormat, level: &str, json: Option<bool>) -> Result<(), String>);
function!(ops::log_for(connector: &str));
