//! The subset of Kafka Connect's REST API that scripts use to monitor and control Debezium.
//!
//! It supports listing connectors, reading their status, and pausing, resuming and restarting them
//! (Kafka documentation, "Kafka Connect", "REST API"). Responses and errors match Connect 4.4.
//!
//! Each connector has exactly one task. A connector from a file cannot be changed; in worker mode,
//! `registration` creates, changes and deletes the others.

mod body;
mod events;
mod lifecycle;
mod loggers;
mod plugins;
mod registration;
mod report;
mod status;

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, Query, Request, State as Shared};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, put};
use serde::Serialize;
use serde_json::{Value, json};

use super::http::{AppState, json};
use super::{ConnectorStatus, IdleState, Monitor, Registration, WorkerStatus};
use crate::model::{Cause, ConnectorClass};
use status::StatusResponse;

pub use events::{EventFinder, EventQuery, FoundEvent};

/// The Kafka Connect version that this API emulates.
const CONNECT_VERSION: &str = "4.4.0";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How long a read, and a change, waits for a starting worker. Scripts often send a change only once.
const READ_WAIT: Duration = Duration::from_secs(5);
const CHANGE_WAIT: Duration = Duration::from_secs(60);

/// Returns the routes of the Connect API.
pub(super) fn routes(state: &AppState) -> Router<AppState> {
    use registration::{create, delete, patch, reject_change, replace, stop};
    let connector_routes = [
        (
            "/connectors",
            get(connectors).post(create).fallback(reject_change),
        ),
        (
            "/connectors/{name}",
            get(connector).delete(delete).fallback(reject_change),
        ),
        (
            "/connectors/{name}/config",
            get(config)
                .put(replace)
                .patch(patch)
                .fallback(reject_change),
        ),
        ("/connectors/{name}/status", get(status)),
        ("/connectors/{name}/tasks", get(tasks)),
        ("/connectors/{name}/tasks/{task}/status", get(task_status)),
        ("/connectors/{name}/topics", get(topics)),
        (
            "/connectors/{name}/topics/reset",
            put(registration::reset_topics),
        ),
        ("/connectors/{name}/events", get(events::events)),
        (
            "/connectors/{name}/offsets",
            get(offsets).fallback(registration::reject_offset_change),
        ),
        ("/connectors/{name}/stop", put(stop)),
    ];
    with_trailing_slashes(connector_routes)
        .merge(plugins::routes())
        .merge(lifecycle::routes(state))
        .route_layer(from_fn_with_state(state.clone(), wait_for_worker))
        .route("/health", get(health))
        .merge(loggers::routes())
}

/// Delays a request until a worker knows its connectors, including the latest changes through other
/// replicas, so that none is reported as missing or outdated.
async fn wait_for_worker(
    Shared(state): Shared<AppState>,
    request: Request,
    next: Next,
) -> ApiResult {
    let is_read = request.method() == Method::GET;
    wait_until_loaded(
        &state.monitor,
        if is_read { READ_WAIT } else { CHANGE_WAIT },
    )
    .await?;

    if let Some(registrar) = &state.registrar {
        registrar.catch_up().await;
    }
    Ok(next.run(request).await)
}

async fn wait_until_loaded(monitor: &Monitor, timeout: Duration) -> Result<(), ApiError> {
    let Some(worker) = monitor.worker() else {
        return Ok(());
    };
    let result = worker.wait_until_loaded(timeout).await;
    result.map_err(|problem| ApiError(StatusCode::SERVICE_UNAVAILABLE, problem.detail))
}

/// Registers each path both with and without a trailing slash.
fn with_trailing_slashes<const N: usize>(
    paths: [(&str, MethodRouter<AppState>); N],
) -> Router<AppState> {
    let paths = paths.into_iter();
    paths.fold(Router::new(), |router, (path, methods)| {
        let with_slash = format!("{path}/");
        router
            .route(path, methods.clone())
            .route(&with_slash, methods)
    })
}

