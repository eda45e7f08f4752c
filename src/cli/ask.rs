use std::time::Duration;

use ureq::Agent;

use crate::tls;

/// How long a running process may take to answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// What a running outboxd answers at this address: status and body.
///
/// # Errors
/// When nobody answers in time.
pub(super) fn ask(url: &str) -> Result<(u16, String), ureq::Error> {
    // Straight there: a proxy has no business between a probe and its process.
    let agent: Agent = Agent::config_builder()
        .timeout_global(Some(PATIENCE))
        .http_status_as_error(false)
        .proxy(None)
        .tls_config(tls::http_config())
        .build()
        .into();
    let mut answer = agent.get(url).call()?;
    let status = answer.status().as_u16();
    Ok((status, answer.body_mut().read_to_string()?))
}
