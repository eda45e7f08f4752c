//! Endpoints that create, change, stop and delete connectors.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{ConnectInfo, FromRequestParts, Path, RawPathParams};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::body::{self, NewConnector, bad_request, to_config};
use super::{ApiError, ApiResult, ConnectorResponse, find_connector, is_registered, not_found};
use crate::model::{HIDDEN_VALUE, SubmittedConfig, TargetState};
use crate::ops::http::{AppState, json};
use crate::ops::{
    ChangeOutcome, ConnectorChange, ConnectorStatus, Refusal, Registrar, Registration,
};

const NO_WORKER: &str = "outboxd reads its connectors from files and manages its position itself; \
    edit the file and restart outboxd, or pause the connector instead of stopping it. To register \
    connectors, give outboxd a distributed worker's settings and OUTBOXD_HTTP_REGISTRATION=true";
const FROM_FILE: &str = "this connector comes from a file; edit the file and restart outboxd, or pause the \
    connector instead of stopping it";

/// The sender of a request.
pub(super) struct Requester {
    pub(super) state: AppState,
    peer: SocketAddr,
    pub(super) headers: HeaderMap,
}

impl FromRequestParts<AppState> for Requester {
    type Rejection = <ConnectInfo<SocketAddr> as FromRequestParts<AppState>>::Rejection;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> Result<Self, Self::Rejection> {
        let ConnectInfo(peer) = ConnectInfo::from_request_parts(parts, state).await?;
        Ok(Self {
            state: state.clone(),
            peer,
            headers: parts.headers.clone(),
        })
    }
}

impl Requester {
    /// Returns the worker, if there is one and the client may register connectors.
    pub(super) fn authorise(&self) -> Result<&Arc<dyn Registrar>, ApiError> {
        let registrar = self.state.registrar.as_ref();
        let registrar = registrar.ok_or_else(|| not_allowed(NO_WORKER))?;
        (self.state.access).check_registration(self.peer.ip(), &self.headers)?;
        Ok(registrar)
    }

    /// Checks that the client may change the connector with this name.
    fn authorise_for(&self, name: &str) -> Result<(), ApiError> {
        match (&self.state.registrar, self.find_file(name)) {
            (None, None) => Err(not_found(format!("Connector {name} not found"))),
            (Some(_), Some(_)) => Err(not_allowed(FROM_FILE)),
            _ => self.authorise().map(drop),
        }
    }

    fn find_file(&self, name: &str) -> Option<ConnectorStatus> {
        self.state.connector(name).filter(|it| !is_registered(it))
    }

    /// Returns whether the options are those of the connector's file, or those that the API shows for
    /// it. Secrets are compared only for a client that may control connectors, so that no other can
    /// test guesses.
    fn repeats_file(&self, connector: &ConnectorStatus, submitted: &SubmittedConfig) -> bool {
        let Some(Registration::File(written)) = connector.registration() else {
            return false;
        };
        let is_trusted = (self.state.access)
            .check_control(self.peer.ip(), &self.headers)
            .is_ok();
        let shown = &connector.info().settings;
        let keys = written.keys().chain(submitted.keys());
        keys.filter(|key| *key != "name").all(|key| {
            let (written, shown) = (written.get(key), shown.get(key));
            let is_hidden = shown.is_none_or(|text| text == HIDDEN_VALUE);
            let is_comparable =
                !is_hidden || is_trusted && written.is_some_and(|it| !it.contains("${"));
            match submitted.get(key) {
                None => shown.is_none(),
                Some(_) if written.is_some() && !is_comparable => true,
                text => text == written || text == shown,
            }
        })
    }
}

fn not_allowed(message: &str) -> ApiError {
    ApiError(StatusCode::METHOD_NOT_ALLOWED, message.to_owned())
}

fn already_exists(name: &str) -> ApiError {
    ApiError(
        StatusCode::CONFLICT,
        format!("Connector {name} already exists"),
    )
}

/// Has the worker store a change. The caller has checked the client.
pub(super) async fn store(
    state: &AppState,
    name: &str,
    change: ConnectorChange,
    unknown: impl Fn() -> ApiError,
) -> Result<ChangeOutcome, ApiError> {
    let registrar = state.registrar.as_ref().ok_or_else(&unknown)?;
    let result = registrar.apply(name, change).await;
    result.map_err(|refusal| match refusal {
        Refusal::NotFound => unknown(),
        Refusal::Exists => already_exists(name),
        Refusal::Overtaken => ApiError(
            StatusCode::CONFLICT,
            format!(
                "Another request has changed connector {name} meanwhile; read it and try again"
            ),
        ),
        // Scripts take Connect's 409 for success.
        Refusal::Unavailable(message) => ApiError(StatusCode::SERVICE_UNAVAILABLE, message),
        Refusal::Invalid(errors) => {
            let lines = errors.iter().map(|error| match error.key.as_str() {
                "" => error.message.clone(),
                key => format!("{key}: {}", error.message),
            });
            bad_request(format!(
                "Connector configuration is invalid and contains the following {} error(s):\n{}\n\
                 You can also find the above list of errors at the endpoint \
                 `/connector-plugins/{{connectorType}}/config/validate`",
                errors.len(),
                Vec::from_iter(lines).join("\n")
            ))
        }
    })
}

