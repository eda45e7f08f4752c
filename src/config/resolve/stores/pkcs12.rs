//! Reads stores in PKCS#12 format.

use openssl::error::ErrorStack;
use openssl::pkcs12::{ParsedPkcs12_2, Pkcs12};
use openssl::sha::sha256;
use parking_lot::Mutex;

use super::contents::{PemStore, StoreError};

const MAX_RECENT_STORES: usize = 128;

/// The digests of a store's content and password.
type StoreDigests = [[u8; 32]; 2];

/// The latest results. Stores are reread regularly to notice a rotation, and decrypting one is slow
/// by design.
static RECENT_STORES: Mutex<Vec<(StoreDigests, PemStore)>> = Mutex::new(Vec::new());

pub(super) fn parse(content: &[u8], password: &str) -> Result<PemStore, StoreError> {
    // OpenSSL takes the password as a C string, and its bindings panic at a NUL.
    if password.contains('\0') {
        return Err(StoreError::Undecryptable);
    }

    let digests = [sha256(content), sha256(password.as_bytes())];
    if let Some((_, store)) = RECENT_STORES
        .lock()
        .iter()
        .find(|(known, _)| *known == digests)
    {
        return Ok(store.clone());
    }

    let decrypted = decrypt(content, password).map_err(|_| StoreError::Undecryptable)?;
    let store = encode_as_pem(decrypted).map_err(|_| StoreError::Undecryptable)?;

    let mut recent = RECENT_STORES.lock();
    recent.insert(0, (digests, store.clone()));
    recent.truncate(MAX_RECENT_STORES);
    Ok(store)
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
