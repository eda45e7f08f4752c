//! Kafka client configuration, credentials and detection of credential changes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openssl::sha::sha256;
use parking_lot::Mutex;
use rdkafka::ClientConfig;
use rdkafka::ClientContext;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use secrecy::ExposeSecret;

use super::settings;
use crate::sink::KafkaOptions;
use crate::token::{Token, Tokens};

/// A snapshot of the client configuration and credentials, loaded from disk when it is created. A
/// client uses the same snapshot for its entire lifetime.
#[derive(Clone)]
pub(super) struct KafkaClientSettings {
    pub(super) config: ClientConfig,
    pub(super) tokens: Option<Tokens>,
    options: Arc<KafkaOptions>,
    /// The digest of each file that the settings name, or `None` if it cannot be read.
    file_digests: Vec<Option<[u8; 32]>>,
}

impl KafkaClientSettings {
    /// Reads the current credentials. Falls back to the startup values if a file cannot be read,
    /// for example while it is being replaced.
    pub(super) fn load(options: &KafkaOptions) -> Self {
        let current = Self::reload_options(options);
        let current = current.unwrap_or_else(|reason| {
            tracing::warn!(
                "Cannot reload the Kafka credentials: {reason}. Using the credentials loaded at startup."
            );
            options.clone()
        });
        Self::new(options, &current)
    }

    fn new(options: &KafkaOptions, current: &KafkaOptions) -> Self {
        let config = settings::client_config(current);
        Self {
            file_digests: digest_files(&config),
            config,
            tokens: options.tokens.clone(),
            options: Arc::new(options.clone()),
        }
    }

    /// Takes a new snapshot for another client.
    pub(super) fn reload(&self) -> Self {
        Self::load(&self.options)
    }

    /// Creates the authentication state for the callbacks of one client.
    pub(super) fn auth(&self) -> KafkaAuth {
        KafkaAuth::new(self.tokens.clone())
    }

    /// Like [`Self::reload`], but fails if a file cannot be read.
    pub(super) fn try_reload(&self) -> Result<Self, String> {
        let current = Self::reload_options(&self.options)?;
        Ok(Self::new(&self.options, &current))
    }

    /// Returns whether the client uses TLS or logs in.
    pub(super) fn has_credentials(&self) -> bool {
        let protocol = self.config.get("security.protocol");
        protocol.is_some_and(|protocol| !protocol.eq_ignore_ascii_case("plaintext"))
    }

    fn reload_options(options: &KafkaOptions) -> Result<KafkaOptions, String> {
        match &options.renewal {
            Some(renewal) => renewal.read(options),
            None => Ok(options.clone()),
        }
    }

    /// Takes a snapshot for the login that creates topics (`admin.*`), if that is another.
    pub(super) fn load_admin(&self) -> Option<Self> {
        let admin = Self::load(&self.options.admin_login()?);
        (admin != *self).then_some(admin)
    }

    /// Returns a client context that only logs at debug level. Errors surface as failed or
    /// timed-out requests.
    pub(super) fn quiet_context(&self) -> QuietContext {
        QuietContext { auth: self.auth() }
    }
}

/// Snapshots are equal if their clients are interchangeable: they have the same brokers, properties,
/// secrets, file contents and token cache.
impl PartialEq for KafkaClientSettings {
    fn eq(&self, other: &Self) -> bool {
        let has_same_tokens = match (&self.tokens, &other.tokens) {
            (Some(own), Some(other)) => own.is_clone_of(other),
            (own, other) => own.is_none() && other.is_none(),
        };
        has_same_tokens
            && self.file_digests == other.file_digests
            && properties(&self.config).eq(properties(&other.config))
    }
}

/// Returns the properties in order of name. `config_map` alone replaces each password with the same
/// placeholder.
fn properties(config: &ClientConfig) -> impl Iterator<Item = (&str, &str)> {
    let names = config.config_map().into_keys();
    names.filter_map(|name| Some((name, config.get(name)?)))
}

