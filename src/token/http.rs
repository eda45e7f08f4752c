use std::time::Duration;

use ureq::Agent;

use super::TokenError;
use crate::tls;

/// How long an answer may take altogether.
const PATIENCE: Duration = Duration::from_secs(10);
/// Tokens are some KB.
const LARGEST_ANSWER: u64 = 256 * 1024;

/// What a server answered.
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: String,
}

impl Answer {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the same question can have another answer soon, whoever was asked: the server is
    /// busy, or something between it and us is.
    pub(super) fn is_passing(&self) -> bool {
        !matches!(self.status, 400..=407 | 409..=424 | 426..=428)
    }
}

/// Asks for tokens.
pub(super) fn agent() -> Agent {
    agent_for(PATIENCE, 1)
}

/// Asks over the ways that the environment names (`HTTPS_PROXY`, `NO_PROXY`), trusting whom this
/// system trusts (`SSL_CERT_FILE`). An answer may take so long; so many connections are kept for the next
/// questions.
pub(crate) fn agent_for(patience: Duration, connections: usize) -> Agent {
    Agent::config_builder()
        .timeout_global(Some(patience))
        .max_idle_connections(connections)
        .max_idle_connections_per_host(connections)
        .http_status_as_error(false)
        .max_redirects(0)
        .tls_config(tls::http_config())
        .build()
        .into()
}

/// Asks an address of this machine or its host, which no proxy knows.
pub(super) fn local_agent() -> Agent {
    Agent::config_builder()
        .timeout_global(Some(PATIENCE))
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .tls_config(tls::http_config())
        .build()
        .into()
}

/// A GET with these headers.
pub(super) fn get(
    agent: &Agent,
    place: &str,
    url: &str,
    headers: &[(&str, &str)],
) -> Result<Answer, TokenError> {
    let mut request = agent.get(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    read(place, request.call())
}

/// A PUT without a body.
pub(super) fn put(
    agent: &Agent,
    place: &str,
    url: &str,
    headers: &[(&str, &str)],
) -> Result<Answer, TokenError> {
    let mut request = agent.put(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    read(place, request.send_empty())
}

/// A POST of a form.
pub(super) fn post_form(
    agent: &Agent,
    place: &str,
    url: &str,
    authorization: Option<&str>,
    form: &[(&str, &str)],
) -> Result<Answer, TokenError> {
    let mut request = agent.post(url).header("Accept", "application/json");
    if let Some(authorization) = authorization {
        request = request.header("Authorization", authorization);
    }
    read(place, request.send_form(form.iter().copied()))
}

fn read(
    place: &str,
    answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> Result<Answer, TokenError> {
    let unreachable = |error: ureq::Error| TokenError::Unreachable {
        place: place.to_owned(),
        why: error.to_string(),
    };
    let mut answer = answer.map_err(unreachable)?;
    let status = answer.status().as_u16();
    let body = answer.body_mut().with_config().limit(LARGEST_ANSWER);
    Ok(Answer {
        status,
        body: body.read_to_string().map_err(unreachable)?,
    })
}
