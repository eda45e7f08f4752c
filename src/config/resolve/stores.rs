//! Reads Java key stores and trust stores, for every kind of server.

mod contents;
mod jks;
pub(super) mod pem;
mod pkcs12;
#[cfg(test)]
mod tests;

use std::path::Path;

use openssl::x509::X509;

use crate::config::reader::ConfigReader;
pub(super) use contents::{PemStore, StoreError, StorePurpose};

/// Reads the store at `path`, and reports its problems and warnings for the option `key`.
pub(super) fn open(
    reader: &mut ConfigReader<'_>,
    key: &str,
    path: &str,
    password: Option<&str>,
    purpose: StorePurpose<'_>,
) -> Option<PemStore> {
    let store = read(Path::new(path), password.unwrap_or_default(), purpose)
        .inspect_err(|error| reader.problem(key, error.to_string(), error.fix()))
        .ok()?;
    store.warn_of_limits(reader, key, purpose);
    Some(store)
}

/// Reads a store, detecting its format from the contents.
pub(super) fn read(
    file: &Path,
    password: &str,
    purpose: StorePurpose<'_>,
) -> Result<PemStore, StoreError> {
    let store = read_any(file, password, purpose)?;
    if store.certificates.is_empty() {
        return Err(StoreError::Empty);
    }
    Ok(store)
}

/// Like [`read`], but also accepts a file that contains only a key.
pub(super) fn read_any(
    file: &Path,
    password: &str,
    purpose: StorePurpose<'_>,
) -> Result<PemStore, StoreError> {
    let content = crate::config::limits::read_file(file)
        .map_err(|error| StoreError::Unreadable(error.kind()))?;
    match content.as_slice() {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
            jks::parse(&content, password, purpose)
        }
        // Both a single certificate in DER format and PKCS#12 start with an ASN.1 sequence.
        [0x30, ..] if X509::from_der(&content).is_ok() => {
            pem::parse(&pem::encode("CERTIFICATE", &content))
        }
        [0x30, ..] => pkcs12::parse(&content, password),
        bytes => {
            let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
            pem::parse(&text)
        }
    }
}
