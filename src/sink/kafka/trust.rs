//! The certificates that a client trusts: what they cost, and what they lack when TLS fails.

use rdkafka::ClientConfig;

use crate::tls;

const MEBIBYTE: usize = 1024 * 1024;
/// The length of PEM text whose certificates take a mebibyte in OpenSSL. A system's CAs have about that.
const TEXT_PER_MEBIBYTE: usize = 256 * 1024;

/// The certificates that a client's settings name, in PEM format.
#[derive(Default)]
pub(super) struct TrustedCertificates(String);

impl TrustedCertificates {
    pub(super) fn read(config: &ClientConfig) -> Self {
        let location = config.get("ssl.ca.location");
        let bytes = location.and_then(|path| std::fs::read(path).ok());
        let bytes = bytes.unwrap_or_default();
        let (text, _, _) = encoding_rs::UTF_8.decode(&bytes);
        Self(text.into_owned() + config.get("ssl.ca.pem").unwrap_or_default())
    }

    /// Returns the memory that each client needs for the certificates, to the nearest mebibyte. Those
    /// in a directory are loaded only as they are needed.
    pub(super) fn client_bytes(&self, config: &ClientConfig) -> usize {
        let protocol = config.get("security.protocol").unwrap_or_default();
        if !protocol.to_ascii_lowercase().ends_with("ssl") {
            return 0;
        }

        if self.0.is_empty() && config.get("ssl.ca.location").is_none_or(|it| it == "probe") {
            return MEBIBYTE;
        }
        (self.0.len() + TEXT_PER_MEBIBYTE / 2) / TEXT_PER_MEBIBYTE * MEBIBYTE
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_of_many_certificates_costs_a_client_memory() {
        for (protocol, text_bytes, expected) in [
            ("SASL_PLAINTEXT", None, 0),
            ("SASL_SSL", None, MEBIBYTE),
            ("ssl", Some(4_000), 0),
            ("ssl", Some(220_000), MEBIBYTE),
        ] {
            let mut config = ClientConfig::new();
            config.set("security.protocol", protocol);
            if let Some(bytes) = text_bytes {
                config.set("ssl.ca.pem", "x".repeat(bytes));
            }
            let trusted = TrustedCertificates::read(&config);
            assert_eq!(trusted.client_bytes(&config), expected, "{protocol}");
        }
    }
}
