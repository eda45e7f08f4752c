//! Tests of reading stores.

use super::*;

#[test]
fn format_is_detected_from_contents() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("store");
    let error_text = |content: &[u8]| {
        std::fs::write(&file, content).unwrap();
        read(&file, "changeit", StorePurpose::Trust)
            .err()
            .map(|error| error.to_string())
    };
    let assert_error = |content: &[u8], expected: &str| {
        let error_text = error_text(content).unwrap_or_default();
        assert!(error_text.contains(expected), "{error_text}");
    };
    assert_error(b"\xfe\xed\xfe\xed...", "damaged");
    assert_error(b"\x30\x03abc", "password");
    assert_error(b"text", "not in JKS, PKCS#12 or PEM format");
    assert_error(
        b"-----BEGIN EC PRIVATE KEY-----\nAA==\n-----END EC PRIVATE KEY-----\n",
        "no certificate",
    );
    assert!(read(&dir.path().join("none"), "", StorePurpose::Trust).is_err());
}

/// `tests/data/config/stores/README.md` has the commands that created the stores.
fn read_example(name: &str, password: &str) -> Result<PemStore, StoreError> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/stores");
    read(&dir.join(name), password, StorePurpose::Trust)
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
    let store = pem::parse(text).unwrap();
    assert_eq!(
        store.certificates,
        "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n\
         -----BEGIN CERTIFICATE-----\nCC==\n-----END CERTIFICATE-----\n"
    );
    let key = "-----BEGIN PRIVATE KEY-----\nBB==\n-----END PRIVATE KEY-----\n";
    assert_eq!(store.key.as_deref(), Some(key));
}

#[test]
fn pem_is_read_with_any_line_breaks() {
    let certificates = read_example("authorities.pem", "").unwrap().certificates;
    for line_break in [" ", "", "\r\n", "\n    ", "\\n"] {
        let text = certificates.replace('\n', line_break);
        assert_eq!(pem::normalise(&text), certificates, "{line_break:?}");
    }

    let key = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n\
               AA==\n-----END EC PRIVATE KEY-----\n";
    assert_eq!(pem::normalise(&key.replace('\n', " ")), key);
    assert_eq!(pem::normalise("not PEM"), "not PEM");
}

#[test]
fn damaged_jks_file_is_refused() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/stores/authorities.jks");
    let file = std::fs::read(path).unwrap();
    let error = |file: &[u8], password: &str| jks::parse(file, password, StorePurpose::Trust).err();
    assert_eq!(error(&file, "changeit"), None);
    assert_eq!(error(&file, "wrong"), Some(StoreError::Undecryptable));

    for index in 0..file.len() {
        assert_eq!(error(file.split_at(index).0, ""), Some(StoreError::Damaged));

        let mut changed = file.clone();
        *changed.get_mut(index).unwrap() ^= 0xff;
        assert!(error(&changed, "changeit").is_some(), "{index}");
    }
}

#[test]
fn der_certificate_is_not_taken_for_a_locked_store() {
    let certificates = read_example("authorities.pem", "").unwrap().certificates;
    let first = X509::from_pem(certificates.as_bytes()).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), first.to_der().unwrap()).unwrap();

    let store = read(file.path(), "", StorePurpose::Trust).unwrap();
    assert!(certificates.starts_with(&store.certificates));
}