/// Stores a configuration, and responds with the connector.
async fn store_config(client: &Requester, name: &str, change: ConnectorChange) -> ApiResult {
    const RESERVED: &AsciiSet = &CONTROLS
        .add(b' ')
        .add(b'"')
        .add(b'#')
        .add(b'%')
        .add(b'/')
        .add(b'?');
    let unknown = || not_found(format!("Connector {name} not found"));
    let state = &client.state;
    let outcome = store(state, name, change, unknown).await?;
    let mut connector = ConnectorResponse::new(&find_connector(state, name)?);
    if outcome == ChangeOutcome::Changed {
        return Ok(json(StatusCode::OK, &connector));
    }
    // Connect responds before it has created the task.
    connector.tasks.clear();
    let mut response = json(StatusCode::CREATED, &connector);
    let host = client
        .headers
        .get(header::HOST)
        .and_then(|it| it.to_str().ok());
    let host = host.unwrap_or(&state.worker_id);
    let location = format!(
        "http://{host}/connectors/{}",
        utf8_percent_encode(name, RESERVED)
    );
    let location = HeaderValue::try_from(location).map(|it| (header::LOCATION, it));
    response.headers_mut().extend(location);
    Ok(response)
}

pub(super) async fn create(client: Requester, body: Body) -> ApiResult {
    let request = body::read_object(&client.headers, body)
        .await
        .and_then(NewConnector::parse);
    if let Some(file) = request
        .as_ref()
        .ok()
        .and_then(|it| client.find_file(&it.name))
    {
        return Err(already_exists(file.name()));
    }
    client.authorise()?;
    let request = request?;
    let change = ConnectorChange::Create(to_config(request.options)?, request.initial_state);
    store_config(&client, &request.name, change).await
}

pub(super) async fn replace(client: Requester, Path(name): Path<String>, body: Body) -> ApiResult {
    let options = body::read_object(&client.headers, body)
        .await
        .and_then(body::to_options);
    let config = options.and_then(|it| body::check_name(&name, &it).and_then(|()| to_config(it)));
    if let (Some(file), Ok(config)) = (client.find_file(&name), &config)
        && client.repeats_file(&file, config)
    {
        return Ok(json(StatusCode::OK, &ConnectorResponse::new(&file)));
    }
    if client.state.registrar.is_none() && client.find_file(&name).is_none() {
        return Err(not_found(format!(
            "Connector {name} not found; {NO_WORKER}"
        )));
    }
    client.authorise_for(&name)?;
    store_config(&client, &name, ConnectorChange::Replace(config?)).await
}

pub(super) async fn patch(client: Requester, Path(name): Path<String>, body: Body) -> ApiResult {
    client.authorise_for(&name)?;
    let options = body::to_options(body::read_object(&client.headers, body).await?)?;
    body::check_name(&name, &options)?;
    store_config(&client, &name, ConnectorChange::Patch(options)).await
}

pub(super) async fn delete(client: Requester, Path(name): Path<String>) -> ApiResult {
    client.authorise_for(&name)?;
    let unknown = || not_found(format!("Connector {name} not found"));
    store(&client.state, &name, ConnectorChange::Delete, unknown).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn stop(client: Requester, Path(name): Path<String>) -> ApiResult {
    client.authorise_for(&name)?;
    let unknown = || not_found(format!("Unknown connector {name}"));
    store(
        &client.state,
        &name,
        ConnectorChange::SetTarget(TargetState::Stopped),
        unknown,
    )
    .await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Empties the list of topics. Without a worker, responds as Connect does when
/// `topic.tracking.allow.reset` is false.
pub(super) async fn reset_topics(client: Requester, Path(name): Path<String>) -> ApiResult {
    if client.state.registrar.is_none() {
        let message = "Topic tracking reset is disabled.".to_owned();
        return Err(ApiError(StatusCode::FORBIDDEN, message));
    }
    (client.state.access).check_control(client.peer.ip(), &client.headers)?;
    if let Some(connector) = client.state.connector(&name) {
        super::require_own(&client.state, &connector)?;
        *connector.reset_topics() = connector.events_by_topic();
        if let Some(worker) = client.state.monitor.worker() {
            worker.reports().reset_topics(&name);
        }
    }
    Ok(StatusCode::ACCEPTED.into_response())
}

pub(super) async fn reject_offset_change(client: Requester, Path(name): Path<String>) -> ApiResult {
    find_connector(&client.state, &name)?;
    Err(not_allowed(
        "outboxd manages its position itself; use `outboxd replay` to send events again, or \
         `outboxd skip` to pass one",
    ))
}

/// Handles the remaining methods.
pub(super) async fn reject_change(client: Requester, params: RawPathParams) -> ApiResult {
    if let Some((_, name)) = params.iter().find(|(key, _)| *key == "name") {
        find_connector(&client.state, name)?;
    }
    Err(not_allowed(match client.state.registrar {
        Some(_) => "HTTP 405 Method Not Allowed",
        None => NO_WORKER,
    }))
}