/// Returns the digests of the files that librdkafka reads itself. The contents of a Java store are
/// among the properties.
fn digest_files(config: &ClientConfig) -> Vec<Option<[u8; 32]>> {
    properties(config)
        .filter(|(name, _)| name.starts_with("ssl.") && name.ends_with(".location"))
        .map(|(_, file)| std::fs::read(file).ok().map(|content| sha256(&content)))
        .collect()
}

/// A handle to the authentication state of one client. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct KafkaAuth(Arc<AuthState>);

#[derive(Default)]
struct AuthState {
    tokens: Option<Tokens>,
    /// The token that the client currently uses.
    token: Mutex<Option<Arc<Token>>>,
    /// The time at which a login last failed.
    rejected_at: Mutex<Option<Instant>>,
}

impl KafkaAuth {
    /// The time without errors after which authentication is assumed to have succeeded. librdkafka
    /// reports a recurring error every 30 s.
    const FAILURE_EXPIRY: Duration = Duration::from_secs(70);

    pub(super) fn new(tokens: Option<Tokens>) -> Self {
        Self(Arc::new(AuthState {
            tokens,
            ..AuthState::default()
        }))
    }

    /// Records a client error if it indicates a failed login. A broker may only close the connection,
    /// and with TLS 1.3 its alert follows the handshake. Missing one merely delays a replacement.
    pub(super) fn record_error(&self, code: RDKafkaErrorCode, reason: &str) {
        let is_auth_failure = match code {
            RDKafkaErrorCode::Authentication
            | RDKafkaErrorCode::SaslAuthenticationFailed
            | RDKafkaErrorCode::SSL => true,
            RDKafkaErrorCode::BrokerTransportFailure => {
                reason.contains("in state AUTH") || reason.contains("SSL alert number")
            }
            _ => false,
        };
        if is_auth_failure {
            *self.0.rejected_at.lock() = Some(Instant::now());
        }
    }

    /// Returns whether a login has failed recently.
    pub(super) fn is_rejected(&self) -> bool {
        let rejected_at = *self.0.rejected_at.lock();
        rejected_at.is_some_and(|time| time.elapsed() <= Self::FAILURE_EXPIRY)
    }

    /// Fetches a token in place of a rejected one. Returns whether it differs from the client's,
    /// which the client would keep until shortly before it expires.
    pub(super) async fn fetch_other_token(&self) -> bool {
        let own = self.0.token.lock().clone();
        let (Some(tokens), Some(own)) = (&self.0.tokens, own) else {
            return false;
        };

        if let Ok(cached) = tokens.try_get() {
            tokens.replace(&cached);
        }
        tokens
            .get()
            .await
            .is_ok_and(|token| !token.is_same_as(&own))
    }

    /// Returns the token for the brokers. The client requests a token at startup and shortly
    /// before expiry. The callback must not block, so a token must already be available.
    pub(super) fn token(&self) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        let tokens = self.0.tokens.as_ref().ok_or(
            "sasl.mechanism is OAUTHBEARER, but no token source is configured; set outboxd.kafka.login",
        )?;
        let token = tokens.try_get()?;
        let lifetime = token.expires.duration_since(std::time::UNIX_EPOCH)?;

        let previous = self.0.token.lock().replace(Arc::clone(&token));
        if previous.is_none_or(|previous| !previous.is_same_as(&token)) {
            *self.0.rejected_at.lock() = None;
        }

        Ok(OAuthToken {
            token: token.secret.expose_secret().to_owned(),
            principal_name: token.principal.clone(),
            lifetime_ms: i64::try_from(lifetime.as_millis())?,
        })
    }
}

/// A client context that only logs at debug level. See [`KafkaClientSettings::quiet_context`].
pub(super) struct QuietContext {
    auth: KafkaAuth,
}

impl ClientContext for QuietContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, "Kafka client: {message}");
    }

    /// Discards the statistics, which would otherwise be logged.
    fn stats_raw(&self, _: &[u8]) {}

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!("Kafka client: {error}: {reason}");
    }

    fn generate_oauth_token(
        &self,
        _: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        self.auth.token()
    }
}
