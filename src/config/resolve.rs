//! The second configuration stage, which resolves raw keys to typed options for each module.

mod avro;
mod changes;
pub(super) mod cleanup;
mod connection_string;
mod converters;
mod cosmos;
mod cosmos_client;
mod documents;
mod eventhubs;
mod exactly_once;
mod gaps;
mod heartbeat;
mod kafka;
mod lists;
mod mapping;
pub(super) mod message;
pub(super) mod mysql;
mod naming;
mod narrowing;
mod offsets;
mod polling;
pub(super) mod read;
mod replaced_version;
mod router;
mod runtime;
mod schemas;
mod selection;
mod sink_type;
mod sinks;
mod source;
pub(super) mod sqlserver;
mod stores;
mod stream_parameters;
mod tokens;
mod topics;
mod tracing;
mod unsupported;
pub(super) mod worker;

use std::path::Path;
use std::sync::Arc;

use super::dialect::KeyConvention;
use super::memory::{MemorySettings, QUEUE_SIZE};
use super::options::names::MODE;
use super::raw::RawConfig;
use super::reader::ConfigReader;
use super::report::ConfigReport;
use super::transforms::Transforms;
use super::{
    Connector, ContextHeaders, DeliveryOptions, Http, Log, OnFatal, PoisonPolicy, Settings, check,
};
use crate::model::{HostPort, Naming, SourceKind};
use crate::router::TopicMap;
use naming::naming;
use selection::{TransformContext, add_unrouted, outboxes};
use sink_type::{ResolvedSink, dead_letter_topic};

const POSITION_HEADERS: &str = "outboxd.position.headers";

