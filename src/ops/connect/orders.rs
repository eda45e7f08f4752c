use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::Router;
use axum::extract::{ConnectInfo, Path, Query, Request, State as Shared};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{post, put};

use super::status::Status;
use super::{Answer, Refused, at, missing, worker};
use crate::model::client_address;
use crate::ops::ConnectorStatus;
use crate::ops::health::State;
use crate::ops::http::{Endpoint, json};

/// What is done to a connector.
pub(super) fn routes(endpoint: &Endpoint) -> Router<Endpoint> {
    let paths = [
        ("/connectors/{name}/pause", put(pause)),
        ("/connectors/{name}/resume", put(resume)),
        ("/connectors/{name}/restart", post(restart)),
        (
            "/connectors/{name}/tasks/{task}/restart",
            post(restart_task),
        ),
    ];
    at(paths)
        .merge(worker::orders())
        .layer(from_fn_with_state(endpoint.clone(), only_whom_may))
}

async fn pause(Shared(endpoint): Shared<Endpoint>, Path(name): Path<String>) -> Answer {
    hold(&endpoint, &name, true)
}

async fn resume(Shared(endpoint): Shared<Endpoint>, Path(name): Path<String>) -> Answer {
    hold(&endpoint, &name, false)
}

fn hold(endpoint: &Endpoint, name: &str, is_paused: bool) -> Answer {
    let connector = endpoint.connector(name);
    let connector = connector.ok_or_else(|| missing(format!("Unknown connector {name}")))?;
    connector.control().pause(is_paused);
    Ok(StatusCode::ACCEPTED.into_response())
}

fn to_restart(endpoint: &Endpoint, name: &str) -> Result<ConnectorStatus, Refused> {
    let connector = endpoint.connector(name);
    connector.ok_or_else(|| missing(format!("Unknown connector: {name}")))
}

/// Without `includeTasks` Connect begins the connector again and leaves its task alone; here they are
/// one. Whoever asks for either of the two is told how it stands.
async fn restart(
    Shared(endpoint): Shared<Endpoint>,
    Path(name): Path<String>,
    Query(asked): Query<BTreeMap<String, String>>,
) -> Answer {
    let connector = to_restart(&endpoint, &name)?;
    let wants = |what: &str| {
        let value = asked.get(what);
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    };
    let (only_failed, with_tasks) = (wants("onlyFailed"), wants("includeTasks"));
    let status = Status::of(&connector, &endpoint.worker);
    let is_failed = matches!(connector.health().state(), State::Failed(_));
    if only_failed && !is_failed {
        return Ok(json(StatusCode::ACCEPTED, &status));
    }
    connector.control().restart();
    match only_failed || with_tasks {
        true => Ok(json(StatusCode::ACCEPTED, &status.restarting())),
        false => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

async fn restart_task(
    Shared(endpoint): Shared<Endpoint>,
    Path((name, task)): Path<(String, String)>,
) -> Answer {
    let connector = to_restart(&endpoint, &name)?;
    if task != "0" {
        return Err(missing(format!("Unknown task: {name}-{task}")));
    }
    connector.control().restart();
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Verbs are for this machine, unless `outboxd.http.verbs=true`; and never for a page that a
/// browser shows.
async fn only_whom_may(
    Shared(endpoint): Shared<Endpoint>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let refused =
        |message: &str| Refused(StatusCode::FORBIDDEN, message.to_owned()).into_response();
    if !endpoint.verbs && !client_address(peer.ip()).to_canonical().is_loopback() {
        return refused(
            "only requests from the machine that outboxd runs on may pause, resume and restart; outboxd.http.verbs=true lets everybody who reaches this port",
        );
    }
    // Browsers say so with every such request. Which page it was does not matter: its name can be
    // made to stand for this machine, and then it looks like ours, which sends none.
    if request.headers().contains_key(header::ORIGIN) {
        return refused("a page in a browser may not pause, resume and restart");
    }
    next.run(request).await
}
