//! Endpoints that pause, resume and restart connectors, and that skip a blocker.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Query, State as Shared};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::{post, put};
use tokio::time::{sleep, timeout};

use super::body::{bad_request, read_object};
use super::registration::store;
use super::status::StatusResponse;
use super::{
    ApiError, ApiResult, find_connector, is_registered, loggers, not_found, require_own,
    with_trailing_slashes,
};
use crate::model::TargetState;
use crate::ops::access::guard_control;
use crate::ops::http::{AppState, json};
use crate::ops::pause::PauseFailure;
use crate::ops::{ConnectorChange, ConnectorStatus, Involvement};

/// The time for which a pause waits for the active replica's report. That replica may have been killed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the routes that change state, all protected by the access check.
pub(super) fn routes(state: &AppState) -> Router<AppState> {
    let paths = [
        ("/connectors/{name}/pause", put(pause)),
        ("/connectors/{name}/resume", put(resume)),
        ("/connectors/{name}/restart", post(restart)),
        ("/connectors/{name}/skip", post(skip)),
        (
            "/connectors/{name}/tasks/{task}/restart",
            post(restart_task),
        ),
    ];
    with_trailing_slashes(paths)
        .merge(loggers::control_routes())
        .layer(from_fn_with_state(state.clone(), guard_control))
}

async fn pause(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    set_target(&state, &name, TargetState::Paused).await
}

async fn resume(Shared(state): Shared<AppState>, Path(name): Path<String>) -> ApiResult {
    set_target(&state, &name, TargetState::Started).await
}

/// An extension of Connect's API.
async fn skip(
    Shared(state): Shared<AppState>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    let connector = find_connector(&state, &name)?;
    let request = read_object(&headers, body).await?;
    let field = |name: &str| {
        let text = request.get(name).and_then(|value| value.as_str());
        text.ok_or_else(|| bad_request(format!("the body needs the string \"{name}\"")))
    };

    // Replicas that take turns at a blocker can each skip it.
    if connector.blockers().is_empty() {
        require_own(&state, &connector)?;
    }
    let skip = connector.skip_blocker(field("id")?, field("table")?, field("reason")?);
    skip.await
        .map_err(|refusal| ApiError(StatusCode::CONFLICT, refusal.to_string()))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn set_target(state: &AppState, name: &str, target: TargetState) -> ApiResult {
    let unknown = || not_found(format!("Unknown connector {name}"));
    match state.connector(name).filter(|it| !is_registered(it)) {
        Some(connector) => {
            let request = connector.pause_replicas(target == TargetState::Paused);
            request.await.map_err(to_api_error)?;
        }
        None => {
            store(state, name, ConnectorChange::SetTarget(target), unknown).await?;
            if target == TargetState::Paused {
                let _ = timeout(REPORT_TIMEOUT, wait_for_other_reader(state, name)).await;
            }
        }
    }
    Ok(StatusCode::ACCEPTED.into_response())
}

/// Waits until no other replica reports that it reads the connector's source.
async fn wait_for_other_reader(state: &AppState, name: &str) {
    while let Some(connector) = state.connector(name)
        && let Some(report) = state.monitor.foreign_report(&connector)
        && report.involvement == Involvement::Reading
    {
        sleep(REPORT_CHECK_INTERVAL).await;
    }
}

fn to_api_error(failure: PauseFailure) -> ApiError {
    let status = match failure {
        PauseFailure::MissesReplica => StatusCode::CONFLICT,
        PauseFailure::NotStored(_) | PauseFailure::NotObeyed => StatusCode::SERVICE_UNAVAILABLE,
    };
    ApiError(status, failure.to_string())
}

/// Restarts a connector. A registered one restarts in every replica, because another may be the one
/// that delivers.
async fn request_restart(
    state: &AppState,
    connector: &ConnectorStatus,
    only_failed: bool,
) -> Result<(), ApiError> {
    let name = connector.name();
    if is_registered(connector) {
        let unknown = || not_found(format!("Unknown connector: {name}"));
        store(
            state,
            name,
            ConnectorChange::Restart { only_failed },
            unknown,
        )
        .await?;
    } else if !only_failed || connector.task_failure().is_some() {
        connector.control().restart();
    }
    Ok(())
}

fn find_for_restart(state: &AppState, name: &str) -> Result<ConnectorStatus, ApiError> {
    let connector = state.connector(name);
    connector.ok_or_else(|| not_found(format!("Unknown connector: {name}")))
}

/// Restarts the connector.
///
/// Without `includeTasks`, Connect restarts the connector but not its task; outboxd makes no such
/// distinction. The response includes the status if `includeTasks` or `onlyFailed` is set.
async fn restart(
    Shared(state): Shared<AppState>,
    Path(name): Path<String>,
    Query(query): Query<BTreeMap<String, String>>,
) -> ApiResult {
    let connector = find_for_restart(&state, &name)?;
    let is_set = |key: &str| {
        let value = query.get(key);
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    };
    let (only_failed, with_tasks) = (is_set("onlyFailed"), is_set("includeTasks"));
    let status = StatusResponse::new(&connector, state.report_on(&connector));
    let is_failed = status.has_failed_task();
    request_restart(&state, &connector, only_failed).await?;
    if only_failed && !is_failed {
        return Ok(json(StatusCode::ACCEPTED, &status));
    }
    match only_failed || with_tasks {
        true => Ok(json(StatusCode::ACCEPTED, &status.restarting())),
        false => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

async fn restart_task(
    Shared(state): Shared<AppState>,
    Path((name, task)): Path<(String, String)>,
) -> ApiResult {
    let connector = find_for_restart(&state, &name)?;
    if task != "0" {
        return Err(not_found(format!("Unknown task: {name}-{task}")));
    }
    request_restart(&state, &connector, false).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