/// Resolves the whole configuration, reporting all problems in one pass. The name of `file` is the
/// default connector name.
pub(super) fn resolve(
    raw: &RawConfig,
    transforms: &Transforms,
    file: &Path,
    worker: Option<&Path>,
    report: &mut ConfigReport,
) -> Option<Connector> {
    let spelling = report.spelling().clone();
    let mut reader = ConfigReader::new(raw, report);
    let reader = &mut reader;
    let database = read::database(reader);
    let file_name = file.file_stem().unwrap_or_default().to_string_lossy();
    let name = reader.text("name").unwrap_or(&file_name).to_owned();
    let topic_prefix = match reader.configured_value(MODE) {
        Some(_) => Some(reader.text("topic.prefix").unwrap_or(&name)),
        None => reader.required(
            "topic.prefix",
            "specify the source's logical name, such as claims-db",
        ),
    };
    let topic_prefix = topic_prefix.map(str::to_owned);
    replaced_version::check(reader);
    let context_headers = changes::has_context_headers(reader, transforms);
    let changes = changes::resolve(reader, transforms).map(Arc::new);
    let position_headers = reader.boolean(POSITION_HEADERS);
    let decoding = transforms.read_decoding_options(reader, topic_prefix.as_deref());
    let expansion = router::expansion(reader, transforms.router_alias());
    let (source, default_topic) =
        read::resolve(reader, database, decoding.is_some(), expansion.flatten()).unzip();
    let default_topic = default_topic.flatten();
    let mut router = if transforms.sends_changes() {
        unsupported::check(reader, transforms);
        router::absent(reader)
    } else {
        router::options(reader, transforms.router_alias())
    };
    let message = message::options(reader, transforms.router_alias());
    let trace = tracing::options(reader, transforms);
    let reports_trace_column = tracing::is_undecided(reader, transforms);
    let sink = sinks::resolve(reader, topic_prefix.as_deref());
    router = router.zip(message).map(|(mut router, mut message)| {
        if sink.as_ref().is_some_and(|it| it.ignores_routed_names) {
            message.naming = Naming::Replaced;
        }
        message.trace = trace;
        message.reports_trace_column = reports_trace_column;
        router.set_message(message);
        router
    });
    if let Some(router) = &mut router {
        read::apply_router_defaults(reader, database, default_topic.clone(), router);
    }
    let is_server = raw.dialect() == KeyConvention::Server;
    if let (true, Some(router), Some(alias)) = (is_server, &mut router, transforms.router_alias()) {
        let routes_by_partition_id = (sinks::selected(reader).routes_by_partition_id)(reader);
        router::apply_server_sink_limits(reader, alias, router, routes_by_partition_id);
    }
    let convert = converters::options(reader, decoding.is_some(), transforms.sends_changes());
    let avro = avro::converters(reader);
    schemas::check(reader, convert.as_ref());
    let heartbeat =
        heartbeat::options(reader, topic_prefix.as_deref(), is_server, convert.as_ref());
    let topic_map = topic_map(reader);
    let delivery = delivery(reader);
    let on_fatal = reader.choice(
        "outboxd.on.fatal",
        &[("stay", Ok(OnFatal::Stay)), ("exit", Ok(OnFatal::Exit))],
    );
    let gap_audit = gaps::audit_options(reader);
    let poison = poison(reader, topic_prefix.as_deref());
    let log = log(reader);
    let (offsets, worker_offsets) = offsets::stores(reader, is_server);
    let names_offsets_topic = offsets::is_named_topic(reader, &offsets);
    let http = http(reader);
    check::check(raw, transforms, report);

    let ResolvedSink {
        driver,
        fixed_topic,
        null_values,
        ..
    } = sink?;
    let mut chain = transforms.chain()?;
    let mut source = source?;
    let (router, has_context) = (router?, context_headers?);
    let changes = changes?;
    if has_context {
        Arc::make_mut(&mut chain).set_context_headers(&ContextHeaders::NAMES);
    }
    let context = TransformContext {
        chain: Arc::clone(&chain),
        topic_prefix: topic_prefix.clone()?,
        topics: source.tables_mut().source_topics().clone(),
    };
    let reader = &mut ConfigReader::new(raw, report);
    let tables = source.tables_mut();
    let routed = outboxes(reader, tables.clone(), &router, &context);
    *tables = add_unrouted(reader, routed, transforms, Arc::clone(&changes), context);
    let changed_deletes = replaced_version::ask(reader, tables, &changes);
    let mut guesses = reader.take_guesses();
    guesses.retain(|_| !super::own_mapping::is_own_mapping(reader));
    source.add_messages(reader, convert.as_ref())?;
    source.set_router_columns(reader, &router);
    let map = match fixed_topic {
        Some(topic) => Some(TopicMap::to_one(topic)),
        None => topic_map?.or_else(|| {
            let is_routed = transforms.router_alias().is_some() || router.message().topic.is_some();
            default_topic.filter(|_| !is_routed).map(TopicMap::to_one)
        }),
    };
    if let Some(map) = map {
        chain = Arc::new(chain.with_topic_map(map));
    }
    if raw.source() != SourceKind::PostgresLog {
        Arc::make_mut(&mut chain).withhold_envelopes();
    }
    Arc::make_mut(&mut chain).set_naming(naming(reader));
    tracing::apply_condition(reader, transforms, Arc::make_mut(&mut chain));
    let topic_prefix = topic_prefix?;
    let logical_name = topic_prefix.clone();
    let common = Settings {
        name,
        file: file.to_owned(),
        worker: worker.map(Path::to_owned),
        router,
        changes,
        changed_deletes: changed_deletes.map(Arc::new),
        guesses: guesses.into(),
        transforms: chain,
        expansion: expansion?,
        decoding: decoding.unwrap_or_default(),
        convert: convert?,
        avro: avro?,
        context_headers: has_context.then_some(ContextHeaders { logical_name }),
        null_headers: !is_server,
        null_values,
        position_headers: position_headers? && reader.is_applicable(POSITION_HEADERS),
        heartbeat: heartbeat?,
        topic_prefix,
        sink: driver,
        transactions: None,
        delivery: delivery?,
        can_grow_window: false,
        on_fatal: on_fatal?,
        poison: poison?,
        gap_audit,
        snapshot_narrowing: Arc::new(narrowing::resolve(reader, database)),
        log: log?,
        offsets,
        worker_offsets,
        names_offsets_topic,
        worker_client: None,
        predecessor: None,
        http: http?,
        settings: raw.settings(),
        written: raw.written().clone(),
        spelling,
    };
    let mut config = source.with_common(common);
    exactly_once::apply(reader, &mut config);
    config.common_mut().can_grow_window = can_grow_window(reader, &config);
    Some(config)
}

/// Returns whether the connector sends a log at least once, with the default `max.queue.size`, to a
/// sink that gains from a larger one. A reconnection must still recognise all that it has sent (rule R4).
fn can_grow_window(reader: &ConfigReader<'_>, config: &Connector) -> bool {
    let queue_size = reader.configured_value(QUEUE_SIZE);
    queue_size.is_none_or(str::is_empty)
        && config.delivery.resume_transactions
            >= DeliveryOptions::MAX_GROWTH * config.delivery.max_queue_size
        && config.source().polled().is_none()
        && config.transactions.is_none()
        && config.sink.capabilities().gains_from_larger_window
}

