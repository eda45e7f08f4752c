//! HTTP requests to a running outboxd process.

use std::time::Duration;

use ureq::Agent;

use crate::tls;

/// Timeout for the whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a GET request to a running outboxd and returns the status code and body.
///
/// # Errors
/// Fails if the request cannot be completed within the timeout.
pub(super) fn http_get(url: &str) -> Result<(u16, String), ureq::Error> {
    // Ignore proxy settings: a probe must reach the process directly.
    let agent: Agent = Agent::config_builder()
        .timeout_global(Some(REQUEST_TIMEOUT))
        .http_status_as_error(false)
        .proxy(None)
        .tls_config(tls::http_config())
        .build()
        .into();
    let mut response = agent.get(url).call()?;
    let status = response.status().as_u16();
    Ok((status, response.body_mut().read_to_string()?))
}
