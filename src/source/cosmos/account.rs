//! HTTP client for a Cosmos DB account, with request signing, retries and region failover.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use tokio::sync::Semaphore;
use ureq::Agent;
use ureq::http;

use super::CosmosError;
use super::request::Request;
use super::response::{CosmosResponse, ResponseClass};
use super::session::SessionTokens;
use super::signature::{self, AccountKey};
use crate::token::{Tokens, build_agent};

/// The REST API version. Microsoft's SDKs use the same version.
const API_VERSION: &str = "2020-07-15";
/// Timeout for a single request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time spent retrying a request. Matches Microsoft's SDKs.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Response size limit. A page of query results is at most 4 MB.
const MAX_RESPONSE_BYTES: u64 = 64 * 1024 * 1024;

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
pub struct Account(Arc<AccountInner>);

struct AccountInner {
    agent: Agent,
    signer: Signer,
    /// The configured endpoint.
    endpoint: String,
    /// Limits the number of requests in flight.
    permits: Semaphore,
    state: Mutex<AccountState>,
}

struct AccountState {
    /// The endpoint of the current write region.
    endpoint: String,
    sessions: SessionTokens,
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
    pub fn new(endpoint: &str, credentials: &CosmosCredentials) -> Result<Self, CosmosError> {
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        let signer = match credentials {
            CosmosCredentials::Key(key) => {
                Signer::Key(AccountKey::new(key).map_err(CosmosError::Key)?)
            }
            CosmosCredentials::Tokens(tokens) => Signer::Tokens(tokens.clone()),
        };
        Ok(Self(Arc::new(AccountInner {
            agent: build_agent(REQUEST_TIMEOUT, Self::MAX_CONCURRENT_REQUESTS),
            signer,
            permits: Semaphore::new(Self::MAX_CONCURRENT_REQUESTS),
            state: Mutex::new(AccountState {
                endpoint: endpoint.clone(),
                sessions: SessionTokens::default(),
                charge: 0.0,
                throttled_requests: 0,
            }),
            endpoint,
        })))
    }

    /// Returns the configured endpoint.
    pub fn endpoint(&self) -> &str {
        &self.0.endpoint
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
        f(&mut self.0.state.lock().unwrap_or_else(PoisonError::into_inner))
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
        request: &Request,
    ) -> Result<(ResponseClass, CosmosResponse), CosmosError> {
        let started_at = Instant::now();
        let mut backoff = INITIAL_BACKOFF;
        let mut has_reauthenticated = false;
        loop {
            let outcome = self.send_once(request).await;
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
                        self.with_state(|state| state.sessions.clear());
                        (response.to_error(operation), None)
                    }
                    ResponseClass::Reauthenticate
                        if !std::mem::replace(&mut has_reauthenticated, true) =>
                    {
                        if let Signer::Tokens(tokens) = &self.0.signer {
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
                Err(error @ CosmosError::Unreachable { .. }) => {
                    // The region may be down, so fall back to the configured account endpoint.
                    self.with_state(|state| state.endpoint.clone_from(&self.0.endpoint));
                    (error, None)
                }
                Err(error) => return Err(error),
            };
            let delay = delay.unwrap_or(backoff);
            if started_at.elapsed() + delay > RETRY_TIMEOUT {
                return Err(error);
            }
            tokio::time::sleep(delay).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }

    /// Looks up the current write region.
    async fn refresh_write_region(&self) -> Result<(), CosmosError> {
        const OPERATION: &str = "looking up the write region";
        self.with_state(|state| state.endpoint.clone_from(&self.0.endpoint));
        let response = self.send_once(&Request::account()).await?;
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

    async fn send_once(&self, request: &Request) -> Result<CosmosResponse, CosmosError> {
        let (endpoint, session) = self.with_state(|state| {
            let session = request
                .range
                .as_ref()
                .and_then(|range| state.sessions.get(range));
            (state.endpoint.clone(), session.map(str::to_owned))
        });
        let date = httpdate::fmt_http_date(SystemTime::now());
        let Request {
            method,
            resource_type,
            link,
            ..
        } = request;
        let authorization = match &self.0.signer {
            Signer::Key(key) => {
                let signature = key.sign(method, resource_type, link, &date);
                signature::authorization_header("master", &signature.map_err(CosmosError::Key)?)
            }
            Signer::Tokens(tokens) => {
                let token = tokens.get().await?;
                signature::authorization_header("aad", token.secret.expose_secret())
            }
        };
        let mut http_request = http::Request::builder()
            .method(*method)
            .uri(format!("{endpoint}{}", request.path))
            .header("authorization", authorization)
            .header("x-ms-date", date)
            .header("x-ms-version", API_VERSION)
            .header("accept", "application/json");
        for (name, value) in &request.headers {
            http_request = http_request.header(*name, value);
        }
        if let Some(session) = session {
            http_request = http_request.header("x-ms-session-token", session);
        }
        let unreachable = |reason: String| CosmosError::Unreachable {
            endpoint: endpoint.clone(),
            why: reason,
        };
        let http_request = http_request.body(request.body.clone());
        let http_request = http_request.map_err(|error| unreachable(error.to_string()))?;
        let agent = self.0.agent.clone();
        // The semaphore is never closed.
        let _permit = self.0.permits.acquire().await;
        let response = tokio::task::spawn_blocking(move || execute(&agent, http_request)).await;
        let response = response
            .map_err(|error| unreachable(error.to_string()))?
            .map_err(|error| unreachable(error.to_string()))?;
        self.with_state(|state| {
            state.charge += response.charge;
            state.throttled_requests += u64::from(response.status == 429);
            if let Some(session) = &response.session {
                state.sessions.record(session);
            }
        });
        Ok(response)
    }
}

fn execute(
    agent: &Agent,
    request: http::Request<Option<String>>,
) -> Result<CosmosResponse, ureq::Error> {
    let (parts, body) = request.into_parts();
    let mut response = match body {
        Some(body) => agent.run(http::Request::from_parts(parts, body))?,
        None => agent.run(http::Request::from_parts(parts, ()))?,
    };
    let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES);
    let body = body.read_to_string()?;
    Ok(CosmosResponse::new(
        response.status().as_u16(),
        response.headers(),
        body,
    ))
}
