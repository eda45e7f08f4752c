//! Access control for the HTTP server.
//!
//! Reads need no token, so that probes and Kafka Connect clients work unchanged.
//!
//! - `hosts` recognises requests that a web page on another site has caused.
//! - `token` holds the optional bearer token.
//!
//! [`HttpAccess`] combines them with the client's address, as described in
//! docs/reference/http-api.md.

mod hosts;
#[cfg(test)]
mod tests;
mod token;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::extract::{ConnectInfo, Request, State as Shared};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::connect::ApiError;
use super::http::AppState;
use crate::model::client_address;
use hosts::AllowedHosts;
pub(crate) use token::BearerToken;

/// The access settings of a process. They come from the environment, because they apply to all of
/// its connectors.
#[derive(Default)]
pub(crate) struct AccessSettings {
    token: Option<BearerToken>,
    hosts: AllowedHosts,
    /// Whether clients may create, change and delete connectors.
    pub(crate) allows_registration: bool,
}

/// An invalid access setting. The message never contains the token.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessSettingsError {
    #[error(
        "OUTBOXD_HTTP_TOKEN cannot be sent in an HTTP header; use only printable ASCII characters without \
         spaces, such as the output of: openssl rand -hex 32"
    )]
    Token,
    #[error(
        "entry {0} of OUTBOXD_HTTP_ALLOWED_HOSTS is not a host name; list names without a scheme, a path or \
         wildcards, such as outboxd.example.com,outboxd, or set the variable to * to accept any name"
    )]
    Host(usize),
    #[error("OUTBOXD_HTTP_REGISTRATION must be true or false")]
    Registration,
}

impl AccessSettings {
    pub(crate) fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Reads the settings from the environment variables that `variable` returns.
    ///
    /// # Errors
    /// Fails if a value is malformed.
    pub(crate) fn from_variables<'v>(
        variable: impl Fn(&str) -> Option<&'v str>,
    ) -> Result<Self, AccessSettingsError> {
        let hosts = variable("OUTBOXD_HTTP_ALLOWED_HOSTS").unwrap_or_default();
        let registration = variable("OUTBOXD_HTTP_REGISTRATION").map(str::trim);
        let registration = registration
            .filter(|text| !text.is_empty())
            .unwrap_or("false");
        let allows_registration = registration.to_ascii_lowercase().parse();
        Ok(Self {
            allows_registration: allows_registration
                .map_err(|_| AccessSettingsError::Registration)?,
            token: BearerToken::parse(variable(BearerToken::VARIABLE).unwrap_or_default())?,
            hosts: AllowedHosts::parse(hosts)?,
        })
    }
}

/// The access policy of a listener.
pub(super) struct HttpAccess {
    pub(super) settings: AccessSettings,
    /// The configured listen address (`outboxd.http.host`).
    pub(super) listen_host: String,
    pub(super) is_loopback: bool,
    /// Whether remote clients may search and control connectors if no token is set.
    pub(super) allow_remote_control: bool,
}

/// The reason a request is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
    #[error(
        "the Host header does not name this server; use localhost or an IP address, or add the name to \
         OUTBOXD_HTTP_ALLOWED_HOSTS and restart outboxd"
    )]
    UnknownHost,
    #[error(
        "this request is not allowed from a web page on another site; open the address directly"
    )]
    CrossSite,
    #[error("registration, pause, resume and restart are not allowed from a web page")]
    ControlFromPage,
    #[error(
        "event search, pause, resume and restart are allowed only from localhost; set OUTBOXD_HTTP_TOKEN to \
         allow clients that have the token, or outboxd.http.verbs=true to allow any client that can reach this port"
    )]
    RemoteClient,
    #[error(
        "the token is missing or wrong; send the value of OUTBOXD_HTTP_TOKEN in the header \
         Authorization: Bearer TOKEN"
    )]
    Unauthenticated,
    #[error(
        "registration is off; set OUTBOXD_HTTP_REGISTRATION=true and restart outboxd to let clients create, \
         change, stop and delete connectors"
    )]
    RegistrationOff,
}

