//! Tests that the shipped examples are accepted, and how a wrong configuration is refused.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::{outboxd, run};
use crate::project_dir;

fn assert_accepted(file: &Path, worker: Option<PathBuf>) {
    let mut command = outboxd();
    command.args(["explain", "--json"]).arg(file);
    if let Some(worker) = worker {
        command.arg("--worker").arg(worker);
    }
    // In a real deployment, the password comes from an environment variable or a file.
    let output = run(command.args(["--set", "database.password=hunter2"]));
    assert_eq!(output.code, 0, "{}: {output:?}", file.display());

    let explanation: Value = serde_json::from_str(&output.stdout).unwrap();
    for property in explanation[0]["properties"].as_array().unwrap() {
        let status = property["status"].as_str().unwrap();
        assert!(!["refused", "unknown"].contains(&status), "{property}");
    }
}

/// Copies the worker file for brokers with a private CA into `dir`, together with the secret files
/// that it references. Returns the path of the copy.
fn write_private_ca_worker_file(dir: &Path) -> PathBuf {
    let authorities = project_dir().join("tests/data/config/stores/authorities.pem");
    std::fs::copy(authorities, dir.join("ca.crt")).unwrap();
    std::fs::write(dir.join("password"), "hunter2").unwrap();

    let worker = project_dir().join("docker/kubernetes-private-ca/worker.properties");
    let worker = std::fs::read_to_string(worker).unwrap();
    let file = dir.join("worker.properties");
    let content = worker.replace("/run/secrets/kafka", dir.to_str().unwrap());
    std::fs::write(&file, content).unwrap();
    file
}

#[test]
fn deployment_examples_have_no_rejected_or_unknown_options() {
    let docker_dir = project_dir().join("docker");
    let secrets = tempfile::tempdir().unwrap();
    for (deployment, worker) in [
        ("", Some(docker_dir.join("worker.properties"))),
        (
            "kubernetes",
            Some(docker_dir.join("kubernetes/worker.properties")),
        ),
        (
            "kubernetes",
            Some(write_private_ca_worker_file(secrets.path())),
        ),
        ("azure", None),
    ] {
        let deployment = docker_dir.join(deployment);
        assert_accepted(&deployment.join("claims-outbox.json"), worker);
    }
}

#[test]
fn example_in_the_manual_has_no_rejected_or_unknown_options() {
    let page = project_dir().join("docs/reference/configuration.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, rest) = page.split_once("```properties\n").expect("an example");
    let (example, _) = rest.split_once("```").expect("the end of the example");

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("connector.properties");
    std::fs::write(&file, example).unwrap();
    assert_accepted(&file, None);
}

#[test]
fn explain_prints_why_a_file_is_refused() {
    let file = project_dir().join("tests/data/config/forms/mongodb.json");
    let expected = std::fs::read_to_string(file.with_extension("json.refused")).unwrap();
    let expected = expected.replace("FILE", file.to_str().unwrap());

    let output = run(outboxd().arg("explain").arg(&file));
    assert_eq!(output.code, 2, "{output:?}");
    assert!(output.stdout.contains("## Errors\n"), "{output:?}");
    assert!(output.stdout.contains(&expected), "{output:?}");
}

#[test]
fn all_errors_are_reported_together_with_location_and_fix() {
    let example = project_dir().join("connectors/claims-outbox.json");
    let mut connector: Value = serde_json::from_slice(&std::fs::read(example).unwrap()).unwrap();
    for (key, value) in [
        ("slot.name", "My-Slot"),
        ("outboxd.htp.port", "x"),
        ("database.port", "five"),
        ("database.password", "${env:OUTBOXD_TEST_NO_SUCH_VARIABLE}"),
    ] {
        connector["config"][key] = json!(value);
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("connector.json");
    std::fs::write(&file, connector.to_string()).unwrap();

    let output = run(outboxd().arg("run").arg(&file));
    assert_eq!(output.code, 2, "{output:?}");
    for expected in [
        "connector.json:",
        "slot.name",
        "outboxd.htp.port",
        "outboxd.http.port",
        "database.port",
        "OUTBOXD_TEST_NO_SUCH_VARIABLE",
    ] {
        assert!(output.stderr.contains(expected), "{expected}: {output:?}");
    }
}
