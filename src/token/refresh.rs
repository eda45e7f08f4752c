//! Caches a token and refreshes it in the background.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::watch;

use super::{Provider, Token, TokenError};
use crate::model::{ExponentialBackoff, RateLimit, Renewal, scale_interval};

/// A cached token that is refreshed automatically.
///
/// A new token is fetched after about two thirds of the current token's lifetime. If that fails,
/// the current token remains in use. Cloning is cheap, and all clones share the token.
///
/// Fetching blocks, so it runs on a dedicated thread that starts on first use and exits when the
/// last clone is dropped.
#[derive(Clone)]
pub struct Tokens(Arc<TokensInner>);

struct TokensInner {
    provider: Provider,
    /// Reloads the provider's settings before each fetch.
    renewal: Option<Renewal<Provider>>,
    state: watch::Sender<TokenState>,
    thread: OnceLock<mpsc::Sender<()>>,
}

#[derive(Default)]
struct TokenState {
    token: Option<Arc<Token>>,
    /// Whether a server has rejected the token.
    is_rejected: bool,
    /// The number of fetch attempts, successful or not.
    attempts: u64,
    error: Option<TokenError>,
    /// Limits [`Tokens::replace_current`].
    replacements: RateLimit,
}

/// The delay after the first failure. It doubles with each further failure.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

impl Tokens {
    /// Creates the cache without fetching a token. If `renewal` is set, the provider's settings are
    /// reloaded before each fetch, so they can change at runtime.
    pub fn new(provider: Provider, renewal: Option<Renewal<Provider>>) -> Self {
        Self(Arc::new(TokensInner {
            provider,
            renewal,
            state: watch::Sender::default(),
            thread: OnceLock::new(),
        }))
    }

    /// Returns the current token. Fetches a new one first if it is missing, expired or rejected.
    ///
    /// # Errors
    /// Fails if no token can be obtained.
    pub async fn get(&self) -> Result<Arc<Token>, TokenError> {
        let mut state = self.0.state.subscribe();
        let attempts = {
            let current = state.borrow();
            if let Some(token) = current.valid_token().filter(|_| !current.is_rejected) {
                return Ok(token);
            }
            current.attempts
        };
        self.fetch_now();
        // The channel cannot close, because `self` owns the sender.
        let result = state.wait_for(|state| state.attempts != attempts).await;
        match result {
            Ok(state) => match &state.error {
                Some(error) if state.is_rejected => Err(error.clone()),
                _ => state.outcome(),
            },
            Err(_) => self.try_get(),
        }
    }

    /// Returns the current token without waiting, for callers that must not block.
    ///
    /// # Errors
    /// Fails if there is no valid token, and starts fetching one.
    pub fn try_get(&self) -> Result<Arc<Token>, TokenError> {
        let outcome = self.0.state.borrow().outcome();
        if outcome.is_err() {
            self.fetch_now();
        }
        outcome
    }

    /// Marks the current token as rejected, so that a new one is fetched.
    pub fn mark_rejected(&self) {
        self.0.state.send_modify(|state| state.is_rejected = true);
    }

    /// Fetches a replacement if the rejected token is still the current one. The rejected token
    /// stays in use until the replacement arrives, because other brokers may still accept it.
    pub fn replace(&self, rejected_token: &Token) {
        let is_in_use = self.0.state.send_if_modified(|state| {
            let is_in_use = state
                .token
                .as_ref()
                .is_some_and(|token| token.is_same_as(rejected_token));
            is_in_use && !std::mem::replace(&mut state.is_rejected, true)
        });
        if is_in_use {
            self.fetch_now();
        }
    }

    /// Like [`Self::replace`], for a caller that cannot tell which token was rejected. It has an
    /// effect at most once a minute.
    pub(crate) fn replace_current(&self) {
        let mut is_due = false;
        self.0.state.send_if_modified(|state| {
            is_due = state.replacements.check(Instant::now()).is_some();
            false
        });

        if is_due && let Ok(token) = self.try_get() {
            self.replace(&token);
        }
    }

