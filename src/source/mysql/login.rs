//! What every connection needs before it logs in: the current credentials and a time limit.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::io;

use super::error::{CONNECTING, MySqlError};
use super::options::MySqlOptions;
use crate::model::HostPort;

/// The highest `max_allowed_packet` that a server can have.
pub(super) const MAX_PACKET_BYTES: usize = 1 << 30;

/// Reads the options again if they come from files, which may have been rotated.
pub(super) fn current_options(options: &MySqlOptions) -> Result<Cow<'_, MySqlOptions>, MySqlError> {
    match &options.renewal {
        None => Ok(Cow::Borrowed(options)),
        Some(renewal) => (renewal.read(options).map(Cow::Owned)).map_err(MySqlError::NotYet),
    }
}

/// Returns the host, without the brackets of an IPv6 address.
pub(super) fn host(options: &MySqlOptions) -> &str {
    options.host.trim_matches(['[', ']'])
}

pub(super) fn address(options: &MySqlOptions) -> String {
    HostPort::new(&options.host, options.port).to_string()
}

pub(super) async fn within_timeout<T>(
    options: &MySqlOptions,
    connecting: impl Future<Output = Result<T, MySqlError>>,
) -> Result<T, MySqlError> {
    if options.connect_timeout.is_zero() {
        return connecting.await;
    }
    let outcome = tokio::time::timeout(options.connect_timeout, connecting).await;
    outcome.unwrap_or_else(|_| {
        let source = io::ErrorKind::TimedOut.into();
        Err(MySqlError::from_io(&address(options), CONNECTING, source))
    })
}