impl HttpAccess {
    /// Checks any request. A listener that other machines can reach has names that outboxd cannot
    /// know, so its requests are checked only if the names have been listed.
    fn check_request(&self, headers: &HeaderMap) -> Result<(), Denial> {
        let hosts = &self.settings.hosts;
        if !self.is_loopback && hosts.is_empty() {
            return Ok(());
        }
        if !self.is_known_host(headers) && !self.has_token(headers) {
            return Err(Denial::UnknownHost);
        }
        // Alerts and dashboards link to the status page and the runbooks.
        match hosts.is_cross_site(headers) && !hosts::is_navigation(headers) {
            true => Err(Denial::CrossSite),
            false => Ok(()),
        }
    }

    /// Checks an event search, which fetches part of a topic from the brokers.
    pub(super) fn check_search(&self, peer: IpAddr, headers: &HeaderMap) -> Result<(), Denial> {
        if self.settings.hosts.is_cross_site(headers) {
            return Err(Denial::CrossSite);
        }
        self.check_client(peer, headers)?;
        // With DNS rebinding, any web page is a local client, even of a public listener.
        let is_trusted_as_local = self.settings.token.is_none() && !self.allow_remote_control;
        match is_trusted_as_local && !self.is_known_host(headers) {
            true => Err(Denial::UnknownHost),
            false => Ok(()),
        }
    }

    /// Checks a request that changes the state of a connector or of the process.
    pub(super) fn check_control(&self, peer: IpAddr, headers: &HeaderMap) -> Result<(), Denial> {
        // Browsers send an Origin header with every such request, and the status page sends none.
        if headers.contains_key(header::ORIGIN) {
            return Err(Denial::ControlFromPage);
        }
        match self.check_client(peer, headers) {
            // Whoever may delete a connector may also pause it.
            Err(Denial::RemoteClient) if self.settings.allows_registration => Ok(()),
            verdict => verdict,
        }
    }

    /// Checks a request that stores or tests a configuration, or that stops or deletes a connector.
    pub(super) fn check_registration(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
    ) -> Result<(), Denial> {
        match self.settings.allows_registration {
            true => self.check_control(peer, headers),
            false => Err(Denial::RegistrationOff),
        }
    }

    fn check_client(&self, peer: IpAddr, headers: &HeaderMap) -> Result<(), Denial> {
        match &self.settings.token {
            Some(token) if token.is_presented(headers) => Ok(()),
            // Local clients need it too: behind a sidecar or a reverse proxy, every client is local.
            Some(_) => Err(Denial::Unauthenticated),
            None if self.allow_remote_control => Ok(()),
            None if is_local(client_address(peer)) => Ok(()),
            None => Err(Denial::RemoteClient),
        }
    }

    fn has_token(&self, headers: &HeaderMap) -> bool {
        let token = self.settings.token.as_ref();
        token.is_some_and(|token| token.is_presented(headers))
    }

    fn is_known_host(&self, headers: &HeaderMap) -> bool {
        self.settings.hosts.allows(headers, &self.listen_host)
    }
}

/// Returns whether a client is on this host. Sidecars use other loopback addresses for remote clients,
/// such as Istio's 127.0.0.6.
fn is_local(peer: IpAddr) -> bool {
    let peer = peer.to_canonical();
    peer == Ipv4Addr::LOCALHOST || peer == Ipv6Addr::LOCALHOST
}

impl From<Denial> for ApiError {
    fn from(denial: Denial) -> Self {
        let status = match denial {
            Denial::Unauthenticated => StatusCode::UNAUTHORIZED,
            _ => StatusCode::FORBIDDEN,
        };
        Self(status, denial.to_string())
    }
}

/// Applies the checks and the response headers that all routes share.
pub(super) async fn guard_request(
    Shared(state): Shared<AppState>,
    request: Request,
    next: Next,
) -> Response {
    let verdict = state.access.check_request(request.headers());
    let mut response = match verdict {
        Ok(()) => next.run(request).await,
        Err(denial) => ApiError::from(denial).into_response(),
    };
    let is_challenge = response.status() == StatusCode::UNAUTHORIZED;
    let headers = response.headers_mut();
    let no_sniffing = HeaderValue::from_static("nosniff");
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, no_sniffing);
    if is_challenge {
        let challenge = HeaderValue::from_static("Bearer realm=\"outboxd\"");
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Protects the routes that change state.
pub(super) async fn guard_control(
    Shared(state): Shared<AppState>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    state.access.check_control(peer.ip(), request.headers())?;
    Ok(next.run(request).await)
}