/// Responds to `GET /` for non-browser clients, which use the version to detect API features.
pub(super) async fn root(monitor: &Monitor) -> ApiResult {
    wait_until_loaded(monitor, READ_WAIT).await?;
    let connectors = monitor.connectors();
    let cluster = connectors.iter().find_map(ConnectorStatus::cluster);
    let cluster = monitor.worker().and_then(|it| it.cluster_id()).or(cluster);
    let body = json!({
        "version": CONNECT_VERSION,
        "commit": super::COMMIT,
        "kafka_cluster_id": cluster,
        "outboxd": VERSION,
    });
    Ok(json(StatusCode::OK, &body))
}

async fn health(Shared(state): Shared<AppState>) -> Response {
    if let Some(problem) = state.monitor.worker_problem() {
        let (code, status) = if state.monitor.worker().is_some_and(WorkerStatus::is_standby) {
            (StatusCode::OK, "healthy")
        } else if problem.cause == Cause::Starting.name() {
            (StatusCode::SERVICE_UNAVAILABLE, "starting")
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "unhealthy")
        };
        return json(code, &json!({"status": status, "message": problem.detail}));
    }
    let message = "Worker has completed startup and is ready to handle requests.";
    json(
        StatusCode::OK,
        &json!({"status": "healthy", "message": message}),
    )
}

/// An error response in the format of Connect's `ErrorMessage`.
pub(super) struct ApiError(pub(super) StatusCode, pub(super) String);

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = json!({"error_code": self.0.as_u16(), "message": self.1});
        json(self.0, &body)
    }
}

fn not_found(message: String) -> ApiError {
    ApiError(StatusCode::NOT_FOUND, message)
}

/// Fallback handler for unknown paths.
pub(super) async fn unknown_path() -> Response {
    not_found("HTTP 404 Not Found".to_owned()).into_response()
}

/// Fallback handler for unsupported methods.
pub(super) async fn unknown_method() -> Response {
    let message = "HTTP 405 Method Not Allowed".to_owned();
    ApiError(StatusCode::METHOD_NOT_ALLOWED, message).into_response()
}

fn find_connector(state: &AppState, name: &str) -> Result<ConnectorStatus, ApiError> {
    let connector = state.connector(name);
    connector.ok_or_else(|| not_found(format!("Connector {name} not found")))
}

/// Refuses a command that only the replica which runs the connector can carry out.
fn require_own(state: &AppState, connector: &ConnectorStatus) -> Result<(), ApiError> {
    let Some(report) = state.monitor.foreign_report(connector) else {
        return Ok(());
    };
    let message = format!(
        "nothing was changed, because replica {} runs connector {}; send the request there",
        report.worker_id,
        connector.name()
    );
    Err(ApiError(StatusCode::CONFLICT, message))
}

/// Returns whether the connector is in the config topic, and not in a file.
fn is_registered(connector: &ConnectorStatus) -> bool {
    matches!(connector.registration(), Some(Registration::Stored { .. }))
}

/// Returns the state of a registered connector that does not run.
fn idle_state(connector: &ConnectorStatus) -> Option<IdleState> {
    match connector.registration()? {
        Registration::Stored { state, .. } => *state,
        Registration::File(_) => None,
    }
}

/// Returns the connector's type. As in Connect, that of a class which is not installed is unknown.
fn connector_type(connector: &ConnectorStatus) -> &'static str {
    let class = connector.info().settings.get(ConnectorClass::KEY);
    let is_foreign = class.is_none_or(|class| ConnectorClass::find(class.trim()).is_none());
    match is_foreign && idle_state(connector).is_some() {
        true => "unknown",
        false => "source",
    }
}

// === Read-only endpoints ===

#[derive(Serialize)]
struct ConnectorResponse {
    name: String,
    config: BTreeMap<String, String>,
    tasks: Vec<TaskId>,
    #[serde(rename = "type")]
    kind: &'static str,
}

#[derive(Serialize)]
struct TaskId {
    connector: String,
    task: u32,
}

