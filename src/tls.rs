//! The system's trusted CAs, for PostgreSQL, Service Bus and HTTPS.
//!
//! `SSL_CERT_FILE` and `SSL_CERT_DIR` replace them. They are read on every call, so a new connection
//! sees a CA that was installed after the start.

use openssl::x509::X509;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsProvider};

/// The system's CA certificates, DER-encoded.
fn load_system_roots() -> Vec<impl AsRef<[u8]>> {
    rustls_native_certs::load_native_certs().certs
}

/// The system's CA certificates. Those that OpenSSL cannot parse are skipped.
pub(crate) fn system_roots() -> Vec<X509> {
    load_system_roots()
        .iter()
        .filter_map(|der| X509::from_der(der.as_ref()).ok())
        .collect()
}

/// TLS settings for an HTTP agent. Every agent needs them: ureq's default provider is not compiled
/// in, and an agent that selects it panics on an `https` URL.
pub(crate) fn http_config() -> TlsConfig {
    let roots = load_system_roots();
    let roots = roots
        .iter()
        .map(|der| Certificate::from_der(der.as_ref()).to_owned());
    TlsConfig::builder()
        .provider(TlsProvider::NativeTls)
        .root_certs(RootCerts::from(roots))
        .build()
}
