//! Permissions, certificates and account features.

use std::path::Path;

use openssl::asn1::Asn1Time;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::rsa::Rsa;
use openssl::x509::extension::BasicConstraints;
use openssl::x509::{X509, X509Name};
use serde_json::json;

use crate::support::cosmos::{MockCosmos, event_document};

/// See `tests/mocks/cosmos/imitation/access.py`.
pub(super) const READ_ONLY_KEY: &str = "cmVhZC1vbmx5IGtleSBvZiB0aGUgbW9jaw==";

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_missing_write_permissions_without_writing() {
    let tokens = ["reader:", "patcher:replace", "writer:create,replace"];
    let cosmos = MockCosmos::start(1, &tokens.map(|token| ["--token", token]).concat());
    let event = event_document("ORD-1", "OrderPlaced", "{}");
    cosmos.insert_documents(&[event]).await;
    let documents = cosmos.documents().await;
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let permitted = ["The credentials permit marking events"];
    setup.run_command("check", &[]).assert_exit(0, &permitted);

    cosmos.inject_fault("PATCH", 405, 1, false).await;
    let unknown = ["It is unknown whether the credentials can mark events"];
    setup.run_command("check", &[]).assert_exit(0, &unknown);

    setup.set("azure.cosmos.account.key", READ_ONLY_KEY);
    let denied = ["cannot mark events", "read-write account key"];
    setup.run_command("check", &[]).assert_exit(3, &denied);

    setup.set("outboxd.cosmos.login", "command");
    for (token, code, expected) in [
        ("reader", 3, "cannot mark events in container shop/orders"),
        ("patcher", 3, "cannot write the lease"),
        ("writer", 0, permitted[0]),
    ] {
        setup.set("outboxd.cosmos.login.command", &format!("echo {token}"));
        let output = setup.run_command("check", &[]);
        output.assert_exit(code, &[expected]);
    }
    assert_eq!(cosmos.documents().await, documents);
}

/// The mock has one key that may write, so the file changes to another and back.
#[tokio::test(flavor = "multi_thread")]
async fn rotated_key_is_used_for_the_lease_and_the_marks() {
    let cosmos = MockCosmos::start(1, &[]);
    let secrets = crate::support::services::scratch_dir("secrets");
    std::fs::write(secrets.join("key"), &cosmos.key).unwrap();
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let placeholder = format!("${{dir:{}:key}}", secrets.display());
    setup.set("azure.cosmos.account.key", &placeholder);
    let mut outboxd = setup.spawn();
    outboxd.wait_until_publishing().await;

    std::fs::write(secrets.join("key"), READ_ONLY_KEY).unwrap();
    cosmos.inject_fault("POST", 401, 1_000_000, false).await;
    outboxd.wait_for_error("authentication_failed", "").await;
    cosmos.clear_faults().await;
    outboxd
        .wait_for_error("authentication_failed", "The wrong key")
        .await;

    std::fs::write(secrets.join("key"), &cosmos.key).unwrap();
    let event = event_document("ORD-1", "OrderPlaced", "{}");
    cosmos.insert_documents(&[event]).await;
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0);
}

/// Writes an expired, self-signed SHA-1 certificate for another host, followed by its key.
fn write_emulator_certificate(path: &Path, key: &PKey<openssl::pkey::Private>, is_ca: bool) {
    let mut name = X509Name::builder().unwrap();
    name.append_entry_by_text("CN", "emulator").unwrap();
    let name = name.build();
    let mut certificate = X509::builder().unwrap();
    certificate.set_version(2).unwrap();
    certificate.set_subject_name(&name).unwrap();
    certificate.set_issuer_name(&name).unwrap();
    certificate.set_pubkey(key).unwrap();
    let time = Asn1Time::from_unix(1_600_000_000).unwrap();
    certificate.set_not_before(&time).unwrap();
    certificate.set_not_after(&time).unwrap();
    if is_ca {
        let constraints = BasicConstraints::new().ca().build().unwrap();
        certificate.append_extension(constraints).unwrap();
    }
    certificate.sign(key, MessageDigest::sha1()).unwrap();
    let parts = [certificate.build().to_pem(), key.private_key_to_pem_pkcs8()];
    std::fs::write(path, parts.map(Result::unwrap).concat()).unwrap();
}

#[test]
fn only_the_configured_certificate_is_trusted() {
    let directory = tempfile::tempdir().unwrap();
    let key = PKey::from_rsa(Rsa::generate(2048).unwrap()).unwrap();
    let [served, other, missing] = ["served", "other", "missing"].map(|name| {
        let path = directory.path().join(name);
        path.to_str().unwrap().to_owned()
    });
    write_emulator_certificate(served.as_ref(), &key, true);
    write_emulator_certificate(other.as_ref(), &key, false);
    let cosmos = MockCosmos::start(1, &["--certificate", &served]);
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    for (certificate, code, expected) in [
        ("", 1, "set outboxd.cosmos.certificate"),
        (&other, 1, "a different certificate"),
        (&missing, 3, "check outboxd.cosmos.certificate"),
        (&served, 0, "The credentials permit"),
    ] {
        setup.set("outboxd.cosmos.certificate", certificate);
        let output = setup.run_command("check", &[]);
        output.assert_exit(code, &[expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_stays_in_order_when_ranges_merge() {
    let cosmos = MockCosmos::start(4, &["--partition-merge"]);
    let events: Vec<_> = (0..400)
        .map(|n| event_document(&format!("ORD-{}", n % 20), "OrderPlaced", &n.to_string()))
        .collect();
    cosmos.insert_documents(&events).await;
    // Holds back the marks of the first batch, and with them the end of the scan.
    let throttling = json!({"verb": "PATCH", "part": events[0]["id"], "status": 429, "retry_after_ms": 20, "count": 1_000_000});
    cosmos.send_control("faults", throttling).await;
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log("Sent ").await;
    cosmos.send_control("merge", json!({})).await;
    cosmos.clear_faults().await;
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0);
    let sent = outboxd.stdout();
    let position = |n: usize| sent.find(events[n]["id"].as_str().unwrap()).unwrap();
    assert!((20..400).all(|n| position(n - 20) < position(n)));
    assert!(cosmos.request_counts().await["POST docs 410"].is_u64());
}
