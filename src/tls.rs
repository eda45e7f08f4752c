//! Loads the system's trusted CAs for connections to databases, brokers and HTTPS servers.
//!
//! `SSL_CERT_FILE` and `SSL_CERT_DIR` override the system store. Certificates are loaded on every
//! call, so new connections pick up a CA that was installed after startup.

mod client;
mod files;
mod pinned;
mod proxy;
mod request;
mod roots;

use openssl::x509::X509;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsProvider};

pub(crate) use client::{ClientTlsOptions, Handshake, Pem};
pub(crate) use files::http_config_from_files;
pub(crate) use pinned::{PinnedCertificate, is_untrusted, is_verification_failure};
pub(crate) use proxy::{create_proxy, proxy_for, proxy_for_agent};
pub(crate) use request::{TlsMode, TlsRequest, TlsSign, UnsupportedTls};
pub(crate) use roots::{describe_missing_roots, has_root};

/// Loads the system's CA certificates in DER encoding.
fn load_system_roots() -> Vec<impl AsRef<[u8]>> {
    rustls_native_certs::load_native_certs().certs
}

/// Returns the system's CA certificates, skipping any that OpenSSL cannot parse.
pub(crate) fn system_roots() -> Vec<X509> {
    load_system_roots()
        .iter()
        .filter_map(|der| X509::from_der(der.as_ref()).ok())
        .collect()
}

/// Returns the TLS settings for an HTTP agent. Every agent must use them, because ureq's default
/// provider is not compiled in and an agent that selects it panics on an `https` URL.
pub(crate) fn http_config() -> TlsConfig {
    http_config_trusting("")
}

/// Like [`http_config`], but also trusts the CAs in the PEM text `authorities`.
pub(crate) fn http_config_trusting(authorities: &str) -> TlsConfig {
    let system = load_system_roots()
        .into_iter()
        .map(|der| der.as_ref().to_vec());
    let others = roots::parse(authorities).filter_map(|certificate| certificate.to_der().ok());
    let roots = system
        .chain(others)
        .map(|der| Certificate::from_der(&der).to_owned());
    TlsConfig::builder()
        .provider(TlsProvider::NativeTls)
        .root_certs(RootCerts::from(roots))
        .build()
}
