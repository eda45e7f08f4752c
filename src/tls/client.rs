//! TLS settings for a client connection with configurable certificates and checks.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use openssl::error::ErrorStack;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{SslConnector, SslMethod, SslVerifyMode, SslVersion};
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::{X509, X509VerifyResult};
use parking_lot::Mutex;
use secrecy::{ExposeSecret, SecretString};

/// The number of contexts that are kept for later connections.
const MAX_CONTEXTS: usize = 8;

/// The latest contexts. Creating one takes about 0.1 s, because the library parses the system's CAs
/// even if they are then replaced.
static CONTEXTS: Mutex<Vec<(ContextKey, Handshake)>> = Mutex::new(Vec::new());

/// Everything that a context depends on. The client's certificate determines its key.
#[derive(PartialEq)]
struct ContextKey {
    roots: Vec<X509>,
    chain: Option<(X509, Vec<X509>)>,
    verifies_certificate: bool,
    verifies_host_name: bool,
}

/// The certificates and checks for TLS.
#[derive(Debug, Clone)]
pub(crate) struct ClientTlsOptions {
    /// The CAs to trust instead of the system's.
    pub(crate) ca: Option<Pem>,
    /// The client's certificate chain and its key.
    pub(crate) identity: Option<(Pem, Pem)>,
    pub(crate) key_password: Option<SecretString>,
    pub(crate) verifies_certificate: bool,
    pub(crate) verifies_host_name: bool,
}

/// Certificates or a key in PEM format.
#[derive(Debug, Clone)]
pub(crate) enum Pem {
    /// A file, which is read before each connection.
    File(PathBuf),
    /// The converted contents of a Java key store.
    Text(SecretString),
}

/// A client certificate, and a key that is known to match it.
pub(crate) struct CertifiedKey {
    pub(crate) certificate: X509,
    pub(crate) issuers: Vec<X509>,
    pub(crate) key: PKey<Private>,
}

/// The settings for one handshake, which must be kept until it has ended.
#[derive(Clone)]
pub(crate) struct Handshake {
    pub(crate) connector: SslConnector,
    /// Why the server's certificate was refused. The handshake's own error does not say.
    pub(crate) refusal: Arc<OnceLock<X509VerifyResult>>,
}

impl ClientTlsOptions {
    /// Reads the CAs to trust.
    pub(crate) fn read_roots(&self) -> Result<Vec<X509>, String> {
        match &self.ca {
            Some(ca) => read_certificates(ca),
            None if self.verifies_certificate => Ok(super::system_roots()),
            None => Ok(Vec::new()),
        }
    }

    pub(crate) fn read_identity(&self) -> Result<Option<CertifiedKey>, String> {
        let Some((chain, key)) = &self.identity else {
            return Ok(None);
        };
        let mut issuers = read_certificates(chain)?;
        let certificate = issuers.remove(0);
        // Without a passphrase, OpenSSL would ask for one on the terminal.
        let password = self.key_password.as_ref();
        let password = password.map_or("", ExposeSecret::expose_secret).as_bytes();
        let name = describe(key);
        let key = PKey::private_key_from_pem_callback(&read(key)?, |buffer| {
            let pairs = buffer.iter_mut().zip(password);
            pairs.for_each(|(target, byte)| *target = *byte);
            Ok(password.len().min(buffer.len()))
        });
        let key =
            key.map_err(|_| format!("{name} contains no PEM key, or its password is wrong"))?;
        if !certificate.public_key().is_ok_and(|it| it.public_eq(&key)) {
            return Err(format!(
                "the key in {name} does not match the client certificate"
            ));
        }
        Ok(Some(CertifiedKey {
            certificate,
            issuers,
            key,
        }))
    }
}

impl Handshake {
    /// Reads the certificates, so that each connection uses the current ones.
    pub(crate) fn prepare(
        options: &ClientTlsOptions,
    ) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let roots = options.read_roots()?;
        let identity = options.read_identity()?;
        let key = ContextKey {
            roots,
            chain: (identity.as_ref())
                .map(|identity| (identity.certificate.clone(), identity.issuers.clone())),
            verifies_certificate: options.verifies_certificate,
            verifies_host_name: options.verifies_host_name,
        };

