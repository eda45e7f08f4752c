//! The connectors that the deployments in `docker/` come with.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::support::services::scratch;

/// The worker's file for brokers with an authority of their own, and the files of the pod that it names.
fn with_secrets(folder: &Path) -> PathBuf {
    let secrets = scratch("secrets");
    let authority = std::env::var("OUTBOXD_TEST_PG_CA").expect("run by dev/with-services");
    std::fs::copy(authority, secrets.join("ca.crt")).expect("an authority");
    std::fs::write(secrets.join("password"), "hunter2").expect("a password");
    let worker = folder.join("kubernetes-private-ca/worker.properties");
    let worker = std::fs::read_to_string(worker).expect("the file");
    let here = worker.replace("/run/secrets/kafka", secrets.to_str().expect("a path"));
    let file = secrets.join("worker.properties");
    std::fs::write(&file, here).expect("write it");
    file
}

#[test]
fn every_line_of_them_is_taken() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("docker");
    for (place, worker) in [
        ("", Some(folder.join("worker.properties"))),
        (
            "kubernetes",
            Some(folder.join("kubernetes/worker.properties")),
        ),
        ("kubernetes", Some(with_secrets(&folder))),
        ("azure", None),
    ] {
        let place = folder.join(place);
        let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
        command.args(["explain", "--json"]);
        command.arg(place.join("claims-outbox.json"));
        if let Some(worker) = worker {
            command.arg("--worker").arg(worker);
        }
        // Where it is deployed, the password is a variable or a file.
        command.args(["--set", "database.password=hunter2"]);
        let output = command.output().expect("the binary starts");
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{}: {said}", place.display());
        let explained: Value = serde_json::from_str(&said).expect("JSON");
        for property in explained[0]["properties"].as_array().expect("a list") {
            let status = property["status"].as_str().expect("a status");
            assert!(!["refused", "unknown"].contains(&status), "{property}");
        }
    }
}
