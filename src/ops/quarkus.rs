//! Health endpoints compatible with Debezium Server, so that existing probes keep working.
//!
//! Paths and responses follow MicroProfile Health (Quarkus documentation, "SmallRye Health").

use axum::Router;
use axum::extract::State as Shared;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use serde_json::{Value, json};

use super::HealthResponse;
use super::http::{AppState, json};

/// Returns the `/q/health` routes.
pub(super) fn routes() -> Router<AppState> {
    Router::new()
        .route("/q/health", get(overall))
        .route("/q/health/live", get(live))
        .route("/q/health/ready", get(ready))
        // If the process responds at all, it has started.
        .route("/q/health/started", get(always_up))
        .route("/q/health/well", get(always_up))
}

async fn overall(Shared(state): Shared<AppState>) -> Response {
    // Readiness implies liveness.
    respond(&state.monitor.ready())
}

async fn live(Shared(state): Shared<AppState>) -> Response {
    respond(&state.monitor.live())
}

async fn ready(Shared(state): Shared<AppState>) -> Response {
    respond(&state.monitor.ready())
}

async fn always_up() -> Response {
    json(StatusCode::OK, &json!({"status": "UP", "checks": []}))
}

fn respond(health: &HealthResponse) -> Response {
    let label = |ok| if ok { "UP" } else { "DOWN" };
    let checks: Vec<Value> = health
        .connectors()
        .iter()
        .map(|state| {
            // Debezium Server has a single connector, whose check is named "debezium".
            let name = match health.connectors().len() {
                1 => "debezium",
                _ => state.connector.as_str(),
            };
            match &state.reason {
                None => json!({"name": name, "status": label(state.ok)}),
                Some(reason) => {
                    let data = json!({"reason": reason});
                    json!({"name": name, "status": label(state.ok), "data": data})
                }
            }
        })
        .collect();
    let status = match health.ok {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    json(
        status,
        &json!({"status": label(health.ok), "checks": checks}),
    )
}
