//! Checks of the `Host` and `Origin` headers, against DNS rebinding and cross-site requests.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};

use super::AccessSettingsError;
use crate::model::HostPort;

/// Names for this machine that no website can register. Containers reach a loopback listener on
/// their host by the last two.
const LOCAL_NAMES: [&str; 3] = [
    "localhost",
    "host.docker.internal",
    "host.containers.internal",
];

/// The entry that allows every `Host` header.
const ANY_HOST: &str = "*";

/// Additional names by which clients address the server. Ports are ignored, because forwarding
/// changes them.
#[derive(Default)]
pub(super) struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// Parses a comma-separated list.
    pub(super) fn parse(list: &str) -> Result<Self, AccessSettingsError> {
        let entries = list.split(',').map(str::trim).zip(1..);
        let names = entries
            .filter(|(entry, _)| !entry.is_empty())
            .map(|(entry, position)| match entry {
                ANY_HOST => Ok(entry.to_owned()),
                _ => host_name(entry).ok_or(AccessSettingsError::Host(position)),
            });
        names.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|allowed| allowed == name)
    }

    /// Returns whether a request's `Host` is a name that no website controls.
    pub(super) fn allows(&self, headers: &HeaderMap, listen_host: &str) -> bool {
        // Browsers always send the header; the health checks of load balancers may not.
        let Some(host) = headers.get(header::HOST) else {
            return true;
        };
        let is_allowed = |name: String| {
            // 0.0.0.0 also reaches a loopback listener, but browsers do not label cross-site
            // requests to it.
            name.parse::<IpAddr>().is_ok_and(|ip| !ip.is_unspecified())
                || LOCAL_NAMES.contains(&name.as_str())
                || name.ends_with(".localhost")
                || name.eq_ignore_ascii_case(listen_host)
                || self.contains(&name)
        };
        self.contains(ANY_HOST)
            || host
                .to_str()
                .ok()
                .and_then(host_name)
                .is_some_and(is_allowed)
    }

    /// Returns whether a browser sent the request for a page of another origin.
    pub(super) fn is_cross_site(&self, headers: &HeaderMap) -> bool {
        if !headers.contains_key(header::ORIGIN) {
            // Images, scripts and links are requested without an origin.
            let site = text(headers, "sec-fetch-site");
            return matches!(site, Some("cross-site" | "same-site"));
        }
        let origin = text(headers, "origin").and_then(|origin| origin.split_once("://"));
        !origin.is_some_and(|(_, authority)| {
            text(headers, "host").is_some_and(|host| host.eq_ignore_ascii_case(authority))
                // A reverse proxy may have replaced the Host header.
                || host_name(authority).is_some_and(|name| self.contains(&name))
        })
    }
}

/// Returns whether a request follows a link. The linking page cannot read the response.
pub(super) fn is_navigation(headers: &HeaderMap) -> bool {
    // A form that is posted has an origin.
    text(headers, "sec-fetch-dest") == Some("document") && !headers.contains_key(header::ORIGIN)
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the normalised host of `host[:port]`, or `None` if the text has any other form.
fn host_name(authority: &str) -> Option<String> {
    let host = HostPort::parse(authority, 0).ok()?.host;
    if authority.starts_with('[') {
        let address: IpAddr = host.parse().ok()?;
        return Some(address.to_canonical().to_string());
    }
    let name = host.strip_suffix('.').unwrap_or(&host);
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    (!name.is_empty() && name.chars().all(is_name_char)).then(|| name.to_ascii_lowercase())
}
