//! Resolves the TLS options for MySQL.

use crate::config::reader::ConfigReader;
use crate::config::resolve::stores::{self, PemStore, StorePurpose};
use crate::source::mysql::options::{MySqlTlsOptions, Pem, TlsMode};

pub(super) const MODE: &str = "database.ssl.mode";
const TRUST_STORE: &str = "database.ssl.truststore";
const KEY_STORE: &str = "database.ssl.keystore";

pub(super) const MODES: [(&str, TlsMode); 5] = [
    ("disabled", TlsMode::Disabled),
    ("preferred", TlsMode::Preferred),
    ("required", TlsMode::Required),
    ("verify_ca", TlsMode::VerifyCa),
    ("verify_identity", TlsMode::VerifyIdentity),
];

/// Resolves the mode and reads the stores that it needs. `url_mode` applies if no mode is set.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    url_mode: Option<TlsMode>,
) -> Option<MySqlTlsOptions> {
    let mode = match url_mode.filter(|_| !reader.is_set(MODE)) {
        Some(mode) => mode,
        None => reader.choice(MODE, &MODES.map(|(name, mode)| (name, Ok(mode))))?,
    };
    let verifies = matches!(mode, TlsMode::VerifyCa | TlsMode::VerifyIdentity);
    let trust_store = store(reader, TRUST_STORE, StorePurpose::Trust, verifies);
    let purpose = StorePurpose::Identity { key_password: None };
    let key_store = store(reader, KEY_STORE, purpose, mode != TlsMode::Disabled);
    let (trust_store, key_store) = (trust_store?, key_store?);
    if mode == TlsMode::VerifyCa && trust_store.is_none() {
        let message = "without a trust store, verify_ca accepts any certificate of a public CA";
        let fix = format!("set {TRUST_STORE}, or use verify_identity");
        reader.warning(MODE, message, fix);
    }
    let identity = match key_store {
        Some(store) => Some(identity(reader, store)?),
        None => None,
    };
    let ca = trust_store.map(|store| Pem::Text(store.certificates.into()));
    Some(MySqlTlsOptions { mode, ca, identity })
}

fn identity(reader: &mut ConfigReader<'_>, store: PemStore) -> Option<(Pem, Pem)> {
    let Some(key) = store.key.filter(|key| !key.contains("ENCRYPTED")) else {
        let message = "the store contains no private key, or an encrypted one in PEM format";
        let fix =
            "specify a JKS or PKCS#12 file, or a PEM file with the certificate and its plain key";
        reader.problem(KEY_STORE, message, fix);
        return None;
    };
    Some((Pem::Text(store.certificates.into()), Pem::Text(key.into())))
}

/// Reads the store that `key` names. Returns `None` on error and `Some(None)` if there is none.
fn store(
    reader: &mut ConfigReader<'_>,
    key: &str,
    purpose: StorePurpose<'_>,
    is_used: bool,
) -> Option<Option<PemStore>> {
    let password = reader.untrimmed(&format!("{key}.password"));
    let Some(path) = reader.text(key) else {
        return reader.has_no_error(key).then_some(None);
    };
    if !is_used {
        let message = format!("has no effect with this {MODE}, so the server is not verified");
        let fix = format!("set {MODE}=verify_identity, or remove this option");
        reader.warning(key, message, fix);
        return Some(None);
    }
    stores::open(reader, key, path, password, purpose).map(Some)
}
