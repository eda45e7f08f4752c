//! Creates Java's trust stores and key stores with `keytool`.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::secured_kafka::openssl;
use super::services::scratch_dir;

pub const STORE_PASSWORD: &str = "changeit";

/// Runs `keytool` in a directory, with arguments that are separated by spaces.
pub fn keytool(dir: &Path, arguments: &str) {
    let output = Command::new("keytool")
        .args(arguments.split_whitespace())
        .args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"])
        .args(["-noprompt", "-storepass", STORE_PASSWORD])
        .env("LC_ALL", "C.UTF-8")
        .current_dir(dir)
        .output()
        .expect("run keytool, which is part of Java");
    assert!(output.status.success(), "keytool {arguments}: {output:?}");
}

/// Returns a new trust store of a type such as `JKS`, with one certificate.
pub fn trust_store(kind: &str, certificate: &[u8]) -> PathBuf {
    let dir = scratch_dir("trust-store");
    std::fs::write(dir.join("ca.pem"), certificate).expect("write the certificate");
    keytool(
        &dir,
        &format!("-importcert -file ca.pem -keystore store -storetype {kind}"),
    );
    dir.join("store")
}

/// Returns a new JKS file with a directory's `client.pem` and `client.key`, which trusts its `ca.pem`.
pub fn combined_store(certificates: &Path, key_password: &str) -> PathBuf {
    let dir = scratch_dir("key-store");
    for name in ["ca.pem", "client.pem", "client.key"] {
        std::fs::copy(certificates.join(name), dir.join(name)).expect(name);
    }

    openssl(
        &dir,
        "pkcs12 -export -in client.pem -inkey client.key -name me -passout pass:changeit -out client.p12",
    );
    import_client_key(
        &dir,
        &format!("store -deststoretype JKS -destkeypass {key_password}"),
    );
    keytool(&dir, "-importcert -file ca.pem -keystore store");
    dir.join("store")
}

/// Copies the key of `client.p12` to `destination`, which is a store's name and further arguments.
pub fn import_client_key(dir: &Path, destination: &str) {
    let source = "-srckeystore client.p12 -srcstorepass changeit -srcalias me";
    keytool(
        dir,
        &format!("-importkeystore {source} -destkeystore {destination}"),
    );
}

/// Returns the path of Java's own trust store.
pub fn cacerts() -> PathBuf {
    let path = std::env::var_os("PATH").expect("PATH is set");
    let keytool = std::env::split_paths(&path)
        .find_map(|dir| dir.join("keytool").canonicalize().ok())
        .expect("keytool is installed");
    keytool.with_file_name("../lib/security/cacerts")
}
