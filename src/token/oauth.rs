//! The OAuth 2.0 client credentials grant.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use secrecy::{ExposeSecret, SecretString};

use super::{Token, TokenError, http, response};

/// OAuth 2.0 client credentials (RFC 6749, section 4.4), configured in the same way as for Kafka's
/// `OAuthBearerLoginCallbackHandler` and librdkafka's `oidc` method.
pub struct ClientCredentials {
    /// The token endpoint (`sasl.oauthbearer.token.endpoint.url`).
    pub endpoint: String,
    /// The client ID (`sasl.oauthbearer.client.id`).
    pub client_id: String,
    /// The client secret (`sasl.oauthbearer.client.secret`).
    pub client_secret: SecretString,
    /// The requested scope (`sasl.oauthbearer.scope`).
    pub scope: Option<String>,
    /// The CAs to trust in addition to the system's, in PEM format.
    pub authorities: String,
}

impl ClientCredentials {
    pub(super) fn fetch(&self) -> Result<Token, TokenError> {
        let secret = self.client_secret.expose_secret();
        let credentials = format!("{}:{secret}", self.client_id);
        let authorization = format!("Basic {}", STANDARD.encode(credentials));
        let mut form = vec![("grant_type", "client_credentials")];
        if let Some(scope) = &self.scope {
            form.push(("scope", scope));
        }
        let url = self.endpoint.as_str();
        let agent = http::agent_trusting(url, &self.authorities);
        let response = http::post_form(&agent, url, url, Some(&authorization), &form)?;
        response::parse_response(url, &response, &[])
    }
}
