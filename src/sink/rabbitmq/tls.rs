//! TLS settings for a connection to RabbitMQ.

use std::error::Error;
use std::sync::{Arc, OnceLock};

use openssl::pkey::PKey;
use openssl::ssl::{SslConnector, SslMethod, SslVerifyMode, SslVersion};
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::{X509, X509VerifyResult};
use secrecy::ExposeSecret;

use super::{Pem, TlsOptions};

/// The settings for one handshake.
pub(super) struct Handshake {
    pub(super) connector: SslConnector,
    /// Why the server's certificate was refused. The handshake's own error does not say.
    pub(super) refusal: Arc<OnceLock<X509VerifyResult>>,
}

impl Handshake {
    /// Reads the certificates, so that each connection uses the current ones.
    pub(super) fn prepare(options: &TlsOptions) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let mut builder = SslConnector::builder(SslMethod::tls_client())?;
        builder.set_min_proto_version(Some(SslVersion::TLS1_2))?;
        let roots = match &options.ca {
            Some(ca) => read_certificates(ca)?,
            None => crate::tls::system_roots(),
        };
        let mut trust_store = X509StoreBuilder::new()?;
        for certificate in roots {
            // Skip certificates that cannot be used.
            let _ = trust_store.add_cert(certificate);
        }
        builder.set_cert_store(trust_store.build());
        if let Some((chain, key)) = &options.identity {
            for (index, certificate) in read_certificates(chain)?.into_iter().enumerate() {
                match index {
                    0 => builder.set_certificate(&certificate)?,
                    _ => builder.add_extra_chain_cert(certificate)?,
                }
            }
            // Without a passphrase, OpenSSL would ask for one on the terminal.
            let password = options.key_password.as_ref();
            let password = password.map_or("", ExposeSecret::expose_secret).as_bytes();
            let name = describe(key);
            let key = PKey::private_key_from_pem_callback(&read(key)?, |buffer| {
                let pairs = buffer.iter_mut().zip(password);
                pairs.for_each(|(target, byte)| *target = *byte);
                Ok(password.len().min(buffer.len()))
            });
            let key =
                key.map_err(|_| format!("{name} contains no PEM key, or its password is wrong"))?;
            (builder.set_private_key(&key))
                .and_then(|()| builder.check_private_key())
                .map_err(|_| format!("the key in {name} does not match the client certificate"))?;
        }
        let refusal = Arc::new(OnceLock::new());
        let first_refusal = Arc::clone(&refusal);
        let (checks_chain, checks_name) =
            (options.verifies_certificate, options.verifies_host_name);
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
