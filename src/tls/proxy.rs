//! Selects the proxy for a URL from the environment.
//!
//! ureq's `Proxy::try_from_env` would send requests to the wrong proxy: it applies the first
//! variable that is set to every URL, whatever its scheme.

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

/// Returns the proxy in `HTTP_PROXY` or `HTTPS_PROXY`, by the URL's scheme, or else in `ALL_PROXY`,
/// unless `NO_PROXY` lists the host.
pub(crate) fn proxy_for(url: &str) -> Option<Proxy> {
    select(url, |name| std::env::var(name).ok())
}

/// Like [`proxy_for`], but leaves it to the agent to apply `NO_PROXY` to each request. An agent may
/// reach other hosts than that of `url`, such as the regions of a Cosmos DB account.
pub(crate) fn proxy_for_agent(url: &str) -> Option<Proxy> {
    select_by_scheme(&url.parse().ok()?, |name| std::env::var(name).ok())
}

fn select(url: &str, variable: impl Fn(&str) -> Option<String>) -> Option<Proxy> {
    let uri: Uri = url.parse().ok()?;
    select_by_scheme(&uri, variable).filter(|proxy| !proxy.is_no_proxy(&uri))
}

/// Returns the proxy for the URI's scheme, with the exceptions in `NO_PROXY`.
fn select_by_scheme(uri: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Proxy> {
    let get = |prefix: &str| {
        let name = format!("{prefix}_proxy");
        let names = [name.to_uppercase(), name];
        (names.iter()).find_map(|name| variable(name).filter(|it| !it.trim().is_empty()))
    };
    let url = get(uri.scheme_str()?).or_else(|| get("all"))?;
    create_proxy(&url, &get("no").unwrap_or_default())
}

/// Returns the proxy at this URL. `exceptions` has the format of `NO_PROXY`.
pub(crate) fn create_proxy(url: &str, exceptions: &str) -> Option<Proxy> {
    let proxy = Proxy::new(url.trim()).ok()?;
    // SOCKS is not compiled in, and ureq panics if it is asked for.
    if !matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) {
        return None;
    }

    // Only a builder takes exceptions. Without a tunnel, the proxy's errors would look like the
    // server's.
    let mut builder = Proxy::builder(proxy.protocol())
        .force_tunnel(true)
        .host(proxy.host())
        .port(proxy.port());
    if let Some(username) = proxy.username() {
        builder = builder.username(username);
    }
    if let Some(password) = proxy.password() {
        builder = builder.password(password);
    }
    for host in exceptions.split(',').map(str::trim) {
        if !host.is_empty() {
            builder = builder.no_proxy(host).no_proxy(&format!(".{host}"));
        }
        // A prefix, such as `10.`.
        if host.ends_with('.') {
            builder = builder.no_proxy(&format!("{host}*"));
        }
    }
    builder.build().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_depends_on_the_scheme_and_the_host() {
        for (variables, expected) in [
            ("HTTPS_PROXY=s:1", ["", "s"]),
            ("http_proxy=http://p:1", ["p", ""]),
            ("ALL_PROXY=a:1;https_proxy=s:1;HTTP_PROXY=", ["a", "s"]),
            ("ALL_PROXY=a:1;NO_PROXY=other,", ["a", "a"]),
            ("ALL_PROXY=a:1;NO_PROXY=other, r.example", ["", ""]),
            ("ALL_PROXY=a:1;no_proxy=example", ["", ""]),
            ("ALL_PROXY=a:1;no_proxy=r.", ["", ""]),
            ("ALL_PROXY=a:1;no_proxy=*", ["", ""]),
            ("ALL_PROXY=socks5://a:1", ["", ""]),
        ] {
            let variable = |name: &str| {
                let mut pairs = variables.split(';').filter_map(|it| it.split_once('='));
                Some(pairs.find(|it| it.0 == name)?.1.to_owned())
            };
            let host = |url| select(url, variable).map_or(String::new(), |it| it.host().into());
            let hosts = ["http://r.example:8081", "https://r.example"].map(host);
            assert_eq!(hosts, expected, "{variables}");
        }
    }

    #[test]
    fn proxy_of_an_agent_keeps_its_login_and_exceptions() {
        let variable = |name: &str| match name {
            "HTTPS_PROXY" => Some("http://user:p%40ss@p:3128".to_owned()),
            "NO_PROXY" => Some("account.example".to_owned()),
            _ => None,
        };
        let account = Uri::from_static("https://account.example");
        let region = Uri::from_static("https://account-west.example");

        let proxy = select_by_scheme(&account, variable).unwrap();
        assert_eq!((proxy.host(), proxy.port()), ("p", 3128));
        assert_eq!(
            (proxy.username(), proxy.password()),
            (Some("user"), Some("p@ss"))
        );
        assert!(proxy.force_tunnel());
        assert!(proxy.is_no_proxy(&account));
        assert!(!proxy.is_no_proxy(&region));
    }
}
