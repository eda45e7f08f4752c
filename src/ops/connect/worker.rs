//! Worker-level endpoints of the Connect API: plugins and loggers.

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::{Path, Query, State as Shared};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, put};
use serde_json::{Value, json};
use tracing::level_filters::LevelFilter;

use super::{ApiError, ApiResult, VERSION, not_found, with_trailing_slashes};
use crate::model::ConnectorClass;
use crate::ops::http::{AppState, json};
use crate::ops::log_levels;

/// Class and type of each plugin that is not a connector.
const NON_CONNECTOR_PLUGINS: [(&str, &str); 8] = [
    (
        "io.debezium.transforms.outbox.EventRouter",
        "transformation",
    ),
    (
        "org.apache.kafka.connect.converters.ByteArrayConverter",
        "converter",
    ),
    ("org.apache.kafka.connect.json.JsonConverter", "converter"),
    (
        "org.apache.kafka.connect.storage.StringConverter",
        "converter",
    ),
    (
        "org.apache.kafka.connect.storage.SimpleHeaderConverter",
        "header_converter",
    ),
    (
        "org.apache.kafka.connect.transforms.predicates.HasHeaderKey",
        "predicate",
    ),
    (
        "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone",
        "predicate",
    ),
    (
        "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
        "predicate",
    ),
];

/// Returns the routes that change the worker's state.
pub(super) fn control_routes() -> Router<AppState> {
    with_trailing_slashes([("/admin/loggers/{logger}", put(set_level))])
}

/// Returns the read-only worker routes.
pub(super) fn routes() -> Router<AppState> {
    with_trailing_slashes([
        ("/connector-plugins", get(plugins)),
        ("/connector-plugins/{plugin}/config", get(options)),
        ("/connector-plugins/{plugin}/config/validate", put(validate)),
        ("/admin/loggers", get(loggers)),
        ("/admin/loggers/{logger}", get(logger)),
    ])
}

/// Returns the distinct connector classes in this process.
fn connector_classes(state: &AppState) -> impl Iterator<Item = &'static str> {
    let connectors = state.monitor.connectors();
    let is_used = move |class: &ConnectorClass| {
        connectors
            .iter()
            .any(|connector| connector.class() == *class)
    };
    let classes = ConnectorClass::ALL.into_iter().filter(is_used);
    classes.map(|class| class.name)
}

async fn plugins(
    Shared(state): Shared<AppState>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    let plugin =
        |(class, kind): (&str, &str)| json!({"class": class, "type": kind, "version": VERSION});
    let sources = connector_classes(&state).map(|class| plugin((class, "source")));
    let mut plugins: Vec<Value> = sources.collect();
    let connectors_only = query.get("connectorsOnly");
    if connectors_only.is_some_and(|connectors_only| !connectors_only.eq_ignore_ascii_case("true"))
    {
        plugins.extend(NON_CONNECTOR_PLUGINS.map(plugin));
    }
    json(StatusCode::OK, &plugins)
}

/// Checks that a plugin exists, matching its full or simple class name as Connect does.
fn find_plugin(state: &AppState, plugin: &str) -> Result<(), ApiError> {
    let is_match = |class: &str| {
        let name = class.rsplit('.').next().unwrap_or(class);
        class == plugin || name == plugin || name.strip_suffix("Connector") == Some(plugin)
    };
    let mut classes = NON_CONNECTOR_PLUGINS
        .iter()
        .map(|(class, _)| *class)
        .chain(connector_classes(state));
    match classes.any(is_match) {
        true => Ok(()),
        false => Err(not_found(format!("Unknown plugin {plugin}."))),
    }
}

async fn options(Shared(state): Shared<AppState>, Path(plugin): Path<String>) -> ApiResult {
    find_plugin(&state, &plugin)?;
    let message = "run `outboxd explain --all` to list the options";
    Err(not_found(message.to_owned()))
}

async fn validate(Shared(state): Shared<AppState>, Path(plugin): Path<String>) -> ApiResult {
    find_plugin(&state, &plugin)?;
    let message = "run `outboxd explain FILE` and `outboxd check FILE` to validate a configuration";
    Err(ApiError(StatusCode::METHOD_NOT_ALLOWED, message.to_owned()))
}

/// Name of the root logger, which applies to all modules without their own level.
const ROOT_LOGGER: &str = "root";

fn level(level: &str) -> Value {
    json!({"level": level.to_uppercase(), "last_modified": null})
}

fn all_levels() -> BTreeMap<String, Value> {
    let root = LevelFilter::current();
    let modules = log_levels::module_levels().into_iter();
    let mut levels: BTreeMap<String, Value> = modules
        .map(|(module, module_level)| (module, level(&module_level)))
        .collect();
    levels.insert(ROOT_LOGGER.to_owned(), level(&root.to_string()));
    levels
}

async fn loggers() -> Response {
    json(StatusCode::OK, &all_levels())
}

async fn logger(Path(logger): Path<String>) -> ApiResult {
    match all_levels().get(&logger) {
        Some(level) => Ok(json(StatusCode::OK, level)),
        None => Err(not_found(format!("Logger {logger} not found."))),
    }
}

/// Sets a log level until the next restart. As in Connect, Log4j level names are accepted and the
/// response lists the changed loggers.
async fn set_level(
    Path(logger): Path<String>,
    Query(query): Query<BTreeMap<String, String>>,
    body: String,
) -> ApiResult {
    let bad_request = |message: &str| ApiError(StatusCode::BAD_REQUEST, message.to_owned());
    let requested_level: BTreeMap<String, String> = serde_json::from_str(&body)
        .map_err(|_| bad_request("expected a body such as {\"level\": \"DEBUG\"}"))?;
    let requested_level = requested_level
        .get("level")
        .ok_or_else(|| bad_request("Desired 'level' parameter was not specified in request."))?;
    let level = match requested_level.to_uppercase().as_str() {
        "FATAL" | "ERROR" => "error",
        "WARN" => "warn",
        "INFO" => "info",
        "DEBUG" => "debug",
        "TRACE" | "ALL" => "trace",
        "OFF" => "off",
        _ => return Err(not_found(format!("Invalid log level '{requested_level}'."))),
    };
    let is_module = logger.starts_with("outboxd")
        && logger
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_:".contains(c));
    let module = match logger.as_str() {
        ROOT_LOGGER => None,
        module if is_module => Some(module),
        _ => return Err(not_found(format!("Logger {logger} not found."))),
    };
    log_levels::set(module, level).map_err(|reason| bad_request(&reason))?;
    tracing::warn!("Log level of {logger} set to {level} over HTTP, until the next restart.");
    match query.get("scope").map(String::as_str) {
        Some("cluster") => Ok(StatusCode::NO_CONTENT.into_response()),
        _ => Ok(json(StatusCode::OK, &[logger])),
    }
}
