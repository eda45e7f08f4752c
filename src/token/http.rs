//! Blocking HTTP requests to token endpoints.

use std::time::Duration;

use ureq::Agent;
use ureq::config::Config;

use super::TokenError;
use crate::tls;

/// Timeout for a complete request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Response size limit. Tokens are only a few kilobytes.
const MAX_RESPONSE_BYTES: u64 = 256 * 1024;

/// An HTTP response from a token endpoint.
pub(super) struct TokenResponse {
    pub(super) status: u16,
    pub(super) body: String,
}

impl TokenResponse {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns whether the status is transient for any provider, meaning that the server or an
    /// intermediary is busy.
    pub(super) fn is_transient(&self) -> bool {
        !matches!(self.status, 400..=407 | 409..=424 | 426..=428)
    }
}

/// Creates an agent for token requests to this URL.
pub(super) fn agent(url: &str) -> Agent {
    build_agent(url, REQUEST_TIMEOUT, 1)
}

/// Like [`agent`], but also trusts the CAs in the PEM text `authorities`.
pub(super) fn agent_trusting(url: &str, authorities: &str) -> Agent {
    build_config(url, REQUEST_TIMEOUT, 1, authorities).into()
}

/// Creates an agent with the given timeout and idle connection limit. It honours the proxy settings
/// (`HTTPS_PROXY`, `NO_PROXY`) and trusts the system's CAs (`SSL_CERT_FILE`).
pub(crate) fn build_agent(url: &str, timeout: Duration, connections: usize) -> Agent {
    agent_config(url, timeout, connections).into()
}

/// Returns the settings of the agent that [`build_agent`] creates.
pub(crate) fn agent_config(url: &str, timeout: Duration, connections: usize) -> Config {
    build_config(url, timeout, connections, "")
}

fn build_config(url: &str, timeout: Duration, connections: usize, authorities: &str) -> Config {
    Agent::config_builder()
        .proxy(tls::proxy_for_agent(url))
        .timeout_global(Some(timeout))
        .max_idle_connections(connections)
        .max_idle_connections_per_host(connections)
        .http_status_as_error(false)
        .max_redirects(0)
        .tls_config(tls::http_config_trusting(authorities))
        .build()
}

/// Creates an agent that bypasses the proxy, for endpoints on this machine or its host.
pub(super) fn local_agent() -> Agent {
    Agent::config_builder()
        .timeout_global(Some(REQUEST_TIMEOUT))
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .tls_config(tls::http_config())
        .build()
        .into()
}

/// Sends a GET request with the given headers.
pub(super) fn get(
    agent: &Agent,
    source: &str,
    url: &str,
    headers: &[(&str, &str)],
) -> Result<TokenResponse, TokenError> {
    let mut request = agent.get(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    read(request.call()).map_err(|error| unreachable(source, &error))
}

/// Sends a POST request with a form body.
pub(super) fn post_form(
    agent: &Agent,
    source: &str,
    url: &str,
    authorization: Option<&str>,
    form: &[(&str, &str)],
) -> Result<TokenResponse, TokenError> {
    let mut request = agent.post(url).header("Accept", "application/json");
    if let Some(authorization) = authorization {
        request = request.header("Authorization", authorization);
    }
    read(request.send_form(form.iter().copied())).map_err(|error| unreachable(source, &error))
}

fn unreachable(source: &str, error: &ureq::Error) -> TokenError {
    TokenError::Unreachable {
        place: source.to_owned(),
        why: error.to_string(),
    }
}

pub(super) fn read(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> Result<TokenResponse, ureq::Error> {
    let mut response = response?;
    let status = response.status().as_u16();
    let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES);
    Ok(TokenResponse {
        status,
        body: body.read_to_string()?,
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::{get, local_agent};

    #[test]
    fn reset_during_tls_is_retried() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || listener.accept().unwrap().0.read_exact(&mut [0]));

        let result = get(&local_agent(), "the endpoint", &url, &[]);
        assert!(result.is_err_and(|error| error.class().is_transient()));
    }
}
