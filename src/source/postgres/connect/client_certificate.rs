//! Loads the TLS client certificate and its private key.

use std::path::{Path, PathBuf};

use openssl::pkey::{PKey, Private};
use openssl::x509::X509;

use crate::source::postgres::SourceError;
use crate::source::postgres::connect::tls::format_reasons;

/// A client certificate and its private key, for the `cert` authentication method.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientCertificate {
    /// PEM file with the certificate and its chain (`database.sslcert`).
    pub certificate: PathBuf,
    /// Private key file: PEM, or DER as required by the JDBC driver (`database.sslkey`).
    pub key: PathBuf,
}

impl ClientCertificate {
    /// Reads both files.
    ///
    /// # Errors
    /// Fails if a file is unreadable or has unexpected contents. For an encrypted key or a PKCS#12
    /// file, the error includes the command that extracts the key.
    pub(crate) fn read(&self) -> Result<(Vec<X509>, PKey<Private>), SourceError> {
        let certificate_error =
            |reason: &str| file_error("database.sslcert", &self.certificate, reason);
        let chain = X509::stack_from_pem(&read_file("database.sslcert", &self.certificate)?)
            .map_err(|error| {
                certificate_error(&format!("cannot be read: {}", format_reasons(&error)))
            })?;
        if chain.is_empty() {
            return Err(certificate_error("does not contain a PEM certificate"));
        }
        let key = read_file("database.sslkey", &self.key)?;
        let key = private_key(&key, &self.key.display().to_string())
            .map_err(|reason| file_error("database.sslkey", &self.key, &reason))?;
        Ok((chain, key))
    }
}

fn read_file(option: &'static str, path: &Path) -> Result<Vec<u8>, SourceError> {
    std::fs::read(path)
        .map_err(|error| file_error(option, path, &format!("cannot be read: {error}")))
}

fn file_error(option: &'static str, path: &Path, reason: &str) -> SourceError {
    SourceError::Tls(format!("{option}: {} {reason}", path.display()))
}

/// Parses a PEM (PKCS#8, PKCS#1 or SEC1) or DER key. The error explains how to convert `file`.
fn private_key(content: &[u8], file: &str) -> Result<PKey<Private>, String> {
    let contains = |marker: &str| {
        content
            .windows(marker.len())
            .any(|part| part == marker.as_bytes())
    };
    if contains("ENCRYPTED") && contains("-----BEGIN") {
        return Err(format!(
            "is encrypted; decrypt it with: openssl pkey -in {file} -out {file}.pem"
        ));
    }
    if contains("-----BEGIN") {
        // Without a passphrase, OpenSSL would prompt for one on the terminal.
        return PKey::private_key_from_pem_passphrase(content, b"").map_err(|error| {
            format!("does not contain a private key: {}", format_reasons(&error))
        });
    }
    if is_pkcs12(content) {
        return Err(format!(
            "is a PKCS#12 file; extract the key and certificate with: openssl pkcs12 -in {file} -nodes -out \
             {file}.pem, and set database.sslkey and database.sslcert to that file"
        ));
    }
    PKey::private_key_from_der(content).map_err(|_| {
        format!(
            "is neither a PEM file nor an unencrypted DER key; convert it with: openssl pkcs8 -inform DER -in \
             {file} -out {file}.pem"
        )
    })
}

/// Returns whether the bytes start like a PFX structure: a sequence whose first element is version
/// 3 (RFC 7292, section 4).
fn is_pkcs12(content: &[u8]) -> bool {
    let body = match content {
        [0x30, 0x82, _, _, body @ ..] | [0x30, 0x81, _, body @ ..] => body,
        _ => return false,
    };
    body.starts_with(&[0x02, 0x01, 0x03])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_error(content: &[u8]) -> String {
        private_key(content, "client.key").unwrap_err()
    }

    #[test]
    fn unusable_key_error_includes_conversion_command() {
        for encrypted_key in [
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n",
            "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAAA\n-----END RSA PRIVATE KEY-----\n",
        ] {
            let message = key_error(encrypted_key.as_bytes());
            assert!(message.contains("openssl pkey -in client.key"), "{message}");
        }
        let message = key_error(&[0x30, 0x82, 0x09, 0x00, 0x02, 0x01, 0x03, 0x30]);
        assert!(
            message.contains("openssl pkcs12 -in client.key"),
            "{message}"
        );
        let message = key_error(b"no key at all");
        assert!(message.contains("openssl pkcs8"), "{message}");
        let message = key_error(b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
        assert!(
            message.contains("does not contain a private key"),
            "{message}"
        );
    }
}
