//! TLS settings for an HTTP agent with a private CA or a client certificate.

use std::path::Path;

use openssl::pkey::PKey;
use openssl::x509::X509;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig, TlsProvider};

/// Returns settings that trust the CAs in the PEM file `ca`, or else the system's. `identity` is a
/// pair of PEM files with a certificate chain and its unencrypted key.
///
/// # Errors
/// Returns the reason why a file cannot be used.
pub(crate) fn http_config_from_files(
    ca: Option<&Path>,
    identity: Option<(&Path, &Path)>,
) -> Result<TlsConfig, String> {
    let roots = match ca {
        Some(ca) => RootCerts::from(read_certificates(ca)?),
        None => super::http_config().root_certs().clone(),
    };
    let identity = match identity {
        Some((chain, key)) => Some(ClientCert::new_with_certs(
            &read_certificates(chain)?,
            read_key(key)?,
        )),
        None => None,
    };
    let builder = TlsConfig::builder().provider(TlsProvider::NativeTls);
    Ok(builder.root_certs(roots).client_cert(identity).build())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn read_certificates(path: &Path) -> Result<Vec<Certificate<'static>>, String> {
    let parsed = X509::stack_from_pem(&read(path)?).unwrap_or_default();
    let encoded = parsed.iter().filter_map(|it| it.to_der().ok());
    let certificates = Vec::from_iter(encoded.map(|der| Certificate::from_der(&der).to_owned()));
    match certificates.is_empty() {
        true => Err(format!("{} contains no PEM certificate", path.display())),
        false => Ok(certificates),
    }
}

/// Reads a key and converts it to PKCS #8, the only format that the TLS library accepts.
fn read_key(path: &Path) -> Result<PrivateKey<'static>, String> {
    // Without a passphrase, OpenSSL would ask for one on the terminal.
    let key = PKey::private_key_from_pem_passphrase(&read(path)?, b"");
    let pem = key.and_then(|key| key.private_key_to_pem_pkcs8()).ok();
    let key = pem.and_then(|pem| PrivateKey::from_pem(&pem).ok());
    key.ok_or_else(|| format!("{} contains no unencrypted PEM key", path.display()))
}
