//! HTTP requests to a running outboxd process.

use std::time::Duration;

use serde_json::Value;
use ureq::http::Request;
use ureq::http::request::Builder;
use ureq::{Agent, AsSendBody};

use crate::config::Environment;
use crate::ops::BearerToken;
use crate::tls;

/// Timeout for the whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a GET request to a running outboxd and returns the status code and body. The request
/// carries the token from `environment`, if there is one.
///
/// # Errors
/// Fails if the token is malformed, or if the request cannot be completed within the timeout.
pub(super) fn http_get(url: &str, environment: &Environment) -> anyhow::Result<(u16, String)> {
    send(Request::get(url), (), environment, REQUEST_TIMEOUT)
}

/// Like [`http_get`], for a POST request that the process may take `duration` to answer.
pub(super) fn http_post(
    url: &str,
    body: &Value,
    environment: &Environment,
    duration: Duration,
) -> anyhow::Result<(u16, String)> {
    let request = Request::post(url).header("Content-Type", "application/json");
    send(
        request,
        body.to_string(),
        environment,
        duration + REQUEST_TIMEOUT,
    )
}

fn send(
    mut request: Builder,
    body: impl AsSendBody,
    environment: &Environment,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let token = BearerToken::parse(environment.get(BearerToken::VARIABLE).unwrap_or_default())?;
    // Ignore proxy settings: a probe must reach the process directly.
    let agent: Agent = Agent::config_builder()
        .timeout_global(Some(timeout))
        .http_status_as_error(false)
        .proxy(None)
        .tls_config(tls::http_config())
        .build()
        .into();
    if let Some(token) = token {
        request = request.header("Authorization", token.authorization());
    }
    let mut response = agent.run(request.body(body)?)?;
    let status = response.status().as_u16();
    Ok((status, response.body_mut().read_to_string()?))
}