    /// Returns the expiry time of the current token, if known.
    pub fn expires(&self) -> Option<SystemTime> {
        let state = self.0.state.borrow();
        let token = state.token.as_ref().filter(|token| token.is_dated);
        token.map(|token| token.expires)
    }

    /// Returns a description of the token source for use in messages.
    pub fn source_name(&self) -> String {
        self.0.provider.source_name()
    }

    /// Returns whether both handles share one cache, and so always have the same token.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn fetch_now(&self) {
        let inner = &self.0;
        let thread = inner.thread.get_or_init(|| {
            let (sender, requests) = mpsc::channel();
            let weak = Arc::downgrade(inner);
            let spawn_result = std::thread::Builder::new()
                .name("token".to_owned())
                .spawn(move || refresh_loop(&weak, &requests));
            if let Err(error) = spawn_result {
                tracing::error!("Failed to start the token refresh thread: {error}.");
            }
            sender
        });
        if thread.send(()).is_err() {
            // The thread is not running, so wake the waiters here.
            inner.state.send_modify(|state| state.attempts += 1);
        }
    }
}

/// Omits the token value.
impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tokens from {}", self.source_name())
    }
}

impl TokenState {
    fn valid_token(&self) -> Option<Arc<Token>> {
        let token = self.token.as_ref()?;
        (SystemTime::now() < token.expires).then(|| Arc::clone(token))
    }

    fn outcome(&self) -> Result<Arc<Token>, TokenError> {
        self.valid_token().ok_or_else(|| {
            self.error.clone().unwrap_or_else(|| TokenError::Missing {
                what: "the first fetch has not completed yet".to_owned(),
            })
        })
    }
}

impl TokensInner {
    /// A panic would otherwise end the thread, and nothing would wake those who wait for a token.
    fn fetch_catching_panic(&self) -> Result<Token, TokenError> {
        catch_unwind(AssertUnwindSafe(|| self.fetch())).unwrap_or_else(|_| {
            Err(TokenError::Missing {
                what: "outboxd panicked, which is a bug that should be reported".to_owned(),
            })
        })
    }

    fn fetch(&self) -> Result<Token, TokenError> {
        let Some(renewal) = &self.renewal else {
            return self.provider.fetch();
        };
        let provider = renewal.read(&self.provider);
        provider
            .map_err(|reason| TokenError::Missing { what: reason })?
            .fetch()
    }
}

/// Fetches a token on the first request, and then refreshes it before each expiry.
fn refresh_loop(inner: &Weak<TokensInner>, requests: &mpsc::Receiver<()>) {
    let mut delay = None;
    let mut failures = 0;
    loop {
        let result = match delay {
            None => requests
                .recv()
                .map_err(|_| mpsc::RecvTimeoutError::Disconnected),
            Some(delay) => requests.recv_timeout(delay),
        };
        if result == Err(mpsc::RecvTimeoutError::Disconnected) {
            return;
        }
        // Serve all queued requests with a single fetch.
        while requests.try_recv().is_ok() {}
        let Some(inner) = inner.upgrade() else {
            return;
        };
        match inner.fetch_catching_panic() {
            Ok(token) => {
                if failures > 0 {
                    tracing::info!(
                        "Obtained a token from {} after earlier failures.",
                        inner.provider.source_name()
                    );
                }
                failures = 0;
                let previous = inner.state.borrow().token.clone();
                delay = Some(refresh_delay(&token, previous.as_deref()));
                let token = Arc::new(token);
                inner.state.send_modify(|state| {
                    state.token = Some(token);
                    state.is_rejected = false;
                    state.error = None;
                    state.attempts += 1;
                });
            }
            Err(error) => {
                if failures == 0 {
                    tracing::warn!("{error}. Retrying with backoff.");
                }
                delay = Some(retry_backoff(failures));
                failures += 1;
                inner.state.send_modify(|state| {
                    state.error = Some(error);
                    state.attempts += 1;
                });
            }
        }
    }
}

/// Returns the backoff after a failed fetch, given the number of earlier consecutive failures.
fn retry_backoff(failures: u32) -> Duration {
    let delays = ExponentialBackoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
    scale_interval(delays.after(failures).peek())
}

