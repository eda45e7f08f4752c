//! HTTP client for a Cosmos DB account, with request signing, retries and region failover.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use ureq::Agent;
use ureq::http;

use super::budget::Budget;
use super::concurrency::ConcurrencyLimit;
use super::request::CosmosRequest;
use super::response::{CosmosResponse, ResponseClass, execute};
use super::session::SessionTokens;
use super::signature::{self, AccountKey};
use super::{ClientOptions, CosmosError};
use crate::model::ExponentialBackoff;
use crate::panics::describe_task_error;
use crate::tls::{self, PinnedCertificate};
use crate::token::{Tokens, agent_config};

/// The REST API version. Microsoft's SDKs use the same version.
const API_VERSION: &str = "2020-07-15";
/// Declares that merged ranges are handled. An account with partition merge rejects other clients.
const CAPABILITIES: &str = "1";
/// Timeout for a single request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time spent retrying a request. Matches Microsoft's SDKs.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Credentials for a Cosmos DB account.
#[derive(Clone)]
pub enum CosmosCredentials {
    /// An account key.
    Key(SecretString),
    /// Microsoft Entra access tokens.
    Tokens(Tokens),
}

/// Omits the key.
impl fmt::Debug for CosmosCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key(_) => "Key",
            Self::Tokens(_) => "Tokens",
        })
    }
}

enum Signer {
    Key(AccountKey),
    Tokens(Tokens),
}

/// A Cosmos DB account. Cloning is cheap: clones share connections and session state.
#[derive(Clone)]
pub struct Account {
    inner: Arc<AccountInner>,
    /// See [`Self::exempt_from_limits`].
    is_exempt: bool,
}

/// The failure of one attempt to send a request.
enum AttemptError {
    /// There was no response, but another attempt may get one.
    Transient(CosmosError),
    Final(CosmosError),
}

impl From<CosmosError> for AttemptError {
    fn from(error: CosmosError) -> Self {
        Self::Final(error)
    }
}

struct AccountInner {
    agent: Agent,
    signer: Signer,
    /// The configured endpoint.
    endpoint: String,
    concurrency: ConcurrencyLimit,
    budget: Budget,
    priority: Option<&'static str>,
    state: Mutex<AccountState>,
}

struct AccountState {
    /// The endpoint of the current write region.
    endpoint: String,
    /// The session tokens of each container, by its link.
    sessions: HashMap<String, SessionTokens>,
    /// Request units consumed since the last call to `take_charge`.
    charge: f64,
    /// Number of throttled requests since the last call to `take_charge`.
    throttled_requests: u64,
}

impl Account {
    /// Maximum number of requests in flight.
    pub const MAX_CONCURRENT_REQUESTS: usize = 16;

    /// Creates a client without sending a request.
    ///
    /// # Errors
    /// Fails if the account key is invalid.
    #[cfg(any(test, feature = "internals"))]
    pub fn new(endpoint: &str, credentials: &CosmosCredentials) -> Result<Self, CosmosError> {
        Self::with_options(endpoint, credentials, &ClientOptions::default())
    }

    /// Like [`Self::new`]. Also fails if the configured certificate cannot be read.
    pub(crate) fn with_options(
        endpoint: &str,
        credentials: &CosmosCredentials,
        options: &ClientOptions,
    ) -> Result<Self, CosmosError> {
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        let signer = match credentials {
            CosmosCredentials::Key(key) => {
                Signer::Key(AccountKey::new(key).map_err(CosmosError::Key)?)
            }
            CosmosCredentials::Tokens(tokens) => Signer::Tokens(tokens.clone()),
        };
        let config = agent_config(&endpoint, REQUEST_TIMEOUT, Self::MAX_CONCURRENT_REQUESTS);
        let agent = match options.certificate.as_deref().map(PinnedCertificate::read) {
            None => config.into(),
            Some(Ok(certificate)) => certificate.into_agent(config),
            Some(Err(reason)) => {
                let reason = format!("{reason}; check {}", ClientOptions::CERTIFICATE);
                return Err(CosmosError::Unusable(reason));
            }
        };
        let inner = Arc::new(AccountInner {
            agent,
            signer,
            concurrency: ConcurrencyLimit::new(Self::MAX_CONCURRENT_REQUESTS),
            budget: Budget::new(options.throughput.target),
            priority: options.throughput.priority,
            state: Mutex::new(AccountState {
                endpoint: endpoint.clone(),
                sessions: HashMap::new(),
                charge: 0.0,
                throttled_requests: 0,
            }),
            endpoint,
        });
        Ok(Self {
            inner,
            is_exempt: false,
        })
    }