/// Resolves `outboxd.topic.map`. The outer `None` means that a problem was reported.
fn topic_map(reader: &mut ConfigReader<'_>) -> Option<Option<TopicMap>> {
    const KEY: &str = "outboxd.topic.map";
    let Some(text) = reader.configured_value(KEY).filter(|text| !text.is_empty()) else {
        return Some(None);
    };
    match TopicMap::parse_with(text, naming(reader)) {
        Ok(map) => Some(Some(map)),
        Err(error) => {
            let fix = "use a comma-separated list of source=destination pairs, with *=topic for all other topics";
            reader.report_invalid(KEY, &error, fix);
            None
        }
    }
}

fn delivery(reader: &mut ConfigReader<'_>) -> Option<DeliveryOptions> {
    let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    /// The limit of Debezium's setting, which is a Java `int`. A larger value is a mistake.
    const MAX_QUEUE_SIZE: u64 = 2_147_483_647;
    /// The upper limit, which corresponds to 32 MB of memory (rule R5).
    const MAX_RESUME_TRANSACTIONS: u64 = 1_000_000;
    let events = reader.number(QUEUE_SIZE, 1..=MAX_QUEUE_SIZE).map(count);
    let memory = MemorySettings::read(reader);
    let resume_transactions = reader
        .number("outboxd.resume.transactions", 0..=MAX_RESUME_TRANSACTIONS)
        .map(count);
    let shutdown_timeout = reader.milliseconds("outboxd.shutdown.timeout.ms", 0);
    let server_shutdown_grace = reader.milliseconds("outboxd.server.shutdown.grace.ms", 0);
    let ready_max_unacknowledged = reader.milliseconds("outboxd.ready.max.unacknowledged.ms", 1);
    let memory = memory?;
    let mut options = DeliveryOptions {
        max_queue_size: events?,
        max_queue_bytes: memory.requested_queue_bytes(),
        resume_transactions: resume_transactions?,
        shutdown_timeout: shutdown_timeout?,
        server_shutdown_grace: server_shutdown_grace?,
        ready_max_unacknowledged: ready_max_unacknowledged?,
    };
    memory.apply(memory.budget, 1, &mut options);
    Some(options)
}

fn poison(reader: &mut ConfigReader<'_>, topic_prefix: Option<&str>) -> Option<PoisonPolicy> {
    let policies = [("stop", Ok(false)), ("dead-letter", Ok(true))];
    if !reader.choice("outboxd.poison.policy", &policies)? {
        return Some(PoisonPolicy::Stop);
    }
    let naming = naming(reader);
    dead_letter_topic(reader, naming, topic_prefix).map(PoisonPolicy::DeadLetter)
}

/// Resolves the Debezium Server logging settings.
fn log(reader: &mut ConfigReader<'_>) -> Option<Log> {
    // Quarkus also accepts the java.util.logging level names.
    let levels = [
        ("off", "off"),
        ("fatal", "error"),
        ("severe", "error"),
        ("error", "error"),
        ("warning", "warn"),
        ("warn", "warn"),
        ("info", "info"),
        ("config", "debug"),
        ("fine", "debug"),
        ("debug", "debug"),
        ("finer", "trace"),
        ("finest", "trace"),
        ("trace", "trace"),
        ("all", "trace"),
    ];
    let level = reader.choice(
        "quarkus.log.level",
        &levels.map(|(name, level_name)| (name, Ok(level_name))),
    )?;
    let names = [
        "quarkus.log.console.json.enabled",
        "quarkus.log.console.json",
    ];
    let configured = names
        .into_iter()
        .find(|name| reader.configured_value(name).is_some());
    let json = match configured {
        Some(name) => Some(reader.boolean(name)?),
        None => None,
    };
    Some(Log { level, json })
}

/// Resolves the HTTP endpoint. Returns `None` on error and `Some(None)` if it is disabled.
fn http(reader: &mut ConfigReader<'_>) -> Option<Option<Http>> {
    const PORT: &str = "outboxd.http.port";
    let host = reader.text("outboxd.http.host")?;
    if reader.text(PORT)?.eq_ignore_ascii_case("off") {
        return Some(None);
    }
    let fix = "specify a port such as 8080, 0 for any free port, or off to run without metrics";
    let port = reader.parse_with(PORT, fix, str::parse::<u16>)?;
    let verbs = reader.boolean("outboxd.http.verbs")?;
    let HostPort { host, port } = HostPort::new(host, port);
    Some(Some(Http { host, port, verbs }))
}