impl ConnectorResponse {
    fn new(connector: &ConnectorStatus) -> Self {
        let info = connector.info();
        let mut config = match connector.registration() {
            Some(Registration::Stored { config, .. }) => config.clone(),
            _ => info.settings.clone(),
        };
        config.insert("name".to_owned(), info.name.clone());
        let has_task = idle_state(connector) != Some(IdleState::Stopped);
        let task = has_task.then(|| TaskId {
            connector: info.name.clone(),
            task: 0,
        });
        Self {
            name: info.name.clone(),
            config,
            tasks: Vec::from_iter(task),
            kind: connector_type(connector),
        }
    }
}

async fn connectors(
    Shared(state): Shared<AppState>,
    Query(query): Query<Vec<(String, String)>>,
) -> Response {
    let is_expanded = |section: &str| {
        let mut query = query.iter();
        query.any(|(key, value)| key == "expand" && value == section)
    };
    let (with_status, with_info) = (is_expanded("status"), is_expanded("info"));
    let connectors = state.monitor.connectors();
    if !query.iter().any(|(key, _)| key == "expand") {
        let names = connectors
            .iter()
            .map(|connector| connector.info().name.clone());
        return json(StatusCode::OK, &names.collect::<Vec<_>>());
    }
    let mut response = serde_json::Map::new();
    for connector in &connectors {
        let mut expanded = serde_json::Map::new();
        if with_status {
            let status = StatusResponse::new(connector, state.report_on(connector));
            expanded.insert("status".to_owned(), json!(status));
        }
        if with_info {
            expanded.insert("info".to_owned(), json!(ConnectorResponse::new(connector)));
        }
        response.insert(connector.info().name.clone(), Value::Object(expanded));
    }
    json(StatusCode::OK, &response)
}

pub(super) type ApiResult = Result<Response, ApiError>;

async fn connector(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    Ok(json(
        StatusCode::OK,
        &ConnectorResponse::new(&find_connector(&state, &name)?),
    ))
}

async fn config(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    let info = ConnectorResponse::new(&find_connector(&state, &name)?);
    Ok(json(StatusCode::OK, &info.config))
}

async fn tasks(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    let connector = find_connector(&state, &name)?;
    let info = ConnectorResponse::new(&connector);
    let mut config = info.config;
    config.insert("task.class".to_owned(), connector.class().task.to_owned());
    let tasks = info
        .tasks
        .iter()
        .map(|id| json!({"id": id, "config": config}));
    Ok(json(StatusCode::OK, &Vec::from_iter(tasks)))
}

async fn topics(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    // Connect responds with an empty list, not an error, for an unknown connector.
    let connector = state.connector(&name);
    let topics = connector.map_or_else(Vec::new, |connector| state.report_on(&connector).topics);
    Ok(json(StatusCode::OK, &json!({name: {"topics": topics}})))
}

/// Returns the confirmed LSN.
///
/// The response uses Debezium's offset format, although the position is stored only in the slot.
async fn offsets(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    let connector = find_connector(&state, &name)?;
    let confirmed = state.report_on(&connector).lsn;
    let offsets: Vec<Value> = confirmed
        .into_iter()
        .map(|lsn| {
            json!({
                "partition": {"server": connector.info().topic_prefix},
                "offset": {"lsn": lsn},
            })
        })
        .collect();
    Ok(json(StatusCode::OK, &json!({"offsets": offsets})))
}

async fn status(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    let connector = state.connector(&name);
    let connector =
        connector.ok_or_else(|| not_found(format!("No status found for connector {name}")))?;
    let status = StatusResponse::new(&connector, state.report_on(&connector));
    Ok(json(StatusCode::OK, &status))
}

async fn task_status(
    Shared(state): Shared<AppState>,
    Path((name, task)): Path<(String, String)>,
) -> ApiResult {
    // The only task has id 0.
    let connector = state.connector(&name).filter(|_| task == "0");
    let status = connector.and_then(|connector| {
        let mut status = StatusResponse::new(&connector, state.report_on(&connector));
        status.tasks.pop()
    });
    let status =
        status.ok_or_else(|| not_found(format!("No status found for task {name}-{task}")))?;
    Ok(json(StatusCode::OK, &status))
}
