//! `outboxd::sink` as released in 7c445c1. Never edit this file.

use std::collections::{BTreeMap, HashMap};
use std::fmt::{Debug, Display};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd::model::{
    ClientStatistics, ErrorClass, JavaPattern, OutgoingRecord, Renewal, Sequence,
};
use outboxd::sink;
use outboxd::sink::{
    BrokerFacts, BrokerTrouble, BrokerTroubleKind, DeliveryFailure, EntitySettings, EntityState,
    Fit, KafkaOptions, Pause, Placement, Probe, Report, Reports, SeenRecord, ServiceBusCredential,
    ServiceBusOptions, Sink, SinkError, SinkOptions, TopicCreation, TopicExtent, TopicGroup,
    TopicSettings, Window,
};
use outboxd::token::{TokenError, Tokens};
use secrecy::SecretString;

structure!(BrokerFacts {
    brokers: Vec<String>,
    topics: BTreeMap<String, usize>,
    creates_topics: Option<bool>,
    troubles: Vec<String>,
});
implements!(BrokerFacts: Clone + Debug + Eq + Send + Sync);

structure!(BrokerTrouble {
    kind: BrokerTroubleKind,
    reasons: String
});
implements!(BrokerTrouble: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(BrokerTroubleKind {
    Settings,
    Name,
    Tls,
    Sasl,
    Unreachable,
    Refused
});
implements!(BrokerTroubleKind: Copy + Debug + Eq + Send + Sync);

implements!(DeliveryFailure: Clone + Eq + std::error::Error + Send + Sync);
function!(DeliveryFailure::is_too_large(this: &DeliveryFailure) -> bool);
function!(DeliveryFailure::class(this: &DeliveryFailure) -> ErrorClass);
function!(DeliveryFailure::is_of_the_event(this: &DeliveryFailure) -> bool);
function!(DeliveryFailure::pause(this: &DeliveryFailure) -> Pause);

structure!(EntitySettings {
    duplicate_window: Option<Duration>,
    requires_sessions: bool,
    subscriptions: Option<Vec<(String, bool)>>,
});
implements!(EntitySettings: Clone + Debug + Default + Eq + Send + Sync);

enumeration!(EntityState {
    Open { most_bytes: usize, settings: Result<EntitySettings, String> },
    Refused(String),
});
implements!(EntityState: Clone + Debug + Eq + Send + Sync);

enumeration!(Fit { Good, Nearest(i64), Bad });
implements!(Fit: Clone + Debug + Eq + Send + Sync);

structure!(KafkaOptions {
    bootstrap_servers: String,
    properties: Vec<(String, String)>,
    creation: Option<Arc<TopicCreation>>,
    tokens: Option<Tokens>,
    placement: Option<Placement>,
    renewal: Option<Renewal<KafkaOptions>>,
});
implements!(KafkaOptions: Clone + Debug + Send + Sync);

enumeration!(Pause { Short, Long });
implements!(Pause: Copy + Debug + Eq + Send + Sync);

enumeration!(Placement { Partition(i32), Key(String) });
implements!(Placement: Clone + Debug + Eq + Send + Sync);

enumeration!(Probe { Kafka(_), ServiceBus(_) });
implements!(Probe: Clone + Send + Sync);
function!(Probe::reachable(this: &Probe, timeout: Duration) -> Result<(), String>);
async_fn!(Probe::held_up(this: &Probe, topic: &str, since: Instant, timeout: Duration) -> Option<String>);
function!(Probe::is_costly(this: &Probe) -> bool);
function!(Probe::reachable_anew(this: &Probe, timeout: Duration) -> bool);
function!(Probe::give_up(this: &Probe));

structure!(Report { sequence: Sequence, outcome: Result<(), DeliveryFailure> });
implements!(Report: Debug + Send + Sync);
function!(Report::delivered(sequence: Sequence) -> Report);

implements!(Reports: Debug + Default + Send + Sync);
function!(Reports::put(this: &Reports, report: Report));
function!(Reports::suspect(this: &Reports));
function!(Reports::take_suspicion(this: &Reports) -> bool);
function!(Reports::take_delivered(this: &Reports) -> bool);
function!(Reports::set_statistics(this: &Reports, statistics: ClientStatistics));
function!(Reports::take_statistics(this: &Reports) -> Option<ClientStatistics>);
function!(Reports::lost(this: &Reports, failure: DeliveryFailure));
function!(Reports::is_finished(this: &Reports) -> bool);
function!(Reports::verdict(this: &Reports) -> Option<DeliveryFailure>);
function!(Reports::set_trouble(this: &Reports, what: String));
function!(Reports::clear_trouble(this: &Reports));
function!(Reports::set_cluster(this: &Reports, id: String));
function!(Reports::knows_cluster(this: &Reports) -> bool);
function!(Reports::trouble(this: &Reports) -> Option<String>);
function!(Reports::wake(this: &Reports));
function!(Reports::take(this: &Reports, into: &mut Vec<Report>));
function!(Reports::waiting(this: &Reports) -> usize);
async_fn!(Reports::arrived(this: &Reports));

implements!(SeenRecord<'static>: Send + Sync);
function!(SeenRecord::partition(this: &SeenRecord<'_>) -> i32);
function!(SeenRecord::offset(this: &SeenRecord<'_>) -> i64);
function!(SeenRecord::timestamp(this: &SeenRecord<'_>) -> Option<i64>);
function!(SeenRecord::key(this: &SeenRecord<'_>) -> Option<&[u8]>);
function!(SeenRecord::value(this: &SeenRecord<'_>) -> Option<&[u8]>);
function!(SeenRecord::header(this: &SeenRecord<'_>, name: &str) -> Option<&[u8]>);

enumeration!(ServiceBusCredential { Key { policy: String, key: SecretString }, Tokens(Tokens) });
implements!(ServiceBusCredential: Clone + Debug + Send + Sync);

structure!(ServiceBusOptions {
    host: String,
    port: u16,
    management_port: Option<u16>,
    tls: bool,
    credential: ServiceBusCredential,
    renewal: Option<Renewal<ServiceBusCredential>>,
    entity: Option<String>,
    timeout: Duration,
});
implements!(ServiceBusOptions: Clone + Debug + Send + Sync);
function!(ServiceBusOptions::longest_retry(this: &ServiceBusOptions) -> Duration);

enumeration!(Sink { Kafka(_), ServiceBus(_), Stdout(_), Null(Arc<Reports>) });
implements!(Sink: Send + Sync);
function!(Sink::open(options: &SinkOptions, reports: Arc<Reports>) -> Result<Sink, SinkError>);
function!(Sink::enqueue(this: &mut Sink, sequence: Sequence, record: &OutgoingRecord<'_>) -> Result<(), SinkError>);
function!(Sink::serve(this: &mut Sink));
function!(Sink::verdict(this: &Sink) -> Option<DeliveryFailure>);
function!(Sink::probe(this: &Sink) -> Option<Probe>);
function!(Sink::close(this: Sink));

enumeration!(SinkError {
    Full,
    Settings(String),
    Thread(std::io::Error),
    Token(TokenError),
    Refused(DeliveryFailure),
    Unanswered(Duration),
    Output(std::io::Error),
});
implements!(SinkError: std::error::Error + From<DeliveryFailure> + From<std::io::Error> + From<TokenError> + Send + Sync);
function!(SinkError::class(this: &SinkError) -> ErrorClass);
function!(SinkError::pause(this: &SinkError) -> Pause);

enumeration!(SinkOptions { Kafka(KafkaOptions), ServiceBus(ServiceBusOptions), Stdout, Null });
implements!(SinkOptions: Clone + Debug + Display + Send + Sync);
async_fn!(SinkOptions::ready(this: &SinkOptions) -> Result<(), SinkError>);
function!(SinkOptions::tokens(this: &SinkOptions) -> Option<&Tokens>);
async_fn!(SinkOptions::fit_batches(this: &mut SinkOptions, failure: &DeliveryFailure) -> Option<(String, usize)>);

structure!(TopicCreation { groups: Vec<TopicGroup>, default: TopicSettings });
implements!(TopicCreation: Clone + Debug + Send + Sync);
function!(TopicCreation::settings(this: &TopicCreation, topic: &str) -> &TopicSettings);

structure!(TopicExtent { removed_until: BTreeMap<i32, Option<i64>>, is_compacted: bool });
implements!(TopicExtent: Clone + Debug + Eq + Send + Sync);

structure!(TopicGroup {
    include: JavaPattern,
    exclude: Option<JavaPattern>,
    settings: TopicSettings,
});
implements!(TopicGroup: Clone + Debug + Send + Sync);

structure!(TopicSettings {
    partitions: i32,
    replication_factor: i32,
    config: Vec<(String, String)>,
});
implements!(TopicSettings: Clone + Debug + Eq + Send + Sync);

structure!(Window { since: Option<i64>, until: Option<i64>, last: Option<i64> });
implements!(Window: Copy + Debug + Default + Eq + Send + Sync);

function!(sink::client_library_version() -> String);
function!(sink::fit(name: &str, value: &str) -> Fit);
async_fn!(sink::inspect_kafka(options: &KafkaOptions, patience: Duration) -> Result<BrokerFacts, BrokerTrouble>);
async_fn!(sink::inspect_service_bus(options: &ServiceBusOptions, entities: &[String], patience: Duration) -> Result<Vec<(String, EntityState)>, String>);
async_fn!(sink::last_values(options: &KafkaOptions, topic: &str, patience: Duration) -> Result<Option<HashMap<Vec<u8>, Vec<u8>>>, BrokerTrouble>);
function!(sink::partition_of(key: &[u8], partitions: u32) -> Option<u32>);
async_fn!([S: Send + 'static] sink::read_topic(options: &KafkaOptions, topic: &str, window: Window, patience: Duration, state: S, see: fn(&mut S, &SeenRecord<'_>) -> ControlFlow<()>) -> Result<(S, Option<TopicExtent>), BrokerTrouble>);
