//! Sends requests to one of a registry's servers, and stays with it for as long as it responds.

use std::sync::atomic::Ordering;
use std::time::Duration;

use secrecy::ExposeSecret;
use serde_json::Value;
use ureq::Agent;
use ureq::tls::{
    Certificate, ClientCert, PemItem, PrivateKey, RootCerts, TlsConfig, TlsProvider, parse_pem,
};

use super::RequestFailure;
use crate::model::RegistryOptions;
use crate::tls;

/// The timeout for a complete request to one server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: u64 = 8 * 1024 * 1024;

pub(super) struct HttpClient {
    /// One agent for each URL, because they can need different proxies.
    agents: Vec<Agent>,
    options: RegistryOptions,
}

/// The body of a POST request, and the headers that describe it.
type Body<'b> = (&'b [(&'b str, &'b str)], &'b str);

impl HttpClient {
    /// Creates a client with the credentials and certificates that their files have now.
    pub(super) fn new(options: &RegistryOptions) -> Self {
        let options = reload(options).unwrap_or_else(|| options.clone());

        let tls_config = tls_config(&options);
        let agent = |url: &String| {
            let proxy = match &options.proxy {
                Some(proxy) => tls::create_proxy(proxy, ""),
                None => tls::proxy_for(url),
            };
            let config = Agent::config_builder()
                .timeout_global(Some(REQUEST_TIMEOUT))
                .http_status_as_error(false)
                // A redirect could take the credentials to another server.
                .max_redirects(0)
                .proxy(proxy)
                .tls_config(tls_config.clone());
            Agent::from(config.build())
        };
        Self {
            agents: options.urls.iter().map(agent).collect(),
            options,
        }
    }

    pub(super) fn get_text(&self, path: &str) -> Result<String, RequestFailure> {
        self.send(path, None)
    }

    pub(super) fn get(&self, path: &str) -> Result<Value, RequestFailure> {
        parse(&self.send(path, None)?)
    }

    pub(super) fn post(&self, path: &str, body: Body<'_>) -> Result<Value, RequestFailure> {
        parse(&self.send(path, Some(body))?)
    }

    fn send(&self, path: &str, body: Option<Body<'_>>) -> Result<String, RequestFailure> {
        let mut result = Err(RequestFailure::Unavailable(
            "no URL is configured".to_owned(),
        ));
        let RegistryOptions { urls, current, .. } = &self.options;
        let first = current.load(Ordering::Relaxed);
        let servers = urls.iter().zip(&self.agents).enumerate();
        for (index, (url, agent)) in servers.cycle().skip(first).take(urls.len()) {
            result = match self.send_to(agent, &format!("{url}{path}"), body) {
                Ok((200..300, text)) => Ok(text),
                Ok((status, text)) => Err(RequestFailure::from_response(status, &text)),
                Err(error) if tls::is_untrusted(&error) => {
                    Err(RequestFailure::Untrusted(error.to_string()))
                }
                Err(error) => Err(RequestFailure::Unavailable(error.to_string())),
            };
            if !matches!(
                result,
                Err(RequestFailure::Unavailable(_) | RequestFailure::Untrusted(_))
            ) {
                if let Some(failed) = urls.get(first).filter(|_| index != first) {
                    current.store(index, Ordering::Relaxed);
                    tracing::warn!(
                        "The schema registry at {failed} is unavailable, so {url} is used from now on."
                    );
                }
                break;
            }
        }
        result
    }

    fn send_to(
        &self,
        agent: &Agent,
        url: &str,
        body: Option<Body<'_>>,
    ) -> Result<(u16, String), ureq::Error> {
        let mut request = ureq::http::Request::builder().uri(url);
        for (name, value) in &self.options.headers {
            request = request.header(name, value.expose_secret());
        }
        let mut response = match body {
            None => agent.run(request.body(())?)?,
            Some((headers, text)) => {
                for (name, value) in headers {
                    request = request.header(*name, *value);
                }
                agent.run(request.method("POST").body(text)?)?
            }
        };
        let status = response.status().as_u16();
        let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES);
        Ok((status, body.lossy_utf8(true).read_to_string()?))
    }
}

/// Returns `None` if a file cannot be read, because the first credentials may still be valid.
fn reload(options: &RegistryOptions) -> Option<RegistryOptions> {
    let current = options.renewal.as_ref()?.read(options);
    let current = current.inspect_err(|reason| {
        tracing::warn!(
            "Cannot reload the credentials for {options}: {reason}. Using those loaded at startup."
        );
    });
    current.ok()
}

fn tls_config(options: &RegistryOptions) -> TlsConfig {
    let certificates = |pem: &str| -> Vec<Certificate<'static>> {
        let certificates = parse_pem(pem.as_bytes()).filter_map(|item| match item {
            Ok(PemItem::Certificate(certificate)) => Some(certificate),
            _ => None,
        });
        certificates.collect()
    };
    let uses_tls = options.urls.iter().any(|url| url.starts_with("https:"));
    let roots = match &options.trusted {
        None if uses_tls => tls::http_config().root_certs().clone(),
        trusted => RootCerts::from(certificates(trusted.as_deref().unwrap_or_default())),
    };
    let identity = options.identity.as_ref().and_then(|identity| {
        let key = PrivateKey::from_pem(identity.key.expose_secret().as_bytes()).ok()?;
        Some(ClientCert::new_with_certs(
            &certificates(&identity.certificates),
            key,
        ))
    });
    TlsConfig::builder()
        .provider(TlsProvider::NativeTls)
        .root_certs(roots)
        .client_cert(identity)
        .build()
}

fn parse(text: &str) -> Result<Value, RequestFailure> {
    expect(serde_json::from_str(text).ok())
}

/// Requires a part of a successful response.
pub(super) fn expect<T>(part: Option<T>) -> Result<T, RequestFailure> {
    part.ok_or(RequestFailure::NotARegistry(200))
}

/// Percent-encodes a path segment or a query parameter.
pub(super) fn escape(text: &str) -> String {
    String::from_iter(form_urlencoded::byte_serialize(text.as_bytes())).replace('+', "%20")
}
