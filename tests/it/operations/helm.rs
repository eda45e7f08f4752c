//! Tests of the Helm chart. `dev/checks/manifests` validates its output against the Kubernetes
//! schemas.

mod delivery;
mod init;
mod monitoring;
pub mod pod;
mod strimzi;
mod values;

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::guide::project_dir;
use crate::support::outboxd::CommandOutput;
use crate::support::services::{dev_script_path, scratch_dir};

const YAML_TO_JSON: &str =
    "import json, sys, yaml; print(json.dumps(list(yaml.load_all(sys.stdin, yaml.CSafeLoader))))";

/// The resources and notes of a release named `relay` in the namespace `events`.
pub struct Release {
    resources: Vec<Value>,
    notes: String,
}

impl Release {
    /// Renders the chart with the named files of `docker/helm/examples`, followed by `values`.
    #[track_caller]
    fn render(examples: &[&str], values: &Value) -> Self {
        Self::try_render(examples, values).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Like [`Self::render`], but returns Helm's error message.
    fn try_render(examples: &[&str], values: &Value) -> Result<Self, String> {
        let file = scratch_dir("helm").join("values.json");
        std::fs::write(&file, values.to_string()).expect("write the values");

        let examples = examples.iter();
        let mut flags: Vec<String> = examples
            .map(|example| format!("--values=docker/helm/examples/{example}.yaml"))
            .collect();
        flags.push(format!("--values={}", file.display()));
        Self::render_with_flags(project_dir(), &flags)
    }

    /// Renders the chart with Helm's flags, whose files are relative to `dir`.
    pub fn render_with_flags(dir: &Path, flags: &[String]) -> Result<Self, String> {
        let mut helm = Command::new(dev_script_path("release/helm"));
        helm.current_dir(dir);
        // Unlike `helm template`, this also renders the notes. It does not connect to a cluster.
        helm.args(["install", "relay", "--dry-run=client"]);
        helm.arg(project_dir().join("docker/helm/outboxd"));
        helm.args(["--namespace=events", "--output=json", "--values"]);
        helm.arg(project_dir().join("tests/data/helm/local-servers.yaml"));

        let output = helm.args(flags).output().expect("run Helm");
        let output = CommandOutput::from_output(output);
        if output.code != 0 {
            return Err(output.stderr);
        }
        let release: Value = serde_json::from_str(&output.stdout).expect("Helm prints JSON");
        Ok(Self {
            resources: parse_yaml(text(&release["manifest"])),
            notes: text(&release["info"]["notes"]).to_owned(),
        })
    }

    fn find(&self, kind: &str, name: &str) -> Option<&Value> {
        let mut resources = self.resources.iter();
        resources.find(|it| it["kind"] == kind && it["metadata"]["name"] == name)
    }

    /// Returns the resource of that kind that has the release's full name.
    #[track_caller]
    fn resource(&self, kind: &str) -> &Value {
        self.find(kind, "relay-outboxd").expect(kind)
    }

    fn pod(&self) -> &Value {
        &self.resource("Deployment")["spec"]["template"]
    }

    /// Returns the ConfigMap that the pod mounts.
    fn config_map(&self) -> &Value {
        let name = text(&self.pod()["spec"]["volumes"][0]["configMap"]["name"]);
        self.find("ConfigMap", name).expect(name)
    }

    fn container(&self) -> &Value {
        &self.pod()["spec"]["containers"][0]
    }
}

/// Returns the documents of a YAML stream.
fn parse_yaml(yaml: &str) -> Vec<Value> {
    let file = scratch_dir("yaml").join("input.yaml");
    std::fs::write(&file, yaml).expect("write the YAML");
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", YAML_TO_JSON]);
    python.stdin(std::fs::File::open(file).expect("open the YAML"));
    let output = CommandOutput::from_output(python.output().expect("run Python"));
    output.assert_exit(0, &[]);
    serde_json::from_str(&output.stdout).expect("a JSON array")
}

fn read_project_file(file: &str) -> String {
    std::fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))).expect(file)
}

#[track_caller]
fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("expected a string, found {value}"))
}

#[track_caller]
fn items(value: &Value) -> &[Value] {
    value
        .as_array()
        .unwrap_or_else(|| panic!("expected a list, found {value}"))
}
