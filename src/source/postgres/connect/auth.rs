//! SCRAM and MD5 password authentication.

use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{self, ChannelBinding, ScramSha256};
use secrecy::{ExposeSecret, SecretString};

use crate::source::postgres::SourceError;

const SCRAM: &str = sasl::SCRAM_SHA_256;
const SCRAM_PLUS: &str = sasl::SCRAM_SHA_256_PLUS;

/// A SCRAM exchange in progress (RFC 5802, RFC 7677): two client and two server messages.
pub(crate) struct Scram {
    exchange: ScramSha256,
    mechanism: &'static str,
}

impl Scram {
    /// Selects the strongest mechanism that both sides support. `binding` is `Some` if the
    /// connection is encrypted and the server certificate supports channel binding.
    ///
    /// # Errors
    /// Fails if the server offers neither SCRAM mechanism.
    pub(crate) fn begin(
        server_mechanisms: &[String],
        password: &SecretString,
        binding: Option<ChannelBinding>,
    ) -> Result<Self, SourceError> {
        let is_offered = |mechanism: &str| server_mechanisms.iter().any(|name| name == mechanism);
        let (mechanism, binding) = match binding {
            Some(binding) if is_offered(SCRAM_PLUS) => (SCRAM_PLUS, binding),
            // Signal that the client supports channel binding but the server did not offer it.
            // This lets the server detect a man-in-the-middle downgrade attack.
            Some(_) if is_offered(SCRAM) => (SCRAM, ChannelBinding::unrequested()),
            None if is_offered(SCRAM) => (SCRAM, ChannelBinding::unsupported()),
            _ => {
                return Err(SourceError::Login(format!(
                    "none of the server's authentication mechanisms ({}) is supported; outboxd supports only \
                     SCRAM-SHA-256 and SCRAM-SHA-256-PLUS, so change the method in the server's pg_hba.conf",
                    server_mechanisms.join(", ")
                )));
            }
        };
        Ok(Self {
            exchange: ScramSha256::new(password.expose_secret().as_bytes(), binding),
            mechanism,
        })
    }

    /// Returns the mechanism name for the initial response.
    pub(crate) fn mechanism(&self) -> &'static str {
        self.mechanism
    }

    /// Returns the next message to send.
    pub(crate) fn message(&self) -> &[u8] {
        self.exchange.message()
    }

    /// Processes the server's challenge. [`Self::message`] then returns the response.
    pub(crate) fn process_challenge(&mut self, data: &[u8]) -> Result<(), SourceError> {
        self.exchange.update(data).map_err(scram_error)
    }

    /// Verifies the server's final message, which proves that the server has the password too.
    pub(crate) fn finish(&mut self, data: &[u8]) -> Result<(), SourceError> {
        self.exchange.finish(data).map_err(scram_error)
    }
}

/// Computes the response to AuthenticationMD5Password (PostgreSQL documentation, "Message Flow").
pub(crate) fn md5(user: &str, password: &SecretString, salt: [u8; 4]) -> SecretString {
    md5_hash(user.as_bytes(), password.expose_secret().as_bytes(), salt).into()
}

fn scram_error(error: std::io::Error) -> SourceError {
    SourceError::Login(format!(
        "SCRAM authentication failed: {error}; check that database.hostname points to the correct server"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(
        server_mechanisms: &[&str],
        binding: Option<ChannelBinding>,
    ) -> Result<Scram, SourceError> {
        let server_mechanisms: Vec<String> = server_mechanisms
            .iter()
            .map(|name| (*name).to_owned())
            .collect();
        Scram::begin(&server_mechanisms, &SecretString::from("pw"), binding)
    }

    #[test]
    fn uses_channel_binding_when_both_sides_support_it() {
        let binding = || Some(ChannelBinding::tls_server_end_point(vec![1, 2, 3]));
        let with_binding = begin(&[SCRAM_PLUS, SCRAM], binding()).unwrap();
        assert_eq!(with_binding.mechanism(), SCRAM_PLUS);
        assert!(
            with_binding
                .message()
                .starts_with(b"p=tls-server-end-point,,")
        );
        let binding_not_offered = begin(&[SCRAM], binding()).unwrap();
        assert!(binding_not_offered.message().starts_with(b"y,,"));
        let plaintext = begin(&[SCRAM], None).unwrap();
        assert!(plaintext.message().starts_with(b"n,,"));
    }

    #[test]
    fn unsupported_mechanism_is_named_in_error() {
        let error = begin(&["OAUTHBEARER"], None).map(|_| ()).unwrap_err();
        assert!(error.to_string().contains("OAUTHBEARER"), "{error}");
    }
}
