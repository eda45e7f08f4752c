//! Reads Java key stores and trust stores in PEM or PKCS#12 format.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};

/// The contents of a key store or trust store, in PEM format.
#[derive(Default)]
pub(in crate::config::resolve) struct Store {
    pub(in crate::config::resolve) certificates: String,
    /// The private key. Its certificate chain comes first in `certificates`.
    pub(in crate::config::resolve) key: Option<String>,
}

/// An error reading a store. It never includes a password.
#[derive(Debug, thiserror::Error)]
pub(in crate::config::resolve) enum StoreError {
    #[error("could not read the file: {0}")]
    Unreadable(std::io::ErrorKind),
    /// The store uses Java's proprietary format.
    #[error("the file is in JKS format, which only Java can read")]
    Jks,
    #[error("the file is neither PEM nor PKCS#12")]
    Unknown,
    #[error("could not open the store: the password is incorrect or the file is corrupt")]
    Undecryptable,
    #[error("the store contains no certificates")]
    Empty,
}

impl StoreError {
    /// Returns the advice for a store that must be in PEM or PKCS#12 format.
    pub(in crate::config::resolve) fn fix(&self) -> &'static str {
        match self {
            Self::Jks => {
                "convert it with: keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12"
            }
            Self::Undecryptable => "correct the store's password",
            _ => "specify a PEM or PKCS#12 file that outboxd can read",
        }
    }
}

/// Reads a store, detecting its format from the contents.
pub(in crate::config::resolve) fn read(file: &Path, password: &str) -> Result<Store, StoreError> {
    let store = read_any(file, password)?;
    match store.certificates.is_empty() {
        true => Err(StoreError::Empty),
        false => Ok(store),
    }
}

/// Like [`read`], but also accepts a file that contains only a key.
pub(in crate::config::resolve) fn read_any(
    file: &Path,
    password: &str,
) -> Result<Store, StoreError> {
    let content = crate::config::limits::read_file(file)
        .map_err(|error| StoreError::Unreadable(error.kind()))?;
    match content.as_slice() {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Jks),
        // An ASN.1 sequence.
        [0x30, ..] => pkcs12(&content, password),
        text => parse_pem(std::str::from_utf8(text).map_err(|_| StoreError::Unknown)?),
    }
}

/// Parses a PEM file, which may contain a key and certificates in any order.
pub(in crate::config::resolve) fn parse_pem(text: &str) -> Result<Store, StoreError> {
    if !text.contains("-----BEGIN ") {
        return Err(StoreError::Unknown);
    }
    let mut store = Store::default();
    for part in text.split_inclusive("-----END ") {
        let Some(start) = part.find("-----BEGIN ") else {
            continue;
        };
        let block = part.get(start..).unwrap_or_default();
        let label = block
            .strip_prefix("-----BEGIN ")
            .and_then(|rest| rest.split_once("-----"))
            .map_or("", |(label, _)| label);
        let block = format!("{block}{label}-----\n");
        match label.ends_with("PRIVATE KEY") {
            true => store.key = Some(block),
            false if label == "CERTIFICATE" => store.certificates.push_str(&block),
            false => {}
        }
    }
    Ok(store)
}

fn pkcs12(content: &[u8], password: &str) -> Result<Store, StoreError> {
    let store = KeyStore::from_pkcs12(content, password, Pkcs12ImportPolicy::Relaxed)
        .map_err(|_| StoreError::Undecryptable)?;
    let mut contents = Store::default();
    for (_, entry) in store.entries() {
        match entry {
            KeyStoreEntry::Certificate(certificate) => {
                let block = block("CERTIFICATE", certificate.as_der());
                contents.certificates.push_str(&block);
            }
            KeyStoreEntry::PrivateKeyChain(chain) => {
                let blocks = chain.certs().iter();
                let blocks = blocks.map(|certificate| block("CERTIFICATE", certificate.as_der()));
                contents
                    .certificates
                    .insert_str(0, &blocks.collect::<String>());
                contents.key = Some(block("PRIVATE KEY", chain.key().as_der()));
            }
            KeyStoreEntry::Secret(_) => {}
        }
    }
    Ok(contents)
}

fn block(label: &str, der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let mut block = format!("-----BEGIN {label}-----\n");
    for line in text.as_bytes().chunks(64) {
        block.push_str(&String::from_utf8_lossy(line));
        block.push('\n');
    }
    block.push_str(&format!("-----END {label}-----\n"));
    block
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_detected_from_contents() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("store");
        let error_text = |content: &[u8]| {
            std::fs::write(&file, content).unwrap();
            read(&file, "changeit").err().map(|error| error.to_string())
        };
        let assert_error = |content: &[u8], expected: &str| {
            let error_text = error_text(content).unwrap_or_default();
            assert!(error_text.contains(expected), "{error_text}");
        };
        assert_error(b"\xfe\xed\xfe\xed...", "JKS");
        assert_error(b"\x30\x03abc", "password");
        assert_error(b"text", "neither PEM nor PKCS#12");
        assert_error(
            b"-----BEGIN EC PRIVATE KEY-----\nAA==\n-----END EC PRIVATE KEY-----\n",
            "no certificate",
        );
        assert!(read(&dir.path().join("none"), "").is_err());
    }

    #[test]
    fn pem_file_may_contain_key_and_certificates() {
        let text = "x\n-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n\
                    -----BEGIN PRIVATE KEY-----\nBB==\n-----END PRIVATE KEY-----\n\
                    -----BEGIN CERTIFICATE-----\nCC==\n-----END CERTIFICATE-----\n";
        let store = parse_pem(text).unwrap();
        assert_eq!(
            store.certificates,
            "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n\
             -----BEGIN CERTIFICATE-----\nCC==\n-----END CERTIFICATE-----\n"
        );
        let key = "-----BEGIN PRIVATE KEY-----\nBB==\n-----END PRIVATE KEY-----\n";
        assert_eq!(store.key.as_deref(), Some(key));
    }
}
