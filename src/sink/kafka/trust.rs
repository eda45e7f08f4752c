//! Explains a TLS failure by what the client's trusted certificates lack.

use rdkafka::ClientConfig;

use crate::tls;

/// The certificates that a client's settings name, in PEM format.
#[derive(Default)]
pub(super) struct TrustedCertificates(String);

impl TrustedCertificates {
    pub(super) fn read(config: &ClientConfig) -> Self {
        let location = config.get("ssl.ca.location");
        let file = location.and_then(|path| std::fs::read_to_string(path).ok());
        Self(file.unwrap_or_default() + config.get("ssl.ca.pem").unwrap_or_default())
    }

    /// Returns the client's error, with the missing root CAs if they may be its cause.
    pub(super) fn explain(&self, reason: &str) -> String {
        if reason.contains("certificate verify failed")
            && let Some(missing) = tls::describe_missing_roots(&self.0)
        {
            return format!("{reason}; {missing}; add the issuers up to the self-signed root");
        }
        reason.to_owned()
    }
}
