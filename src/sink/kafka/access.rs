//! Kafka client configuration, credentials and detection of credential changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openssl::sha::sha256;
use parking_lot::Mutex;
use rdkafka::ClientConfig;
use rdkafka::ClientContext;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::ProducerContext;
use secrecy::ExposeSecret;

use super::settings;
use crate::model::ExponentialBackoff;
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
    auth: KafkaAuth,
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
        let config = settings::client_config(&current);
        Self {
            file_digests: digest_files(&config),
            config,
            tokens: options.tokens.clone(),
            options: Arc::new(options.clone()),
            auth: KafkaAuth::new(options.tokens.clone()),
        }
    }

    /// Takes a new snapshot for another client.
    pub(super) fn reload(&self) -> Self {
        Self::load(&self.options)
    }

    /// Returns the authentication state for use in client callbacks.
    pub(super) fn auth(&self) -> KafkaAuth {
        self.auth.clone()
    }

    /// Returns `true` if the brokers reject the current credentials and new ones are available.
    /// Intended to be polled frequently.
    pub(super) fn has_new_credentials(&self) -> bool {
        self.auth.is_check_due()
            && (self.auth.has_new_token()
                || Self::reload_options(&self.options).is_ok_and(|current| {
                    let current = settings::client_config(&current);
                    !properties(&current).eq(properties(&self.config))
                        || digest_files(&current) != self.file_digests
                }))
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
    /// Whether authentication failed recently. Atomic so that frequent checks avoid the lock.
    is_rejected: AtomicBool,
    failure: Mutex<Option<AuthFailure>>,
}

#[derive(Clone)]
struct AuthFailure {
    last_failed_at: Instant,
    /// The time of the next check for new credentials.
    next_check: Instant,
    /// The time of the next token request. `backoff` has the delay after that request.
    next_token_request: Instant,
    backoff: ExponentialBackoff,
}

impl KafkaAuth {
    /// The time without errors after which authentication is assumed to have succeeded. librdkafka
    /// reports a recurring error every 30 s.
    const FAILURE_EXPIRY: Duration = Duration::from_secs(70);
    /// The interval between checks for new credentials.
    const CHECK_INTERVAL: Duration = Duration::from_millis(500);
    /// The maximum backoff between token requests after a token was rejected.
    const MAX_TOKEN_BACKOFF: Duration = Duration::from_secs(30);

    pub(super) fn new(tokens: Option<Tokens>) -> Self {
        Self(Arc::new(AuthState {
            tokens,
            ..AuthState::default()
        }))
    }

    /// Records a client error if it indicates an authentication failure. A broker that rejects a
    /// certificate may close the connection without an error response.
    pub(super) fn record_error(&self, code: RDKafkaErrorCode, reason: &str) {
        let is_auth_failure = match code {
            RDKafkaErrorCode::Authentication
            | RDKafkaErrorCode::SaslAuthenticationFailed
            | RDKafkaErrorCode::SSL => true,
            RDKafkaErrorCode::BrokerTransportFailure => {
                reason.contains("in state SSL_HANDSHAKE") || reason.contains("in state AUTH")
            }
            _ => false,
        };
        if !is_auth_failure {
            return;
        }
        let now = Instant::now();
        let initial_state = AuthFailure {
            last_failed_at: now,
            next_check: now,
            next_token_request: now,
            backoff: ExponentialBackoff::new(Self::CHECK_INTERVAL, Self::MAX_TOKEN_BACKOFF)
                .after(1),
        };
        self.0
            .failure
            .lock()
            .get_or_insert(initial_state)
            .last_failed_at = now;
        self.0.is_rejected.store(true, Ordering::Relaxed);
    }

    /// Returns `true` if authentication is failing and a check for new credentials is due.
    fn is_check_due(&self) -> bool {
        if !self.0.is_rejected.load(Ordering::Relaxed) {
            return false;
        }
        let now = Instant::now();
        let mut failure = self.0.failure.lock();
        match failure.as_mut() {
            Some(state) if now.duration_since(state.last_failed_at) <= Self::FAILURE_EXPIRY => {
                let is_due = now >= state.next_check;
                if is_due {
                    state.next_check = now + Self::CHECK_INTERVAL;
                }
                is_due
            }
            _ => {
                *failure = None;
                self.0.is_rejected.store(false, Ordering::Relaxed);
                false
            }
        }
    }

    /// Returns `true` if a new token is available. Otherwise requests one, with exponential
    /// backoff.
    fn has_new_token(&self) -> bool {
        let current = self.0.token.lock().clone();
        let (Some(tokens), Some(current)) = (&self.0.tokens, current) else {
            return false;
        };
        if tokens.try_get().is_ok_and(|now| !now.is_same_as(&current)) {
            return true;
        }
        let now = Instant::now();
        if let Some(state) = self.0.failure.lock().as_mut()
            && now >= state.next_token_request
        {
            tokens.replace(&current);
            state.next_token_request = now + state.backoff.next_delay();
        }
        false
    }

    /// Returns the token for the brokers. The client requests a token at startup and shortly
    /// before expiry. The callback must not block, so a token must already be available.
    pub(super) fn token(&self) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        let tokens = self.0.tokens.as_ref().ok_or(
            "sasl.mechanism is OAUTHBEARER, but no token source is configured; set outboxd.kafka.login",
        )?;
        let token = tokens.try_get()?;
        let lifetime = token.expires.duration_since(std::time::UNIX_EPOCH)?;
        *self.0.token.lock() = Some(Arc::clone(&token));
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

impl ProducerContext for QuietContext {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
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