        for (known, handshake) in CONTEXTS.lock().iter() {
            if *known == key && handshake.is_reusable() {
                return Ok(handshake.clone());
            }
        }

        let handshake = Self::build(&key, identity)?;
        let mut contexts = CONTEXTS.lock();
        contexts.insert(0, (key, handshake.clone()));
        contexts.truncate(MAX_CONTEXTS);
        Ok(handshake)
    }

    /// Returns whether a refusal could only be that of the next handshake: there has been none, and
    /// only [`CONTEXTS`] and the context's callback refer to it.
    fn is_reusable(&self) -> bool {
        Arc::strong_count(&self.refusal) == 2 && self.refusal.get().is_none()
    }

    fn build(key: &ContextKey, identity: Option<CertifiedKey>) -> Result<Self, ErrorStack> {
        let mut builder = SslConnector::builder(SslMethod::tls_client())?;
        builder.set_min_proto_version(Some(SslVersion::TLS1_2))?;
        let mut trust_store = X509StoreBuilder::new()?;
        for certificate in &key.roots {
            // Skip certificates that cannot be used.
            let _ = trust_store.add_cert(certificate.clone());
        }
        builder.set_cert_store(trust_store.build());
        if let Some(identity) = identity {
            builder.set_certificate(&identity.certificate)?;
            for certificate in identity.issuers {
                builder.add_extra_chain_cert(certificate)?;
            }
            builder.set_private_key(&identity.key)?;
        }
        let refusal = Arc::new(OnceLock::new());
        let first_refusal = Arc::clone(&refusal);
        let checks_chain = key.verifies_certificate;
        let checks_name = key.verifies_host_name;
        builder.set_verify_callback(SslVerifyMode::PEER, move |is_valid, context| {
            let is_checked = match context.error().as_raw() {
                openssl_sys::X509_V_ERR_HOSTNAME_MISMATCH
                | openssl_sys::X509_V_ERR_IP_ADDRESS_MISMATCH => checks_name,
                _ => checks_chain,
            };
            let is_refused = !is_valid && is_checked;
            if is_refused {
                first_refusal.get_or_init(|| context.error());
            }
            !is_refused
        });
        Ok(Self {
            connector: builder.build(),
            refusal,
        })
    }
}

fn describe(pem: &Pem) -> String {
    match pem {
        Pem::File(path) => path.display().to_string(),
        Pem::Text(_) => "the store".to_owned(),
    }
}

fn read(pem: &Pem) -> Result<Vec<u8>, String> {
    match pem {
        Pem::File(path) => {
            std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        }
        Pem::Text(text) => Ok(text.expose_secret().into()),
    }
}

fn read_certificates(pem: &Pem) -> Result<Vec<X509>, String> {
    let certificates = X509::stack_from_pem(&read(pem)?).unwrap_or_default();
    match certificates.is_empty() {
        true => Err(format!("{} contains no PEM certificate", describe(pem))),
        false => Ok(certificates),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_is_reused_only_if_it_is_equal_idle_and_has_refused_nothing() {
        let authorities = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/data/config/stores/authorities.pem"
        );
        let options = ClientTlsOptions {
            ca: Some(Pem::File(authorities.into())),
            identity: None,
            key_password: None,
            verifies_certificate: false,
            verifies_host_name: true,
        };
        let identify = |options: &ClientTlsOptions| {
            Arc::downgrade(&Handshake::prepare(options).unwrap().refusal)
        };
        let first = identify(&options);
        assert!(first.ptr_eq(&identify(&options)));

        let mut other = options.clone();
        other.ca = None;
        assert!(!first.ptr_eq(&identify(&other)));

        let running = Handshake::prepare(&options).unwrap();
        assert!(!running.is_reusable());
        running
            .refusal
            .set(X509VerifyResult::APPLICATION_VERIFICATION)
            .unwrap();
        drop(running);
        assert!(!first.ptr_eq(&identify(&options)));
    }
}
