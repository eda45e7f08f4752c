//! `outboxd::config` as released in 7c445c1. Never edit this file.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use outboxd::config::properties::{MalformedEscape, Property};
use outboxd::config::{
    AnyConfig, ChangeTables, Common, Config, ConfigErrors, ConfigFinding, ContextHeaders,
    CosmosConfig, Delivery, EnvFileError, Environment, Explained, Explanation, FirstChange,
    Heartbeat, Http, Instances, KnownOption, Layer, Loaded, Log, OffsetStore, OnFatal, OnRefusal,
    Origin, PoisonPolicy, Polling, Section, SqlServerConfig, Standing, Status, properties,
};
use outboxd::convert::Expansion;
use outboxd::model::{TableName, TopicName};
use outboxd::router::Chain;
use outboxd::sink::SinkOptions;
use outboxd::source::cosmos::CosmosOptions;
use outboxd::source::postgres::{QueueOptions, SourceOptions};
use outboxd::source::sqlserver::SqlServerOptions;
use outboxd::{config, convert, router};
use serde::Serialize;

enumeration!(AnyConfig { Postgres(Config), SqlServer(SqlServerConfig), Cosmos(CosmosConfig) });
implements!(AnyConfig: Clone + Debug + Deref<Target = Common> + From<Config> + Send + Sync);
function!(AnyConfig::into_postgres(this: AnyConfig) -> Option<Config>);

structure!(ChangeTables {
    kept_in: TableName,
    first: FirstChange,
    pause: Duration
});
implements!(ChangeTables: Clone + Debug + Eq + Send + Sync);

structure!(Common {
    name: String,
    file: PathBuf,
    worker: Option<PathBuf>,
    router: router::Options,
    transforms: Arc<Chain>,
    expansion: Option<Expansion>,
    decoding: Expansion,
    convert: convert::Options,
    context_headers: Option<ContextHeaders>,
    topic_prefix: String,
    sink: SinkOptions,
    delivery: Delivery,
    on_fatal: OnFatal,
    null_headers: bool,
    null_values: bool,
    position_headers: bool,
    heartbeat: Option<Heartbeat>,
    poison: PoisonPolicy,
    log: Log,
    offsets: OffsetStore,
    http: Option<Http>,
    settings: BTreeMap<String, String>,
});
implements!(Common: Clone + Send + Sync);
function!(Common::converters(this: &Common) -> String);

