//! Resolves the TLS options for MySQL.

use crate::config::raw::tls_signs::DatabaseTlsOptions;
use crate::config::reader::ConfigReader;
use crate::config::resolve::source::tls_request;
use crate::config::resolve::stores::{self, PemStore, StorePurpose};
use crate::source::mysql::options::{MySqlTlsOptions, Pem, TlsMode};
use crate::tls::TlsRequest;

const MODE: &str = DatabaseTlsOptions::MYSQL.mode;
const TRUST_STORE: &str = DatabaseTlsOptions::MYSQL.authority;
const KEY_STORE: &str = DatabaseTlsOptions::MYSQL.certificate;

/// Resolves the mode and reads the stores that it needs. The URL fills in what the options leave out.
pub(super) fn options(reader: &mut ConfigReader<'_>, url: TlsRequest) -> Option<MySqlTlsOptions> {
    let request = tls_request(reader, &DatabaseTlsOptions::MYSQL, url)?;
    let mode = request.mode().unwrap_or_default();

    let path = reader.text(TRUST_STORE).or(request.authority.as_deref());
    let verifies = mode >= TlsMode::VerifyCa;
    let trust_store = store(reader, TRUST_STORE, path, StorePurpose::Trust, verifies);

    let path = reader.text(KEY_STORE).or(request.certificate.as_deref());
    let purpose = StorePurpose::Identity { key_password: None };
    let key_store = store(reader, KEY_STORE, path, purpose, mode != TlsMode::Disabled);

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

/// Reads the store of the option `key`. Returns `None` on error and `Some(None)` if there is none.
fn store(
    reader: &mut ConfigReader<'_>,
    key: &str,
    path: Option<&str>,
    purpose: StorePurpose<'_>,
    is_used: bool,
) -> Option<Option<PemStore>> {
    let password = reader.untrimmed(&format!("{key}.password"));
    let Some(path) = path else {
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