/// Returns the refresh delay: 60% to 75% of the token's lifetime, with jitter so that processes do
/// not all refresh together. The new token must be ready when the Kafka client requests it at 80%
/// (librdkafka, `rd_kafka_oauthbearer_set_token`).
///
/// A file or a cache can return the `previous` token again. It is then read more often, so that its
/// next token is found before the renewal is overdue.
fn refresh_delay(token: &Token, previous: Option<&Token>) -> Duration {
    let is_unchanged = previous.is_some_and(|previous| previous.expires == token.expires);
    let share = if is_unchanged {
        0.2
    } else {
        0.6 + fastrand::f64() * 0.15
    };

    let remaining = token.expires.duration_since(SystemTime::now());
    let delay = remaining.unwrap_or_default().mul_f64(share);
    delay.max(INITIAL_BACKOFF)
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    fn file(content: &str) -> (tempfile::NamedTempFile, Tokens) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let tokens = Tokens::new(Provider::File(file.path().to_owned()), None);
        (file, tokens)
    }

    #[tokio::test]
    async fn token_is_fetched_on_demand_and_cached() {
        let (file, tokens) = file("first\n");
        assert!(
            tokens.try_get().is_err(),
            "no token should be available before the first fetch"
        );
        let token = tokens.get().await.unwrap();
        assert_eq!(token.secret.expose_secret(), "first");
        std::fs::write(file.path(), "second").unwrap();
        assert_eq!(tokens.try_get().unwrap().secret.expose_secret(), "first");
        tokens.mark_rejected();
        let token = tokens.get().await.unwrap();
        assert_eq!(token.secret.expose_secret(), "second");
    }

    #[tokio::test]
    async fn each_login_has_its_own_limit_on_replacements() {
        for (file, tokens) in [file("first"), file("first")] {
            tokens.get().await.unwrap();
            std::fs::write(file.path(), "second").unwrap();

            tokens.replace_current();
            let token = tokens.get().await.unwrap();
            assert_eq!(token.secret.expose_secret(), "second");

            tokens.replace_current();
            assert!(!tokens.0.state.borrow().is_rejected);
        }
    }

    #[tokio::test]
    async fn failed_fetch_is_reported_and_retried() {
        let (file, tokens) = file("");
        let message = tokens.get().await.unwrap_err().to_string();
        assert!(message.contains("no token found in file"), "{message}");
        std::fs::write(file.path(), "now").unwrap();
        let token = tokens.get().await.unwrap();
        assert_eq!(token.secret.expose_secret(), "now");
    }

    #[tokio::test]
    async fn panic_is_a_failed_fetch() {
        let renewal = Renewal::<Provider>::new(|_| panic!("planted"));
        let tokens = Tokens::new(Provider::File("unread".into()), Some(renewal));

        for _ in 0..2 {
            let message = tokens.get().await.unwrap_err().to_string();
            assert!(message.contains("panicked"), "{message}");
        }
    }

    #[test]
    fn backoff_doubles_from_one_second_to_thirty() {
        let delays = [0, 1, 2, 3, 4, 5, 1000].map(retry_backoff);
        assert_eq!(delays, [1, 2, 4, 8, 16, 30, 30].map(Duration::from_secs));
    }

    #[test]
    fn token_is_refreshed_before_expiry_with_jitter() {
        let hour = Duration::from_secs(3600);
        let token = Token::new("x", &[SystemTime::now() + hour], hour);
        let delays: Vec<Duration> = (0..100).map(|_| refresh_delay(&token, None)).collect();
        let (min, max) = (delays.iter().min(), delays.iter().max());
        assert!(min.is_some_and(|min| *min > hour.mul_f64(0.59)));
        assert!(max.is_some_and(|max| *max < hour.mul_f64(0.76)));
        assert!(min.zip(max).is_some_and(|(min, max)| *max > *min * 11 / 10));
        assert!(refresh_delay(&token, Some(&token)) < hour / 4);
    }
}