    /// Returns a handle whose requests never wait for others and have the account's default
    /// priority. Their charge still counts towards the budget.
    pub(super) fn exempt_from_limits(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            is_exempt: true,
        }
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.inner.budget
    }

    /// Returns the request units consumed and the number of throttled requests since the last call.
    pub fn take_charge(&self) -> (u64, u64) {
        self.with_state(|state| {
            // Carry the fractional part over to the next call.
            let whole_units = state.charge.floor();
            state.charge -= whole_units;
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "the cast saturates"
            )]
            let units = whole_units as u64;
            (units, std::mem::take(&mut state.throttled_requests))
        })
    }

    fn with_state<T>(&self, f: impl FnOnce(&mut AccountState) -> T) -> T {
        // Poisoning is harmless: nothing panics under the lock, and the fields are independent.
        f(&mut self.inner.state.lock())
    }

    /// Sends a request, retrying for up to 30 seconds while the server is throttling or
    /// unavailable. A retried request may be executed twice.
    ///
    /// # Errors
    /// Fails on a permanent error or when retries are exhausted. A missing or modified document is
    /// not an error.
    pub(super) async fn send(
        &self,
        operation: &'static str,
        request: &CosmosRequest,
    ) -> Result<(ResponseClass, CosmosResponse), CosmosError> {
        let mut permit = match self.is_exempt {
            true => None,
            false => Some(self.inner.concurrency.acquire().await),
        };
        let mut deadline = Instant::now() + RETRY_TIMEOUT;
        let mut backoff = ExponentialBackoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        let mut has_reauthenticated = false;
        loop {
            let waiting_since = Instant::now();
            let reserved = match self.is_exempt {
                true => 0.0,
                false => self.inner.budget.reserve(request.kind()).await,
            };
            // Waiting for the budget is no failure of the server.
            deadline += waiting_since.elapsed();
            let outcome = self.send_once(request, reserved).await;
            match (
                &mut permit,
                outcome.as_ref().map(|response| response.status),
            ) {
                (Some(permit), Ok(429)) => permit.on_throttled(),
                (Some(permit), Ok(..400)) => permit.on_success(),
                _ => {}
            }
            let (error, delay) = match outcome {
                Ok(response) => match response.classify() {
                    class @ (ResponseClass::Success
                    | ResponseClass::NotFound
                    | ResponseClass::Conflict
                    | ResponseClass::TooLarge) => {
                        return Ok((class, response));
                    }
                    ResponseClass::Retry(delay) => (response.to_error(operation), delay),
                    ResponseClass::RetryWithoutSession => {
                        // After a failover, no replica may ever catch up with the tokens.
                        self.with_state(|state| state.sessions.clear());
                        (response.to_error(operation), None)
                    }
                    ResponseClass::Reauthenticate
                        if !std::mem::replace(&mut has_reauthenticated, true) =>
                    {
                        if let Signer::Tokens(tokens) = &self.inner.signer {
                            tokens.mark_rejected();
                        }
                        continue;
                    }
                    // The account metadata can lag behind the old write region's redirect.
                    ResponseClass::WriteRegionChanged => {
                        self.refresh_write_region().await?;
                        (response.to_error(operation), None)
                    }
                    // The server eventually routes single-document requests to the new range.
                    ResponseClass::RangesChanged if request.range.is_none() => {
                        (response.to_error(operation), None)
                    }
                    _ => return Err(response.to_error(operation)),
                },
                Err(AttemptError::Transient(error)) => {
                    // The region may be down, so fall back to the configured account endpoint.
                    self.with_state(|state| state.endpoint.clone_from(&self.inner.endpoint));
                    (error, None)
                }
                Err(AttemptError::Final(error)) => return Err(error),
            };
            let delay = delay.unwrap_or(backoff.next_delay());
            if delay > deadline.saturating_duration_since(Instant::now()) {
                return Err(error);
            }
            tokio::time::sleep(delay).await;
        }
    }

    /// Looks up the current write region.
    async fn refresh_write_region(&self) -> Result<(), CosmosError> {
        const OPERATION: &str = "looking up the write region";
        self.with_state(|state| state.endpoint.clone_from(&self.inner.endpoint));
        let response = self.send_once(&CosmosRequest::account(), 0.0).await;
        let response = response
            .map_err(|(AttemptError::Transient(error) | AttemptError::Final(error))| error)?;
        if response.classify() != ResponseClass::Success {
            return Err(response.to_error(OPERATION));
        }
        let account = response.json(OPERATION)?;
        let region = account
            .pointer("/writableLocations/0/databaseAccountEndpoint")
            .and_then(Value::as_str);
        if let Some(region) = region {
            let region = region.trim_end_matches('/').to_owned();
            self.with_state(|state| state.endpoint = region);
        }
        Ok(())
    }

    /// Sends a request for which `reserved` request units were taken from the budget.
    async fn send_once(
        &self,
        request: &CosmosRequest,
        reserved: f64,
    ) -> Result<CosmosResponse, AttemptError> {
        let (endpoint, session) = self.with_state(|state| {
            let sessions = state.sessions.get(request.container_link());
            let session = request
                .range
                .as_ref()
                .and_then(|range| sessions?.get(range));
            (state.endpoint.clone(), session.map(str::to_owned))
        });
        let date = httpdate::fmt_http_date(SystemTime::now());
        let CosmosRequest {
            method,
            resource_type,
            link,
            ..
        } = request;
        let authorization = match &self.inner.signer {
            Signer::Key(key) => {
                let signature = key.sign(method, resource_type, link, &date);
                signature::authorization_header("master", &signature.map_err(CosmosError::Key)?)
            }
            Signer::Tokens(tokens) => {
                let token = tokens.get().await.map_err(CosmosError::from)?;
                signature::authorization_header("aad", token.secret.expose_secret())
            }
        };
        let mut http_request = http::Request::builder()
            .method(*method)
            .uri(format!("{endpoint}{}", request.path))
            .header("authorization", authorization)
            .header("x-ms-date", date)
            .header("x-ms-version", API_VERSION)
            .header("x-ms-cosmos-sdk-supportedcapabilities", CAPABILITIES)
            .header("accept", "application/json");
        for (name, value) in &request.headers {
            http_request = http_request.header(*name, value);
        }
        if let Some(priority) = self.inner.priority.filter(|_| !self.is_exempt) {
            http_request = http_request.header("x-ms-cosmos-priority-level", priority);
        }
        if let Some(session) = session {
            http_request = http_request.header("x-ms-session-token", session);
        }
        let unreachable = |reason: String| CosmosError::Unreachable {
            endpoint: endpoint.clone(),
            why: reason,
        };
        let transient = |reason: String| AttemptError::Transient(unreachable(reason));
        let http_request = http_request.body(request.body.clone());
        let http_request = http_request.map_err(|error| transient(error.to_string()))?;
        let agent = self.inner.agent.clone();
        let response = tokio::task::spawn_blocking(move || execute(&agent, http_request)).await;
        let response = match response.map_err(|error| transient(describe_task_error(error)))? {
            Ok(response) => response,
            Err(error) if tls::is_untrusted(&error) => {
                let option = ClientOptions::CERTIFICATE;
                let fix = format!("to trust an emulator, set {option} to its current certificate");
                return Err(unreachable(format!("{error}; {fix}")).into());
            }
            Err(error) => return Err(transient(error.to_string())),
        };
        self.inner.budget.settle(reserved, response.charge);
        if response.status < 400 && !self.is_exempt {
            self.inner
                .budget
                .set_estimate(request.kind(), response.charge);
        }
        self.with_state(|state| {
            state.charge += response.charge;
            state.throttled_requests += u64::from(response.status == 429);
            if let Some(session) = &response.session {
                let container = request.container_link().to_owned();
                state.sessions.entry(container).or_default().record(session);
            }
        });
        Ok(response)
    }
}
