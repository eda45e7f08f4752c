//! Selects the proxy for a URL from the environment.
//!
//! ureq's default applies the first variable that is set to every URL, whatever its scheme.

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

/// Returns the proxy in `HTTP_PROXY` or `HTTPS_PROXY`, by the URL's scheme, or else in `ALL_PROXY`,
/// unless `NO_PROXY` lists the host.
pub(crate) fn proxy_for(url: &str) -> Option<Proxy> {
    select(url, |name| std::env::var(name).ok())
}

fn select(url: &str, variable: impl Fn(&str) -> Option<String>) -> Option<Proxy> {
    let get = |prefix: &str| {
        let name = format!("{prefix}_proxy");
        let names = [name.to_uppercase(), name];
        (names.iter()).find_map(|name| variable(name).filter(|it| !it.trim().is_empty()))
    };
    let uri: Uri = url.parse().ok()?;
    let proxy = get(uri.scheme_str()?).or_else(|| get("all"))?;
    let proxy = Proxy::new(proxy.trim()).ok()?;
    let mut exceptions = Proxy::builder(ProxyProtocol::Http);
    for host in get("no").unwrap_or_default().split(',').map(str::trim) {
        if !host.is_empty() {
            exceptions = exceptions.no_proxy(host).no_proxy(&format!(".{host}"));
        }
    }
    // SOCKS is not compiled in, and ureq panics if it is asked for.
    let is_supported = matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https);
    (is_supported && !exceptions.build().ok()?.is_no_proxy(&uri)).then_some(proxy)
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
}
