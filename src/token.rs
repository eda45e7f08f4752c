//! Access tokens for brokers and databases that do not accept a static password.
//!
//! Tokens are obtained from the platform and refreshed in the background well before they expire.
//! [`Tokens`] is the entry point. A [`Provider`] fetches a single token on a thread that may block.

mod aws;
mod azure;
mod command;
mod error;
mod http;
mod jwt;
mod oauth;
mod refresh;
mod response;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use secrecy::{ExposeSecret, SecretString};

pub use aws::{Authorization, Aws, AwsCredentials, AwsService};
pub use azure::{Azure, AzureIdentity};
pub use command::TokenCommand;
pub use error::TokenError;
pub(crate) use http::{agent_config, build_agent};
pub use oauth::ClientCredentials;
pub use refresh::Tokens;

/// An access token, used in place of a password.
#[derive(Clone)]
pub struct Token {
    /// The token value.
    pub secret: SecretString,
    /// The expiry time.
    pub expires: SystemTime,
    /// Whether the issuer specified the expiry time. If not, it is only a refresh deadline.
    pub is_dated: bool,
    /// The token's subject, if it has one. OAUTHBEARER requires a principal name.
    pub principal: String,
}

impl Token {
    /// Creates a token, reading the expiry and subject from its claims if it is a JWT.
    ///
    /// `expiry_times` lists the expiry times that were reported with the token. The earliest is
    /// used, because a cache may report the token's original lifetime. Past times are ignored if
    /// any time is in the future, because the local clock may be wrong. `default_lifetime` applies
    /// if no expiry time is known.
    fn new(secret: &str, expiry_times: &[SystemTime], default_lifetime: Duration) -> Self {
        let claims = jwt::claims(secret);
        let now = SystemTime::now();
        let expiry_times = || expiry_times.iter().copied().chain(claims.expires);
        let expires = expiry_times()
            .filter(|expiry| *expiry > now)
            .min()
            .or(expiry_times().max());
        Self {
            secret: secret.into(),
            expires: expires.unwrap_or(now + default_lifetime),
            is_dated: expires.is_some(),
            principal: claims.subject.unwrap_or_else(|| "outboxd".to_owned()),
        }
    }

    /// Returns whether both tokens have the same value.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.secret.expose_secret() == other.secret.expose_secret()
    }
}

/// Omits the token value.
impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token")
    }
}

/// A source of tokens.
pub enum Provider {
    /// Microsoft Entra, with a client secret, workload identity or managed identity.
    Azure(Azure),
    /// AWS IAM, with a request presigned using the environment's credentials.
    Aws(Aws),
    /// Any OAuth 2.0 server, with the client credentials grant (RFC 6749, section 4.4).
    ClientCredentials(ClientCredentials),
    /// The output of an external command.
    Command(TokenCommand),
    /// A file that is kept up to date externally.
    File(PathBuf),
    /// An unsigned token for the given principal, accepted only by brokers configured for testing
    /// (`enable.sasl.oauthbearer.unsecure.jwt`).
    Unsecured(String),
}

impl Provider {
    /// The lifetime assumed for a token from a file or command that has no expiry time.
    const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);

    /// Fetches a token. May block for several seconds.
    ///
    /// # Errors
    /// Fails if no token can be obtained. The error never contains a secret.
    fn fetch(&self) -> Result<Token, TokenError> {
        match self {
            Self::Azure(azure) => azure.fetch(),
            Self::Aws(aws) => aws.fetch(),
            Self::ClientCredentials(client) => client.fetch(),
            Self::Command(command) => command.fetch(),
            Self::File(path) => {
                let text = read_file(path).map_err(|what| TokenError::Missing { what })?;
                response::parse_text(&text, Self::DEFAULT_LIFETIME).ok_or_else(|| {
                    TokenError::Missing {
                        what: format!("no token found in file {}", path.display()),
                    }
                })
            }
            Self::Unsecured(principal) => Ok(jwt::unsecured_token(principal)),
        }
    }

    /// Returns a description of the token source for use in messages.
    fn source_name(&self) -> String {
        match self {
            Self::Azure(azure) => azure.token_endpoint(),
            Self::Aws(aws) => aws.credentials.source_name(),
            Self::ClientCredentials(client) => client.endpoint.clone(),
            Self::Command(command) => command.to_string(),
            Self::File(path) => path.display().to_string(),
            Self::Unsecured(_) => "outboxd itself".to_owned(),
        }
    }
}

/// Reads a file that contains a token.
fn read_file(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path)
        .map_err(|error| format!("could not read file {} ({})", path.display(), error.kind()))?;
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        _ => Err(format!("file {} is not valid UTF-8", path.display())),
    }
}