structure!(Config {
    source: SourceOptions,
    polling: Option<Polling>,
    cleanup_after: Option<Duration>,
    common: Common,
});
implements!(Config: Clone + Debug + DerefMut + Deref<Target = Common> + Send + Sync);
iterator_fn!(Config::token_expiries(this: &Config) -> impl Iterator<Item = (&'static str, SystemTime)>);

implements!(ConfigErrors: Clone + Eq + std::error::Error + Send + Sync);
function!(ConfigErrors::problems(this: &ConfigErrors) -> &[ConfigFinding]);

structure!(ConfigFinding {
    origin: Origin,
    key: String,
    what: String,
    remedy: String
});
implements!(ConfigFinding: Clone + Debug + Display + Ord + Send + Sync);

structure!(ContextHeaders {
    logical_name: String
});
implements!(ContextHeaders: Clone + Debug + Eq + Send + Sync);
constant!(ContextHeaders::NAMES: [&str; 4]);

structure!(CosmosConfig {
    source: CosmosOptions,
    polling: Polling,
    common: Common
});
implements!(CosmosConfig: Clone + Send + Sync);

structure!(Delivery {
    max_queue_size: usize,
    max_queue_bytes: usize,
    resume_transactions: usize,
    shutdown_timeout: Duration,
    server_shutdown_grace: Duration,
    ready_max_unacknowledged: Duration,
});
implements!(Delivery: Copy + Debug + Eq + Send + Sync);

same_type!(config::DeliveryOptions, Delivery);

enumeration!(EnvFileError {
    Unreadable { file: PathBuf, source: std::io::Error },
    Malformed { file: PathBuf, reason: _ },
});
implements!(EnvFileError: std::error::Error + Send + Sync);

implements!(Environment: Clone + Debug + Default + From<[(&'static str, &'static str); 2]> + FromIterator<(&'static str, String)> + FromIterator<(String, String)> + Send + Sync);
function!(Environment::of_process() -> Environment);
function!(Environment::with_file(this: Environment, path: &Path) -> Result<Environment, EnvFileError>);
function!(Environment::get(this: &Environment, name: &str) -> Option<&str>);
iterator_fn!(Environment::iter(this: &Environment) -> impl Iterator<Item = (&str, &str)>);
function!(Environment::is_of_server(this: &Environment) -> bool);

structure!(Explained {
    key: String,
    value: String,
    origin: String,
    status: Standing,
    why: String,
    meaning: String,
});
implements!(Explained: Clone + Debug + Eq + Serialize + Send + Sync);

structure!(Explanation {
    form: &'static str,
    properties: Vec<Explained>,
    problems: Vec<String>,
    warnings: Vec<String>,
    differences: Vec<String>,
});
implements!(Explanation: Debug + Serialize + Send + Sync);

same_type!(config::Finding, ConfigFinding);

enumeration!(FirstChange { Oldest, Next });
implements!(FirstChange: Copy + Debug + Eq + Send + Sync);

structure!(Heartbeat {
    every: Duration,
    topic: TopicName,
    partition: Option<i32>,
    action: Option<String>,
});
implements!(Heartbeat: Clone + Debug + Eq + Send + Sync);

structure!(Http {
    host: String,
    port: u16,
    verbs: bool
});
implements!(Http: Clone + Debug + Eq + Send + Sync);

enumeration!(Instances { Single, Keys, Any });
implements!(Instances: Copy + Debug + Eq + Send + Sync);

structure!(KnownOption {
    section: Section,
    key: &'static str,
    default: &'static str,
    status: Status,
    meaning: &'static str,
});
implements!(KnownOption: Copy + Debug + Send + Sync);

enumeration!(Layer {
    Worker,
    Connector,
    Set
});
implements!(Layer: Copy + Debug + Ord + Send + Sync);

structure!(Loaded { config: AnyConfig, warnings: Vec<ConfigFinding> });
implements!(Loaded: Clone + Debug + Send + Sync);

structure!(Log { level: &'static str, json: Option<bool> });
implements!(Log: Copy + Debug + Eq + Send + Sync);

constant!(config::OPTIONS: &[KnownOption]);

enumeration!(OffsetStore { Topic(String), File(PathBuf), Elsewhere(String) });
implements!(OffsetStore: Clone + Debug + Eq + Send + Sync);

enumeration!(OnFatal { Stay, Exit });
implements!(OnFatal: Copy + Debug + Eq + Send + Sync);

enumeration!(OnRefusal { Hold, Skip });
implements!(OnRefusal: Copy + Debug + Eq + Send + Sync);

implements!(Origin: Clone + Debug + Default + Display + Ord + Send + Sync);
function!(Origin::layer(this: &Origin) -> Layer);

enumeration!(PoisonPolicy { Stop, DeadLetter(TopicName) });
implements!(PoisonPolicy: Clone + Debug + Eq + Send + Sync);

structure!(Polling {
    instances: Instances,
    shortest_pause: Duration,
    longest_pause: Duration,
    on_refusal: OnRefusal,
    queue: QueueOptions,
});
implements!(Polling: Clone + Debug + Eq + Send + Sync);

enumeration!(Section {
    Connector,
    SqlServer,
    Router,
    Converter,
    Client,
    Worker,
    Own
});
implements!(Section: Copy + Debug + Eq + Send + Sync);

structure!(SqlServerConfig {
    source: SqlServerOptions,
    polling: Option<Polling>,
    changes: ChangeTables,
    common: Common,
});
implements!(SqlServerConfig: Clone + Deref<Target = Common> + Send + Sync);

enumeration!(Standing {
    Honoured,
    Better,
    NoEffect,
    Refused,
    Overridden,
    Unknown
});
implements!(Standing: Copy + Debug + Eq + Serialize + Send + Sync);
const_fn!(Standing::words(this: Standing) -> &'static str);

enumeration!(Status {
    Honoured,
    NoEffect(&'static str),
    Better(&'static str),
    Overruled(&'static str),
    Instead(&'static str, &'static str),
    Renamed(&'static str),
    OnlyDefault(&'static str),
    Refused(&'static str),
});
implements!(Status: Copy + Debug + Eq + Send + Sync);

function!(config::explain(connector: &Path, worker: Option<&Path>, overrides: &[String], environment: &Environment) -> Explanation);
function!(config::keys_of(bytes: Vec<u8>) -> Result<Vec<(String, usize)>, usize>);
function!(config::load(connector: &Path, worker: Option<&Path>, overrides: &[String], environment: &Environment) -> Result<Loaded, ConfigErrors>);
function!(config::load_all(connectors: &[PathBuf], worker: Option<&Path>, overrides: &[String], environment: &Environment) -> Result<(Vec<AnyConfig>, Vec<ConfigFinding>), ConfigErrors>);
function!(config::names_a_connector(path: &Path) -> bool);
function!(config::reference() -> String);

structure!(MalformedEscape { line: usize });
implements!(MalformedEscape: Copy + Eq + std::error::Error + Send + Sync);

structure!(Property {
    key: String,
    value: String,
    line: usize
});
implements!(Property: Debug + Eq + Send + Sync);

function!(properties::parse(text: &str) -> Result<Vec<Property>, MalformedEscape>);
