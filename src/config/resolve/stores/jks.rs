//! Reads Java's own store format, JKS, and the certificates of its variant JCEKS.
//!
//! OpenJDK describes the format in `sun.security.provider.JavaKeyStore` and `KeyProtector`. The
//! `jks` crate is not used because its version 0.3 trusts the lengths in the file, so a damaged
//! store would abort the process.

use openssl::sha::sha1;

use super::contents::{PemStore, StoreError, StorePurpose};
use super::pem;

const VERSION: u32 = 2;
const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
/// A serialised Java object of unstated length, which only JCEKS has.
const SECRET_ENTRY: u32 = 3;
const DIGEST_BYTES: usize = 20;
/// The text between the password and the content in the store's digest.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";
/// The identifier of the cipher for keys, 1.3.6.1.4.1.42.2.17.1.1, in DER.
const KEY_CIPHER: &[u8] = b"\x06\x0a\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01";

struct JksEntry<'a> {
    alias: &'a [u8],
    encrypted_key: Option<&'a [u8]>,
    /// A trusted certificate, or the key's certificate and then its issuers.
    chain: Vec<&'a [u8]>,
}

pub(super) fn parse(
    file: &[u8],
    password: &str,
    purpose: StorePurpose<'_>,
) -> Result<PemStore, StoreError> {
    let (content, digest) = file
        .split_last_chunk::<DIGEST_BYTES>()
        .ok_or(StoreError::Damaged)?;
    let entries = JksReader(content).read_entries()?;

    // Certificates are not encrypted. Without a password, Java too omits this check.
    let expected = sha1(&[to_utf16(password).as_slice(), DIGEST_SALT, content].concat());
    if !password.is_empty() && expected != *digest {
        return Err(StoreError::Undecryptable);
    }

    match purpose {
        // Of a key's chain, Java trusts the key's own certificate and not its issuers.
        StorePurpose::Trust => Ok(PemStore {
            certificates: (entries.iter())
                .filter_map(|entry| entry.chain.first())
                .map(|der| pem::encode("CERTIFICATE", der))
                .collect(),
            ..PemStore::default()
        }),
        StorePurpose::Identity { key_password } => {
            let key_password = key_password.filter(|text| !text.is_empty());
            find_identity(&entries, key_password.unwrap_or(password))
        }
    }
}

/// Returns the first key that the password decrypts, with its chain.
fn find_identity(entries: &[JksEntry<'_>], password: &str) -> Result<PemStore, StoreError> {
    let keys: Vec<_> = (entries.iter())
        .filter_map(|entry| Some((entry, entry.encrypted_key?)))
        .collect();
    if keys.is_empty() {
        return Err(StoreError::NoKey);
    }

    for (entry, encrypted_key) in &keys {
        let Some(key) = decrypt(extract_ciphertext(encrypted_key)?, &to_utf16(password)) else {
            continue;
        };
        let chain = entry.chain.iter();
        return Ok(PemStore {
            certificates: chain.map(|der| pem::encode("CERTIFICATE", der)).collect(),
            key: Some(pem::encode("PRIVATE KEY", &key)),
            chosen_alias: (keys.len() > 1)
                .then(|| String::from_utf8_lossy(entry.alias).into_owned()),
        });
    }
    Err(StoreError::KeyPassword)
}

/// Returns the data of a PKCS#8 `EncryptedPrivateKeyInfo`.
fn extract_ciphertext(der: &[u8]) -> Result<&[u8], StoreError> {
    let mut fields = JksReader(JksReader(der).read_der_value()?);
    if !fields.read_der_value()?.starts_with(KEY_CIPHER) {
        return Err(StoreError::JceksKey);
    }
    fields.read_der_value()
}

/// Returns the key in PKCS#8 format, or `None` if the password is wrong.
fn decrypt(ciphertext: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = ciphertext.split_first_chunk::<DIGEST_BYTES>()?;
    let (encrypted, digest) = rest.split_last_chunk::<DIGEST_BYTES>()?;
    let hash = |bytes: &[u8]| sha1(&[password, bytes].concat());

    let mut key = Vec::new();
    let mut pad = *salt;
    for block in encrypted.chunks(DIGEST_BYTES) {
        pad = hash(&pad);
        key.extend(block.iter().zip(pad).map(|(byte, mask)| byte ^ mask));
    }

    (hash(&key) == *digest).then_some(key)
}

fn to_utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The bytes that remain to be read.
struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn read_entries(mut self) -> Result<Vec<JksEntry<'a>>, StoreError> {
        let _magic = self.read_number(4)?;
        if self.read_number(4)? != VERSION {
            return Err(StoreError::Damaged);
        }
        let count = self.read_number(4)?;
        (0..count).map(|_| self.read_entry()).collect()
    }

    fn read_entry(&mut self) -> Result<JksEntry<'a>, StoreError> {
        let kind = self.read_number(4)?;
        let alias = self.read_prefixed(2)?;
        let _creation_time = self.read_bytes(8)?;
        let (encrypted_key, chain_length) = match kind {
            KEY_ENTRY => (Some(self.read_prefixed(4)?), self.read_number(4)?),
            CERTIFICATE_ENTRY => (None, 1),
            SECRET_ENTRY => return Err(StoreError::JceksKey),
            _ => return Err(StoreError::Damaged),
        };

        let mut chain = Vec::new();
        for _ in 0..chain_length {
            let _certificate_type = self.read_prefixed(2)?;
            chain.push(self.read_prefixed(4)?);
        }
        Ok(JksEntry {
            alias,
            encrypted_key,
            chain,
        })
    }

    fn read_der_value(&mut self) -> Result<&'a [u8], StoreError> {
        let _tag = self.read_number(1)?;
        match self.read_number(1)? {
            length @ 0..0x80 => self.read_bytes(length),
            long_form => self.read_prefixed(long_form - 0x80),
        }
    }

    /// Reads a length of `width` bytes, and then that many bytes.
    fn read_prefixed(&mut self, width: u32) -> Result<&'a [u8], StoreError> {
        let length = self.read_number(width)?;
        self.read_bytes(length)
    }

    fn read_number(&mut self, width: u32) -> Result<u32, StoreError> {
        let bytes = self.read_bytes(width)?.iter();
        Ok(bytes.fold(0_u32, |number, byte| (number << 8) | u32::from(*byte)))
    }

    fn read_bytes(&mut self, length: u32) -> Result<&'a [u8], StoreError> {
        let (bytes, rest) =
            (self.0.split_at_checked(length as usize)).ok_or(StoreError::Damaged)?;
        self.0 = rest;
        Ok(bytes)
    }
}
