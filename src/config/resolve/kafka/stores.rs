//! Reads Java key stores and trust stores in PEM or PKCS#12 format.

use std::path::Path;

use openssl::error::ErrorStack;
use openssl::pkcs12::{ParsedPkcs12_2, Pkcs12};

/// The contents of a key store or trust store, in PEM format.
#[derive(Default)]
pub(in crate::config::resolve) struct PemStore {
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
pub(in crate::config::resolve) fn read(
    file: &Path,
    password: &str,
) -> Result<PemStore, StoreError> {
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
) -> Result<PemStore, StoreError> {
    let content = crate::config::limits::read_file(file)
        .map_err(|error| StoreError::Unreadable(error.kind()))?;
    match content.as_slice() {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Jks),
        // An ASN.1 sequence.
        [0x30, ..] => parse_pkcs12(&content, password),
        text => parse_pem(std::str::from_utf8(text).map_err(|_| StoreError::Unknown)?),
    }
}

/// Parses a PEM file, which may contain a key and certificates in any order.
pub(in crate::config::resolve) fn parse_pem(text: &str) -> Result<PemStore, StoreError> {
    if !text.contains("-----BEGIN ") {
        return Err(StoreError::Unknown);
    }
    let mut store = PemStore::default();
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

fn parse_pkcs12(content: &[u8], password: &str) -> Result<PemStore, StoreError> {
    // OpenSSL takes the password as a C string, and its bindings panic at a NUL.
    if password.contains('\0') {
        return Err(StoreError::Undecryptable);
    }
    let decrypted = decrypt(content, password).map_err(|_| StoreError::Undecryptable)?;
    encode_as_pem(decrypted).map_err(|_| StoreError::Undecryptable)
}

fn decrypt(content: &[u8], password: &str) -> Result<ParsedPkcs12_2, ErrorStack> {
    // Until 2021, Java encrypted certificates with RC2, which OpenSSL 3 has only in this provider.
    // It is unloaded when the function returns.
    #[cfg(openssl_providers)]
    let _legacy = openssl::provider::Provider::try_load(None, "legacy", true);

    // Java ignores the password for a store that has none, such as its own `cacerts`.
    let store = Pkcs12::from_der(content)?;
    store.parse2(password).or_else(|_| store.parse2(""))
}

fn encode_as_pem(contents: ParsedPkcs12_2) -> Result<PemStore, ErrorStack> {
    let to_text = |pem: Vec<u8>| String::from_utf8_lossy(&pem).into_owned();
    let mut store = PemStore::default();

    let others = contents.ca.into_iter().flatten();
    for certificate in contents.cert.into_iter().chain(others) {
        store.certificates += &to_text(certificate.to_pem()?);
    }
    if let Some(key) = contents.pkey {
        store.key = Some(to_text(key.private_key_to_pem_pkcs8()?));
    }
    Ok(store)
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

    /// `tests/config/stores/README.md` has the commands that created the stores.
    fn read_example(name: &str, password: &str) -> Result<PemStore, StoreError> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/config/stores");
        read(&dir.join(name), password)
    }

    #[test]
    fn trust_stores_of_old_and_new_java_releases_are_read() {
        let expected = read_example("authorities.pem", "").unwrap().certificates;
        for (name, password) in [
            ("current.p12", "changeit"),
            ("legacy.p12", "changeit"),
            ("unprotected.p12", "changeit"),
            ("unprotected.p12", ""),
        ] {
            let store = read_example(name, password).expect(name);
            assert_eq!(
                (&store.certificates, store.key),
                (&expected, None),
                "{name}"
            );
        }
    }

    #[test]
    fn wrong_password_is_refused() {
        for password in ["wrong", "", "change\0it"] {
            let result = read_example("legacy.p12", password);
            assert!(matches!(result, Err(StoreError::Undecryptable)));
        }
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
